/* Derives the workloads of a run from its seed and its options; see choices.h. */
#include "tests/sim/run/choices.h"
#include "node/env/thresholds.h"

/* Returns true if `sabotage` is in the range from `first` to `last` of SABOTAGE_TABLE. */
static bool is_between(enum sabotage sabotage, enum sabotage first, enum sabotage last)
{
    return sabotage >= first && sabotage <= last;
}

/* Returns true in one of `n` runs. Different values of `choice` give independent results. */
static bool one_run_in(const struct run_options *o, unsigned n, unsigned choice)
{
    uint64_t x = (o->seed * 64 + choice) * UINT64_C(0x9E3779B97F4A7C15);
    return ((x ^ x >> 29) * UINT64_C(0xBF58476D1CE4E5B9) >> 32) % n == 0;
}

static bool needs_cores(enum sabotage sabotage)
{
    return is_between(sabotage, SABOTAGE_HOST_IGNORED, SABOTAGE_SURPLUS_CORE_KEPT);
}

static bool needs_remote(enum sabotage sabotage)
{
    return is_between(sabotage, SABOTAGE_CHUNK_UNVERIFIED, SABOTAGE_REMOTE_SWEPT_EARLY);
}

/* Returns true if the seed selects the workloads. Otherwise the run has only those that it needs. */
static bool is_mixed(const struct run_options *o)
{
    return o->sabotage == SABOTAGE_NONE && o->guards_off == 0 && !o->has_only_exchanges &&
           !o->has_only_groups;
}

/* Returns true if the run loses its site. By default, one in eleven without a deliberate bug does. */
bool run_is_disaster(const struct run_options *o)
{
    if (o->judges_pauses || o->backup != RUN_BACKUP_OF_SEED)
        return !o->judges_pauses && o->backup == RUN_BACKUP_ON;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_CUT_STAGGERED, SABOTAGE_SWEPT_TOO_EARLY);
    return o->seed % 11 == 3 && !o->has_tiny_limits && o->scenario != SCENARIO_LOST_MAJORITY;
}

/* Returns true if the cluster has a backup. By default, two more of those eleven runs have one. */
bool run_has_backup(const struct run_options *o)
{
    if (o->remote == RUN_REMOTE_ON || needs_remote(o->sabotage) ||
        is_between(o->sabotage, SABOTAGE_DAMAGE_FORGOTTEN, SABOTAGE_DAMAGE_UNREPAIRED))
        return true;
    if (o->backup != RUN_BACKUP_OF_SEED)
        return o->backup == RUN_BACKUP_ON;
    return run_is_disaster(o) || (is_mixed(o) && !o->judges_pauses && o->seed % 11 >= 9);
}

/* Returns true if the run is kept short and small, so that thousands of seeds are affordable. */
bool run_is_short(const struct run_options *o)
{
    return run_is_disaster(o) || o->remote == RUN_REMOTE_ON;
}

enum {
    KAFKA,
    QUEUES,
    WEBHOOKS,
    CHECKED_QUEUES,
    SCHEMAS,
    TRANSACTIONS,
    COMPACTION,
    API,
    MEMBERSHIP,
    SECURITY,
    PROTOCOLS,
    MEMBERS,
    RELAY,
    FIRST_OTHER_CHOICE
};

/* The checkers of these workloads model the cluster's state, and cannot take back what a restore loses. */
enum {
    NEED_RESTORE_POINT = 1 << QUEUES | 1 << CHECKED_QUEUES | 1 << SCHEMAS | 1 << COMPACTION | 1 << SECURITY
};

/* Returns true if a workload that the seed has selected takes part. A short run omits half of them. A
 * switchover omits all, because their clients take a rejection for a fault. */
static bool takes_part(const struct run_options *o, unsigned workload)
{
    if (o->has_clients_ahead && (NEED_RESTORE_POINT >> workload & 1) != 0)
        return false;
    return !run_is_short(o) || (o->recovery != RUN_RECOVERY_SWITCHOVER && one_run_in(o, 2, workload));
}

/* Returns true if the topics have remote storage. By default, they do in half of the runs with a backup. */
bool run_has_remote(const struct run_options *o)
{
    if (o->remote != RUN_REMOTE_OF_SEED)
        return o->remote == RUN_REMOTE_ON;
    if (!is_mixed(o))
        return needs_remote(o->sabotage);
    return run_has_backup(o) && !o->judges_pauses && !o->has_clients_ahead && o->seed / 11 % 2 == 0;
}

/* Returns true if the erasure deadline is so short that rounds and sweeps meet the faults. */
bool run_has_erasure(const struct run_options *o)
{
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_ERASURE_SKIPS_WAL, SABOTAGE_ERASURE_UNSEALED);
    return !o->judges_pauses && o->seed % 4 == 1;
}

