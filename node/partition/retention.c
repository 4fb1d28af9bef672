/* Retention. A timer periodically advances the log start offset of each local partition according to the
 * topic's limits and DeleteRecords requests.
 *
 * The leader chooses the new start offset, based on the cluster's time and its own segments, and commits it
 * to the partition's log (docs/decisions/0020). Every later leader therefore starts at the same offset or a
 * higher one. After applying the entry, each replica deletes the segments below that offset that its snapshot
 * covers.
 *
 * A replica with a full disk cannot store that entry until it deletes something. It therefore applies the
 * limits locally, and proposes the resulting start offset if it is or becomes the leader. */
#include "node/partition/internal.h"
#include "proto/util/units.h"

#include "node/base/memory.h"
#include "node/env/sabotage.h"
#include "node/partition/compaction.h"
#include <inttypes.h>

/* Returns the oldest timestamp to keep, or -1 if nothing may be deleted by age. */
static int64_t oldest_allowed_ms(const struct partition *p)
{
    if (p->config.retention_ms < 0)
        return -1;
    /* Read the time before checking the clock, so that the check detects a step between the two calls. */
    int64_t now_ms = partition_time_ms(p);
    if (!partition_clock_trusted(p))
        return -1;
    return now_ms > p->config.retention_ms ? now_ms - p->config.retention_ms : 0;
}

/* Returns the start offset that the topic's limits and DeleteRecords requests require. */
static int64_t wanted_start(const struct partition *p, int64_t oldest_ms)
{
    int64_t wanted = partition_start_offset(p);
    if (!p->config.cleanup_delete || (p->config.retention_ms < 0 && p->config.retention_bytes < 0))
        return wanted;
    if (env_sabotaged(p->broker->env, SABOTAGE_RETENTION_TOO_EARLY))
        return p->high_watermark;
    int64_t limit = log_retention_offset(raft_group_log(p->group), p->config.retention_bytes, oldest_ms,
                                         p->high_watermark);
    return limit > wanted ? limit : wanted;
}

static void trim(struct partition *p, int64_t to)
{
    int64_t from = log_start_offset(raft_group_log(p->group));
    if (to <= from)
        return;
    int64_t start = raft_group_trim(p->group, to);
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

static void propose_start(struct partition *p, int64_t wanted)
{
    if (wanted <= p->start_offset || p->start_is_proposed)
        return;
    p->start_is_proposed = raft_group_propose_command(p->group, &p->start_proposal, BATCH_CONTROL_START,
                                                      wanted, on_proposed) == 0;
}

void retention_apply_start(struct partition *p)
{
    int64_t start = partition_start_offset(p);
    trim(p, start);
    if (p->machine == NULL && raft_group_is_ready_leader(p->group))
        propose_start(p, start);
}

static void log_deletion(const struct partition *p, int64_t from, int64_t to, int64_t oldest_ms)
{
    LOG(p->broker->options.logger, LOG_INFO, "retention deletes records",
        "group=%s from=%" PRId64 " to=%" PRId64 " retention_ms=%" PRId64 " older_than_ms=%" PRId64
        " retention_bytes=%" PRId64 " size_bytes=%" PRIu64,
        p->name, from, to, p->config.retention_ms, oldest_ms, p->config.retention_bytes,
        log_size_bytes(raft_group_log(p->group)));
}

/* Advances the start offset according to the topic's limits. This runs on the leader, and on any replica
 * whose disk is full. */
static void apply_limits(struct partition *p)
{
    int64_t oldest_ms = oldest_allowed_ms(p);
    int64_t from = partition_start_offset(p);
    int64_t to = wanted_start(p, oldest_ms);
    /* The same decision recurs until it is committed, so log it only the first time. */
    if (to > from && to > p->retention_logged_offset) {
        p->retention_logged_offset = to;
        log_deletion(p, from, to, oldest_ms);
    }
    if (raft_group_disk_is_full(p->group))
        trim(p, to);
    else
        propose_start(p, to);
}

static void partition_retain(struct partition *p)
{
    retention_apply_start(p);
    if (p->machine != NULL)
        compaction_run(p->broker->env, p->group);
    else if (raft_group_disk_is_full(p->group) || raft_group_is_ready_leader(p->group))
        apply_limits(p);
}

static void retain(void *data, struct partition *p)
{
    (void)data;
    partition_retain(p);
    producers_expire_idle(p);
}

void broker_retain(struct broker *b)
{
    broker_each_partition(b, retain, NULL);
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
    env_timer_stop(b->env, &b->retention);
}
