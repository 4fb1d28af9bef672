/* Retention. A timer periodically advances the log start offset of each local partition according to the
 * topic's limits and DeleteRecords requests.
 *
 * The leader chooses the new start offset, based on the cluster's time and its own segments, and commits it
 * to the partition's log (decision 3). Every later leader therefore starts at the same offset or a
 * higher one. After applying the entry, each replica deletes the segments below that offset that its snapshot
 * covers.
 *
 * A replica with a full disk cannot store that entry until it deletes something. It therefore applies the
 * limits locally, and proposes the resulting start offset if it is or becomes the leader. It does not do so
 * with remote storage, where its segments are only a part of the partition (tiering_expiry.c).
 *
 * The partition's queues hold the records that they have not settled (partition_extension.held_offset).
 * Retention by age stops there, but size limits and DeleteRecords do not. A queue's private topic has no
 * limits, and is trimmed to the held offset instead (decision 4). */
#include "node/cluster/clock/timestamps.h"
#include "node/partition/internal.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/units.h"

#include "node/cluster/role/role.h"
#include "node/consensus/full_follower.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/partition/internal_topic.h"
#include "node/partition/overtaking.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

/* Every trim costs a log entry and a snapshot, so a private partition waits until it frees this much. */
enum { PRIVATE_TRIM_MIN_BYTES = 1 << 20 };
/* Longer than the journal delays a snapshot, so that each check can complete the previous one's trim. */
static const uint64_t private_check_ns = 2 * NS_PER_S;
/* The interval while a replica's disk is full. A deletion takes several checks, and writes wait for it. */
static const uint64_t full_check_ns = NS_PER_S;

static void partition_retain(struct partition *p);

int64_t retention_held_against_erasure(const struct partition *p, int64_t overdue_offset)
{
    int64_t held =
        p->extension != NULL ? p->extension->held_offset(p->extension_state, overdue_offset) : INT64_MAX;
    return held < p->high_watermark ? held : p->high_watermark;
}

int64_t retention_held_offset(const struct partition *p)
{
    return retention_held_against_erasure(p, 0);
}

static struct kept_entries kept_entries_of(const struct partition *p)
{
    struct kept_entries kept = {0, UINT64_MAX, UINT64_MAX, log_first_index(raft_group_log(p->group)), 0};
    if (p->extension != NULL)
        p->extension->add_kept(p->extension_state, &kept);
    return kept;
}

/* Returns true if at least half of the segments below the log start offset is garbage. Appending the kept
 * entries again then at most doubles the bytes that the log writes. */
static bool is_worth_carrying(const struct log *log, const struct kept_entries *kept)
{
    return log_bytes_below(log, log_start_offset(log), false) >= 2 * kept->bytes;
}

uint64_t retention_kept_index(void *partition)
{
    return kept_entries_of(partition).first_index;
}

/* A replica with a full disk can store neither a copy nor an expiry, so it would otherwise stay full. Only a
 * prefix is deleted, so that the first index shows which entries it must restore. */
static void delete_restorable_entries(struct partition *p)
{
    struct log *log = raft_group_log(p->group);
    const struct kept_entries kept = kept_entries_of(p);
    if (kept.bytes > 0 && is_worth_carrying(log, &kept) && raft_group_failure(p->group, NULL) == 0)
        log_truncate_prefix_keeping(log, log_start_offset(log), raft_group_durable_snapshot_index(p->group),
                                    kept.first_uncopied_index);
}

/* One segment at a time, so that the copies need little of the disk's reserve. An erasure does not wait. */
uint64_t partition_carry_below(struct partition *p)
{
    if (!partition_is_running(p))
        return 0;
    const struct log *log = raft_group_log(p->group);
    const struct kept_entries kept = kept_entries_of(p);
    (void)raft_group_trim(p->group, log_start_offset(log));
    return log_trimmed_segment_end(log,
                                   is_worth_carrying(log, &kept) ? INT64_MAX : p->removals.state.erased_end);
}