/* Returns the number of native group members. By default, a run with a deliberate bug (sabotage) has none. */
unsigned run_member_count(const struct run_options *o)
{
    if (o->members != 0)
        return o->members - 1;
    return is_mixed(o) && takes_part(o, MEMBERS) ? members_of_seed(o->seed) : 0;
}

/* Returns true if the run has Kafka clients. By default, runs with an even seed and no deliberate bug have
 * them. */
bool run_has_kafka_clients(const struct run_options *o)
{
    if (o->kafka != RUN_KAFKA_OF_SEED)
        return o->kafka == RUN_KAFKA_ON;
    return is_mixed(o) && o->seed % 2 == 0 && takes_part(o, KAFKA);
}

/* Returns true if the run has queues. By default, half of the runs without a deliberate bug have them, in a
 * pattern that is independent of the other choices. */
bool run_has_queues(const struct run_options *o)
{
    if (o->protocols == RUN_PROTOCOLS_ON)
        return false;
    if (o->queues != RUN_QUEUES_OF_SEED)
        return o->queues == RUN_QUEUES_ON;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_LEASE_UNCOMMITTED, SABOTAGE_MOVE_REPEATED) ||
               is_between(o->sabotage, SABOTAGE_POLICY_TTL_TAKES_BACKLOG, SABOTAGE_PUBLISH_REPEATED) ||
               is_between(o->sabotage, SABOTAGE_QUEUE_TXN_SENDS_EARLY, SABOTAGE_QUEUE_TXN_ACKS_LOST) ||
               is_between(o->sabotage, SABOTAGE_IN_FLIGHT_UNLIMITED, SABOTAGE_POLICY_ONLY_FOR_NEW) ||
               is_between(o->sabotage, SABOTAGE_POSITIONS_REUSED, SABOTAGE_TAIL_SKIPS) ||
               is_between(o->sabotage, SABOTAGE_HIGH_PRIORITIES_EQUAL, SABOTAGE_EDIT_IGNORED) ||
               o->sabotage == SABOTAGE_REOPENED_WITHOUT_KEY ||
               o->sabotage == SABOTAGE_CONSUMER_SELECTOR_IGNORED ||
               o->sabotage == SABOTAGE_KEY_AFFINITY_IGNORED;
    return o->seed / 4 % 2 == 0 && takes_part(o, QUEUES);
}

/* Returns true if queues are deleted and purged under their clients, as in half of the full-length runs that
 * have neither the queue workload nor a deliberate bug. */
bool run_has_removals(const struct run_options *o)
{
    if (run_has_queues(o) || run_is_short(o) || o->judges_pauses)
        return false;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_OUTAGE_IS_INACTIVITY, SABOTAGE_ABANDONED_REVIVES) ||
               is_between(o->sabotage, SABOTAGE_REMOVAL_UNFENCED, SABOTAGE_REMOVAL_IGNORES_LEASES) ||
               o->sabotage == SABOTAGE_PURGE_TAKES_HELD;
    return o->seed / 2 % 2 == 1;
}

/* Returns true if the run has webhooks. By default, half of the runs that have neither queues nor a
 * deliberate bug do. */
bool run_has_webhooks(const struct run_options *o)
{
    const bool is_own = o->sabotage == SABOTAGE_WEBHOOK_UNCONFIRMED || o->sabotage == SABOTAGE_RESULT_SKIPPED;
    if (run_has_queues(o))
        return false;
    return !is_mixed(o) ? is_own : o->seed / 2 % 2 == 0 && takes_part(o, WEBHOOKS);
}

/* Returns true if the run has a queue with a contract, as two sevenths of those without the queue workload
 * and without a deliberate bug do. */
bool run_has_checked_queues(const struct run_options *o)
{
    const bool is_own = o->sabotage == SABOTAGE_CHECK_OVERTAKEN ||
                        o->sabotage == SABOTAGE_DECLINE_UNCOUNTED ||
                        o->sabotage == SABOTAGE_DECLINED_DROPPED || o->sabotage == SABOTAGE_SUBSCRIBER_VETOES;
    if (run_has_queues(o))
        return false;
    return !is_mixed(o) ? is_own : o->seed % 7 >= 5 && takes_part(o, CHECKED_QUEUES);
}

/* Returns true if the run routes through exchanges, as a third of the full-length runs do that have neither
 * the queue workload nor a deliberate bug. */
