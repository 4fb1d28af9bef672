#include "node/queue/leader/sparing.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/scan.h"
#include "node/queue/leader/totals.h"
#include "proto/queue/exchange_delay.h"
#include "proto/util/units.h"

enum {
    /* A longer search could outlast its caller, and OPERATION_PURGE would take the messages since then. */
    SEARCH_MS = 20000,
    STALL_MS = 2000, /* How long the cursors and the timer have to free a skipped range. */
    STALL_POLL_MS = 10,
};

static const struct sm_state states[] = {
    [SPARING_STARTING] = {"starting", SM_BIT(SPARING_SEARCHING)},
    [SPARING_SEARCHING] = {"searching", SM_BIT(SPARING_NEEDLESS) | SM_BIT(SPARING_REMOVING)},
    [SPARING_NEEDLESS] = {"needless", SM_BIT(SPARING_SEARCHING)},
    [SPARING_REMOVING] = {"removing", SM_BIT(SPARING_DONE) | SM_BIT(SPARING_STATE_FULL)},
    [SPARING_DONE] = {"done", 0},
    [SPARING_STATE_FULL] = {"state full", 0},
};
static const struct sm_type sparing_type = SM_TYPE("sparing purge", states, NULL);

void sparing_init(struct sparing *s)
{
    *s = (struct sparing){0};
    sm_init(&s->machine, &sparing_type);
}

static bool has_waited(const struct served_queue *q, const struct sparing *s, uint64_t duration_ms)
{
    return env_now_ns(q->leader->log->env) - s->progress_ns >= duration_ms * NS_PER_MS;
}

enum finding { FOUND_NOTHING, FOUND_SPARED, FOUND_PURGED, FOUND_LATER };

/* Returns an offset of at least `offset` such that no message between the two can be held. The side index
 * need not cover the open ranges, but a held message has never been ready. */
static int64_t skip_unheld(struct served_queue *q, int64_t offset)
{
    const int64_t backlog_offset = queue_state_backlog_offset(q->state);
    if (offset < backlog_offset && q->state->open.messages_in[MESSAGE_DELAYED] == 0)
        return backlog_offset; /* Only open messages precede the backlog. */

    const struct range *open = range_set_from(&q->state->open, offset);
    if (open != NULL && open->first <= offset)
        return open->state == MESSAGE_DELAYED && open->deliveries == 0 ? offset : open->end;
    const struct side_index *index = served_queue_index(q);
    const int64_t end = index != NULL ? side_index_skip_unheld(index, offset, q->leader->now_ms) : offset;
    return open != NULL ? min_i64(end, open->first) : end;
}

/* Finds the next message below `end` that is neither leased nor moving, and leaves `s->offset` at it. */
static enum finding find_next(struct served_queue *q, struct sparing *s, int64_t end,
                              struct cached_record *cached)
{
    while ((s->offset = min_i64(scan_next_unsettled(q, s->offset), end)) < end) {
        const int64_t next = sm_is(&s->machine, SPARING_SEARCHING) ? skip_unheld(q, s->offset) : s->offset;
        if (next > s->offset) {
            s->offset = next;
            continue;
        }
        const struct range *open = range_set_at(&q->state->open, s->offset);
        if (open != NULL && open->state != MESSAGE_READY && open->state != MESSAGE_DELAYED) {
            s->offset = open->end;
            continue;
        }
        const enum read_result result = served_queue_examine(q, s->offset, NULL, cached);
        if (result == READ_DELETED)
            leader_wake_in(q->leader, 0);
        if (result == READ_LATER || result == READ_DELETED)
            return FOUND_LATER;
        if (result == READ_DONE && (open != NULL || backlog_contains(q, cached))) {
            struct record record;
            if (cached->facts.due_ms <= q->leader->now_ms)
                return FOUND_PURGED;
            record_cache_decode(q->leader->records, cached, &record);
            return exchange_delay_holds(&record, q->leader->now_ms) ? FOUND_SPARED : FOUND_PURGED;
        }
        s->offset = result == READ_HOLE ? cached->hole_end : s->offset + 1;
    }
    return FOUND_NOTHING;
}

static void search(struct served_queue *q, struct sparing *s)
{
    struct cached_record record;
    enum finding finding;
    while ((finding = find_next(q, s, served_queue_end(q), &record)) == FOUND_PURGED)
        s->offset++;
    if (finding == FOUND_NOTHING) {
        sm_move(&s->machine, SPARING_NEEDLESS);
    } else if (finding == FOUND_SPARED || has_waited(q, s, SEARCH_MS)) {
        s->offset = 0;
        s->progress_ns = env_now_ns(q->leader->log->env);
        sm_move(&s->machine, SPARING_REMOVING);
    }
}

/* The timer frees the skipped ranges of due records, but only while few messages are ready. */
static void remove_ready(struct served_queue *q, int64_t end)
{
    const struct range *r;
    while ((r = range_set_first_in(&q->state->open, 1u << MESSAGE_READY, false)) != NULL && r->first < end) {
        totals_remove(q, r->first, min_i64(r->end, end), QUEUE_RULE_PURGE);
        plan_checkpoint(&q->leader->plan);
    }
}

static void remove_others(struct served_queue *q, struct sparing *s)
{
    struct cached_record record;
    enum finding finding;
    remove_ready(q, s->end);
    for (; (finding = find_next(q, s, s->end, &record)) != FOUND_NOTHING; s->offset++) {
        if (finding == FOUND_LATER)
            return;
        const bool skips = finding == FOUND_PURGED && range_set_at(&q->state->open, s->offset) == NULL;
        if (skips && q->state->skipped.count >= skipped_ranges_limit(q)) {
            if (has_waited(q, s, STALL_MS))
                sm_move(&s->machine, SPARING_STATE_FULL);
            leader_wake_in(q->leader, STALL_POLL_MS * NS_PER_MS);
            return;
        }
        s->progress_ns = env_now_ns(q->leader->log->env);
        s->spared += finding == FOUND_SPARED;
        if (skips)
            backlog_skip(q, s->offset, &record.facts);
        if (finding == FOUND_PURGED)
            totals_remove(q, s->offset, s->offset + 1, QUEUE_RULE_PURGE);
        plan_checkpoint(&q->leader->plan);
    }
    sm_move(&s->machine, SPARING_DONE);
}

void sparing_step(struct served_queue *q, struct sparing *s)
{
    if (sm_is(&s->machine, SPARING_STARTING)) {
        /* The originals of a relocation are void before its copies are committed. */
        if (served_queue_end(q) < q->state->renumbered.new_end)
            return;
        s->end = served_queue_end(q);
        s->progress_ns = env_now_ns(q->leader->log->env);
    }
    if (sm_is_any(&s->machine, SM_BIT(SPARING_STARTING) | SM_BIT(SPARING_NEEDLESS)))
        sm_move(&s->machine, SPARING_SEARCHING);
    if (sm_is(&s->machine, SPARING_SEARCHING))
        search(q, s);
    if (sm_is(&s->machine, SPARING_REMOVING))
        remove_others(q, s);
}
