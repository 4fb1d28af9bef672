/* A restore must equal a power failure at the restore point's instant. The repeated run makes that literal:
 * its checkers know exactly what had been sent and acknowledged by then, so they need no rule for restores.
 * Real clients have seen a later state, so other runs are not repeated, and roll their checkers back instead.
 */
#include "tests/sim/backup/phases.h"
#include "node/archive/backup/backup.h"
#include "node/archive/catalog/registration.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/api/api_workload.h"
#include "tests/sim/backup/audit.h"
#include "tests/sim/backup/new_site.h"
#include "tests/sim/backup/relay.h"
#include "tests/sim/backup/survivors.h"
#include "tests/sim/compaction/compaction_workload.h"
#include "tests/sim/protocols/protocol_workload.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/transactions/transaction_workload.h"
#include "tests/sim/webhooks/webhook_workload.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    CATCH_UP_MS = 60000, /* A request to the bucket may take 20 s to fail. */
    COPY_GAP_MS = 500,
    COPIES_MAX = 16,
    POLL_MS = 100,
    NEW_WORK_MS = 20000,
    NEW_FAULTS_MAX_MS = 600,
    REJECTION_MS = 300,
    DEMOTED_MS = 300,
    AHEAD_MAX_MS = 1000,
    OUTAGE_MS = 300,
    RESUMED_MS = 1200,
    /* A restore point's time precedes its instant by the wait for the holds. A frozen controller waits
       longer. */
    HOLD_WAIT_MAX_MS = 20000,
    DAY_MS = 24 * 3600 * 1000,
};

/* What the first run of a disaster leaves behind. */
struct past {
    struct run *run;
    uint64_t loaded_ns;                    /* A repetition can continue from any later instant. */
    struct sim_bucket *copies[COPIES_MAX]; /* The bucket as it was during the faults. */
    int64_t window_starts_ms[COPIES_MAX];
    unsigned copy_count;
    struct sim_bucket *bucket; /* The one to restore. */
    struct archive_audit *audit;
    size_t position; /* Of the restore point to restore, in the audit. */
    const struct cut_instant *instant;
};

static uint64_t draw(const struct run *r, uint64_t limit)
{
    return sim_random(r->sim, limit);
}

static bool has_failed(const struct run *r)
{
    return r->history.violation[0] != '\0';
}

static bool step_run(void *run)
{
    return run_step(run);
}

/* Returns like run_step. */
static bool run_for(struct run *r, uint64_t duration_ms)
{
    for (uint64_t end_ms = run_now_ms(r) + duration_ms; run_now_ms(r) < end_ms;)
        if (!run_step(r))
            return false;
    return true;
}

static struct archive_audit *audit_bucket(struct run *r)
{
    return archive_audit(r->cluster.options.bucket, archive_workload_window_start_ms(r->archive),
                         &r->history);
}

/* A replica of an earlier term may have entries that the recovery from a lost majority has given up. A cut
 * may omit the announcements at the end of the metadata log. */
static void check_commits(struct run *r, const struct catalog *catalog, const struct cut_instant *instant)
{
    counters_add(r->counters, "archive_stale_cuts_checked", catalog->header->stale != NULL);
    for (size_t i = 0; i < instant->commit_count; i++) {
        const struct commit_position *at = &instant->commits[i];
        const struct catalog_group *g = catalog_group(catalog, at->raft_group_id);
        if (g != NULL && g->id != METADATA_GROUP_ID && at->term >= g->leader_term &&
            at->index > g->last_index && !archive_group_is_stale(catalog->header, g->id))
            history_fail(&r->history,
                         "cut %" PRIu64 " lacks the committed entry %" PRIu64 " of Raft group %" PRIu64
                         ", and does not name it as stale",
                         catalog_number(catalog), at->index, g->id);
    }
}

/* Checks that each cut has all that was committed at its instant, except in the groups that it names. */
static void check_stale_groups(struct run *r, const struct archive_audit *audit)
{
    struct catalog catalog;
    catalog_init(&catalog);
    for (size_t i = 0; i < audit->count && catalog_apply(&catalog, audit->cuts[i]) == 0; i++)
        for (size_t k = 0; k < r->archive->instant_count && archive_audit_is_restorable(audit, i); k++) {
            const struct cut_instant *instant = &r->archive->instants[k];
            if (instant->round == catalog.header->id || instant->restore_point_id == catalog.header->id)
                check_commits(r, &catalog, instant);
        }
    catalog_clear(&catalog);
}