bool run_has_exchanges(const struct run_options *o)
{
    unsigned choice = FIRST_OTHER_CHOICE + 18; /* Beyond those of run_choose_upgrade. */
    if (run_has_queues(o) || run_is_short(o) || o->judges_pauses || o->has_tiny_limits)
        return false;
    return is_mixed(o) ? one_run_in(o, 3, choice)
                       : o->has_only_exchanges || is_between(o->sabotage, SABOTAGE_FULL_TARGET_BLOCKS,
                                                             SABOTAGE_WAITING_COPIES_UNLIMITED);
}

/* Returns true if the run has subjects, as two fifths of those without a deliberate bug do. */
bool run_has_subjects(const struct run_options *o)
{
    const bool is_own = o->sabotage == SABOTAGE_INTEREST_NOT_RESENT ||
                        o->sabotage == SABOTAGE_GROUP_SERVED_TWICE ||
                        o->sabotage == SABOTAGE_GROUP_MESSAGE_DROPPED;
    if (o->protocols == RUN_PROTOCOLS_ON || run_is_short(o)) /* Subjects store nothing. */
        return false;
    return !is_mixed(o) ? is_own : o->seed % 5 >= 3;
}

/* Returns true if the run has schemas, as two sevenths of those without a deliberate bug do. */
bool run_has_schemas(const struct run_options *o)
{
    const bool is_own =
        o->sabotage == SABOTAGE_SCHEMA_REVISION_IGNORED || o->sabotage == SABOTAGE_STALE_CONTRACT ||
        o->sabotage == SABOTAGE_FILTER_MISSES_SCHEMA || o->sabotage == SABOTAGE_UNDECODABLE_SKIPPED;
    return !is_mixed(o) ? is_own : o->seed % 7 < 2 && takes_part(o, SCHEMAS);
}

/* Returns true if the run migrates a topic, as two sevenths of those without a deliberate bug do. */
bool run_has_migration(const struct run_options *o)
{
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_COPY_MISPLACED, SABOTAGE_MIGRATION_UNGUARDED);
    return (o->seed % 7 == 2 || o->seed % 7 == 3) && !o->judges_pauses && !run_is_short(o);
}

/* Returns true if the run has transactions. By default, half of the runs without a deliberate bug do. */
bool run_has_transactions(const struct run_options *o)
{
    if (o->transactions != RUN_TRANSACTIONS_OF_SEED)
        return o->transactions == RUN_TRANSACTIONS_ON;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_BATCH_UNVERIFIED, SABOTAGE_PENDING_OFFSET_VISIBLE) ||
               is_between(o->sabotage, SABOTAGE_QUEUE_TXN_SENDS_EARLY, SABOTAGE_QUEUE_TXN_ACKS_LOST) ||
               o->sabotage == SABOTAGE_ABORTED_QUEUED || o->sabotage == SABOTAGE_REMOTE_ABORTS_LOST;
    return o->seed / 8 % 2 == 0 && takes_part(o, TRANSACTIONS);
}

/* Returns true if the run has a compacted topic. By default, half of the runs without a deliberate bug do. */
bool run_has_compaction(const struct run_options *o)
{
    if (o->compaction != RUN_COMPACTION_OF_SEED)
        return o->compaction == RUN_COMPACTION_ON;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_HORIZON_BY_TIME, SABOTAGE_TOMBSTONE_REMOVED_EARLY) ||
               is_between(o->sabotage, SABOTAGE_COMPRESSED_UNTRACED, SABOTAGE_TRACE_FAILURE_HIDDEN) ||
               o->sabotage == SABOTAGE_REMOTE_HOLE_FAILS || o->sabotage == SABOTAGE_WAL_OLD_SEGMENT_REPLAYED;
    return o->seed / 16 % 2 == 0 && takes_part(o, COMPACTION);
}

/* Returns true if the run uses the HTTP API, as two fifths of those without a deliberate bug do. */
bool run_has_api(const struct run_options *o)
{
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_KEY_NOT_REPLICATED, SABOTAGE_CANCEL_NOT_RELAYED) ||
               is_between(o->sabotage, SABOTAGE_NAMES_UNGATED, SABOTAGE_TOPIC_CHANGE_UNAWAITED);
    return o->seed % 5 < 2 && takes_part(o, API);
}

/* Returns true if an operator changes the nodes and replicas. By default, it does in half of the runs without
 * a deliberate bug. */
bool run_has_membership(const struct run_options *o)
{
    if (o->membership != RUN_MEMBERSHIP_OF_SEED)
        return o->membership == RUN_MEMBERSHIP_ON;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_NEWCOMER_BOOTSTRAPS, SABOTAGE_RETIRED_ACCEPTED) ||
               needs_cores(o->sabotage);
    return o->seed % 7 % 2 == o->seed / 32 % 2 && o->scenario != SCENARIO_LOST_MAJORITY &&
           takes_part(o, MEMBERSHIP);
}

