/* The second phase of a run: starts the clients, and injects random faults or a single long one. */
#include "node/cluster/cluster.h"
#include "node/env/thresholds.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/backup/relay.h"
#include "tests/sim/clients/steady_clients.h"
#include "tests/sim/compaction/compaction_workload.h"
#include "tests/sim/faults/single_fault.h"
#include "tests/sim/faults/tiny_limits.h"
#include "tests/sim/migration/migration_workload.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/remote/remote_workload.h"
#include "tests/sim/removals/removal_workload.h"
#include "tests/sim/run/choices.h"
#include "tests/sim/schemas/checked_queues.h"
#include "tests/sim/schemas/schema_workload.h"
#include "tests/sim/subjects/subject_workload.h"
#include "tests/sim/transactions/transaction_workload.h"
#include "tests/sim/webhooks/webhook_workload.h"
#include <stdlib.h>

enum {
    WARM_UP_MS = 4000,    /* Before a single fault. All groups have their members by then. */
    AFTER_FAULT_MS = 4000 /* For this long after a single fault, pauses are still judged. */
};

/* Crashes a voter whose vote has elected a leader but may not be durable yet. A correct node almost never
 * reaches this state. */
static void crash_unsynced_voter(struct run *r)
{
    struct sim_node *voter = r->votes.unsynced_voter;
    if (voter == NULL || !cluster_node_is_up(voter) || r->nemesis.targeted.node != NULL ||
        (r->nemesis.faults >> FAULT_CRASH & 1) == 0)
        return;
    counters_add(r->counters, "unsynced_voters_crashed", 1);
    run_note(r, "a voter loses power before its vote is on disk");
    cluster_crash(voter, sim_random(r->sim, 10) * NS_PER_MS);
}

static void on_command_done(struct cluster_op *op)
{
    free(op);
}

/* If the size limit of the metadata log is small, appends commands to trigger trimming. They delete records
 * from an empty list of partitions, and so have no effect. */
static void grow_metadata_log(struct run *r)
{
    enum { GAP_MS = 25, TIMEOUT_MS = 1000 };
    if ((r->cluster.small_thresholds >> THRESHOLD_METADATA_LOG & 1) == 0 ||
        run_now_ms(r) < r->next_metadata_command_ms)
        return;
    r->next_metadata_command_ms = run_now_ms(r) + GAP_MS;
    struct sim_node *n = &r->cluster.nodes[sim_random(r->sim, r->cluster.count)];
    if (!cluster_node_is_up(n))
        return;
    const struct topic_meta *topic = metadata_topic(cluster_metadata(n->node->cluster), OFFSETS_TOPIC);
    if (topic != NULL) {
        struct cluster_op *op = memory_zalloc(sizeof(*op));
        op->timeout_ms = TIMEOUT_MS;
        cluster_delete_records(n->node->cluster, op, topic->id, NULL, 0, on_command_done);
    }
}

static void start_load(struct run *r)
{
    tiny_limits_set_lasting(&r->cluster, true);
    workload_start(&r->workload);
    members_start(&r->members);
    queue_workload_start(r->queues);
    webhook_workload_start(r->webhooks);
    if (run_has_checked_queues(r->options))
        r->checked_queues = checked_queues_create(&r->cluster, &r->history);
    if (run_has_subjects(r->options))
        r->subjects = subject_workload_create(&r->cluster, &r->history);
    if (run_has_removals(r->options))
        r->removals = removal_workload_create(&r->cluster, &r->history, r->transactions != NULL);
    if (run_has_schemas(r->options))
        r->schemas = schema_workload_create(&r->cluster, &r->history, !run_has_queues(r->options));
    if (run_has_migration(r->options))
        r->migration = migration_workload_create(&r->cluster, &r->history);
    txn_workload_start(r->transactions);
    access_workload_start(&r->security);
    archive_workload_start(r->archive);
    remote_workload_start(r->remote);
    if (run_has_relay(r->options))
        r->relay = relay_workload_create(&r->workload);
    nemesis_init(&r->nemesis, &r->cluster, &r->workload, r->faults, r->options->profile, r->scenario);
    r->nemesis.verbose = r->options->verbose;
}

void run_start_faults(struct run *r)
{
    start_load(r);
    if (run_has_membership(r->options))
        r->cluster_operator = cluster_operator_create(&r->nemesis, &r->plan);
}

bool run_inject_faults(struct run *r, uint64_t duration_ms)
{
    for (uint64_t end_ms = run_now_ms(r) + duration_ms; run_now_ms(r) < end_ms;) {
        if (!run_step(r))
            return false;
        if (r->changes_access)
            access_changes_step(&r->access_changes);
        crash_unsynced_voter(r);
        compaction_workload_inject(r->compaction, &r->nemesis);
        removal_workload_inject(r->removals, &r->nemesis);
        txn_workload_interrupt_coordinator(r->transactions, &r->nemesis);
        scattered_inject(r->scattered);
        audit_trail_inject(r->audit_trail);
        nemesis_step(&r->nemesis);
        cluster_operator_step(r->cluster_operator);
        grow_metadata_log(r);
    }
    return true;
}

static void run_random_faults(struct run *r)
{
    uint64_t duration_ms = 2000 + sim_random(r->sim, 8000);
    if (cluster_has_cores(&r->cluster) && r->options->cores == 0)
        duration_ms /= 2; /* Twice the nodes must not make the standard runs slower. */
    run_start_faults(r);
    run_inject_faults(r, r->options->duration_ms != 0 ? r->options->duration_ms : duration_ms);
}

static void run_steadily(struct run *r, struct steady_clients *clients, uint64_t duration_ms, bool is_judged)
{
    for (uint64_t end_ms = run_now_ms(r) + duration_ms; run_now_ms(r) < end_ms && run_step(r);) {
        steady_clients_step(clients);
        if (is_judged)
            pauses_check(r->history.pauses);
    }
}

static void run_single_fault(struct run *r)
{
    const struct single_fault *f = single_fault_of_seed(r->options->seed, r->options->faults);
    if (f == NULL || r->cluster.count < 3) {
        history_fail(&r->history,
                     "--pauses needs three nodes, and one of the faults that --help lists for it");
        return;
    }
    r->faults = 0;
    start_load(r);
    struct steady_clients *clients = steady_clients_create(&r->cluster, &r->workload);
    run_steadily(r, clients, WARM_UP_MS + sim_random(r->sim, 1000), false);
    single_fault_begin(f, &r->cluster, r->history.pauses);
    run_steadily(r, clients, r->options->duration_ms != 0 ? r->options->duration_ms : f->duration_ms, true);
    nemesis_heal_environment(&r->nemesis);
    pauses_allow_recovery(r->history.pauses, f->recovery_ms, "after the end of the fault");
    run_steadily(r, clients, AFTER_FAULT_MS, true);
    pauses_count(r->history.pauses);
}

void run_fault_phase(struct run *r)
{
    (r->options->judges_pauses ? run_single_fault : run_random_faults)(r);
}
