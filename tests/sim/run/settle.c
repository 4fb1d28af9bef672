/* The last phases of a run: heals the faults, waits for the convergence, and audits the result. */
#include "node/remote/internal.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/api/api_workload.h"
#include "tests/sim/backup/relay.h"
#include "tests/sim/checkers/answers.h"
#include "tests/sim/checkers/level_checks.h"
#include "tests/sim/clients/search_audit.h"
#include "tests/sim/compaction/compaction_workload.h"
#include "tests/sim/corruption/set_aside_checks.h"
#include "tests/sim/exchanges/exchange_workload.h"
#include "tests/sim/faults/tiny_limits.h"
#include "tests/sim/migration/migration_workload.h"
#include "tests/sim/protocols/protocol_workload.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/remote/remote_workload.h"
#include "tests/sim/removals/removal_workload.h"
#include "tests/sim/run/choices.h"
#include "tests/sim/schemas/checked_queues.h"
#include "tests/sim/schemas/schema_workload.h"
#include "tests/sim/subjects/subject_workload.h"
#include "tests/sim/transactions/transaction_workload.h"
#include "tests/sim/webhooks/webhook_workload.h"
#include <stdio.h>

enum { HEAL_MS = 1000, AUDIT_MS = 20000, GROUP_STALL_MS = 1000 };

static bool all_members_are_up(struct sim_cluster *c, char *why, size_t why_size)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (cluster_node_is_member(&c->nodes[i]) && !cluster_node_is_up(&c->nodes[i])) {
            snprintf(why, why_size, "node %u is down", c->nodes[i].id);
            return false;
        }
    }
    return true;
}

static void find_failed_replica(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n, (void)p;
    int status = raft_group_failure(g, NULL);
    if (status != 0 && status != RAFT_GROUP_PATCHED) /* Holes need no operator. */
        *(bool *)data = true;
}

void run_restart_failed(struct run *r)
{
    CLUSTER_FOR_EACH_NODE (n, &r->cluster) {
        bool failed = false;
        if (cluster_node_is_up(n))
            cluster_each_group(n, find_failed_replica, &failed);
        if (!failed)
            continue;
        counters_add(r->counters, "node_restarted_after_disk_failure", 1);
        cluster_kill(n, 0);
    }
}

static void heal(struct run *r)
{
    char why[256];
    run_note(r, "heal");
    nemesis_heal(&r->nemesis);
    /* A promoted cluster that has restarted waits for its bucket, and an erasure for an upload. */
    archive_workload_end(r->archive, r->cluster.options.storage.erasure_deadline_ms == 0 &&
                                         r->options->recovery != RUN_RECOVERY_PROMOTION &&
                                         r->options->recovery != RUN_RECOVERY_SWITCHOVER);
    access_workload_end(&r->security);
    compaction_workload_end(r->compaction);
    api_workload_end(r->api);
    removal_workload_end(r->removals);
    protocol_workload_end(r->protocols);
    run_restart_failed(r);
    uint64_t end_ms = run_now_ms(r) + (run_is_short(r->options) ? HEAL_MS / 10 : HEAL_MS);
    while (run_now_ms(r) < end_ms && run_step(r))
        cluster_operator_finish(r->cluster_operator, why, sizeof(why));
    workload_end(&r->workload);
    members_end(&r->members);
    queue_workload_end(r->queues);
    webhook_workload_end(r->webhooks);
    checked_queues_end(r->checked_queues);
    exchange_workload_end(r->exchanges);
    subject_workload_end(r->subjects);
    schema_workload_end(r->schemas);
    migration_workload_end(r->migration);
    txn_workload_end(r->transactions);
    relay_workload_end(r->relay);
    remote_workload_end(r->remote);
}

/* The limits stay tiny during this wait, so a request that needs them lifted fails the run. */
static void await_answers(struct run *r)
{
    char why[256], ignored[256];
    uint64_t load_end_ns = sim_now_ns(r->sim), begin_ms = run_now_ms(r);
    if (!r->options->has_tiny_limits)
        return;
    run_lift_throttles(r);
    while (!answers_are_complete(&r->cluster, load_end_ns, why, sizeof(why)) && run_step(r)) {
        run_restart_failed(r);
        cluster_operator_finish(r->cluster_operator, ignored, sizeof(ignored));
        if (run_now_ms(r) - begin_ms >= RUN_CONVERGE_MS)
            history_fail(&r->history, "%d s after all faults were healed, %s", RUN_CONVERGE_MS / 1000, why);
    }
    counters_add(r->counters, "answers_awaited_ms", run_now_ms(r) - begin_ms);
    run_note(r, "lift the limits");
    tiny_limits_set_lasting(&r->cluster, false);
}