/* ---- the backup of a running cluster ---- */

static const char *backup_failure(struct run *r)
{
    const struct sim_node *controller = cluster_controller_node(&r->cluster);
    return controller != NULL ? backup_status(controller->node->service.backup)->failure
                              : "there is no controller";
}

/* Runs until the archive has an instant from now on. */
static void await_restore_point(struct run *r)
{
    char why[256];
    uint64_t since_ns = sim_now_ns(r->sim), end_ms = run_now_ms(r) + CATCH_UP_MS;
    while (r->archive->confirmed_ns <= since_ns && run_step(r)) {
        run_restart_failed(r);
        cluster_operator_finish(r->cluster_operator, why, sizeof(why));
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history, "no progress: the backup has not caught up in %d s: %s",
                         CATCH_UP_MS / 1000, backup_failure(r));
    }
    counters_add(r->counters, "archive_catch_up_ms", (sim_now_ns(r->sim) - since_ns) / NS_PER_MS);
}

struct garbage {
    json_t *names;
    char left[BUCKET_NAME_SIZE];
};

static void find_garbage(void *data, const char *name, const void *bytes, size_t size)
{
    struct garbage *g = data;
    (void)bytes, (void)size;
    if (json_object_get(g->names, name) != NULL)
        snprintf(g->left, sizeof(g->left), "%s", name);
}

static void await_sweep(struct run *r, struct archive_audit *audit)
{
    struct garbage g = {.names = archive_audit_garbage(audit)};
    enum { OBJECT_MS = 100 }; /* With small thresholds, the sweep walks a long remote log many times. */
    uint64_t limit_ms = CATCH_UP_MS + OBJECT_MS * json_object_size(audit->objects),
             end_ms = run_now_ms(r) + limit_ms;
    counters_add(r->counters, "archive_garbage_awaited", json_object_size(g.names));
    do {
        run_for(r, POLL_MS);
        g.left[0] = '\0';
        sim_bucket_each(r->cluster.options.bucket, find_garbage, &g);
        if (g.left[0] != '\0' && run_now_ms(r) >= end_ms)
            history_fail(&r->history, "no restore point needs %s, but it is still in the bucket after %d s",
                         g.left, (int)(limit_ms / 1000));
    } while (g.left[0] != '\0' && !has_failed(r));
}

/* A cluster whose only node gets a new address cannot be told from a copy, so it deletes nothing until the
 * operator releases the archive (decision 23). A claim for any other reason stays, and fails the run. */
static void release_after_move(struct run *r)
{
    const struct sim_node *controller = cluster_controller_node(&r->cluster);
    if (r->cluster.founders > 1 || r->cluster.nodes[0].config.peer_port == CLUSTER_PEER_PORT ||
        (controller != NULL && !backup_is_claimed(controller->node->service.backup)))
        return;
    run_note(r, "release the claim that the new address has caused");
    site_command(&r->cluster, &r->history, BACKUP_RELEASE, step_run, r);
}

void backup_check_archive(struct run *r)
{
    if (r->archive == NULL)
        return;
    run_note(r, "audit the archive");
    archive_workload_end(r->archive, false);
    await_restore_point(r);
    release_after_move(r);
    struct archive_audit *audit = audit_bucket(r);
    archive_audit_entries(audit, &r->checks);
    check_stale_groups(r, audit);
    /* A late write can outlast the short window of a run. */
    if (has_failed(r) || r->archive->had_late_writes || draw(r, 3) != 0)
        return;
    await_sweep(r, audit);
    audit_bucket(r);
}

/* ---- before the disaster ---- */

static void run_faults(struct past *p)
{
    struct run *r = p->run;
    run_start_faults(r);
    p->loaded_ns = sim_now_ns(r->sim);
    for (uint64_t end_ms = run_now_ms(r) + r->options->duration_ms; run_now_ms(r) < end_ms;) {
        uint64_t left_ms = end_ms - run_now_ms(r);
        if (!run_inject_faults(r, left_ms < COPY_GAP_MS ? left_ms : COPY_GAP_MS))
            return;
        if (p->copy_count == COPIES_MAX || r->archive->confirmed_ns == 0) /* The new site would claim it. */
            continue;
        p->window_starts_ms[p->copy_count] = archive_workload_window_start_ms(r->archive);
        p->copies[p->copy_count++] = sim_bucket_clone(r->cluster.options.bucket);
    }
}

