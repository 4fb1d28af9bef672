/* Applies, stages and proposes removals (see removal.h). */
#include "node/partition/removal.h"

#include "node/base/assert.h"
#include "node/cluster/role/role.h"
#include "node/env/limit_usage.h"
#include "node/partition/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { RETRY_MS = 50, THOROUGH_INTERVAL_MS = 7 * 24 * 60 * 60 * 1000 };

#define OBSERVERS_CALL(p, callback, ...)                                                                     \
    LIST_FOR_EACH (node_, &(p)->removals.observers) {                                                        \
        struct partition_observer *o = LIST_ITEM(node_, struct partition_observer, node);                    \
        if (o->callback != NULL)                                                                             \
            o->callback(__VA_ARGS__);                                                                        \
    }

void partition_observe(struct partition *p, struct partition_observer *o)
{
    list_push(&p->removals.observers, &o->node);
}

void partition_unobserve(struct partition_observer *o)
{
    list_remove(&o->node);
}

/* ---- queries ---- */

static bool is_in_term(const struct partition *p)
{
    return p->removals.term != 0 && p->removals.term == partition_leader_term(p);
}

static const struct offset_set *uncommitted(const struct partition *p, enum removal_view view)
{
    static const struct offset_set none;
    return view == REMOVALS_AHEAD && p->removals.ahead.runs > 0 && is_in_term(p) ? &p->removals.ahead : &none;
}

/* A replica that is opening has a start offset too. */
static int64_t start_of(const struct partition *p)
{
    return partition_is_running(p) ? partition_start_offset(p) : partition_committed_start_offset(p);
}

bool partition_has_removals(const struct partition *p)
{
    return p->removals.state.removed.runs + p->removals.ahead.runs > 0;
}

const struct offset_set *partition_removed_offsets(const struct partition *p)
{
    return &p->removals.state.removed;
}

/* With shares, the limit also applies to the sum of the core's large sets. */
static void report_runs(struct partition *p)
{
    struct removals *r = &p->removals;
    if (r->state.removed.runs > limit_spec(LIMIT_REMOVED_RUNS)->value / 4096)
        fair_table_open(&r->share, p->broker->env, LIMIT_REMOVED_RUNS, NULL, partition_owner(p));
    else
        fair_hold_close(&r->share);
    fair_hold_set(&r->share, r->state.removed.runs);
    limit_report(p->broker->env, LIMIT_REMOVED_RUNS, p, p->removals.state.removed.runs);
}

int64_t partition_skip_removed(const struct partition *p, enum removal_view view, int64_t offset)
{
    const struct offset_set *ahead = uncommitted(p, view);
    for (;;) {
        int64_t next = offset_set_skip(&p->removals.state.removed, offset);
        if ((offset = offset_set_skip(&p->skips, offset_set_skip(ahead, next))) == next)
            return next;
    }
}

int64_t partition_next_kept(const struct partition *p, enum removal_view view, int64_t offset)
{
    return partition_skip_removed(p, view, max_i64(offset, start_of(p)));
}

bool partition_is_removed(const struct partition *p, enum removal_view view, int64_t offset)
{
    return offset < start_of(p) || offset_set_has(&p->removals.state.removed, offset) ||
           offset_set_has(uncommitted(p, view), offset) || offset_set_has(&p->skips, offset);
}

int64_t partition_next_removed(const struct partition *p, enum removal_view view, int64_t offset)
{
    if (offset < start_of(p))
        return offset;
    int64_t next = offset_set_within(&p->skips, offset, INT64_MAX).first;
    next = offset_set_within(&p->removals.state.removed, offset, next).first;
    return offset_set_within(uncommitted(p, view), offset, next).first;
}

/* The margin is for the removals that the last admitted batches cause. Their number does not shrink with the
 * limit, so the margin is a part of the usual value. */
bool partition_may_remove(const struct partition *p, int64_t first, int64_t end)
{
    uint64_t runs = p->removals.state.removed.runs + uncommitted(p, REMOVALS_AHEAD)->runs;
    uint64_t limit = limit_value(p->broker->env, LIMIT_REMOVED_RUNS);
    uint64_t margin = limit_spec(LIMIT_REMOVED_RUNS)->value / 8;
    return runs < limit + margin || partition_next_removed(p, REMOVALS_AHEAD, first - 1) <= end;
}

