/* Executes one run: its steps, and the order of its phases, which are in run/. Start reading the simulator
 * here. */
#include "tests/sim/run.h"
#include "proto/util/units.h"
#include "tests/sim/api/api_workload.h"
#include "tests/sim/backup/damage.h"
#include "tests/sim/backup/disk_copy.h"
#include "tests/sim/backup/phases.h"
#include "tests/sim/backup/survivors.h"
#include "tests/sim/checkers/level_checks.h"
#include "tests/sim/clocks/wrong_clocks.h"
#include "tests/sim/compaction/compaction_workload.h"
#include "tests/sim/corruption/loss_trial.h"
#include "tests/sim/exchanges/exchange_workload.h"
#include "tests/sim/faults/lost_majority.h"
#include "tests/sim/faults/tiny_limits.h"
#include "tests/sim/migration/migration_workload.h"
#include "tests/sim/progress/group_trial.h"
#include "tests/sim/progress/mistake_trial.h"
#include "tests/sim/progress/retention_trial.h"
#include "tests/sim/protocols/protocol_workload.h"
#include "tests/sim/queues/alert_trial.h"
#include "tests/sim/queues/crash_trial.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/remote/remote_workload.h"
#include "tests/sim/removals/removal_workload.h"
#include "tests/sim/run/choices.h"
#include "tests/sim/schemas/checked_queues.h"
#include "tests/sim/schemas/schema_workload.h"
#include "tests/sim/subjects/subject_workload.h"
#include "tests/sim/transactions/transaction_workload.h"
#include "tests/sim/webhooks/webhook_workload.h"
#include <inttypes.h>
#include <stdio.h>

static const uint64_t STEP_NS = 2 * NS_PER_MS;

uint64_t run_now_ms(const struct run *r)
{
    return sim_now_ns(r->sim) / NS_PER_MS;
}

void run_init_node_checks(struct run *r)
{
    checks_init(&r->checks, &r->cluster, &r->history);
    metadata_checks_init(&r->metadata_checks, &r->cluster, &r->history);
    placement_checks_init(&r->placement_checks, &r->cluster, &r->history);
    host_checks_init(&r->host_checks, &r->cluster, &r->history);
    quiescent_groups_init(&r->quiescent_groups, &r->cluster, &r->history);
    stop_checks_init(&r->stop_checks, &r->cluster, &r->history);
    time_checks_init(&r->time_checks, &r->cluster, &r->history);
    votes_init(&r->votes, &r->cluster, &r->history);
    r->checks.has_remote_logs = r->remote != NULL;
    if (r->queues != NULL || r->protocols != NULL || r->exchanges != NULL)
        r->checks.queue_bytes = 1024 * 1024;
}

void run_check_nodes(struct run *r)
{
    if (run_is_disaster(r->options) || r->cluster.has_accepted_hole)
        ranks_update(&r->history.ranks);
    checks_step(&r->checks, r->nemesis.faulty_disk);
    time_checks_step(&r->time_checks);
    metadata_checks_step(&r->metadata_checks);
    level_checks_step(&r->cluster, &r->history);
    placement_checks_step(&r->placement_checks);
    host_checks_step(&r->host_checks, r->nemesis.faulty_disk);
    quiescent_groups_step(&r->quiescent_groups);
    stop_checks_step(&r->stop_checks);
    votes_step(&r->votes, r->nemesis.faulty_disk);
    remote_workload_check_nodes(r->remote);
    scattered_check(r->scattered);
}

