/* Implements --ci: runs fixed seeds twice each, then seeds that have failed before, then new seeds. */
#include "proto/util/memory.h"
#include "tests/sim/suite.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum {
    FIXED_FIRST_SEED = 1,
    FIXED_RUNS = 30,
    FRESH_RUNS = 40,
    DISASTER_RUNS = 100, /* Few of the other runs lose their site. */
    TINY_LIMIT_RUNS = 40,
    MORE_RUNS = 20,
    MORE_ROUNDS = 10 /* Limit on the extra rounds that run until every required event has occurred. */
};

/* Counters that must be nonzero after all runs. Otherwise the runs have not exercised the corresponding
 * code. */
static const char *const required_counters[] = {"elections",
                                                "truncations",
                                                "hosts_upgraded",
                                                "hosts_rolled_back",
                                                "upgrades_blocked",
                                                "rollbacks_between_phases",
                                                "levels_raised_under_faults",
                                                "old_versions_rejected",
                                                "next_greetings_total",
                                                "group_resumed",
                                                "log catch-up done",
                                                "produce_duplicates_total",
                                                "records_unknown",
                                                "records_acked_leader",
                                                "records_acked_none",
                                                "topics_grown",
                                                "defaults_changed",
                                                "topics_created",
                                                "leadership_transfers_total",
                                                "guard ack_cap",
                                                "guard backoff_hint",
                                                "guard hold_until_durable",
                                                "guard term_hold",
                                                "guard prevote_term",
                                                "guard own_term_commit",
                                                "guard tick_gate",
                                                "guard release_step",
                                                "guard retry_at_once",
                                                "guard install",
                                                "commits_acked",
                                                "member_joins",
                                                "member_joins_by_pattern",
                                                "member_joins_static",
                                                "member_leaves",
                                                "member_pauses",
                                                "member_kills",
                                                "member_freezes",
                                                "member_hangs",
                                                "member_partitions_revoked",
                                                "member_partitions_lost",
                                                "member_resumed",
                                                "member_commits",
                                                "member_commits_fenced",
                                                "coordinator_elections",
                                                "end_offsets_checked",
                                                "replica_entries_compared",
                                                "metadata_compared",
                                                "access_changes",
                                                "target_changes",
                                                "probe_logins",
                                                "probe_logins_rejected",
                                                "probe_writes_denied",
                                                "probe_reads_denied",
                                                "probe_records_read",
                                                "probe_subscriptions_revoked",
                                                "probe_quotas_checked",
                                                "model_sessions_renewed",
                                                "metadata_log_trims",
                                                "bits_flipped",
                                                "applied_entries_compared",
                                                "votes_counted",
                                                "raft_quiescences_total",
                                                "quiescent_leaders_lost",
                                                "quiescent_followers_lost",
                                                "quiescent_under_replicated",
                                                "alert_events_checked",
                                                "outage_events_checked",
                                                "queue_times_sampled",
                                                "audit_events_checked",
                                                "audit_drops_checked",
                                                "reads_from_beginning",
                                                "reads_from_offset",
                                                "reads_from_time",
                                                "reads_from_end",
                                                "retained_partitions_checked",
                                                "targeted_faults",
                                                "bootstrap_crashes",
                                                "replicas_contradicted",
                                                "surviving_logs_verified",
                                                "disks_swapped",
                                                "clock_jumps",
                                                "starts_with_wrong_clock",
                                                "writes_lost",
                                                "writes_misdirected",
                                                "logs_truncated",
                                                "journals_corrupted",
                                                "restarted_replicas_checked",
                                                "wal_frames",
                                                "wal_files_recycled",
                                                "wal_checkpoints_total",
                                                "wal_relogged_bytes_total",
                                                "wal_writes_behind",
                                                "wal_fences",
                                                "wal_full",
                                                "log WAL replayed",
                                                "wal_replays_in_passes",
                                                "wal_torn_frames",
                                                "wal_crashes_before_checkpoint",
                                                "wal_crashes_in_checkpoint",
                                                "wal_crashes_in_replay",
                                                "log corrupt WAL file",

                                                "log replica is repaired",
                                                "raft_patches_total",
                                                "addresses_changed",
                                                "balancer_pauses",
                                                "changes_interrupted",
                                                "decommissions",
                                                "factors_raised",
                                                "joins_interrupted",
                                                "learners_added",
                                                "learners_promoted",
                                                "learners_removed",
                                                "long_absences",
                                                "metadata_learners_added",
                                                "metadata_stalls",
                                                "metadata_voters_added",
                                                "metadata_voters_removed",
                                                "moves_canceled",
                                                "moves_redirected",
                                                "moves_requested",
                                                "nodes_added",
                                                "removals_delayed",
                                                "replicas_added_again",
                                                "replicas_erased",
                                                "retired_nodes_exited",
                                                "voters_removed",
                                                "append_chunks",
                                                "catchup_chunks",
                                                "load_chunks",
                                                "index_checkpoints",
                                                "worker_validations",
                                                "journal_compactions",
                                                "internal_log_trims",
                                                "model_batches_acked java",
                                                "model_batches_acked librdkafka",
                                                "model_batches_disconnected",
                                                "model_pipelines_full",
                                                "model_epoch_bumps java",
                                                "model_epoch_bumps librdkafka",
                                                "model_implicit_acks",
                                                "model_leader_hints",
                                                "model_stale_leaders_ignored",
                                                "model_request_timeouts",
                                                "model_batches_fetched",
                                                "model_offsets_listed",
                                                "model_positions_validated",
                                                "model_incremental_fetches",
                                                "model_follower_fetches",
                                                "model_members",
                                                "model_members_static",
                                                "model_members_polling",
                                                "model_assignments_by_coordinator",
                                                "model_commits_monitored",
                                                "model_partitions_released",
                                                "model_assignments",
                                                "model_commits",
                                                "model_groups_left",
                                                "model_zombie_commits",
                                                "Produce NOT_LEADER_OR_FOLLOWER",
                                                "Produce REQUEST_TIMED_OUT",
                                                "Fetch FENCED_LEADER_EPOCH",
                                                "Fetch OFFSET_OUT_OF_RANGE",
                                                "Heartbeat REBALANCE_IN_PROGRESS",
                                                "OffsetCommit NOT_COORDINATOR",
                                                "txn_commits v1",
                                                "txn_commits v2",
                                                "txn_aborts v1",
                                                "txn_aborts v2",
                                                "txn_aborts_compared",
                                                "txn_batches_delayed",
                                                "txn_batches_read_uncommitted",
                                                "txn_batches_skipped",
                                                "txn_coordinators_interrupted",
                                                "txn_crashes_in_transaction",
                                                "txn_ends_delayed",
                                                "txn_epochs_renewed",
                                                "txn_errors_by_timeout",
                                                "txn_follower_fetches",
                                                "txn_inputs_processed",
                                                "txn_markers_delayed",
                                                "txn_offset_fetches_checked",
                                                "txn_records_queued",
                                                "txn_zombies_fenced",
                                                "transaction_markers_resent_total",
                                                "EndTxn NOT_COORDINATOR",
                                                "OffsetFetch UNSTABLE_OFFSET_COMMIT",
                                                "cleaner_passes_total",
                                                "key_maps_full",
                                                "trace_blocks_filled",
                                                "large_decode_jobs",
                                                "traces_incomplete",
                                                "traces_of_aborted_records",
                                                "traces_of_records",
                                                "compaction_aborted_records_removed",
                                                "compaction_absences",
                                                "compaction_chunks_copied",
                                                "compaction_empty_batches_read",
                                                "compaction_logs_completed",
                                                "compaction_logs_truncated",
                                                "compaction_markers_removed",
                                                "compaction_merges",
                                                "compaction_prefixes_deleted",
                                                "compaction_recompressed_batches_read",
                                                "compaction_records_removed",
                                                "compaction_rewrites_interrupted",
                                                "compaction_scans_at_leader",
                                                "compaction_scans_at_replica",
                                                "compaction_swaps_interrupted",
                                                "compaction_tables_compared",
                                                "compaction_thinned_batches_read",
                                                "compaction_tombstones_removed",
                                                "protocol_advisories",
                                                "duplicates_dropped_among_removals",
                                                "key_value_caps_checked",
                                                "key_value_conflicts",
                                                "key_value_reads",
                                                "key_value_swaps",
                                                "protocol_bindings_changed",
                                                "protocol_delayed_naks",
                                                "protocol_closed_receives",
                                                "protocol_last_attempts_amqp",
                                                "protocol_last_attempts_http",
                                                "protocol_last_attempts_jetstream",
                                                "protocol_last_attempts_named",
                                                "protocol_last_attempts_sqs",
                                                "protocol_pulsar_deliveries",
                                                "protocol_push_heartbeats",
                                                "protocol_redrives",
                                                "protocol_resubscriptions",
                                                "protocol_sns_publishes",
                                                "protocol_stomp_deliveries",
                                                "protocol_stream_resumptions",
                                                "queue_acks_late",
                                                "queue_backoffs",
                                                "queue_bindings_removed",
                                                "queue_client_repetitions_stored",
                                                "queue_confirmed_copies_checked",
                                                "queue_dead_letters_routed",
                                                "queue_dead_letters_stored",
                                                "queue_deaths_delivery_limit",
                                                "queue_deaths_expired",
                                                "queue_deaths_maxlen",
                                                "queue_deaths_rejected",
                                                "queue_deliveries_resent",
                                                "queue_duplicates_dropped",
                                                "queue_holders_attached_again",
                                                "queue_leases_attached",
                                                "queue_leases_relocated",
                                                "queue_leases_prepared",
                                                "queue_batches_aborted",
                                                "queue_transactions_committed",
                                                "queue_leases_delayed",
                                                "queue_leases_expired",
                                                "queue_leases_extended",
                                                "queue_leases_filtered",
                                                "queue_leases_ordered",
                                                "queue_leases_partitioned",
                                                "queue_leases_prioritized",
                                                "queue_leases_above_priority_31",
                                                "queue_leases_rate_limited",
                                                "queue_leases_repeated",
                                                "queue_leases_revoked",
                                                "queue_leases_single_active",
                                                "queue_leases_selected",
                                                "queue_leases_sticky",
                                                "queue_leases_balanced",
                                                "queue_leases_failover",
                                                "trials_completed",
                                                "queue_delays_ignored",
                                                "queue_leases_under_rules",
                                                "queue_leases_paced",
                                                "queue_leases_transient",
                                                "queue_leases_unsent",
                                                "queue_logs_trimmed",
                                                "queue_messages_relocated",
                                                "queue_browsed_logs_released",
                                                "queue_rings_drained",
                                                "queue_messages_dropped",
                                                "queue_messages_purged",
                                                "queue_plans_compared",
                                                "queue_backlogs_compared",
                                                "queue_publish_resends_total",
                                                "queue_publishes_over_limit",
                                                "queue_publishes_returned",
                                                "queue_receivers_abandoned",
                                                "queue_receivers_ended_by_deletion",
                                                "queue_edits_stored",
                                                "queue_bcc_keys_stored",
                                                "queue_edits_confirmed",
                                                "queue_edits_rejected",
                                                "queue_holders_named",
                                                "queue_consumers_counted",
                                                "queue_searches_found",
                                                "queue_tail_events",
                                                "stops_rejected",
                                                "cores_started",
                                                "cores_frozen",
                                                "cores_removed",
                                                "moves_inside_hosts",
                                                "queue_redrives_stored",
                                                "queue_redrives_reopened",
                                                "queue_snapshots_restored",
                                                "queue_states_compared",
                                                "queue_states_full",
                                                "queues_deleted",
                                                "queues_paused",
                                                "queue_totals_compared",
                                                "queues_purged",
                                                "api_keys_repeated",
                                                "api_job_keys_repeated",
                                                "api_keys_reused",
                                                "api_keyed_topic_grown",
                                                "api_leases_lost",
                                                "api_settlements",
                                                "contract_batches_rejected",
                                                "contract_batches_read",
                                                "contract_records_rejected",
                                                "contract_records_read",
                                                "migration_copies_rejected",
                                                "migration_cutovers_under_faults",
                                                "migration_records_read",
                                                "subject_deliveries",
                                                "routed_publishes",
                                                "routed_sources_full",
                                                "routed_copies_spared",
                                                "routed_letters_by_reason",
                                                "routed_letters_by_alternate",
                                                "routed_letters_declined",
                                                "routed_letters_delayed",
                                                "routed_letters_rescued",
                                                "routed_copies_purged",
                                                "routed_copies_waiting",
                                                "checked_messages_stored",
                                                "checked_messages_rejected",
                                                "checked_messages_kept",
                                                "queues_deleted_if_empty",
                                                "topics_deleted_if_empty",
                                                "queues_deleted_if_unused",
                                                "conditional_deletions_rejected",
                                                "purges_audited",
                                                "queues_expired",
                                                "queues_auto_deleted",
                                                "schemas_registered",
                                                "schemas_incompatible",
                                                "schemas_read",
                                                "schemas_decoded",
                                                "filtered_orders_delivered",
                                                "filtered_orders_buried",
                                                "webhook_callbacks",
                                                "webhook_results_fetched",
                                                "webhook_retries",
                                                "private_log_trims",
                                                "side_runs_sealed",
                                                "id_chunks_sealed",
                                                "side_files_removed",
                                                "side_files_corrupted",
                                                "bucket slow",
                                                "bucket errors",
                                                "bucket lost responses",
                                                "bucket late writes",
                                                "bucket outage",
                                                "archive_entries_compared",
                                                "archive_extents_merged",
                                                "archive_sections",
                                                "archive_extents_compacted",
                                                "archive_objects_filled",
                                                "archive_windows_swept",
                                                "archive_garbage_awaited",
                                                "archive_stale_cuts_checked",
                                                "archive_damage_repaired",
                                                "bucket corruption",
                                                "remote_chunks_filled",
                                                "remote_pages_of_pages_verified",
                                                "remote_evictions",
                                                "remote_trims_inside_pages",
                                                "remote_retentions_measured",
                                                "remote_records_deleted",
                                                "remote_logs_emptied",
                                                "remote_copies_disabled",
                                                "remote_parts_not_copied",
                                                "remote_fetches_served",
                                                "remote_fetches_unavailable",
                                                "remote_fetches_below_start",
                                                "remote_fetches_mixed",
                                                "remote_objects_swept",
                                                "archive_remote_logs_checked"};

