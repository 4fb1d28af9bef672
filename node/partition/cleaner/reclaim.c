#include "node/partition/cleaner/reclaim.h"

#include "node/partition/cleaner/erasure.h"
#include "node/partition/cleaner_access.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    LOG_BYTES_MIN = 1 << 20, /* A smaller log is not worth a command, unless its segments are smaller. */
    INTERVAL_MAX_MS = 60 * 60 * 1000,
    IDLE_INTERVAL_MS = 7 * 24 * INTERVAL_MAX_MS, /* Earlier passes may have spared segments. */
    COPIED_PER_FREED = 3, /* The most records that a rewrite copies for each one that it frees. */
};

/* ---- the command ---- */

bool reclaim_lacks_snapshot(const struct partition *p)
{
    const struct removals *r = partition_removals(p);
    uint64_t index = raft_group_snapshot_index(partition_group(p));
    return r->reclaimable.runs > 0 &&
           (index < r->reclaim_index ||
            log_rewritable_offset(raft_group_log(partition_group(p)), index) < r->reclaim_offset);
}

/* A pass copies the records that remain, so it waits until at least as many have been removed. */
static bool is_mostly_removed(const struct partition *p)
{
    uint64_t kept = (uint64_t)partition_count_offsets(p, 0, partition_high_watermark(p)) -
                    partition_count_removed(p, REMOVALS_COMMITTED, 0, partition_high_watermark(p));
    uint64_t size = log_size_bytes(raft_group_log(partition_group(p)));
    return partition_removals(p)->state.unreclaimed >= kept &&
           (size >= LOG_BYTES_MIN || size >= partition_config(p)->segment_bytes);
}

bool reclaim_is_wanted(const struct partition *p)
{
    const struct removals *r = partition_removals(p);
    /* A further command would make the replicas wait for its snapshot too. */
    if (raft_group_durable_snapshot_index(partition_group(p)) < r->reclaim_index)
        return false;
    if (r->state.erased.runs > 0)
        return true;
    if (partition_cleaner(p)->pass != NULL)
        return false;
    const uint64_t elapsed_ms = (env_now_ns(partition_env(p)) - r->reclaim_ns) / NS_PER_MS;
    if (r->state.unreclaimed == 0)
        return r->state.removed.runs > 0 && elapsed_ms >= IDLE_INTERVAL_MS;
    return elapsed_ms >= INTERVAL_MAX_MS || is_mostly_removed(p);
}

/* ---- a pass ---- */

/* The readable segments of a tiered partition are not rewritten, because the bucket's copy cannot be. Returns
 * the end of the evicted ones that a kept entry holds on the disk and that may have an erased record, or 0.
 */
static int64_t evicted_erasures_end(const struct partition *p)
{
    const struct log *log = raft_group_log(partition_group(p));
    int64_t end = 0;
    size_t count;
    struct log_segment_summary *segments = log_summarize(log, &count);
    for (size_t i = 0; i < count && segments[i].end_offset <= log_start_offset(log) &&
                       segments[i].base_offset < partition_removals(p)->state.erased_end;
         i++)
        end = segments[i].end_offset;
    free(segments);
    return end;
}

static int64_t below_offset(const struct partition *p)
{
    int64_t end = partition_has_remote_log(p) ? evicted_erasures_end(p) : partition_high_watermark(p);
    return min_i64(end, log_rewritable_offset(raft_group_log(partition_group(p)),
                                              raft_group_durable_snapshot_index(partition_group(p))));
}

/* The snapshot must have the removals. A backup could otherwise lack both a record and its removal. */
bool reclaim_is_due(const struct partition *p)
{
    const struct removals *r = partition_removals(p);
    if (erasure_awaits_pass(p))
        return true;
    if (r->reclaimable.runs == 0 || !partition_is_open(p) ||
        raft_group_failure(partition_group(p), NULL) != 0 || raft_group_catching_up(partition_group(p)) ||
        raft_group_durable_snapshot_index(partition_group(p)) < r->reclaim_index)
        return false;
    return offset_set_from(&r->reclaimable, 0).first < below_offset(p);
}

static enum log_verdict judge(void *data, const struct batch_header *header, const void *batch,
                              struct bytes *replacement)
{
    struct pass *pass = data;
    struct compaction_filter *f = &pass->filter;
    enum log_verdict verdict = LOG_KEEP;
    int status = thinner_remove(&f->thinner, header, batch, &pass->removed, pass->rewrite.max_bytes, &verdict,
                                replacement);
    if (pass->rewrite.max_bytes == SIZE_MAX)
        thinner_close(&f->thinner);
    if (status == ERR_OUT_OF_MEMORY)
        f->status = status;
    return status == ERR_TOO_LARGE ? LOG_TOO_LARGE : verdict;
}