void run_lift_throttles(struct run *r)
{
    const struct throttle_limits limits = {CONFIG_THROTTLE_HIGHEST, CONFIG_THROTTLE_HIGHEST};
    CLUSTER_FOR_EACH_NODE (n, &r->cluster) {
        n->config.throttle_min_bytes_per_s = limits.min;
        n->config.throttle_max_bytes_per_s = limits.max;
        if (cluster_node_is_up(n))
            throttle_set_limits(&n->node->throttle, limits);
    }
}

void run_lift_remote_caches(struct run *r)
{
    CLUSTER_FOR_EACH_NODE (n, &r->cluster) {
        n->config.remote_cache_bytes = max_u64(n->config.remote_cache_bytes, 4 * REMOTE_BLOCK_BYTES);
        struct remote_store *store = cluster_node_is_up(n) ? n->node->service.remote : NULL;
        if (store != NULL)
            store->cache.budget_bytes = max_u64(store->cache.budget_bytes, n->config.remote_cache_bytes);
    }
}

static void converge(struct run *r)
{
    char why[256] = "";
    uint64_t begin_ms = run_now_ms(r), end_ms = begin_ms + RUN_CONVERGE_MS;
    uint64_t lift_ms = begin_ms + RUN_CONVERGE_MS / 4, processed_ms = begin_ms;
    int64_t processed = 0;
    run_note(r, "converge");
    while (run_now_ms(r) < end_ms + queue_workload_longest_backoff_ms(r->queues) && run_step(r)) {
        if (members_processed_count(&r->members) > processed) {
            processed = members_processed_count(&r->members);
            processed_ms = run_now_ms(r);
        }
        if (run_now_ms(r) >= lift_ms) {
            r->is_cut_short = tiny_limits_has_full_metadata(&r->cluster);
            if (r->is_cut_short) {
                counters_add(r->counters, "runs_cut_short_by_full_metadata", 1);
                return;
            }
            run_lift_throttles(r);
            /* A cache of any size must serve its readers, so groups that have stalled get no help. */
            if (r->remote != NULL && run_now_ms(r) - processed_ms < GROUP_STALL_MS)
                run_lift_remote_caches(r);
            lift_ms += RUN_CONVERGE_MS / 4; /* A node may have been starting with the low limit. */
        }
        run_restart_failed(r);
        if (!cluster_operator_finish(r->cluster_operator, why, sizeof(why)) ||
            !all_members_are_up(&r->cluster, why, sizeof(why)) ||
            !rolling_upgrade_finish(&r->nemesis, why, sizeof(why)) ||
            !level_checks_settled(&r->cluster, why, sizeof(why)) ||
            !host_checks_settled(&r->host_checks, why, sizeof(why)) ||
            !access_workload_is_settled(&r->security, why, sizeof(why)))
            continue;
        if (!workload_is_idle(&r->workload))
            snprintf(why, sizeof(why), "clients are still waiting for responses");
        else if (queue_workload_is_drained(r->queues, why, sizeof(why)) &&
                 webhook_workload_is_settled(r->webhooks, why, sizeof(why)) &&
                 checked_queues_are_settled(r->checked_queues, why, sizeof(why)) &&
                 exchange_workload_is_settled(r->exchanges, why, sizeof(why)) &&
                 protocol_workload_is_settled(r->protocols, why, sizeof(why)) &&
                 subject_workload_is_settled(r->subjects, why, sizeof(why)) &&
                 removal_workload_is_settled(r->removals, why, sizeof(why)) &&
                 relay_workload_is_settled(r->relay, why, sizeof(why)) &&
                 migration_workload_is_settled(r->migration, why, sizeof(why)) &&
                 remote_workload_is_settled(r->remote, why, sizeof(why)) &&
                 scattered_is_settled(r->scattered, why, sizeof(why)) &&
                 checks_converged(&r->checks, why, sizeof(why)) &&
                 set_aside_checks_settled(&r->cluster, why, sizeof(why)) &&
                 schema_workload_is_settled(r->schemas, why, sizeof(why)) &&
                 placement_checks_settled(&r->placement_checks, why, sizeof(why)) &&
                 metadata_checks_listeners_published(&r->metadata_checks, why, sizeof(why)) &&
                 workload_kafka_is_idle(&r->workload, why, sizeof(why)) &&
                 members_are_settled(&r->members, why, sizeof(why)) &&
                 txn_workload_is_settled(r->transactions, why, sizeof(why)) &&
                 api_workload_is_settled(r->api, why, sizeof(why)) &&
                 compaction_workload_is_settled(r->compaction, why, sizeof(why)) &&
                 stop_checks_allow_all(&r->stop_checks, why, sizeof(why))) { /* The most expensive. */
            counters_add(r->counters, "convergence_ms", run_now_ms(r) - begin_ms);
            checks_compare_replicas(&r->checks, r->nemesis.faulty_disk);
            txn_workload_finish(r->transactions);
            return;
        }
    }
    history_fail(&r->history, "no progress: %d s after all faults were healed, %s",
                 (int)((run_now_ms(r) - begin_ms) / 1000), why);
}