static bool step_healing(void *run)
{
    char why[256];
    struct run *r = run;
    run_restart_failed(r);
    cluster_operator_finish(r->cluster_operator, why, sizeof(why));
    return run_step(r);
}

static void demote(struct run *r)
{
    run_note(r, "demote the primary");
    if (!site_submit(&r->cluster, &r->history, &(struct restore_req){.action = STANDBY_DEMOTE}, step_healing,
                     r))
        return;
    for (uint64_t end_ms = run_now_ms(r) + CATCH_UP_MS; run_step(r);) {
        const struct sim_node *controller = cluster_controller_node(&r->cluster);
        if (controller != NULL && backup_status(controller->node->service.backup)->is_final)
            break;
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history,
                         "no progress: a demoted cluster has no final restore point after %d s: %s",
                         CATCH_UP_MS / 1000, backup_failure(r));
        step_healing(r);
    }
    run_for(r, DEMOTED_MS);
}

/* The standby exists only in the second run, so this stands in for its registration. */
static void register_standby(struct run *r)
{
    struct sim_bucket *bucket = r->cluster.options.bucket;
    uint64_t end_ms = run_now_ms(r) + CATCH_UP_MS;
    sim_bucket_touch(bucket, REGISTRATION_REQUEST);
    while (sim_bucket_find(bucket, REGISTRATION_RECEIPT) == NULL && step_healing(r))
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history, "no progress: the primary has not confirmed its standby");
    r->archive->has_standby = true;
}

/* Both runs execute this, so it may depend only on its own run. */
static void run_until_disaster(struct past *p)
{
    struct run *r = p->run;
    run_start(r);
    if (has_failed(r))
        return;
    r->survivors = survivors_create(r);
    run_faults(p);
    bool is_planned = r->options->recovery == RUN_RECOVERY_SWITCHOVER;
    if (has_failed(r) || r->archive->is_at_target ||
        (!is_planned && r->archive->confirmed_ns > p->loaded_ns &&
         r->archive->confirmed_ms > archive_workload_window_start_ms(r->archive) && draw(r, 4) != 0))
        return;
    run_note(r, "heal");
    nemesis_heal(&r->nemesis);
    archive_workload_end(r->archive, false);
    if (is_planned)
        demote(r);
    else
        await_restore_point(r);
    if (r->options->recovery == RUN_RECOVERY_PROMOTION && !r->archive->is_at_target)
        register_standby(r);
}

/* ---- choosing the restore point ---- */

/* Returns one of the instants that the restore point stands for, or NULL if all precede the load. */
static const struct cut_instant *instant_of(const struct past *p, size_t position, bool prefers_last)
{
    const struct archive_workload *a = p->run->archive;
    const struct cut_instant *found = NULL;
    uint64_t id = p->audit->cuts[position]->header->id;
    for (const struct cut_instant *i = a->instants; i < a->instants + a->instant_count; i++)
        if ((i->round == id || i->restore_point_id == id) && i->at_ns > p->loaded_ns &&
            (found == NULL || prefers_last))
            found = i;
    return found;
}

/* `--at` relies on the times, and one that lies ahead would hold up those of all later cuts. */
static void check_time(const struct past *p, const Flotilla__Archive__Header *h)
{
    struct run *r = p->run;
    const struct archive_workload *a = r->archive;
    if (h->time_ms > sim_wall_ms(r->sim) + DAY_MS)
        history_fail(&r->history, "cut %" PRIu64 " has the time of a clock that is wrong", h->number);
    for (const struct cut_instant *i = a->instants; i < a->instants + a->instant_count; i++)
        if (i->round == h->id && (h->time_ms > i->time_ms + r->cluster.time_ahead_ms ||
                                  h->time_ms < i->time_ms - HOLD_WAIT_MAX_MS - r->cluster.time_behind_ms))
            history_fail(&r->history, "the time of cut %" PRIu64 " is %" PRId64 " ms off its instant",
                         h->number, h->time_ms - i->time_ms);
}