/* The same for the events of disasters, which have extra rounds of their own. */
static const char *const disaster_counters[] = {"archive_conflicts_after_restore",
                                                "archive_takeovers",
                                                "archive_claims_released",
                                                "disk_copies",
                                                "offset_skips",
                                                "starts_waiting_for_bucket",
                                                "restores_with_clients_ahead",
                                                "client_ahead idempotent producer",
                                                "client_ahead member",
                                                "key_value_lost_revisions_rejected",
                                                "restored_entries_compared",
                                                "restore_faults_in_switch",
                                                "restores",
                                                "promotions",
                                                "switchovers",
                                                "primaries_superseded",
                                                "primaries_restarted",
                                                "reader_ahead native",
                                                "reader_ahead kafka",
                                                "reader_ahead kafka-epochs",
                                                "relayed_messages"};

/* Seeds that have failed in the past. They are cheap to run but prove little, because a seed's events change
 * with the code. Each bug also has its own regression test (see "Bugs found" in
 * docs/internals/simulation.md). */
static const uint64_t failed_before[] = {60,
                                         7000209,
                                         7000400,
                                         7400653,
                                         7400971,
                                         7401334,
                                         7401445,
                                         7401769,
                                         7402773,
                                         7787639,
                                         7918523,
                                         8400455,
                                         8902589,
                                         2600883,
                                         2601294,
                                         2701598,
                                         1798369799252,
                                         300111,
                                         400114,
                                         400178,
                                         1004642,
                                         1007674,
                                         1017212,
                                         1005955,
                                         1010784,
                                         1312028,
                                         1400401,
                                         1514804,
                                         1607739,
                                         1700987,
                                         1800157,
                                         1798556088326,
                                         1798586327168,
                                         1798601462213,
                                         1798668391980,
                                         1798687193852,
                                         1798715620243,
                                         1798808733732,
                                         8838111};

