/* Chooses the target, the horizon and the checkpoint of the next COMPACT command. */
#include "node/partition/cleaner/policy.h"
#include "proto/util/minmax.h"

static bool has_passed(const struct policy_input *in, int64_t since_ms, int64_t duration_ms)
{
    return in->now_ms >= 0 && since_ms <= in->now_ms - duration_ms;
}

uint64_t policy_bytes_between(const struct log_segment_summary *segments, size_t count,
                              const struct offset_set *skips, int64_t from_offset, int64_t to_offset)
{
    double bytes = 0;
    for (const struct log_segment_summary *s = segments; s < segments + count; s++) {
        int64_t from = s->base_offset > from_offset ? s->base_offset : from_offset;
        int64_t to = s->end_offset < to_offset ? s->end_offset : to_offset;
        int64_t offsets = skips_distance(skips, from, to);
        if (offsets > 0)
            bytes += (double)s->size_bytes * (double)offsets /
                     (double)skips_distance(skips, s->base_offset, s->end_offset);
    }
    return (uint64_t)bytes;
}

/* ---- the target ---- */

/* Returns the time of the segment's newest record. A record is at least as old as its stay in the log,
 * so a producer cannot postpone compaction with a timestamp in the future. */
static int64_t newest_ms(const struct policy_input *in, const struct log_segment_summary *s)
{
    int64_t appended_ms = in->now_ms - s->held_ms;
    return s->max_timestamp_ms < appended_ms ? s->max_timestamp_ms : appended_ms;
}

/* Measures the segment's age as the log does to roll it: by the clock that dated it, and as a distance,
 * because that clock may have been set back since. */
static bool has_existed_for(const struct policy_input *in, const struct log_segment_summary *s,
                            int64_t duration_ms)
{
    uint64_t now_ms = (uint64_t)in->wall_ms, created_ms = (uint64_t)s->created_ms;
    uint64_t age_ms = in->wall_ms > s->created_ms ? now_ms - created_ms : created_ms - now_ms;
    return in->now_ms >= 0 && age_ms >= (uint64_t)duration_ms;
}

/* Returns true if an erasure awaits the segment, or if its first record may be older than
 * max.compaction.lag.ms. A segment that a catch-up has written is younger than its records, so their
 * timestamps count too. */
static bool is_overdue(const struct policy_input *in, const struct log_segment_summary *s)
{
    int64_t lag_ms = in->config->max_compaction_lag_ms;
    return max_i64(s->base_offset, in->state->target_offset) < in->erasure_offset ||
           has_existed_for(in, s, lag_ms) ||
           (s->max_timestamp_ms >= 0 && has_passed(in, newest_ms(in, s), lag_ms));
}

/* As in Kafka, the active segment is left alone until it is due to be rolled. The command then rolls it. */
static bool is_cleanable(const struct policy_input *in, const struct log_segment_summary *s)
{
    int64_t min_lag_ms = in->config->min_compaction_lag_ms;
    if (min_lag_ms > 0 && !has_passed(in, newest_ms(in, s), min_lag_ms))
        return false;
    bool is_active = s == &in->segments[in->segment_count - 1];
    return !is_active || has_existed_for(in, s, (int64_t)in->config->segment_ms) || is_overdue(in, s);
}

/* Returns true if the partition has been idle for so long that the dirty ratio may never be reached. Without
 * this rule, its last tombstones and the records that they delete would stay forever. */
static bool is_idle(const struct policy_input *in)
{
    const struct log_segment_summary *active = &in->segments[in->segment_count - 1];
    int64_t idle_ms = max_i64((int64_t)in->config->segment_ms, in->config->delete_retention_ms);
    return has_existed_for(in, active, idle_ms) && has_passed(in, newest_ms(in, active), idle_ms);
}

static bool exceeds_dirty_ratio(const struct policy_input *in, int64_t end_offset)
{
    uint64_t total = policy_bytes_between(in->segments, in->segment_count, in->skips, 0, end_offset);
    uint64_t dirty = policy_bytes_between(in->segments, in->segment_count, in->skips,
                                          in->state->target_offset, end_offset);
    return (double)dirty * TOPIC_RATIO_ONE > (double)total * in->config->min_dirty_ratio;
}

static int64_t next_target(const struct policy_input *in)
{
    int64_t target = in->state->target_offset, end = target;
    bool overdue = false;
    for (const struct log_segment_summary *s = in->segments; s < in->segments + in->segment_count; s++) {
        if (s->end_offset <= end || s->end_offset == s->base_offset)
            continue;
        if (s->base_offset >= in->limit_offset || !is_cleanable(in, s))
            break;
        end = s->end_offset < in->limit_offset ? s->end_offset : in->limit_offset;
        overdue = overdue || is_overdue(in, s);
    }
    return end > target && (overdue || is_idle(in) || exceeds_dirty_ratio(in, end)) ? end : target;
}

/* ---- the horizon ---- */

/* A checkpoint alone is not enough: a replica may have been repaired or wiped since then. */
static int64_t next_horizon(const struct policy_input *in)
{
    int64_t horizon = in->state->horizon_offset;
    for (unsigned i = 0; i < in->state->checkpoint_count; i++) {
        const struct compaction_checkpoint *c = &in->state->checkpoints[i];
        if (c->offset > in->cleaned_by_all || !has_passed(in, c->time_ms, in->config->delete_retention_ms))
            break;
        horizon = c->offset;
    }
    return horizon;
}

/* Returns the offset of a new checkpoint, or 0. Checkpoints are spread over delete.retention.ms, so their
 * limited number delays the removal of a tombstone by only a fraction of that time. */
static int64_t next_checkpoint(const struct policy_input *in)
{
    const struct compaction *state = in->state;
    int64_t offset = in->cleaned_by_all < state->target_offset ? in->cleaned_by_all : state->target_offset;
    if (in->now_ms < 0 || offset <= compaction_checkpoint_offset(state) ||
        state->checkpoint_count == COMPACTION_CHECKPOINTS_MAX)
        return 0;
    int64_t spacing_ms = in->config->delete_retention_ms / COMPACTION_CHECKPOINTS_MAX;
    bool is_spaced = state->checkpoint_count == 0 ||
                     has_passed(in, state->checkpoints[state->checkpoint_count - 1].time_ms, spacing_ms);
    return is_spaced ? offset : 0;
}

bool policy_decide(const struct policy_input *in, struct batch_compact *command)
{
    *command = (struct batch_compact){.target_offset = next_target(in),
                                      .horizon_offset = next_horizon(in),
                                      .checkpoint_offset = next_checkpoint(in),
                                      .time_ms = in->now_ms};
    return command->target_offset > in->state->target_offset ||
           command->horizon_offset > in->state->horizon_offset || command->checkpoint_offset > 0;
}