/* Returns true if the run has the topic __events. The runs with fixed nodes do. */
bool run_has_events(const struct run *r)
{
    const struct run_options *o = r->options;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_EVENTS_UNREAD, SABOTAGE_EVENTS_NOT_COPIED);
    return !o->judges_pauses && !o->has_tiny_limits && !run_is_short(o) && !run_has_membership(o) &&
           r->cluster.count >= 3 && r->scenario != SCENARIO_LOST_MAJORITY;
}

/* Returns true if the run ends with a trial of the scheduler. Those without a backup do, unless a limit or a
 * quota could delay their clients. */
bool run_has_trial(const struct run *r, enum trial_focus *focus)
{
    static const enum trial_focus exposing[] = {FOCUS_LIMITS, FOCUS_TURNS, FOCUS_BACKLOG, FOCUS_RATE,
                                                FOCUS_POISON};
    const struct run_options *o = r->options;
    const bool is_own = is_between(o->sabotage, SABOTAGE_WAITER_NOT_OFFERED, SABOTAGE_POISON_STAYS_FIRST);
    *focus = is_own ? exposing[o->sabotage - SABOTAGE_WAITER_NOT_OFFERED]
                    : (enum trial_focus)(o->seed % 97 % FOCUSES);
    if (!is_mixed(o))
        return is_own;
    return !run_has_backup(o) && !o->judges_pauses && !o->has_tiny_limits && !run_is_secure(o) &&
           !run_changes_access(o) && !o->has_corruption && r->scenario != SCENARIO_LOST_MAJORITY &&
           (r->cluster.small_thresholds >> THRESHOLD_OPEN_MESSAGES & 1) == 0;
}

/* Returns true if the run ends with the trial of the queues' alerts. It lasts two minutes, so few do. */
bool run_has_alert_trial(const struct run *r)
{
    const struct run_options *o = r->options;
    enum trial_focus focus;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_OLD_MESSAGE_EARLY, SABOTAGE_BACKLOG_OVERCOUNTED);
    return o->seed % 29 == 27 && run_has_trial(r, &focus);
}

/* Returns true if the run ends with the trial of crashing workers. */
bool run_has_crash_trial(const struct run *r)
{
    enum trial_focus focus;
    if (!is_mixed(r->options))
        return r->options->sabotage == SABOTAGE_PREFETCH_BURIED;
    return r->options->seed % 5 == 3 && run_has_trial(r, &focus);
}

/* Returns true if the run ends with the trial of groups behind retention. It lasts a minute or two. */
bool run_has_retention_trial(const struct run *r)
{
    const struct run_options *o = r->options;
    enum trial_focus focus;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_MISSED_UNCOUNTED, SABOTAGE_OVERTAKING_UNNOTED);
    return o->seed % 7 == 3 && run_has_trial(r, &focus) && !run_has_membership(o);
}

/* Returns true if the run ends with a trial of consumer groups. A third of those without a backup do, unless
 * a limit or a quota could delay their clients. */
bool run_has_group_trial(const struct run_options *o)
{
    unsigned choice = FIRST_OTHER_CHOICE + 19; /* Beyond that of run_has_exchanges. */
    if (run_has_backup(o) || o->judges_pauses || o->has_tiny_limits || run_is_secure(o) ||
        run_changes_access(o))
        return false;
    return is_mixed(o) ? !o->has_corruption && one_run_in(o, 3, choice) : o->has_only_groups;
}

/* Returns false if the options demand a fault that could take the last copy of an entry, or a checker that
 * reads the logs during the faults. */
bool run_allows_corruption(const struct run_options *o)
{
    return o->backup != RUN_BACKUP_ON && o->remote != RUN_REMOTE_ON && o->membership != RUN_MEMBERSHIP_ON &&
           !o->has_tiny_limits && !o->judges_pauses && o->scenario != SCENARIO_LOST_MAJORITY;
}

static bool needs_loss_trial(const struct run_options *o)
{
    if (o->sabotage != SABOTAGE_NONE && o->sabotage != SABOTAGE_HOLE_CUTS_LOG)
        return o->sabotage == SABOTAGE_LOSS_FORGOTTEN || o->sabotage == SABOTAGE_LOSS_EXCEEDED ||
               o->sabotage == SABOTAGE_LOST_MARKER_OMITTED;
    return o->has_corruption && o->sabotage == SABOTAGE_NONE && one_run_in(o, 3, FIRST_OTHER_CHOICE + 20);
}