static void check_final(const struct past *p, size_t position)
{
    struct run *r = p->run;
    struct catalog catalog;
    char name[16];
    archive_audit_catalog(p->audit, position, &catalog);
    for (unsigned t = 0; t < HISTORY_TOPICS; t++) {
        history_topic_name(t, name);
        const struct topic_meta *topic = metadata_topic(cluster_newest_metadata(&r->cluster), name);
        for (unsigned i = 0; i < topic->partition_count; i++) {
            const struct catalog_group *g = catalog_group(&catalog, topic->partitions[i].raft_group_id);
            if (history_end(&r->history, t, i) > (g != NULL ? g->end_offset : 0))
                history_fail(&r->history,
                             "the final restore point %" PRIu64 " lacks offset %" PRId64 " of %s/%u",
                             catalog_number(&catalog), history_end(&r->history, t, i) - 1, name, i);
        }
    }
    counters_add(r->counters, "archive_final_restore_points", 1);
}

static void check_past(struct past *p)
{
    struct run *r = p->run;
    if (p->copy_count > 0) {
        uint64_t copy = draw(r, p->copy_count);
        archive_audit(p->copies[copy], p->window_starts_ms[copy], &r->history);
    }
    p->audit = audit_bucket(r);
    archive_audit_entries(p->audit, &r->checks);
    check_stale_groups(r, p->audit);
    for (size_t i = 0; i < p->audit->count; i++) {
        check_time(p, p->audit->cuts[i]->header);
        if (p->audit->cuts[i]->header->is_final)
            check_final(p, i);
    }
}

/* A time selects the last of the restore points that have it. */
static void choose_restore_point(struct past *p)
{
    struct run *r = p->run;
    bool prefers_last = draw(r, 2) == 0;
    int64_t later_ms = INT64_MAX;
    unsigned candidates = 0;
    for (size_t i = p->audit->count; i-- > 0;) {
        if (!archive_audit_is_restore_point(p->audit, i) || p->audit->cuts[i]->header->time_ms == later_ms)
            continue;
        later_ms = p->audit->cuts[i]->header->time_ms;
        const struct cut_instant *instant = instant_of(p, i, prefers_last);
        if (instant != NULL && draw(r, ++candidates) == 0) {
            p->position = i;
            p->instant = memory_dup(instant, sizeof *instant); /* The array still grows. */
        }
        if (r->options->recovery != RUN_RECOVERY_RESTORE ||
            (r->remote != NULL && i <= p->audit->window_position && p->instant != NULL))
            break;
    }
    if (p->instant == NULL)
        history_fail(&r->history, "the backup has confirmed a restore point that is not in the bucket");
}

/* ---- after the disaster ---- */

struct log_comparison {
    const struct past *past;
    struct history *history;
    struct catalog catalog;
    const struct catalog_group *group;
    const struct sim_node *node;
};

static int compare_entry(void *data, const struct log_entry *entry)
{
    struct log_comparison *c = data;
    struct slice bytes = entry->bytes;
    bool is_seal = entry->index > c->group->last_index;
    if (is_seal ? entry->kind != LOG_CHANGE && entry->kind != LOG_GAP
                : !checks_has_applied(&c->past->run->checks, c->group->id, entry))
        history_fail(c->history, "node %u has restored a wrong entry %" PRIu64 " of Raft group %" PRIu64,
                     c->node->id, entry->index, c->group->id);
    counters_add(c->history->counters, "restored_entries_compared", 1);
    slice_unref(&bytes);
    return 0;
}

static void compare_log(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct log_comparison *c = data;
    struct log *log = raft_group_log(g);
    c->node = n;
    c->group = catalog_group(&c->catalog, raft_group_id(g));
    if (p == NULL || log == NULL || c->group == NULL || log_first_index(log) > c->group->last_index ||
        log_last_index(log) <= c->group->last_index)
        return; /* A replica that the balancer has just added may be short. */
    if (log_load(log, log_first_index(log), c->group->last_index + 1, compare_entry, c) != 0)
        history_fail(c->history, "node %u cannot read the restored log of %s", n->id, partition_topic(p));
}

static void compare_logs(const struct past *p, struct run *r)
{
    struct log_comparison c = {.past = p, .history = &r->history};
    archive_audit_catalog(p->audit, p->position, &c.catalog);
    CLUSTER_FOR_EACH_NODE (n, &r->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, compare_log, &c);
}