uint64_t partition_retained_bytes(const struct partition *p)
{
    if (!remote_log_is_empty(&p->tiering.log))
        return tiering_retained_bytes(p);
    const struct log *log = raft_group_log(p->group);
    int64_t start = partition_start_offset(p), held = p->is_private ? retention_held_offset(p) : start;
    uint64_t size = log_size_bytes(log), unneeded = log_bytes_below(log, held > start ? held : start, true);
    return size > unneeded ? size - unneeded : 0;
}

/* Returns the end of the segments that have been on this disk for the whole retention time. After a step back
 * of the wall time, their append times can lie in the future. */
static int64_t outstayed_end(const struct partition *p, int64_t limit_offset)
{
    if (p->config.retention_ms < 0 || !p->config.log_append_time || !timestamps_went_back(p->broker->cluster))
        return 0;

    size_t count;
    int64_t end = 0;
    struct log_segment_summary *segments = log_summarize(raft_group_log(p->group), &count);
    for (const struct log_segment_summary *s = segments;
         s < segments + count && s->end_offset <= limit_offset; s++)
        if (s->max_timestamp_ms >= 0 && s->held_ms > p->config.retention_ms)
            end = s->end_offset;
    free(segments);
    return end;
}

/* Returns the start offset that the topic's limits and DeleteRecords requests require. */
static int64_t wanted_start(struct partition *p, int64_t oldest_ms)
{
    int64_t wanted = partition_start_offset(p);
    if (p->config.is_migrating) /* The migration follows the source's start offset instead. */
        return wanted;
    if (!topic_config_deletes(&p->config) || (p->config.retention_ms < 0 && p->config.retention_bytes < 0))
        return wanted;
    if (env_sabotaged(p->broker->env, SABOTAGE_RETENTION_TOO_EARLY))
        return p->high_watermark;
    const struct log *log = raft_group_log(p->group);
    /* The limit of an indexed topic is on its messages, and the segments also have removed ones. */
    int64_t max_bytes = topic_config_is_indexed(&p->config) ? -1 : p->config.retention_bytes;
    if (max_bytes > 0) /* Kept entries must not displace records. */
        max_bytes += min_i64((int64_t)kept_entries_of(p).bytes, INT64_MAX - max_bytes);
    int64_t held = retention_held_offset(p);
    wanted = max_i64(wanted, outstayed_end(p, held));
    if (!remote_log_is_empty(&p->tiering.log))
        return max_i64(wanted, tiering_retention_offset(p, max_bytes, oldest_ms, held));
    int64_t limit = log_retention_offset(log, max_bytes, oldest_ms, held);
    if (held < p->high_watermark && max_bytes >= 0) {
        int64_t by_size = log_retention_offset(log, max_bytes, -1, p->high_watermark);
        limit = by_size > limit ? by_size : limit;
    }
    return limit > wanted ? limit : wanted;
}

static int64_t endangered_limit(int64_t limit)
{
    return limit < 0 ? limit : limit / 100 * ENDANGERED_PERCENT + limit % 100 * ENDANGERED_PERCENT / 100;
}

int64_t partition_endangered_end(const struct partition *p, bool is_held)
{
    const int64_t start = partition_start_offset(p);
    if (p->machine != NULL || p->is_private || p->config.is_migrating || !topic_config_deletes(&p->config))
        return start;
    const struct log *log = raft_group_log(p->group);
    const int64_t max_bytes = endangered_limit(p->config.retention_bytes);
    const int64_t oldest_ms = is_held ? -1 : retention_oldest_ms(p, endangered_limit(p->config.retention_ms));
    const int64_t held = oldest_ms >= 0 ? retention_held_offset(p) : 0;
    if (!remote_log_is_empty(&p->tiering.log))
        return max_i64(start, tiering_endangered_end(p, max_bytes, oldest_ms, held));
    return max_i64(start, max_i64(log_retention_offset(log, -1, oldest_ms, held),
                                  log_retention_offset(log, max_bytes, -1, p->high_watermark)));
}

/* Deletes the segments below `to`. Even if the log already starts there, that can free segments that have
 * only state entries. */