bool run_step(struct run *r)
{
    /* After a violation, callers return without waiting for the callbacks that point into their stacks. */
    if (r->history.violation[0] != '\0')
        return false;
    if (!archive_workload_advance(r->archive, r->sim, 1 + sim_random(r->sim, STEP_NS)))
        return false;
    cluster_step(&r->cluster);
    wrong_clocks_step(&r->cluster);
    access_workload_step(&r->security);
    workload_step(&r->workload);
    members_step(&r->members);
    queue_workload_step(r->queues);
    removal_workload_step(r->removals);
    erasure_audit_step(r);
    webhook_workload_step(r->webhooks);
    checked_queues_step(r->checked_queues);
    exchange_workload_step(r->exchanges);
    subject_workload_step(r->subjects);
    schema_workload_step(r->schemas);
    migration_workload_step(r->migration);
    txn_workload_step(r->transactions);
    compaction_workload_step(r->compaction);
    api_workload_step(r->api);
    protocol_workload_step(r->protocols);
    survivors_step(r->survivors);
    archive_workload_step(r->archive);
    run_check_nodes(r);
    remote_workload_step(r->remote);
    return r->history.violation[0] == '\0';
}

bool run_step_until(struct run *r, uint64_t limit_ms, bool (*done)(const struct workload *w))
{
    uint64_t end_ms = run_now_ms(r) + limit_ms;
    while (run_now_ms(r) < end_ms) {
        if (!run_step(r))
            return false;
        if (done(&r->workload))
            return true;
    }
    return false;
}

void run_note(const struct run *r, const char *event)
{
    if (r->options->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s\n", run_now_ms(r), event);
}

static void try_scheduler(struct run *r)
{
    enum trial_focus focus;
    if (!run_has_trial(r, &focus))
        return;
    run_note(r, "try the scheduler");
    nemesis_calm(&r->nemesis);
    struct trial *t = trial_create(&r->cluster, &r->history, focus, r->options->verbose);
    while (trial_step(t) && run_step(r))
        continue;
}

static void try_groups(struct run *r)
{
    if (!run_has_group_trial(r->options) || r->scenario == SCENARIO_LOST_MAJORITY)
        return;
    run_note(r, "try the groups");
    nemesis_calm(&r->nemesis);
    struct group_trial *t =
        group_trial_create(&r->cluster, &r->history, r->workload.nodes, r->options->verbose);
    while (group_trial_step(t) && run_step(r))
        continue;
}

static void lose_majority(struct run *r)
{
    queue_workload_stop_checks(r->queues);
    if (r->scenario == SCENARIO_LOST_MAJORITY)
        lost_majority_run(&r->nemesis, &r->checks);
}

void run_phases(struct run *r, void (*const *phases)(struct run *r))
{
    for (; *phases != NULL && !r->is_cut_short && r->history.violation[0] == '\0'; phases++)
        (*phases)(r);
}

void run_close(struct run *r)
{
    cluster_count(&r->cluster);
    counters_add(r->counters, "offset_skips", r->history.ranks.count);
    cluster_unregister_loggers(&r->cluster);
    counters_add(r->counters, "simulated_ms", run_now_ms(r));
}

void run_seed(const struct run_options *options, struct run_result *result)
{
    static void (*const phases[])(struct run * r) = {run_start,
                                                     run_fault_phase,
                                                     run_settle,
                                                     remote_convert_compacted,
                                                     backup_check_archive,
                                                     backup_check_repair,
                                                     try_scheduler,
                                                     try_groups,
                                                     retention_trial_run,
                                                     event_trial_run,
                                                     run_audit_events,
                                                     loss_trial_run,
                                                     mistake_trial_run,
                                                     alert_trial_run,
                                                     crash_trial_run,
                                                     lose_majority,
                                                     NULL};
    struct run_options chosen = *options;
    run_complete_options(&chosen);
    struct run *r = run_create(&chosen, &result->counters);
    result->nodes = r->cluster.founders;
    if (run_has_disk_copy(&chosen))
        disk_copy_run(r);
    else if (run_is_disaster(&chosen))
        backup_run_disaster(r);
    else
        run_phases(r, phases);
    run_close(r);
    snprintf(result->violation, sizeof(result->violation), "%s", r->history.violation);
    if (chosen.has_tiny_limits && result->violation[0] != '\0')
        tiny_limits_append_reached(r->counters, result->violation, sizeof(result->violation));
    result->hash = sim_hash(r->sim) ^ r->repeated_hash;
    result->simulated_ms = counters_get(r->counters, "simulated_ms");
    result->complete = true;
}