static struct sim_producer *add_producer(struct run *r, struct history *history)
{
    const struct sim_producer_options options = {.acks = -1,
                                                 .idempotent = true,
                                                 .partitions = 1,
                                                 .pause_ns = 50 * NS_PER_MS,
                                                 .burst = 1,
                                                 .value_bytes = 9};
    struct sim_host *host = sim_host_create(r->sim, "latecomer");
    return producer_create(workload_create_client(&r->workload, host, NULL, ACCOUNT_APPLICATION), history,
                           &options);
}

static void await_survivors(struct run *r)
{
    const char *name;
    uint64_t end_ms = run_now_ms(r) + NEW_WORK_MS, lift_ms = run_now_ms(r) + NEW_WORK_MS / 4;
    int64_t progress = survivors_progress(r->survivors);
    while ((name = survivors_find_waiting(r->survivors)) != NULL && run_step(r)) {
        if (run_now_ms(r) >= lift_ms) {
            run_lift_throttles(r);
            /* A cache of any size must serve its readers, so readers that have stalled get no help. */
            if (r->remote != NULL && survivors_progress(r->survivors) > progress)
                run_lift_remote_caches(r);
            progress = survivors_progress(r->survivors);
            lift_ms += NEW_WORK_MS / 4;
        }
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history, "no progress: a reader (%s) gets no record from after the restore",
                         name);
    }
}

static void await_new_work(struct run *r)
{
    int64_t known_end = history_end(&r->history, 0, 0);
    struct sim_producer *producer = add_producer(r, &r->history);
    await_survivors(r);
    for (uint64_t end_ms = run_now_ms(r) + NEW_WORK_MS;
         history_end(&r->history, 0, 0) == known_end || producer_pending(producer) > 0;) {
        if (!run_step(r))
            break;
        if (run_now_ms(r) >= end_ms || producer_is_broken(producer))
            history_fail(&r->history, "the restored cluster accepts no records");
    }
    producer_pause(producer);
}

/* A leader takes its image after the instant, so its snapshot may cover entries that were appended but not
 * yet applied at the instant. No restored replica applies those, so the queues' models read them from the old
 * logs. A log that ends in the image's last term agrees with the image. */
static void replay_to_snapshots(const struct past *p, struct run *r)
{
    struct catalog catalog;
    archive_audit_catalog(p->audit, p->position, &catalog);
    LIST_FOR_EACH (node, &catalog.groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        CLUSTER_FOR_EACH_NODE (n, &r->cluster) {
            struct raft_group *replica = cluster_replica_on(n, g->id);
            struct log *log = replica != NULL ? raft_group_log(replica) : NULL;
            if (log != NULL && log_last_term(log) == g->last_term &&
                log_last_index(log) >= g->snapshot.last_index)
                queue_workload_replay(r->queues, g->id, log, g->snapshot.last_index);
        }
    }
    catalog_clear(&catalog);
}

static bool recover(const struct past *p, struct run *r)
{
    const Flotilla__Archive__Header *restore_point = p->audit->cuts[p->position]->header;
    struct site_plan plan = {.bucket = p->bucket, .restore_point_ms = restore_point->restore_point_ms};
    if (r->options->recovery == RUN_RECOVERY_RESTORE) {
        plan.has_own_archive = r->remote != NULL;
        plan.at_ms =
            p->position + 1 == p->audit->count && draw(r, 2) == 0 ? INT64_MAX : restore_point->time_ms;
    } else {
        plan.is_standby = true;
        /* A node that has missed the demotion makes the restore points after its return not final for a
         * while. */
        plan.is_planned = p->audit->cuts[p->audit->count - 1]->header->is_final;
        plan.earlier = p->copies;
        plan.earlier_count = p->copy_count;
    }
    return site_replace(r, &plan);
}

/* A cluster that was restored from its own URL finds the lost site's archive there. The operator then empties
 * the bucket, and ends the conflict. */
static bool replace_archive(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + CATCH_UP_MS; run_step(r);) {
        const struct sim_node *controller = cluster_controller_node(&r->cluster);
        if (controller != NULL && backup_has_conflict(controller->node->service.backup))
            break;
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history, "no progress: the restored cluster reports no conflict: %s",
                         backup_failure(r));
    }
    counters_add(r->counters, "archive_conflicts_after_restore", 1);
    cluster_use_bucket(&r->cluster, sim_bucket_create());
    return site_command(&r->cluster, &r->history, BACKUP_TAKE_OVER, step_run, r);
}