static bool is_missing(const struct counters *c, const char *name, bool report)
{
    if (counters_get(c, name) > 0)
        return false;
    if (report)
        printf("required event did not occur in any run: %s\n", name);
    return true;
}

static unsigned count_missing(const struct counters *c, bool report)
{
    char name[COUNTER_NAME_SIZE];
    unsigned missing = 0;
    for (size_t i = 0; i < sizeof(required_counters) / sizeof(required_counters[0]); i++)
        missing += is_missing(c, required_counters[i], report);
    for (enum fault fault = 0; fault < FAULTS; fault++) {
        snprintf(name, sizeof(name), "fault %s", fault_name(fault));
        missing += is_missing(c, name, report);
    }
    return missing;
}

static unsigned count_missing_in_disasters(const struct counters *c, bool report)
{
    unsigned missing = 0;
    for (size_t i = 0; i < sizeof(disaster_counters) / sizeof(disaster_counters[0]); i++)
        missing += is_missing(c, disaster_counters[i], report);
    return missing;
}

/* Runs each fixed seed twice to check determinism. The second run has different addresses and different bytes
 * in uninitialized memory. Returns true if all runs pass. */
static bool run_fixed(const struct suite_options *o, struct counters *all)
{
    struct suite_result *r = memory_alloc(sizeof(*r));
    struct suite_options options = *o;
    options.run.seed = FIXED_FIRST_SEED;
    options.runs = FIXED_RUNS;
    options.twice = true;
    suite_run(&options, r);
    *all = r->counters;
    printf("fixed seeds %d to %d, twice each: %" PRIu64 " of %" PRIu64
           " runs failed, %.0f simulated seconds in %.1f s\n",
           FIXED_FIRST_SEED, FIXED_FIRST_SEED + FIXED_RUNS - 1, r->failed, r->done,
           (double)r->simulated_ms / 1000, r->took_s);
    bool ok = r->failed == 0;
    free(r);
    return ok;
}

