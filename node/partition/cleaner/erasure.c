#include "node/partition/cleaner/erasure.h"

#include "node/base/assert.h"
#include "node/cluster/replicas/leadership.h"
#include "node/env/sabotage.h"
#include "node/partition/cleaner_access.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { TURNS_PER_INTERVAL = 8 };

enum {
    WATCHING,  /* The round waits for its time, and for the leader's decisions. */
    SEALING,   /* It waits for the snapshot, and for the cleaner if there is something to rewrite. */
    REWRITING, /* A pass runs. */
    FINISHED,
};

static void check_round(const struct state_machine *m)
{
    const struct erasure_round *r = container_of(m, struct erasure_round, machine);
    ASSERT(r->erased_ms <= r->began_ms);
    ASSERT(r->garbage.runs == 0 || sm_is(m, SEALING));
}

static const struct sm_state states[] = {
    [WATCHING] = {"watching", SM_BIT(WATCHING) | SM_BIT(SEALING)},
    [SEALING] = {"sealing", SM_BIT(WATCHING) | SM_BIT(REWRITING) | SM_BIT(FINISHED)},
    [REWRITING] = {"rewriting", SM_BIT(WATCHING) | SM_BIT(FINISHED)},
    [FINISHED] = {"finished", SM_BIT(WATCHING)},
};
static const struct sm_type round_type = SM_TYPE("round of erasure", states, check_round);

static struct erasure_round *round_of(struct partition *p)
{
    return &partition_modify_cleaner(p)->erasure;
}

static struct log *log_of(const struct partition *p)
{
    return raft_group_log(partition_group(p));
}

static bool is_whole(const struct partition *p)
{
    return partition_is_open(p) && raft_group_failure(partition_group(p), NULL) == 0 &&
           !raft_group_catching_up(partition_group(p));
}

/* A catch-up and a patch copy the records of another replica, which may not have erased them yet. */
static uint64_t version_of(const struct partition *p)
{
    return partition_cleaner(p)->restores + log_patch_count(log_of(p));
}

/* ---- beginning a round ---- */

static void begin_round(struct partition *p, int64_t now_ms, int64_t due_ms)
{
    struct erasure_round *r = round_of(p);
    r->began_ms = now_ms;
    r->due_ms = due_ms;
    r->end_offset = partition_high_watermark(p);
    r->start_offset = retention_erasure_offset(p);
    r->overdue_offset = 0;
    r->is_hastened = r->has_erased_index = false;
    sm_move(&r->machine, WATCHING);
}

static int64_t files_age_ms(const struct partition *p)
{
    size_t count;
    struct log_segment_summary *segments = log_summarize(log_of(p), &count);
    const int64_t age_ms = count > 0 ? env_wall_ms(partition_env(p)) - segments[0].created_ms : 0;
    free(segments);
    return age_ms >= 0 ? age_ms : INT32_MAX;
}

/* A restart does not hasten the round, unless restarts have used up half of the deadline. */
static void begin_first_round(struct partition *p, const struct erasure_check *check)
{
    struct erasure_round *r = round_of(p);
    sm_init(&r->machine, &round_type);
    r->version = version_of(p);
    r->erased_ms = max_i64(check->node_erased_ms, check->now_ms - files_age_ms(p));

    const int64_t latest_ms =
        max_i64(r->erased_ms + ERASURE_INTERVALS / 2 * check->interval_ms, check->now_ms);
    begin_round(p, check->now_ms, min_i64(check->now_ms + check->interval_ms, latest_ms));
}

static void forget_progress(struct partition *p)
{
    struct erasure_round *r = round_of(p);
    r->version = version_of(p);
    r->erased_offset = 0;
    r->end_offset = min_i64(r->end_offset, partition_high_watermark(p));
    offset_set_clear(&r->garbage);
    offset_set_clear(&partition_modify_removals(p)->freed);
    sm_move(&r->machine, WATCHING);
}

/* ---- waiting for the leader ---- */

int64_t erasure_compaction_offset(const struct partition *p)
{
    const struct erasure_round *r = &partition_cleaner(p)->erasure;
    return r->is_hastened ? r->end_offset : 0;
}

int64_t erasure_held_offset(const struct partition *p)
{
    return retention_held_against_erasure(p, partition_cleaner(p)->erasure.overdue_offset);
}

