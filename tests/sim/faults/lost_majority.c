/* Destroys a majority of the disks or machines, performs the recovery, and checks the surviving logs. */
#include "tests/sim/faults/lost_majority.h"
#include "node/app/repair_command.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/readiness.h"
#include "node/cluster/recovery/recovery.h"
#include "node/partition/internal.h"
#include "node/partition/skips.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "tests/sim/faults/nemesis.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MS = 1000000,
    STEP_MS = 10,
    SAVED_MS = 2500, /* Time for every replica to persist its commit index. */
    DIVERGE_MS = 2500,
    DETECT_MS = 3000,
    REFILL_MS = 5000,
    CONVERGE_MS = 60000,
};

/* The checksums of the committed entries of one surviving replica. */
struct kept_log {
    struct sim_node *node;
    uint64_t raft_group_id;
    uint64_t first, last;
    uint32_t *crcs; /* Indexed by log index minus `first`; 0 for an entry that compaction has rewritten. */
    bool is_of_queue, is_verified;
};

struct disaster {
    struct nemesis *nemesis;
    struct sim_cluster *cluster;
    struct checks *checks;
    bool is_lost[CLUSTER_MAX_HOSTS];
    bool is_rollback;
    bool is_outdated[CLUSTER_MAX_HOSTS]; /* The node has announced a later generation than its backup has. */
    bool has_witness;                    /* A survivor has kept running. */
    bool is_remembered[CLUSTER_MAX_HOSTS]; /* A survivor rejects the backup also after a restart. */
    struct cluster_op op;                  /* The operator's `cluster recover`. */
    struct error error;                    /* Its last result. */
    struct recovery_report report;
    bool has_result;
    struct kept_log *logs;
    size_t log_count;
    /* Separate from the history's violation, because the clients keep running and report the expected data
     * loss there. */
    char violation[sizeof(((struct history *)NULL)->violation)];
};

__attribute__((format(printf, 2, 3))) static void report_violation(struct disaster *d, const char *format,
                                                                   ...)
{
    va_list arguments;
    if (d->violation[0] != '\0')
        return;
    va_start(arguments, format);
    vsnprintf(d->violation, sizeof(d->violation), format, arguments);
    va_end(arguments);
}

static void note(const struct disaster *d, const char *event)
{
    counters_add(d->cluster->counters, event, 1);
    if (d->nemesis->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s\n", sim_now_ns(d->cluster->sim) / MS, event);
}

static void run_for(struct disaster *d, uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i += STEP_MS) {
        sim_run_for(d->cluster->sim, STEP_MS * MS);
        cluster_step(d->cluster);
    }
}

/* ---- the checker ---- */

static uint32_t crc_and_release(const struct log_entry *entry)
{
    struct slice bytes = entry->bytes;
    uint32_t crc = crc32c((uint32_t)entry->term, bytes.data, bytes.size);
    slice_unref(&bytes);
    return crc;
}

static int remember_entry(void *data, const struct log_entry *entry)
{
    struct kept_log *k = data;
    bool is_rewritten = log_entry_is_rewritten(entry);
    uint32_t crc = crc_and_release(entry);
    k->crcs[entry->index - k->first] = is_rewritten ? 0 : crc;
    return 0;
}

static void remember_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct disaster *d = data;
    struct kept_log k = {
        node, raft_group_id(g), log_first_index(raft_group_log(g)), raft_group_commit_index(g),
        .is_of_queue = p != NULL && strstr(partition_topic(p), PRIVATE_TOPIC_PREFIX) != NULL};
    if (k.last < k.first)
        return;
    k.crcs = memory_zalloc((k.last - k.first + 1) * sizeof(*k.crcs));
    if (log_load(raft_group_log(g), k.first, k.last, remember_entry, &k) != 0)
        report_violation(d, "node %u cannot read its log of group %" PRIu64, node->id, k.raft_group_id);
    d->logs = memory_realloc(d->logs, (d->log_count + 1) * sizeof(*d->logs));
    d->logs[d->log_count++] = k;
}

/* Compaction may have rewritten the entry since it was recorded. */
static int compare_entry(void *data, const struct log_entry *entry)
{
    const struct kept_log *k = data;
    bool is_rewritten = log_entry_is_rewritten(entry);
    uint32_t crc = crc_and_release(entry);
    uint32_t kept = is_rewritten ? 0 : k->crcs[entry->index - k->first];
    return kept == 0 || kept == crc ? 0 : ERR_CORRUPT;
}