static bool run_failed_before(const struct suite_options *o)
{
    enum { SEEDS = sizeof(failed_before) / sizeof(failed_before[0]) };
    unsigned failed = 0;
    for (unsigned i = 0; i < SEEDS; i++) {
        char violation[VIOLATION_SIZE];
        struct run_options run = o->run;
        run.seed = failed_before[i];
        if (!suite_seed_fails(&run, violation))
            continue;
        printf("seed %" PRIu64 " FAILED again: %s\n", run.seed, violation);
        suite_print_replay(&run);
        failed++;
    }
    printf("seeds that failed before: %u of %u failed\n", failed, SEEDS);
    return failed == 0;
}

static bool run_fresh(const struct suite_options *o, uint64_t first, uint64_t runs, struct counters *all)
{
    struct suite_result *r = memory_alloc(sizeof(*r));
    struct suite_options options = *o;
    options.run.seed = first;
    options.runs = runs;
    suite_run(&options, r);
    counters_add_all(all, &r->counters);
    options.run.seed = r->first_failed;
    if (r->failed > 0)
        suite_reduce(&options.run);
    printf("fresh seeds %" PRIu64 " to %" PRIu64 ": %" PRIu64 " of %" PRIu64
           " runs failed, %.0f simulated seconds in %.1f s\n",
           first, first + runs - 1, r->failed, r->done, (double)r->simulated_ms / 1000, r->took_s);
    bool ok = r->failed == 0;
    free(r);
    return ok;
}