/* The end of a queue's settled records is an upper limit, which a relocation can lower. */
static int64_t wanted_start(const struct partition *p)
{
    return min_i64(partition_cleaner(p)->erasure.start_offset, retention_erasure_offset(p));
}

/* With min.compaction.lag.ms, the topic's owner has chosen to keep the superseded records. */
static bool awaits_compaction(const struct partition *p)
{
    const struct topic_config *config = partition_config(p);
    return topic_config_compacts(config) && config->min_compaction_lag_ms == 0 &&
           max_i64(log_cleaning(log_of(p)).cleaned_offset, partition_start_offset(p)) <
               partition_cleaner(p)->erasure.end_offset;
}

/* The replicas take turns by the cluster time, so that another one has a complete index and can lead. */
static bool has_turn(const struct partition *p, const struct erasure_check *check)
{
    unsigned count, rank = 0;
    const uint32_t *voters = raft_group_voters(partition_group(p), &count);
    for (unsigned i = 0; i < count; i++)
        rank += voters[i] < cluster_self(partition_cluster(p));
    const int64_t turn = partition_time_ms(p) / (check->interval_ms / TURNS_PER_INTERVAL + 1);
    return count == 0 || turn % count == rank % count;
}

static bool erase_index(struct partition *p, const struct erasure_check *check)
{
    unsigned voters;
    (void)raft_group_voters(partition_group(p), &voters);
    const bool may_delay = has_turn(p, check);
    const bool must_yield = may_delay && voters > 1 && raft_group_is_ready_leader(partition_group(p));
    if (partition_erase_index(p, may_delay && !must_yield))
        return true;
    if (must_yield)
        cluster_yield_leadership(partition_cluster(p), partition_group_id(p));
    return false;
}

/* Returns NULL if the replica can do the rest of the round alone. */
static const char *find_obstacle(const struct partition *p)
{
    if (partition_logged_start_offset(p) < wanted_start(p))
        return retention_held_offset(p) < wanted_start(p) ? "unsettled messages precede settled ones"
                                                          : "the leader has not trimmed the log";
    if (awaits_compaction(p))
        return erasure_held_offset(p) < partition_cleaner(p)->erasure.end_offset
                   ? "an attached queue holds records back from compaction; see flotilla topic describe"
                   : "the log is not compacted";
    return partition_cleaner(p)->erasure.has_erased_index ? NULL : "the index by subject is not rebuilt";
}

/* ---- sealing ---- */

/* Returns the end of the last segment that needs a rewrite, or an offset within it, or 0. */
static int64_t find_rewrite_end(const struct partition *p, int64_t overdue_end, bool has_removals)
{
    const struct erasure_round *r = &partition_cleaner(p)->erasure;
    const struct removals *removals = partition_removals(p);
    size_t count;
    struct log_segment_summary *segments = log_summarize(log_of(p), &count);
    int64_t end =
        count > 0 && max_i64(segments[0].base_offset, r->erased_offset) < overdue_end ? r->prefix_end : 0;
    for (const struct log_segment_summary *s = segments; s < segments + count && has_removals; s++) {
        const int64_t first = max_i64(s->base_offset, r->prefix_end);
        if (first < s->end_offset && offset_set_count(&removals->state.removed, first, s->end_offset) >
                                         offset_set_count(&removals->freed, first, s->end_offset))
            end = s->end_offset;
    }
    free(segments);
    return end;
}

/* The snapshot of an internal topic replaces all of its records. A tiered partition keeps its readable
 * segments as they are, because the bucket's copy cannot be rewritten. */
static void begin_sealing(struct partition *p, struct erasure_check *check)
{
    struct erasure_round *r = round_of(p);
    struct raft_group *g = partition_group(p);
    const bool is_internal = partition_state(p) != NULL;
    const bool has_removals = partition_removals(p)->state.removed.runs > 0 && !partition_has_remote_log(p);
    r->prefix_end = is_internal ? r->end_offset : partition_logged_start_offset(p);
    r->rewrite_end = find_rewrite_end(
        p, is_internal ? r->prefix_end : min_i64(r->start_offset, r->prefix_end), has_removals);
    r->index = r->rewrite_end > 0 || raft_group_snapshot_index(g) > 0 ? raft_group_applied_index(g) : 0;
    r->is_complete = r->obstacle == NULL;
    if (r->rewrite_end > 0) {
        if (has_removals)
            offset_set_copy(&r->garbage, &partition_removals(p)->state.removed);
        offset_set_add(&r->garbage, 0, r->prefix_end);
    }
    check->seals_left -= r->rewrite_end > 0 || raft_group_snapshot_index(g) < r->index;
    sm_move(&r->machine, SEALING);
}