uint64_t partition_count_removed(const struct partition *p, enum removal_view view, int64_t first,
                                 int64_t end)
{
    int64_t start = max_i64(first, min_i64(start_of(p), end));
    return (uint64_t)partition_count_offsets(p, first, start) +
           offset_set_count(&p->removals.state.removed, start, end) +
           offset_set_count(uncommitted(p, view), start, end);
}

const struct removal_mark *partition_removal_mark(const struct partition *p, enum removal_view view)
{
    const struct removals *r = &p->removals;
    return view == REMOVALS_AHEAD && r->mark.size > 0 && is_in_term(p) ? &r->mark : &r->state.mark;
}

const struct offset_set *partition_silent_removals(const struct partition *p)
{
    return &p->removals.state.silent;
}

/* ---- waits ---- */

static void on_report(struct env_task *task)
{
    struct partition *p = container_of(task, struct partition, removals.report);
    struct list due;
    list_move(&p->removals.finished, &due);
    while (!list_empty(&due)) {
        struct removal_wait *wait = LIST_ITEM(list_first(&due), struct removal_wait, node);
        list_remove(&wait->node);
        wait->cb(wait, wait->status);
        partition_unref(p); /* Each wait has a reference, so only the last one can free the partition. */
    }
}

static void finish_waits(struct partition *p, struct list *waits, int status)
{
    while (!list_empty(waits)) {
        struct removal_wait *wait = LIST_ITEM(list_first(waits), struct removal_wait, node);
        list_remove(&wait->node);
        wait->status = status;
        list_push(&p->removals.finished, &wait->node);
        env_defer(p->broker->env, &p->removals.report, on_report);
    }
}

/* ---- proposing ---- */

struct proposed_entry {
    struct proposal proposal;
    struct list waits;
};

static void end_term(struct partition *p)
{
    struct removals *r = &p->removals;
    r->term = 0;
    offset_set_clear(&r->ahead);
    offset_set_clear(&r->staged);
    offset_set_clear(&r->staged_silent);
    r->mark.size = 0;
    r->is_mark_staged = r->replaces_silent = false;
    offset_set_clear(&r->staged_erased);
    r->checked_first_offset = 0;
    env_task_stop(p->broker->env, &r->propose);
    env_timer_stop(p->broker->env, &r->retry);
    finish_waits(p, &r->waits, ERR_NOT_LEADER);
}

/* Returns true if this replica leads. */
static bool follow_term(struct partition *p)
{
    uint64_t term = partition_leader_term(p);
    if (p->removals.term != 0 && p->removals.term != term)
        end_term(p);
    p->removals.term = term;
    return term != 0;
}

static void on_entry_done(struct proposal *proposal, int status)
{
    struct proposed_entry *entry = container_of(proposal, struct proposed_entry, proposal);
    finish_waits(proposal->data, &entry->waits, status);
    free(entry);
}

static int propose_entry(struct partition *p)
{
    static const struct removal_mark no_mark;
    struct removals *r = &p->removals;
    struct bytes bytes = {0};
    int64_t end = 0;
    if (r->staged_silent.runs > REMOVAL_ENTRY_RUNS_MAX) /* No removal may precede its cause. */
        (void)removal_entry_encode(&(struct offset_set){0}, &no_mark, NULL, &bytes);
    else
        end = removal_entry_encode(&r->staged, r->is_mark_staged ? &r->mark : &no_mark, &r->staged_erased,
                                   &bytes);
    int64_t silent_end = removal_entry_add_silent(&r->staged_silent, r->replaces_silent, &bytes);
    struct proposed_entry *entry = memory_zalloc(sizeof *entry);
    entry->proposal.data = p;
    list_init(&entry->waits);
    int status = raft_group_propose_state(p->group, &entry->proposal, bytes.data, bytes.size, on_entry_done);
    bytes_close(&bytes);
    if (status != 0) {
        free(entry);
        return status;
    }
    offset_set_remove(&r->staged, 0, end);
    offset_set_remove(&r->staged_silent, 0, silent_end);
    r->replaces_silent = false;
    if (end == INT64_MAX) {
        r->is_mark_staged = false;
        offset_set_clear(&r->staged_erased);
        list_move(&r->waits, &entry->waits);
    }
    return 0;
}

static void on_retry(struct env_timer *timer)
{
    (void)removals_propose(container_of(timer, struct partition, removals.retry));
}

static bool has_work(const struct removals *r)
{
    return r->staged.runs > 0 || r->staged_erased.runs > 0 || !list_empty(&r->waits);
}