/* Returns true if the log has the recorded entries, except those that retention has deleted since. */
static bool has_entries(struct log *log, struct kept_log *k)
{
    uint64_t first = log_first_index(log) > k->first ? log_first_index(log) : k->first;
    return log_last_index(log) >= k->last &&
           (first > k->last || log_load(log, first, k->last, compare_entry, k) == 0);
}

/* Verifies that a leader has the committed entries of all survivors. */
static void verify_leader(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct disaster *d = data;
    (void)p;
    for (struct kept_log *k = d->logs; k < d->logs + d->log_count; k++)
        if (k->raft_group_id == raft_group_id(g) && raft_group_is_ready_leader(g) &&
            !has_entries(raft_group_log(g), k))
            report_violation(d,
                             "the recovery has lost what a survivor held: leader %u of group %" PRIu64
                             " lacks committed entries of node %u",
                             node->id, k->raft_group_id, k->node->id);
}

static bool has_moved_away(const struct kept_log *k)
{
    return k->raft_group_id != METADATA_GROUP_ID && cluster_node_is_up(k->node) &&
           broker_partition(k->node->node->broker, k->raft_group_id) == NULL;
}

/* Verifies that a replica still has its own recorded entries, or those of one that the balancer has moved. */
static void verify_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct disaster *d = data;
    (void)p;
    for (struct kept_log *k = d->logs; k < d->logs + d->log_count; k++)
        if (k->raft_group_id == raft_group_id(g) && (k->node == node || has_moved_away(k)))
            k->is_verified |= has_entries(raft_group_log(g), k);
}

static void verify_moved_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct disaster *d = data;
    (void)node;
    (void)p;
    for (struct kept_log *k = d->logs; k < d->logs + d->log_count; k++)
        if (k->raft_group_id == raft_group_id(g) && has_moved_away(k))
            k->is_verified |= has_entries(raft_group_log(g), k);
}

static void for_survivors(struct disaster *d, void (*each)(void *data, struct sim_node *n,
                                                           struct raft_group *g, struct partition *p))
{
    CLUSTER_FOR_EACH_NODE (n, d->cluster)
        if (!d->is_lost[n->first_core->slot] && cluster_node_is_up(n))
            cluster_each_group(n, each, d);
}

/* An auto-delete queue ends when the disaster disconnects its consumer. */
static bool is_of_deleted_queue(const struct kept_log *k)
{
    return k->is_of_queue && cluster_node_is_up(k->node) &&
           metadata_group_was_deleted(cluster_metadata(k->node->node->cluster), k->raft_group_id);
}

static void check_survivors(struct disaster *d)
{
    CLUSTER_FOR_EACH_NODE (n, d->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, verify_log, d);
    for (const struct kept_log *k = d->logs; k < d->logs + d->log_count; k++)
        if (!k->is_verified && !is_of_deleted_queue(k))
            report_violation(
                d, "the last copy was destroyed: node %u has lost committed entries of group %" PRIu64,
                k->node->id, k->raft_group_id);
    counters_add(d->cluster->counters, "surviving_logs_verified", d->log_count);
}

static void check_nodes(struct disaster *d)
{
    for (unsigned i = 0; i < d->cluster->count; i++) {
        const struct sim_node *n = &d->cluster->nodes[i];
        if (((d->has_witness && d->is_outdated[i]) || d->is_remembered[i]) && n->expelled_status == 0)
            report_violation(d, "node %u runs on an outdated copy of its data directory", n->id);
        counters_add(d->cluster->counters, "outdated_copies_rejected", n->expelled_status != 0);
        if (!cluster_node_is_up(n))
            continue;
        counters_add(d->cluster->counters, "replicas_contradicted", readiness_contradicted(n->node->cluster));
        if (!d->is_rollback && d->is_lost[i] && n->node->cluster->metadata_log.is_ready)
            report_violation(d, "wiped node %u has bootstrapped a new cluster", n->id);
    }
}

/* ---- losing the majority ---- */