static void resume_clients(const struct past *p, struct run *r)
{
    int64_t producer_id = cluster_restored_producer_id(cluster_controller_node(&r->cluster)->node->cluster);
    txn_workload_restored(r->transactions, producer_id, p->instant->at_ns);
    compaction_workload_restored(r->compaction, producer_id);
    members_restored(&r->members);
    run_note(r, "the clients continue");
    sim_thaw_all(r->sim);
    survivors_resume(r->survivors, p->run->survivors);
    await_new_work(r);
    /* The clients find out within their timeouts that their connections are dead, and then do new work. */
    if (r->options->has_clients_ahead && !run_for(r, RESUMED_MS))
        return;
    if (r->options->recovery == RUN_RECOVERY_RESTORE &&
        !site_submit(&r->cluster, &r->history, &(struct restore_req){.action = RESTORE_FINISH}, step_run, r))
        return;
    if (r->options->recovery == RUN_RECOVERY_RESTORE && r->remote == NULL && !replace_archive(r))
        return;
    if (draw(r, 2) == 0)
        run_inject_faults(r, draw(r, NEW_FAULTS_MAX_MS));
    run_settle(r);
    if (!has_failed(r))
        backup_check_archive(r);
}

static void continue_after_disaster(const struct past *p, struct run *r)
{
    replay_to_snapshots(p, r);
    compaction_workload_lose_site(r->compaction, sim_wall_ms(r->sim));
    if (!recover(p, r))
        return;
    compare_logs(p, r);
    resume_clients(p, r);
}

/* Replaces the site under the clients of the first run. It serves them a little longer than its bucket shows,
 * and they receive its last responses before the checkers take back what is lost. */
static void continue_with_clients_ahead(struct past *p)
{
    struct run *r = p->run;
    uint64_t instant_ns = p->instant->at_ns;
    p->bucket = sim_bucket_clone(r->cluster.options.bucket);
    nemesis_heal(&r->nemesis);
    if (!run_for(r, draw(r, AHEAD_MAX_MS)))
        return;
    run_note(r, "the site fails under its clients");
    for (struct sim_node *n = r->cluster.nodes; n < r->cluster.nodes + r->cluster.count; n++) {
        cluster_crash(n, 0);
        n->restart_ns = UINT64_MAX;
    }
    for (uint64_t end_ms = run_now_ms(r) + OUTAGE_MS; run_now_ms(r) < end_ms && run_step(r);)
        sim_thaw_all(r->sim);
    if (has_failed(r) || !recover(p, r))
        return;
    history_roll_back(&r->history);
    protocol_workload_roll_back(r->protocols, instant_ns / NS_PER_MS);
    api_workload_roll_back(r->api, instant_ns / NS_PER_MS);
    webhook_workload_roll_back(r->webhooks, instant_ns);
    relay_workload_roll_back(r->relay, instant_ns);
    counters_add(r->counters, "restores_with_clients_ahead", 1);
    resume_clients(p, r);
}

/* ---- the old primary ---- */

static bool is_superseded(struct sim_cluster *c)
{
    CLUSTER_FOR_EACH_NODE (n, c)
        if (cluster_node_is_up(n) && cluster_node_is_member(n) &&
            metadata_archive(cluster_metadata(n->node->cluster))->role != ROLE_SUPERSEDED)
            return false;
    return cluster_controller_node(c) != NULL;
}

/* Runs the nodes without the checkers, which take a rejection for a fault. */
static void step_nodes(struct run *r)
{
    sim_run_for(r->sim, 5 * NS_PER_MS);
    cluster_step(&r->cluster);
    run_restart_failed(r);
}

/* Restarts the old site under a producer that retries. The bucket is slow or, if the site knows that it has a
 * standby, down for longer than a node would wait without one. */