static uint64_t fresh_seed(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

int suite_ci(const struct suite_options *o)
{
    struct counters *all = memory_zalloc(sizeof(*all));
    struct suite_options options = *o;
    options.run = (struct run_options){.faults = FAULTS_ALL};
    uint64_t seed = fresh_seed();
    bool ok = run_fixed(&options, all);
    ok = run_failed_before(&options) && ok;
    ok = run_fresh(&options, seed, FRESH_RUNS, all) && ok;
    seed += FRESH_RUNS;
    struct suite_options tiny = options;
    tiny.run.has_tiny_limits = true;
    ok = run_fresh(&tiny, seed, TINY_LIMIT_RUNS, all) && ok;
    seed += TINY_LIMIT_RUNS;
    struct suite_options disasters = options;
    disasters.run.backup = RUN_BACKUP_ON;
    ok = run_fresh(&disasters, seed, DISASTER_RUNS, all) && ok;
    seed += DISASTER_RUNS;
    for (unsigned i = 0; i < MORE_ROUNDS && count_missing_in_disasters(all, false) > 0;
         i++, seed += MORE_RUNS)
        ok = run_fresh(&disasters, seed, MORE_RUNS, all) && ok;
    for (unsigned i = 0; i < MORE_ROUNDS && count_missing(all, false) > 0; i++, seed += MORE_RUNS)
        ok = run_fresh(&options, seed, MORE_RUNS, all) && ok;
    counters_print(all, stdout);
    ok = count_missing(all, true) + count_missing_in_disasters(all, true) == 0 && ok;
    free(all);
    return !ok;
}