int removals_propose(struct partition *p)
{
    struct removals *r = &p->removals;
    if (!has_work(r) || !follow_term(p))
        return 0;
    int status = 0;
    while (status == 0 && has_work(r))
        status = propose_entry(p);
    if (status == ERR_NOT_PRIMARY)
        finish_waits(p, &r->waits, status);
    if (status != 0)
        env_timer_start(p->broker->env, &r->retry, RETRY_MS * NS_PER_MS, on_retry);
    else
        env_timer_stop(p->broker->env, &r->retry);
    return status;
}

static void on_propose(struct env_task *task)
{
    (void)removals_propose(container_of(task, struct partition, removals.propose));
}

int partition_remove(struct partition *p, int64_t first, int64_t end)
{
    struct removals *r = &p->removals;
    ASSERT(p->machine == NULL && !p->is_private);
    if (!follow_term(p))
        return ERR_NOT_LEADER;
    if (cluster_write_rejection(p->broker->cluster) != NULL)
        return ERR_NOT_PRIMARY;
    end = min_i64(end, raft_group_next_offset(p->group));
    while ((first = partition_next_kept(p, REMOVALS_AHEAD, first)) < end) {
        int64_t to = min_i64(end, partition_next_removed(p, REMOVALS_AHEAD, first));
        offset_set_add(&r->ahead, first, to);
        offset_set_add(&r->staged, first, to);
        env_defer(p->broker->env, &r->propose, on_propose);
        OBSERVERS_CALL(p, removing, o, first, to)
    }
    return 0;
}

int partition_erase(struct partition *p, int64_t first, int64_t end)
{
    struct removals *r = &p->removals;
    int status = partition_remove(p, first, end);
    if (status != 0)
        return status;
    offset_set_add(&r->staged_erased, first, min_i64(end, raft_group_next_offset(p->group)));
    env_defer(p->broker->env, &r->propose, on_propose);
    return 0;
}

void partition_set_removal_mark(struct partition *p, const void *bytes, size_t size)
{
    ASSERT(size > 0 && size <= REMOVAL_MARK_MAX);
    if (!follow_term(p))
        return;
    p->removals.mark.size = size;
    memcpy(p->removals.mark.bytes, bytes, size);
    p->removals.is_mark_staged = true;
}

void partition_note_silent(struct partition *p, int64_t first, int64_t end)
{
    if (follow_term(p))
        offset_set_add(&p->removals.staged_silent, first, end);
}

void partition_release_silent(struct partition *p)
{
    if (!follow_term(p))
        return;
    offset_set_clear(&p->removals.staged_silent);
    p->removals.replaces_silent = true;
}

void partition_await_removals(struct partition *p, struct removal_wait *wait,
                              void (*cb)(struct removal_wait *wait, int status))
{
    bool leads = follow_term(p);
    wait->cb = cb;
    partition_ref(p);
    list_push(&p->removals.waits, &wait->node);
    if (leads)
        (void)removals_propose(p);
    else
        finish_waits(p, &p->removals.waits, ERR_NOT_LEADER);
}

int removals_admit(struct partition *p, struct produce_req *req)
{
    const struct removals *r = &p->removals;
    /* The batch must not overtake removals that the Raft group has rejected. */
    int status = env_timer_running(&r->retry) ? removals_propose(p) : 0;
    if (status != 0 || (limit_admits(p->broker->env, LIMIT_REMOVED_RUNS, r->state.removed.runs + 1) &&
                        fair_table_admits(&r->share, 1)))
        return status;
    return produce_fail(req, ERR_LIMIT_REACHED, "%s", limit_message(p->broker->env, LIMIT_REMOVED_RUNS));
}

/* ---- freeing the disk ---- */

/* The start lags by one check, so that it does not overtake a consumer that is merely a moment behind. */
int64_t removals_wanted_start(struct partition *p)
{
    if (p->removals.state.removed.runs == 0)
        return 0;
    int64_t offset = min_i64(p->removals.checked_first_offset, p->high_watermark);
    p->removals.checked_first_offset = partition_first_offset(p);
    return log_bytes_below(raft_group_log(p->group), offset, true) > 0 ? offset : 0;
}