static void restart_old_site(struct run *old, struct history *writes)
{
    enum { LATENCY_MS = 400, SLOW_MS = 3000, DOWN_MS = 8000 };
    bool is_down = old->archive->has_standby;
    run_note(old, "the old primary restarts");
    cluster_crash_all(&old->cluster, 1);
    sim_bucket_set_faults(old->cluster.options.bucket,
                          (struct sim_bucket_faults){.latency_min_ns = LATENCY_MS * NS_PER_MS,
                                                     .latency_max_ns = LATENCY_MS * NS_PER_MS,
                                                     .is_down = is_down});
    add_producer(old, writes);
    for (uint64_t end_ms = run_now_ms(old) + (is_down ? DOWN_MS : SLOW_MS); run_now_ms(old) < end_ms;)
        step_nodes(old);
    CLUSTER_FOR_EACH_NODE (n, &old->cluster)
        counters_add(old->counters, "starts_waiting_for_bucket",
                     cluster_node_is_up(n) && cluster_role(n->node->cluster) == ROLE_WAITING);
    counters_add(old->counters, is_down ? "primaries_restarted_in_outage" : "primaries_restarted", 1);
}

/* Resumes the first run, whose bucket now has a promotion. Its uploads and cuts are still in flight. */
static void check_fence(struct run *old, struct run *promoted)
{
    struct history *writes = memory_alloc(sizeof(*writes));
    run_note(old, "the old primary continues");
    sim_freeze_all(old->sim);
    for (unsigned i = 0; i < old->cluster.count; i++)
        cluster_thaw(&old->cluster.nodes[i]);
    nemesis_heal(&old->nemesis);
    history_init(writes, old->counters);
    if (draw(old, 2) == 0 || old->options->sabotage == SABOTAGE_START_UNCHECKED)
        restart_old_site(old, writes);
    if (writes->acked > 0)
        history_fail(&promoted->history, "the old primary confirms writes after a restart");
    archive_workload_end(old->archive, false);
    uint64_t end_ms = run_now_ms(old) + CATCH_UP_MS;
    while (!is_superseded(&old->cluster) && run_now_ms(old) < end_ms)
        step_nodes(old);
    bool has_noticed = is_superseded(&old->cluster);
    archive_workload_step(old->archive); /* Until now, it may have swept by its own, later time. */
    add_producer(old, writes);
    for (end_ms = run_now_ms(old) + REJECTION_MS; run_now_ms(old) < end_ms;)
        step_nodes(old);
    if (writes->acked > 0)
        history_fail(&promoted->history, "the old primary accepts writes after the promotion");
    if (!has_noticed)
        history_fail(&promoted->history, "the old primary has not noticed the promotion in %d s: %s",
                     CATCH_UP_MS / 1000, backup_failure(old));
    counters_add(old->counters, "primaries_superseded", 1);
    promoted->archive->latest_ms = old->archive->latest_ms > promoted->archive->latest_ms
                                       ? old->archive->latest_ms
                                       : promoted->archive->latest_ms;
    audit_bucket(promoted);
}

/* ---- both runs ---- */

static void run_again(struct past *p)
{
    struct counters *counters = memory_zalloc(sizeof(*counters));
    struct run *first = p->run, *r = run_create(first->options, counters);
    run_note(r, "repeat the run");
    r->archive->target = p->instant;
    p->bucket = first->cluster.options.bucket;
    run_until_disaster(&(struct past){.run = r});
    if (!r->archive->is_at_target)
        history_fail(&r->history, "the repeated run has not passed the restore point's instant");
    r->archive->target = NULL;
    memset(counters, 0, sizeof(*counters));
    if (!has_failed(r))
        continue_after_disaster(p, r);
    if (!has_failed(r) && r->options->recovery != RUN_RECOVERY_RESTORE)
        check_fence(first, r);
    run_close(r);
    for (unsigned i = 0; i < counters->count; i++)
        counters_add(first->counters, counters->all[i].name, counters->all[i].value);
    first->repeated_hash = sim_hash(r->sim);
    first->history.violation[0] = '\0';
    if (has_failed(r))
        history_fail(&first->history, "after the restore of %" PRIu64 " ms, at %" PRIu64 " ms: %s",
                     (uint64_t)(p->instant->at_ns / NS_PER_MS), run_now_ms(r), r->history.violation);
}

void backup_run_disaster(struct run *r)
{
    struct past *p = memory_zalloc(sizeof(*p));
    p->run = r;
    run_until_disaster(p);
    if (!has_failed(r))
        check_past(p);
    if (!has_failed(r))
        choose_restore_point(p);
    if (has_failed(r))
        return;
    if (r->options->has_clients_ahead)
        continue_with_clients_ahead(p);
    else
        run_again(p);
}