/* Returns true if all nodes are corrupted. By default, they are in a quarter of the runs that have fixed
 * nodes and no backup. */
bool run_has_scattered_corruption(const struct run_options *o)
{
    if (o->has_corruption)
        return !needs_loss_trial(o);
    return is_mixed(o) && run_allows_corruption(o) && !run_has_backup(o) && !run_has_membership(o) &&
           o->scenario == SCENARIO_OF_SEED && one_run_in(o, 4, FIRST_OTHER_CHOICE + 21);
}

/* Returns true if the run ends with the trial of a loss. By default, an eighth of those without a backup do,
 * unless a limit or a quota could delay their clients. */
bool run_has_loss_trial(const struct run *r)
{
    const struct run_options *o = r->options;
    if (o->has_corruption)
        return needs_loss_trial(o);
    return is_mixed(o) && run_allows_corruption(o) && !run_has_backup(o) && !run_is_secure(o) &&
           !run_changes_access(o) && r->scenario != SCENARIO_LOST_MAJORITY &&
           one_run_in(o, 8, FIRST_OTHER_CHOICE + 22);
}

static bool needs_mistake(enum sabotage sabotage)
{
    return is_between(sabotage, SABOTAGE_DELETED_RANGE_KEPT, SABOTAGE_STAND_IN_HIDDEN);
}

/* Returns the mistake whose trial ends the run. Every plain run without the trial of a loss has one. */
enum mistake run_mistake(const struct run *r)
{
    const struct run_options *o = r->options;
    if (r->cluster.founders < 3 || r->scenario == SCENARIO_LOST_MAJORITY || r->scenario == SCENARIO_UPGRADE ||
        run_is_secure(o) || run_changes_access(o) || run_has_membership(o) || run_has_backup(o))
        return MISTAKE_NONE;
    if (needs_mistake(o->sabotage))
        return o->sabotage == SABOTAGE_DELETED_RANGE_KEPT ? MISTAKE_FULL_DISK : MISTAKE_MISSING_DIRECTORY;

    if (!is_mixed(o) || !run_allows_corruption(o) || run_has_scattered_corruption(o) || run_has_loss_trial(r))
        return MISTAKE_NONE;
    return one_run_in(o, 2, FIRST_OTHER_CHOICE + 31) ? MISTAKE_FULL_DISK : MISTAKE_MISSING_DIRECTORY;
}

/* Returns true if the audit log goes to __audit. It does in half of the secure runs that keep their data. */
bool run_has_audit_topic(const struct run *r)
{
    const struct run_options *o = r->options;
    if (!is_mixed(o))
        return o->sabotage == SABOTAGE_AUDIT_NOT_RETRIED || o->sabotage == SABOTAGE_AUDIT_REPEATED;
    return run_is_secure(o) && o->seed / 3 % 2 == 0 && !o->judges_pauses && !o->has_tiny_limits &&
           !run_is_short(o) && !run_is_disaster(o) && !run_has_disk_copy(o) &&
           r->scenario != SCENARIO_LOST_MAJORITY;
}

/* Returns true if access control is enforced. By default, it is in 8 of 21 runs without a deliberate bug. */
bool run_is_secure(const struct run_options *o)
{
    if (o->protocols == RUN_PROTOCOLS_ON)
        return false;
    if (o->security != RUN_SECURITY_OF_SEED)
        return o->security == RUN_SECURITY_ON;
    return is_mixed(o) && (o->seed % 3 == 1 || o->seed % 21 == 0) && takes_part(o, SECURITY);
}

/* Returns true if the run has the clients of the other protocols, which do not log in, and whose queues and
 * subscriptions the checkers of the queue and subject workloads would not know. By default, two thirds of the
 * remaining runs do. */
bool run_has_protocols(const struct run_options *o)
{
    if (o->protocols != RUN_PROTOCOLS_OF_SEED)
        return o->protocols == RUN_PROTOCOLS_ON;
    if (is_between(o->sabotage, SABOTAGE_REMOVALS_FORGOTTEN, SABOTAGE_REMOVED_SERVED) ||
        is_between(o->sabotage, SABOTAGE_STREAM_READ_UNCONFIRMED, SABOTAGE_STREAM_CONDITION_STALE) ||
        is_between(o->sabotage, SABOTAGE_PULSAR_RECEIPT_EARLY, SABOTAGE_PULSAR_ACK_TOO_FAR))
        return true;
    if (!is_mixed(o))
        return is_between(o->sabotage, SABOTAGE_FIFO_DUPLICATE_ROUTED, SABOTAGE_SUBSCRIPTION_SKIPPED) ||
               o->sabotage == SABOTAGE_STOMP_RECEIPT_EARLY || o->sabotage == SABOTAGE_AMQP1_ACCEPTED_EARLY ||
               (is_between(o->sabotage, SABOTAGE_ROUTING_UNLEASED, SABOTAGE_CLEANUP_UNFENCED) &&
                o->sabotage != SABOTAGE_REOPENED_WITHOUT_KEY &&
                !is_between(o->sabotage, SABOTAGE_HIGH_PRIORITIES_EQUAL, SABOTAGE_EDIT_IGNORED));
    return !run_has_queues(o) && !run_has_subjects(o) && !run_is_secure(o) && o->seed / 3 % 3 != 0 &&
           takes_part(o, PROTOCOLS);
}