void lost_majority_back_up(struct nemesis *n)
{
    for (unsigned i = 0; i < n->cluster->count; i++) {
        char name[24];
        snprintf(name, sizeof(name), "backup%u", i + 1);
        n->scenario.backups[i] = sim_host_create(n->sim, name);
        sim_host_kill(n->scenario.backups[i]);
        sim_disk_copy(n->scenario.backups[i], n->cluster->nodes[i].host);
    }
}

/* Chooses the nodes that lose their disks. They include the node with the faulty disk, because it may have
 * undetected corruption. */
static void choose_victims(struct disaster *d)
{
    const struct sim_node *faulty = d->nemesis->faulty_disk;
    unsigned count = d->cluster->count;
    unsigned first = faulty != NULL ? faulty->id - 1 : (unsigned)sim_random(d->cluster->sim, count);
    for (unsigned i = 0; i <= count / 2; i++)
        d->is_lost[(first + i) % count] = true;
}

static struct generation stored_generation(struct sim_host *disk)
{
    struct address_book book;
    (void)address_book_read(sim_host_restart(disk), "/data", &book);
    struct generation generation = book.generation;
    address_book_close(&book);
    sim_host_kill(disk);
    return generation;
}

/* The copies can form a majority before a survivor returns, and then advance their generations once. */
static bool is_remembered(const struct disaster *d, uint32_t node_id, struct generation copied)
{
    copied.count++;
    for (unsigned i = 0; i < d->cluster->count; i++) {
        const struct sim_node *n = &d->cluster->nodes[i];
        if (d->is_lost[i] || !cluster_node_is_up(n))
            continue;
        const struct peer_state *peer = cluster_peer_state(n->node->cluster, node_id);
        if (peer != NULL && generation_precedes(copied, peer->seen))
            return true;
    }
    return false;
}

static void find_outdated_backups(struct disaster *d)
{
    for (unsigned i = 0; i < d->cluster->count; i++) {
        const struct sim_node *n = &d->cluster->nodes[i];
        if (!d->is_lost[i] || !cluster_node_is_up(n))
            continue;
        struct generation copied = stored_generation(d->nemesis->scenario.backups[i]);
        d->is_outdated[i] = generation_precedes(copied, peers_of(n->node->cluster)->generation);
        d->is_remembered[i] = is_remembered(d, n->id, copied);
    }
}

static void kill_node(struct sim_node *n, uint64_t down_ms)
{
    if (n->node != NULL)
        cluster_kill(n, down_ms * MS);
}

/* Wipes or rolls back the chosen disks. Each survivor either keeps running or is down while the others
 * restart. */
static void lose_majority(struct disaster *d)
{
    note(d, d->is_rollback ? "majorities_rolled_back" : "majorities_wiped");
    for (unsigned i = 0; i < d->cluster->count; i++) {
        struct sim_node *n = &d->cluster->nodes[i];
        if (!d->is_lost[i]) {
            if (sim_random(d->cluster->sim, 3) != 0)
                kill_node(n, sim_random(d->cluster->sim, DIVERGE_MS));
            else
                d->has_witness |= cluster_node_is_up(n);
            continue;
        }
        kill_node(n, sim_random(d->cluster->sim, 500));
        if (d->is_rollback)
            sim_disk_copy(n->host, d->nemesis->scenario.backups[i]);
        else
            sim_disk_wipe(n->host);
    }
    run_for(d, DIVERGE_MS + DETECT_MS);
    check_nodes(d);
}

/* ---- forced recovery, as in docs/how-to/lost-majority.md ---- */

static void force_recover(struct disaster *d, struct sim_node *n)
{
    struct error error;
    kill_node(n, 0);
    struct env *env = sim_host_restart(n->host);
    if (repair_command_run(env, &n->config, REPAIR_FORCE_RECOVER, NULL, &error) != 0)
        report_violation(d, "--force-recover failed on node %u: %s", n->id, error.message);
    sim_host_kill(n->host);
}

static bool converges(struct disaster *d, uint64_t within_ms, char *why, size_t why_size)
{
    for (uint64_t ms = 0; ms < within_ms; ms += STEP_MS) {
        run_for(d, STEP_MS);
        if (checks_converged(d->checks, why, why_size))
            return true;
    }
    return false;
}