static void trim(struct partition *p, int64_t to)
{
    int64_t from = log_start_offset(raft_group_log(p->group));
    int64_t start = raft_group_trim(p->group, to);
    if (raft_group_disk_is_full(p->group))
        delete_restorable_entries(p);
    if (start > from)
        LOG(p->broker->options.logger, LOG_DEBUG, "retention moved the log's start",
            "group=%s from=%lld to=%lld", p->name, (long long)from, (long long)start);
}

static void on_proposed(struct proposal *proposal, int status)
{
    struct partition *p = container_of(proposal, struct partition, start_proposal);
    (void)status; /* After a failure, the next retention check proposes the offset again. */
    p->start_is_proposed = false;
}

void retention_propose_start(struct partition *p, int64_t offset)
{
    if (p->start_is_proposed)
        return;
    p->start_is_proposed = raft_group_propose_command(p->group, &p->start_proposal, BATCH_CONTROL_START,
                                                      offset, on_proposed) == 0;
}

void retention_apply_start(struct partition *p)
{
    int64_t start = partition_start_offset(p);
    overtakings_note_start(p, start);
    if (start > log_start_offset(raft_group_log(p->group))) {
        trim(p, start);
        retention_hurry(p); /* The rest waits for a snapshot. */
    }
    if (p->machine != NULL || start <= p->start_offset || !raft_group_is_ready_leader(p->group))
        return;
    retention_propose_start(p, start);
}

static void log_deletion(const struct partition *p, int64_t from, int64_t to, int64_t oldest_ms)
{
    LOG(p->broker->options.logger, LOG_INFO, "retention deletes records",
        "group=%s from=%" PRId64 " to=%" PRId64 " retention_ms=%" PRId64 " older_than_ms=%" PRId64
        " retention_bytes=%" PRId64 " size_bytes=%" PRIu64,
        p->name, from, to, p->config.retention_ms, oldest_ms, p->config.retention_bytes,
        partition_retained_bytes(p));
}

static bool trims_by_itself(const struct partition *p)
{
    return raft_group_disk_is_full(p->group) && !tiering_may_have_records(p);
}

/* Advances the start offset according to the topic's limits. This runs on the leader, and on any replica
 * whose disk is full. */
static void apply_limits(struct partition *p)
{
    if (!cluster_is_active(p->broker->cluster))
        return;
    int64_t oldest_ms = retention_oldest_ms(p, p->config.retention_ms);
    int64_t from = partition_start_offset(p);
    int64_t to = max_i64(wanted_start(p, oldest_ms), removals_wanted_start(p));
    /* The same decision recurs until it is committed, so log it only the first time. */
    if (to > from && to > p->retention_logged_offset) {
        p->retention_logged_offset = to;
        log_deletion(p, from, to, oldest_ms);
    }
    if (trims_by_itself(p))
        trim(p, to);
    else if (to > p->start_offset)
        retention_propose_start(p, to);
}

void retention_check(struct partition *p)
{
    /* A leader that is behind on the metadata may not know that the limits have been raised. */
    if (trims_by_itself(p) ||
        (raft_group_is_ready_leader(p->group) && cluster_metadata_current(p->broker->cluster)))
        apply_limits(p);
}

/* ---- private partitions ---- */

/* Returns true if a trim to `offset` frees enough. Freeing the active segment rolls it, which delays appends
 * by several syncs, so a busy partition leaves it alone unless the disks are short of space. */
static bool is_worth_trimming(const struct partition *p, int64_t offset, bool is_idle)
{
    const struct log *log = raft_group_log(p->group);
    /* Another command would not free the segments that kept entries hold. */
    uint64_t held = kept_entries_of(p).bytes > 0 ? log_bytes_below(log, log_start_offset(log), false) : 0;
    if (raft_group_lacks_space(p->group, DISK_SPACE_LOW))
        return log_bytes_below(log, offset, true) >= held + LOG_ROLL_MIN_BYTES;
    return log_bytes_below(log, offset, is_idle) >=
           held + env_threshold(p->broker->env, THRESHOLD_PRIVATE_LOG, PRIVATE_TRIM_MIN_BYTES, 4096);
}