/* Runs until the consumer groups reach the end offsets found by the audit. The audit may find records that no
 * client had seen when the groups converged. */
static void await_members(struct run *r)
{
    uint64_t end_ms = run_now_ms(r) + AUDIT_MS;
    bool done = false;
    while (!done && run_now_ms(r) < end_ms && run_step(r))
        done = members_have_processed(&r->members, r->workload.ends);
    if (!done)
        history_fail(&r->history, "no progress: a group's members did not reach the end offsets within %d s",
                     AUDIT_MS / 1000);
}

/* A search of the tiny blocks of a remote log takes a request for each, so only a standstill fails. */
static void audit_searches(struct run *r)
{
    search_audit_start(&r->cluster, &r->history, &r->pending_searches);
    for (uint64_t found = UINT64_MAX; found != counters_get(r->counters, "records_searched");) {
        found = counters_get(r->counters, "records_searched");
        for (uint64_t end_ms = run_now_ms(r) + AUDIT_MS; run_now_ms(r) < end_ms && run_step(r);)
            if (r->pending_searches == 0)
                return;
        if (r->history.violation[0] != '\0')
            return;
    }
    history_fail(&r->history, "no progress: a search has found nothing for %d s", AUDIT_MS / 1000);
}

/* With a tiny cache, the blocks of a remote log arrive one by one, so the wait continues while they do. */
static bool await_auditors(struct run *r)
{
    int64_t progress = 0;
    while (!run_step_until(r, AUDIT_MS, workload_audit_is_complete)) {
        int64_t previous = progress;
        progress = workload_audit_progress(&r->workload);
        if (!run_has_remote(r->options) || progress <= previous || r->history.violation[0] != '\0')
            return false;
    }
    return true;
}

static void audit(struct run *r)
{
    run_note(r, "audit");
    run_lift_throttles(r);
    workload_start_audit(&r->workload);
    if (!await_auditors(r))
        history_fail(&r->history, "no progress: a new reader did not reach the end offsets within %d s",
                     AUDIT_MS / 1000);
    workload_check_complete(&r->workload);
    await_members(r);
    if (r->options->seed % (r->remote != NULL ? 25 : 5) == 0)
        audit_searches(r);
    scattered_audit_alerts(r->scattered);
}

static void await_audit_trail(struct run *r)
{
    char why[128];
    const uint64_t end_ms = run_now_ms(r) + RUN_CONVERGE_MS;
    while (!audit_trail_is_complete(r->audit_trail, why, sizeof(why)) && run_step(r))
        if (run_now_ms(r) >= end_ms)
            history_fail(&r->history, "after %d s, " AUDIT_TOPIC " is incomplete: %s", RUN_CONVERGE_MS / 1000,
                         why);
}

void run_audit_events(struct run *r)
{
    if (!run_has_events(r))
        return;
    run_note(r, "audit the events");
    run_await_events(r, alert_events_are_current, "report all nodes as up");
    struct sim_node *victim =
        sim_random(r->sim, 2) == 0 ? alert_events_writer(&r->events) : cluster_controller_node(&r->cluster);
    if (victim == NULL)
        return;
    cluster_kill(victim, 2 * RUN_CONVERGE_MS * NS_PER_MS);
    run_await_events(r, alert_events_are_current, "report a killed node");
    victim->first_core->restart_ns = sim_now_ns(r->sim);
    run_await_events(r, alert_events_are_current, "report the return of a node");
}

void run_settle(struct run *r)
{
    run_phases(r, (void (*const[])(struct run *)){heal, await_answers, converge, audit, await_audit_trail,
                                                  erasure_audit, NULL});
}