static void recover(struct disaster *d)
{
    char why[256] = "";
    note(d, "forced_recoveries");
    for (unsigned i = 0; i < d->cluster->count; i++) {
        kill_node(&d->cluster->nodes[i], 0);
        d->cluster->nodes[i].expelled_status = 0;
    }
    for (unsigned i = 0; i < d->cluster->count; i++) {
        if (d->is_lost[i])
            sim_disk_wipe(d->cluster->nodes[i].host);
        else
            force_recover(d, &d->cluster->nodes[i]);
    }
    if (converges(d, REFILL_MS, why, sizeof(why)))
        return;
    /* Some partitions had replicas only on the lost nodes. */
    note(d, "forced_recoveries_without_survivor");
    for (unsigned i = 0; i < d->cluster->count; i++)
        if (d->is_lost[i])
            force_recover(d, &d->cluster->nodes[i]);
    if (!converges(d, CONVERGE_MS, why, sizeof(why)))
        report_violation(d, "no progress: %d s after the forced recovery, %s", CONVERGE_MS / 1000, why);
}

/* ---- the repair of one node of a healthy cluster (decision 15) ---- */

struct intact_logs {
    struct disaster *disaster;
    const struct sim_node *repaired;
    struct intact_log {
        uint64_t raft_group_id, skipped;
    } * logs;
    size_t count;
};

/* The coordinators' logs all skip if one of them must. */
static void note_intact_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct intact_logs *l = data;
    (void)node;
    if (p == NULL || p->is_internal || !raft_group_is_ready_leader(g))
        return;
    l->logs = memory_realloc(l->logs, (l->count + 1) * sizeof(*l->logs));
    l->logs[l->count++] = (struct intact_log){raft_group_id(g), partition_skips(p)->offsets};
}

static void verify_intact_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct intact_logs *l = data;
    (void)node;
    for (size_t i = 0; i < l->count; i++)
        if (l->logs[i].raft_group_id == raft_group_id(g) && partition_skips(p)->offsets > l->logs[i].skipped)
            report_violation(l->disaster, "%s/%u has skipped offsets, although it ran without node %u",
                             partition_topic(p), partition_index(p), l->repaired->id);
}

static void for_running_logs(struct intact_logs *l, void (*each)(void *data, struct sim_node *n,
                                                                 struct raft_group *g, struct partition *p))
{
    CLUSTER_FOR_EACH_NODE (n, l->disaster->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, each, l);
}

/* Verifies that no log jumps that has a leader while the node is down. */
static void repair_one_node(struct disaster *d)
{
    struct sim_node *n = &d->cluster->nodes[sim_random(d->cluster->sim, d->cluster->count)];
    struct intact_logs l = {.disaster = d, .repaired = n};
    char why[256] = "";
    note(d, "repairs_of_one_node");
    run_for(d, REFILL_MS);
    kill_node(n, 2 * REFILL_MS);
    run_for(d, REFILL_MS);
    for_running_logs(&l, note_intact_log);

    force_recover(d, n);
    run_for(d, 2 * REFILL_MS);
    if (!converges(d, CONVERGE_MS, why, sizeof(why)))
        report_violation(d, "no progress: %d s after the repair of one node, %s", CONVERGE_MS / 1000, why);
    for_running_logs(&l, verify_intact_log);
    counters_add(d->cluster->counters, "intact_logs_verified", l.count);
    free(l.logs);
}

static void lose_disks(struct disaster *d)
{
    d->is_rollback = d->nemesis->scenario.backups[0] != NULL && sim_random(d->cluster->sim, 3) != 0;
    for_survivors(d, remember_log);
    if (d->is_rollback)
        find_outdated_backups(d);
    run_for(d, SAVED_MS);
    for (struct kept_log *k = d->logs; k < d->logs + d->log_count; k++)
        k->is_verified = has_moved_away(k); /* All its remaining copies may be among the lost ones. */
    lose_majority(d);
    /* A restored majority may have moved a replica to the disks that the recovery wipes next. */
    CLUSTER_FOR_EACH_NODE (n, d->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, verify_moved_log, d);
    recover(d);
    check_survivors(d);
    if (d->violation[0] == '\0' && d->cluster->count >= 3)
        repair_one_node(d);
}

/* ---- machines that are lost for good (decision 14) ---- */