/* Returns the mask of limits to lower. Out of eight runs, three lower a single limit and one lowers all
 * limits. Runs with a deliberate bug, and those that judge pauses, use the normal limits. In addition, each
 * limit of queues and compaction is lowered in half of their runs. The choice comes from a hash of the seed,
 * because drawing a random number would change the run's other choices. */
unsigned run_small_limits(const struct run_options *o)
{
    const uint64_t mixed = o->seed * UINT64_C(0x9E3779B97F4A7C15) >> 32;
    const unsigned all = (1u << THRESHOLDS) - 1, others = (1u << THRESHOLD_PRIVATE_LOG) - 1;
    const unsigned key_map = 1u << THRESHOLD_KEY_MAP, chunk = 1u << THRESHOLD_CATCHUP_CHUNK;
    const unsigned trace = 1u << THRESHOLD_TRACE_BLOCK;
    const unsigned of_workloads =
        (unsigned)(mixed >> 8) &
        (1u << THRESHOLD_SEGMENT_INDEX | 1u << THRESHOLD_ID_CHUNK |
         (run_has_queues(o) ? all & ~others & ~key_map & ~trace : 0) |
         (run_has_compaction(o) ? key_map | chunk | trace | 1u << THRESHOLD_DECODE_JOB : 0));
    if (o->sabotage == SABOTAGE_SNAPSHOT_CHUNK_REPEATED || o->sabotage == SABOTAGE_FRAGMENT_MISPLACED)
        return of_workloads | chunk | 1u << THRESHOLD_SIDE_RUN;
    if (o->sabotage != SABOTAGE_NONE || o->guards_off != 0 || o->judges_pauses)
        return of_workloads;
    return of_workloads | (mixed % 8 == 0  ? all
                           : mixed % 8 < 4 ? 1u << (mixed >> 3) % THRESHOLD_PRIVATE_LOG
                                           : 0);
}

/* Returns true if the run changes users, ACLs and quotas. Every fifth run does. */
bool run_changes_access(const struct run_options *o)
{
    const bool is_own =
        o->sabotage == SABOTAGE_ACCESS_READY_EARLY || o->sabotage == SABOTAGE_ACCESS_CHANGE_REPEATED;
    if (o->has_only_groups)
        return false;
    return o->sabotage != SABOTAGE_NONE || o->guards_off != 0 ? is_own
                                                              : o->seed % 5 == 2 && !o->has_clients_ahead;
}

/* Returns true if the run has the relay workload, as a third of the disasters without queues do. */
bool run_has_relay(const struct run_options *o)
{
    return run_is_disaster(o) && !run_has_queues(o) && one_run_in(o, 3, RELAY);
}

/* Sets the cores of the hosts. By default, an eighth of the runs without a deliberate bug have several. */
void run_choose_cores(const struct run_options *o, struct sim_cluster_options *cluster)
{
    unsigned choice = FIRST_OTHER_CHOICE + 8; /* Beyond those of choose_for_disaster. */
    bool is_plain = o->sabotage == SABOTAGE_NONE && o->guards_off == 0 && !o->judges_pauses;
    cluster->cores = o->cores;
    if (o->cores == 0 && (needs_cores(o->sabotage) || o->sabotage == SABOTAGE_GROUP_MESSAGE_DROPPED ||
                          (is_plain && one_run_in(o, 8, choice)))) {
        cluster->mixes_cores = one_run_in(o, 2, choice + 1);
        cluster->cores = cluster->mixes_cores ? CLUSTER_MAX_CORES : 2;
    }
    /* The scanner of a compacted topic reads from followers, which needs racks. */
    cluster->has_no_racks = cluster->cores > 1 && !run_has_compaction(o) &&
                            (needs_cores(o->sabotage) || one_run_in(o, 2, choice + 2));
}

/* By default, a fifth of the runs that may restart nodes have an upgrade. An eighth of those begin with the
 * next version. Two upgrades in three, and an eighth of the other runs, begin below the highest level. */