static bool is_worth_rewriting(const struct pass *pass, int64_t first, int64_t end)
{
    const struct partition *p = pass->partition;
    const uint64_t removed = offset_set_count(&pass->removed, first, end);
    const uint64_t fresh =
        removed - min_u64(removed, offset_set_count(&partition_removals(p)->freed, first, end));
    if (offset_set_count(&pass->erased, first, end) > 0 || (fresh > 0 && first < pass->thorough_end))
        return true;
    /* Retention deletes the segments at the start of the log without reading them. */
    return fresh > 0 && end > partition_first_offset(p) &&
           removed + COPIED_PER_FREED * fresh >= (uint64_t)partition_count_offsets(p, first, end);
}

static bool is_unaffected(void *data, int64_t first, int64_t end)
{
    struct pass *pass = data;
    if (is_worth_rewriting(pass, first, end))
        return false;
    offset_set_add(&pass->spared, first, end);
    return true;
}

/* Segments only merge, so the counts of their parts add up. */
static void note_freed(const struct pass *pass)
{
    struct offset_set *freed = &partition_modify_removals(pass->partition)->freed;
    size_t count;
    struct log_segment_summary *segments =
        log_summarize(raft_group_log(partition_group(pass->partition)), &count);
    for (size_t i = 0; i < count && segments[i].end_offset <= pass->rewrite.below_offset; i++) {
        const int64_t first = segments[i].base_offset, end = segments[i].end_offset;
        const uint64_t removed = offset_set_count(&pass->removed, first, end);
        if (removed == 0 || offset_set_has(&pass->spared, first))
            continue;
        offset_set_remove(freed, first, end);
        offset_set_add(freed, first, first + (int64_t)removed);
    }
    free(segments);
}

/* Returns the work from `offset` on to the replica. A later command's set includes that of the pass,
 * except below the start of the log. */
static void return_rest(struct pass *pass, int64_t offset)
{
    struct removals *r = partition_modify_removals(pass->partition);
    if (r->reclaimable.runs > 0)
        offset_set_remove(&pass->removed,
                          min_i64(partition_logged_start_offset(pass->partition), r->state.erased_end),
                          INT64_MAX);
    if (offset < offset_set_end(&pass->removed)) {
        offset_set_remove(&pass->removed, 0, offset);
        offset_set_move(&r->reclaimable, &pass->removed);
    }
    if (offset < pass->thorough_end)
        r->thorough_end = max_i64(r->thorough_end, pass->thorough_end);
    offset_set_remove(&pass->erased, 0, offset);
    offset_set_move(&r->erasable, &pass->erased);
}

static void on_rewritten(struct log_rewrite_req *req, int status)
{
    struct pass *pass = container_of(req, struct pass, rewrite);
    struct partition *p = pass->partition;
    if (status == 0)
        status = pass->is_canceled ? ERR_CANCELED : pass->filter.status;
    if (status == 0 && partition_is_open(p))
        note_freed(pass);
    if (pass->erases)
        erasure_end_pass(pass, status);
    else
        return_rest(pass, status == 0 ? req->below_offset : 0);
    offset_set_clear(&pass->removed);
    offset_set_clear(&pass->erased);
    offset_set_clear(&pass->spared);
    /* The queues do not miss the records below the log start offset. */
    if (req->written_bytes > 0 && (!pass->erases || partition_has_removals(p)))
        partition_note_compacted(p);
    pass->cb(pass, status);
}

/* Moves the replica's work to the pass, and returns the offset below which it rewrites. */
static int64_t take_work(struct pass *pass)
{
    struct partition *p = pass->partition;
    offset_set_move(&pass->removed, &partition_modify_removals(p)->reclaimable);
    offset_set_move(&pass->erased, &partition_modify_removals(p)->erasable);
    pass->thorough_end = partition_removals(p)->thorough_end;
    partition_modify_removals(p)->thorough_end = 0;
    return below_offset(p);
}

void reclaim_start(struct pass *pass)
{
    struct partition *p = pass->partition;
    pass->erases = erasure_awaits_pass(p);
    pass->rewrite = pass_rewrite_request(pass, pass->erases ? erasure_begin_pass(pass) : take_work(pass));
    pass->rewrite.filter = judge;
    pass->rewrite.is_unaffected = is_unaffected;
    pass->phase = PASS_REWRITING;
    log_rewrite(raft_group_log(partition_group(p)), &pass->rewrite, on_rewritten);
}