static uint32_t survivor_mask(const struct disaster *d)
{
    uint32_t mask = 0;
    for (unsigned i = 0; i < d->cluster->count; i++)
        mask |= d->is_lost[i] ? 0 : cluster_node_bit(&d->cluster->nodes[i]);
    return mask;
}

static void on_recovered(struct cluster_op *op)
{
    struct disaster *d = container_of(op, struct disaster, op);
    d->has_result = true;
    error_copy(&d->error, op->error);
}

/* Runs `cluster recover` on a survivor, and returns true if it succeeds. A `crash_ms` other than 0 cuts the
 * power of a survivor after that time. */
static bool attempt_recovery(struct disaster *d, uint64_t crash_ms)
{
    struct sim_node *n = cluster_draw_node(d->cluster, survivor_mask(d));
    struct sim_node *victim = cluster_draw_node(d->cluster, survivor_mask(d));
    unsigned incarnation = n->incarnation, count = 0;
    uint32_t lost[CLUSTER_MAX_HOSTS];
    if (!cluster_node_is_up(n))
        return false;
    for (unsigned i = 0; i < d->cluster->count; i++)
        if (d->is_lost[i])
            lost[count++] = i + 1;
    d->has_result = false;
    d->op = (struct cluster_op){0}; /* A node that was killed has left it pending. */
    cluster_recover(n->node->cluster, &d->op, lost, count, &d->report, on_recovered);
    run_for(d, crash_ms);
    if (crash_ms != 0 && cluster_node_is_up(victim))
        cluster_crash(victim, sim_random(d->cluster->sim, 500) * MS);
    while (!d->has_result && n->node != NULL && n->incarnation == incarnation)
        run_for(d, STEP_MS);
    return d->has_result && d->op.status == 0;
}

static void recover_from_survivors(struct disaster *d)
{
    enum { ATTEMPTS = 5, RECOVERY_MS = 600, PAUSE_MS = 1000 };
    char why[256] = "";
    bool is_recovered = false;
    while (sim_random(d->cluster->sim, 2) == 0) {
        note(d, "recoveries_interrupted");
        (void)attempt_recovery(d, 1 + sim_random(d->cluster->sim, RECOVERY_MS));
        run_for(d, PAUSE_MS);
    }
    for (unsigned i = 0; i < ATTEMPTS && !is_recovered; i++) {
        is_recovered = attempt_recovery(d, 0);
        run_for(d, PAUSE_MS);
    }
    for_survivors(d, verify_leader);
    if (!is_recovered)
        report_violation(d, "no progress: cluster recover fails: %s", d->error.message);
    else if (d->violation[0] == '\0' && !converges(d, CONVERGE_MS, why, sizeof(why)))
        report_violation(d, "no progress: %d s after cluster recover, %s", CONVERGE_MS / 1000, why);
    for_survivors(d, verify_leader);
    recovery_report_clear(&d->report);
}

/* One survivor is down before the loss, so it misses entries that the others have. */
static void lose_machines(struct disaster *d)
{
    note(d, "majorities_lost_for_good");
    const uint64_t down_ms = DIVERGE_MS + sim_random(d->cluster->sim, 500);
    kill_node(cluster_draw_node(d->cluster, survivor_mask(d)), down_ms);
    run_for(d, DIVERGE_MS);
    for (unsigned i = 0; i < d->cluster->count; i++) {
        d->cluster->nodes[i].is_lost = d->is_lost[i];
        if (d->is_lost[i])
            kill_node(&d->cluster->nodes[i], 0);
    }
    for_survivors(d, remember_log);
    run_for(d, DETECT_MS);
    recover_from_survivors(d);
}

void lost_majority_run(struct nemesis *n, struct checks *checks)
{
    struct disaster d = {.nemesis = n, .cluster = n->cluster, .checks = checks};
    choose_victims(&d);
    if (survivor_mask(&d) != 0 && sim_random(n->sim, 2) == 0)
        lose_machines(&d);
    else
        lose_disks(&d);
    memcpy(checks->history->violation, d.violation, sizeof(d.violation));
    if (d.violation[0] == '\0')
        checks_compare_replicas(checks, NULL);
    for (size_t i = 0; i < d.log_count; i++)
        free(d.logs[i].crcs);
    free(d.logs);
}