void run_choose_upgrade(const struct run_options *o, struct sim_cluster_options *cluster)
{
    unsigned choice = FIRST_OTHER_CHOICE + 16; /* Beyond those of choose_for_tiny_limits. */
    bool is_plain = o->sabotage == SABOTAGE_NONE && o->guards_off == 0 && o->scenario != NO_SCENARIO;
    cluster->has_upgrade =
        o->scenario == SCENARIO_UPGRADE ||
        (is_plain && (o->faults & FAULT_BIT(FAULT_ROLLING_RESTART)) != 0 && one_run_in(o, 5, choice));
    cluster->installs_next = cluster->has_upgrade && one_run_in(o, 8, choice + 1);
    unsigned level_choice = FIRST_OTHER_CHOICE + 30;
    bool is_lower = cluster->has_upgrade ? !one_run_in(o, 3, level_choice) : one_run_in(o, 8, level_choice);
    cluster->level = o->level;
    if (o->level == 0 && o->sabotage == SABOTAGE_NONE && is_lower)
        cluster->level = FEATURE_LEVEL_MIN + (uint32_t)(o->seed % (FEATURE_LEVEL_MAX - FEATURE_LEVEL_MIN));
}

/* Adjusts the settings to a deliberate bug that most of them would hide. */
void run_expose_sabotage(struct sim_storage_options *o, enum sabotage sabotage)
{
    bool needs_wal = is_between(sabotage, SABOTAGE_WAL_NOT_SYNCED, SABOTAGE_WAL_LOSS_IGNORED) ||
                     sabotage == SABOTAGE_DOUBT_IGNORED || sabotage == SABOTAGE_ERASURE_SKIPS_WAL;
    if (needs_wal && o->wal_bytes == 0)
        o->wal_bytes = 1024 * 1024;
    /* The records of removed entries and of rolls must stay in the WAL until the next restart. */
    if (sabotage == SABOTAGE_WAL_FENCE_SKIPPED ||
        is_between(sabotage, SABOTAGE_WAL_ROLL_NOT_SYNCED, SABOTAGE_WAL_OLD_SEGMENT_REPLAYED))
        *o = (struct sim_storage_options){.wal_bytes = 8 * 1024 * 1024};
    /* Pins must become due by space, and some logs must have written behind by then. */
    if (is_between(sabotage, SABOTAGE_WAL_RELOG_INCOMPLETE, SABOTAGE_WAL_RELOG_NOT_AWAITED))
        *o = (struct sim_storage_options){.wal_bytes = 1024 * 1024, .log_cache_bytes = 64 * 1024};
    /* The replay completes every torn write of entries that the WAL has. */
    if (sabotage == SABOTAGE_TORN_TAIL_ACCEPTED)
        o->wal_bytes = 0;
}

/* Selects every kind of client, and a cluster that is healthy apart from the one fault. */
static void choose_for_pauses(struct run_options *o)
{
    o->clients = WORKLOAD_MACHINES;
    o->members = 1 + 4;
    o->kafka = RUN_KAFKA_ON;
    o->protocols = RUN_PROTOCOLS_ON;
    o->transactions = RUN_TRANSACTIONS_ON;
    o->compaction = RUN_COMPACTION_OFF;
    o->membership = RUN_MEMBERSHIP_OFF;
    o->profile = 1;
    o->scenario = NO_SCENARIO;
}

/* Returns true if the disaster is that a copy of the disks starts beside the cluster. */
bool run_has_disk_copy(const struct run_options *o)
{
    if (o->sabotage != SABOTAGE_NONE)
        return o->sabotage == SABOTAGE_OWNED_BY_TERM || o->sabotage == SABOTAGE_CLAIM_IGNORED ||
               o->sabotage == SABOTAGE_ROLLBACK_FORGOTTEN;
    return run_is_disaster(o) && o->membership != RUN_MEMBERSHIP_ON && !o->has_clients_ahead &&
           o->seed % 5 == 4;
}

bool run_allows_clients_ahead(const struct run_options *o)
{
    return run_is_disaster(o) && !run_has_disk_copy(o) && o->queues != RUN_QUEUES_ON &&
           o->compaction != RUN_COMPACTION_ON && o->security != RUN_SECURITY_ON && o->remote != RUN_REMOTE_ON;
}