/* The snapshot must have the deletions. A restart or a backup could otherwise lack a record that it needs. */
static bool is_sealed(const struct partition *p)
{
    const struct erasure_round *r = &partition_cleaner(p)->erasure;
    const uint64_t index = raft_group_durable_snapshot_index(partition_group(p));
    return index >= r->index &&
           (r->rewrite_end == 0 ||
            log_rewritable_offset(log_of(p), index) >= min_i64(r->rewrite_end, log_end_offset(log_of(p))));
}

static void continue_sealing(struct partition *p)
{
    struct erasure_round *r = round_of(p);
    if (!env_sabotaged(partition_env(p), SABOTAGE_ERASURE_UNSEALED))
        log_seal_below(log_of(p), r->rewrite_end);
    if (!is_sealed(p))
        (void)raft_group_secure_snapshot(partition_group(p), raft_group_applied_index(partition_group(p)));
    else if (r->rewrite_end == 0)
        sm_move(&r->machine, FINISHED);
}

/* ---- rewriting ---- */

bool erasure_awaits_pass(const struct partition *p)
{
    const struct erasure_round *r = &partition_cleaner(p)->erasure;
    return sm_is(&r->machine, SEALING) && r->rewrite_end > 0 && is_whole(p) && r->version == version_of(p) &&
           is_sealed(p);
}

int64_t erasure_begin_pass(struct pass *pass)
{
    struct erasure_round *r = round_of(pass->partition);
    offset_set_move(&pass->removed, &r->garbage);
    offset_set_add(&pass->erased, r->erased_offset, r->prefix_end);
    pass->thorough_end = r->rewrite_end;
    sm_move(&r->machine, REWRITING);
    return r->rewrite_end;
}

void erasure_end_pass(struct pass *pass, int status)
{
    struct erasure_round *r = round_of(pass->partition);
    if (status == 0)
        r->erased_offset = r->prefix_end;
    sm_move(&r->machine, status == 0 ? FINISHED : WATCHING);
}

/* ---- the check ---- */

/* After a further interval, the round erases what it can, and the next one takes over the rest. */
static void watch(struct partition *p, struct erasure_check *check)
{
    struct erasure_round *r = round_of(p);
    r->is_hastened = check->now_ms >= r->due_ms - check->interval_ms / 2;
    r->overdue_offset = check->now_ms >= r->began_ms + check->interval_ms ? r->end_offset : 0;
    if (r->is_hastened)
        retention_hasten(p, wanted_start(p));
    if (check->now_ms < r->due_ms || check->seals_left == 0)
        return;

    r->has_erased_index = r->has_erased_index || erase_index(p, check);
    r->obstacle = find_obstacle(p);
    if (r->obstacle == NULL || check->now_ms >= r->due_ms + check->interval_ms)
        begin_sealing(p, check);
}

int64_t erasure_continue(struct partition *p, struct erasure_check *check)
{
    struct erasure_round *r = round_of(p);
    if (!is_whole(p))
        return r->machine.type != NULL ? r->erased_ms : check->node_erased_ms;
    if (r->machine.type == NULL)
        begin_first_round(p, check);
    if (r->version != version_of(p) && !sm_is(&r->machine, REWRITING))
        forget_progress(p);

    if (sm_is(&r->machine, WATCHING))
        watch(p, check);
    if (sm_is(&r->machine, SEALING))
        continue_sealing(p);
    if (sm_is(&r->machine, FINISHED)) {
        if (r->is_complete)
            r->erased_ms = r->began_ms;
        begin_round(p, check->now_ms, check->now_ms + check->interval_ms);
    }
    return r->erased_ms;
}

const char *erasure_obstacle(const struct partition *p)
{
    const struct erasure_round *r = &partition_cleaner(p)->erasure;
    if (!is_whole(p))
        return "the replica is stopped or being repaired";
    return r->obstacle != NULL ? r->obstacle : "the segments are not rewritten yet";
}