static void check_private(struct partition *p)
{
    uint64_t applied_index = raft_group_applied_index(p->group);
    bool is_idle = applied_index == p->trim_checked_index;
    p->trim_checked_index = applied_index;
    if (!is_idle)
        retention_note_change(p);
    int64_t start = partition_start_offset(p), held = retention_held_offset(p);
    int64_t to = held > start ? held : start;
    bool is_full = raft_group_disk_is_full(p->group);
    trim(p, is_full ? to : start);
    if (!is_full && raft_group_is_ready_leader(p->group) && is_worth_trimming(p, to, is_idle)) {
        env_threshold_exceeded(p->broker->env, THRESHOLD_PRIVATE_LOG);
        retention_propose_start(p, to);
    }
}

int64_t retention_erasure_offset(const struct partition *p)
{
    int64_t settled = p->is_private ? p->extension->settled_end(p->extension_state) : 0;
    return max_i64(partition_committed_start_offset(p), min_i64(settled, p->high_watermark));
}

void retention_hasten(struct partition *p, int64_t offset)
{
    if (!p->is_private || p->start_offset >= offset || !raft_group_is_ready_leader(p->group))
        return;
    int64_t held = retention_held_offset(p);
    if (held > p->start_offset)
        retention_propose_start(p, held);
    if (held < offset)
        p->extension->release_below(p->extension_state, offset);
}

static void on_trim_timer(struct env_timer *timer)
{
    struct partition *p = container_of(timer, struct partition, trim_timer);
    if (!partition_is_running(p))
        return;
    if (p->is_private && !raft_group_has_full_replica(p->group))
        check_private(p);
    else
        partition_retain(p);
}

void retention_hurry(struct partition *p)
{
    if (partition_is_running(p) && p->broker->options.retention_check_ms > 0 &&
        !env_timer_running(&p->trim_timer) && raft_group_has_full_replica(p->group))
        env_timer_start(p->broker->env, &p->trim_timer, full_check_ns, on_trim_timer);
}

void retention_note_change(struct partition *p)
{
    if (p->is_private && p->phase != PARTITION_CLOSING && !env_timer_running(&p->trim_timer))
        env_timer_start(p->broker->env, &p->trim_timer, private_check_ns, on_trim_timer);
}

/* ---- the periodic check ---- */

static void partition_retain(struct partition *p)
{
    retention_apply_start(p);
    if (p->machine != NULL) {
        internal_topic_trim(p);
    } else if (p->is_private) {
        check_private(p);
    } else {
        trim(p, partition_start_offset(p));
        retention_check(p);
        tiering_check(p);
    }
    retention_hurry(p);
}

static void retain(void *is_critical, struct partition *p)
{
    if (p->broker->critical_bytes > 0 && raft_group_lacks_space(p->group, DISK_SPACE_CRITICAL))
        *(bool *)is_critical = true;
    if (p->in_flight_share.amount == 0) /* The next batch finds a new owner. */
        fair_hold_close(&p->in_flight_share);
    partition_retain(p);
    if (cluster_is_active(p->broker->cluster))
        producers_expire_idle(p);
    if (cluster_write_rejection(p->broker->cluster) == NULL)
        orphans_abort(p);
}

void broker_retain(struct broker *b)
{
    bool is_critical = false;
    broker_each_partition(b, retain, &is_critical);
    if (!is_critical)
        b->critical_bytes = 0;
}

static void on_timer(struct env_timer *timer)
{
    struct broker *b = container_of(timer, struct broker, retention);
    broker_retain(b);
    retention_start(b);
}

void retention_start(struct broker *b)
{
    if (b->options.retention_check_ms > 0)
        env_timer_start(b->env, &b->retention, b->options.retention_check_ms * NS_PER_MS, on_timer);
}

void retention_stop(struct broker *b)
{
    env_task_stop(b->env, &b->review_users);
    env_timer_stop(b->env, &b->retention);
}