/* Keeps a disaster short and small, so that thousands of seeds are affordable. */
static void choose_for_disaster(struct run_options *o)
{
    unsigned choice = FIRST_OTHER_CHOICE;
    bool is_standby = one_run_in(o, 3, choice++) || o->sabotage == SABOTAGE_FENCE_IGNORED ||
                      o->sabotage == SABOTAGE_START_UNCHECKED;
    o->has_clients_ahead |=
        run_allows_clients_ahead(o) && o->sabotage == SABOTAGE_NONE && one_run_in(o, 3, choice + 3);
    o->has_clients_ahead |= o->sabotage == SABOTAGE_PRODUCER_IDS_REUSED;
    bool has_other_clients = o->has_clients_ahead || o->kafka == RUN_KAFKA_ON || o->queues == RUN_QUEUES_ON ||
                             o->protocols == RUN_PROTOCOLS_ON || o->transactions == RUN_TRANSACTIONS_ON ||
                             o->compaction == RUN_COMPACTION_ON || o->security == RUN_SECURITY_ON ||
                             o->members > 1;
    if (is_standby)
        o->recovery =
            one_run_in(o, 4, choice) && !has_other_clients ? RUN_RECOVERY_SWITCHOVER : RUN_RECOVERY_PROMOTION;
    if (o->duration_ms == 0)
        o->duration_ms = one_run_in(o, 8, choice + 1) ? 4000 : 1000 + o->seed * 137 % 1000;
    if (o->clients == 0)
        o->clients = one_run_in(o, 4, choice + 2) ? WORKLOAD_MACHINES : 2;
}

/* Keeps a run with tiny limits short, and favors the clients whose requests the node itself repeats. */
static void choose_for_tiny_limits(struct run_options *o)
{
    unsigned choice = FIRST_OTHER_CHOICE + 12; /* Beyond those of run_choose_cores. */
    if (o->duration_ms == 0)
        o->duration_ms = 500 + o->seed * 137 % 1500;
    if (o->clients == 0)
        o->clients = 2;
    if (o->membership == RUN_MEMBERSHIP_OF_SEED && !one_run_in(o, 8, choice))
        o->membership = RUN_MEMBERSHIP_OFF;
    if (o->compaction == RUN_COMPACTION_OF_SEED && !one_run_in(o, 4, choice + 1))
        o->compaction = RUN_COMPACTION_OFF;
    if (o->protocols == RUN_PROTOCOLS_OF_SEED && !run_has_queues(o) && o->security != RUN_SECURITY_ON &&
        (one_run_in(o, 2, choice + 2) || o->sabotage == SABOTAGE_LIMIT_RETRIED))
        o->protocols = RUN_PROTOCOLS_ON;
}

static void choose_for_corruption(struct run_options *o)
{
    o->backup = RUN_BACKUP_OFF;
    o->remote = RUN_REMOTE_OFF;
    o->membership = RUN_MEMBERSHIP_OFF;
    if (!needs_loss_trial(o))
        return;
    /* The trial needs nothing of the earlier phases. */
    o->security = o->security == RUN_SECURITY_OF_SEED ? RUN_SECURITY_OFF : o->security;
    o->clients = o->clients != 0 ? o->clients : 1;
    o->duration_ms = o->duration_ms != 0 ? o->duration_ms : 300;
}

void run_complete_options(struct run_options *o)
{
    o->has_corruption |= o->sabotage == SABOTAGE_HOLE_CUTS_LOG || needs_loss_trial(o);
    if (o->has_corruption)
        choose_for_corruption(o);
    if (o->scenario == SCENARIO_OF_SEED && o->has_corruption)
        o->scenario = NO_SCENARIO;
    o->has_tiny_limits |= o->sabotage == SABOTAGE_LIMIT_RETRIED;
    o->has_only_groups |= is_between(o->sabotage, SABOTAGE_OFFSET_STUCK, SABOTAGE_SHARE_START_STUCK);
    if ((o->has_only_exchanges || o->has_only_groups) && o->clients == 0)
        o->clients = 1;
    if (o->has_only_groups && o->duration_ms == 0)
        o->duration_ms = 300;
    if (o->has_only_groups && o->scenario == SCENARIO_OF_SEED)
        o->scenario = NO_SCENARIO;
    if (o->has_tiny_limits)
        choose_for_tiny_limits(o);
    if (o->judges_pauses)
        choose_for_pauses(o);
    if (run_is_disaster(o))
        choose_for_disaster(o);
    if (run_has_disk_copy(o))
        o->membership = RUN_MEMBERSHIP_OFF;
    if (o->remote == RUN_REMOTE_ON && o->clients == 0)
        o->clients = one_run_in(o, 3, FIRST_OTHER_CHOICE + 2) ? WORKLOAD_MACHINES : 2;
    if (o->remote == RUN_REMOTE_ON && o->duration_ms == 0)
        o->duration_ms = one_run_in(o, 8, FIRST_OTHER_CHOICE + 1) ? 6000 : 1500 + o->seed * 137 % 1500;
}