void removals_apply_reclaim(struct partition *p, int64_t offset)
{
    struct removals *r = &p->removals;
    struct offset_set earlier = {0};
    offset_set_move(&earlier, &r->reclaimable);
    offset_set_copy(&r->reclaimable, &r->state.removed);
    /* The state drops the runs below the start, even if their erasure is pending. */
    offset_set_remove(&earlier, min_i64(p->start_offset, r->state.erased_end), INT64_MAX);
    offset_set_move(&r->reclaimable, &earlier);
    offset_set_move(&r->erasable, &r->state.erased);
    OFFSET_SET_FOR_EACH (run, &r->erasable, 0, p->start_offset)
        offset_set_add(&r->reclaimable, run.first, run.end);
    removal_state_apply_reclaim(&r->state);
    r->reclaim_index = r->applied_index;
    r->reclaim_offset = offset;
    r->reclaim_ns = env_now_ns(p->broker->env);
    /* A segment's few removed records can be most of its bytes. */
    if (r->reclaim_ns - r->thorough_ns >= THOROUGH_INTERVAL_MS * NS_PER_MS) {
        r->thorough_ns = r->reclaim_ns;
        r->thorough_end = offset;
    }
}

/* ---- events ---- */

static void on_added(void *data, struct offset_run run)
{
    struct partition *p = data;
    struct removals *r = &p->removals;
    offset_set_remove(&r->ahead, run.first, run.end);
    run.first = max_i64(run.first, start_of(p));
    if (run.first < run.end)
        OBSERVERS_CALL(p, removed, o, run.first, run.end)
}

int removals_apply_entry(struct partition *p, uint64_t index, const void *entry, size_t size)
{
    struct removals *r = &p->removals;
    r->applied_index = index;
    int status = removal_state_apply(&r->state, entry, size, p->start_offset, on_added, p);
    offset_set_remove(&r->ahead, 0, p->start_offset);
    report_runs(p);
    return status;
}

void removals_apply_start(struct partition *p)
{
    struct removals *r = &p->removals;
    uint64_t runs = r->state.removed.runs;
    removal_state_apply_start(&r->state, p->start_offset);
    if (r->state.removed.runs < runs)
        r->dropped_end = p->start_offset;
    offset_set_remove(&r->freed, 0, p->start_offset);
    report_runs(p);
}

void removals_apply_batch(struct partition *p, const struct batch_header *header, const struct slice *batch)
{
    OBSERVERS_CALL(p, applied, o, header, batch)
}

void removals_note_lost(struct partition *p, struct offset_run run)
{
    OBSERVERS_CALL(p, removed, o, run.first, run.end)
}

void removals_note_restore(struct partition *p)
{
    struct removals *r = &p->removals;
    /* The only replica of a partition can have lost its last records, whose offsets are then skipped. */
    offset_set_remove(&r->state.removed, p->high_watermark, INT64_MAX);
    offset_set_remove(&r->state.silent, p->high_watermark, INT64_MAX);
    offset_set_remove(&r->state.erased, p->high_watermark, INT64_MAX);
    report_runs(p);
    r->state.erased_end = min_i64(r->state.erased_end, p->high_watermark);
    /* A replica does not store which runs it has reclaimed. */
    offset_set_clear(&r->freed);
    offset_set_clear(&r->erasable);
    r->thorough_end = r->state.erased_end;
    offset_set_copy(&r->reclaimable, &r->state.removed);
    /* The state has dropped the runs below the start, so any of those records may await its erasure. */
    offset_set_add(&r->reclaimable, 0, min_i64(p->start_offset, r->state.erased_end));
    r->applied_index = r->reclaim_index = 0;
    r->reclaim_offset = 0;
    r->dropped_end = min_i64(r->dropped_end, p->start_offset);
    OBSERVERS_CALL(p, restored, o)
}

void removals_note_role(struct partition *p)
{
    (void)follow_term(p);
    OBSERVERS_CALL(p, role_changed, o)
}

void removals_note_config(struct partition *p)
{
    OBSERVERS_CALL(p, configured, o, &p->config)
}

void removals_note_proposed(struct partition *p, const struct batch_header *header, const struct slice *batch)
{
    OBSERVERS_CALL(p, proposed, o, header, batch)
}

void removals_before_append(struct partition *p)
{
    OBSERVERS_CALL(p, before_append, o)
}

void removals_init(struct partition *p)
{
    list_init(&p->removals.observers);
    list_init(&p->removals.waits);
    list_init(&p->removals.finished);
    p->removals.reclaim_ns = p->removals.thorough_ns = env_now_ns(p->broker->env);
}

void removals_close(struct partition *p)
{
    struct removals *r = &p->removals;
    ASSERT(list_empty(&r->observers) && list_empty(&r->waits) && list_empty(&r->finished));
    end_term(p);
    removal_state_clear(&r->state);
    report_runs(p);
    offset_set_clear(&r->freed);
    offset_set_clear(&r->erasable);
    offset_set_clear(&r->reclaimable);
}
