#include "node/queue/leader/relocation.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/requests.h"
#include "node/queue/leader/timer.h"
#include "proto/marker.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    FREED_PER_COPIED = 4, /* The copies therefore add at most a third to the bytes that clients write. */
    /* A successful survey ends after this much, so that the steps find its records in the cache. */
    SURVEY_ENOUGH_BYTES = 8 * 1024 * 1024,
    FUTILE_BYTES_PER_MS = 256, /* Limit on the average rate at which surveys read without a result. */
    STEP_BYTES = 1024 * 1024,
    STEP_MESSAGES = 1024,
    STEP_OPERATION_BYTES =
        256 * 1024,       /* One more range, which may hold an edit, still fits into the entry. */
    WATCHES_PER_WAIT = 5, /* Most messages are settled while they are watched, and so are never copied. */
    KEPT_OFFSETS_MAX =
        4096, /* A relocation opens delayed messages until the queue has this many open ones. */
    /* It opens the backlog until this many messages are ready. The timer stops at twice as many. */
    OPENED_MAX = 16384,
    WAITS_FOR_SCANS = 3,
    WAITS_FOR_REMOVALS = 60, /* A discard or a redrive that fails leaves its work half done. */
};

static const struct relocation_limits *limits_of(const struct served_queue *q)
{
    return &q->leader->replica->runtime->relocation;
}

static void pause_for(struct served_queue *q, uint64_t duration_ms)
{
    q->relocation.phase = RELOCATION_IDLE;
    q->relocation_waits.hold_from_ns = 0;
    q->relocation.paused_until_ns = env_now_ns(q->leader->log->env) + duration_ms * NS_PER_MS;
}

int64_t relocation_next_offset(const struct served_queue *q)
{
    return q->relocation.phase >= RELOCATION_SURVEYING ? q->relocation.offset : INT64_MAX;
}

void relocation_close(struct served_queue *q)
{
    bytes_close(&q->relocation_waits.producers);
}

/* ---- waiting for clients ---- */

static uint64_t wait_ns(const struct served_queue *q)
{
    return (uint64_t)limits_of(q)->wait_ms * NS_PER_MS;
}

static uint64_t watch_ns(const struct served_queue *q)
{
    return wait_ns(q) / WATCHES_PER_WAIT;
}

void relocation_note_scan(struct served_queue *q, bool has_removed)
{
    struct env *env = q->leader->log->env;
    q->relocation_waits.scanned_until_ns = env_now_ns(env) + wait_ns(q);
    if (has_removed)
        q->relocation_waits.removed_until_ns = q->relocation_waits.scanned_until_ns;
    if (env_sabotaged(env, SABOTAGE_SCAN_POSTPONES_RELOCATION)) {
        pause_for(q, (uint64_t)limits_of(q)->wait_ms);
        q->relocation.futile_settled = 0;
    }
}

/* Returns true if the message must not get a new offset yet, because a scan would then fail. One wait covers
 * all records that exist at its end, so scans delay the relocations but do not lower their rate. */
static bool awaits_scans(struct served_queue *q, int64_t offset)
{
    struct relocation_waits *w = &q->relocation_waits;
    uint64_t now_ns = env_now_ns(q->leader->log->env);
    if (offset < w->overdue_end)
        return false;
    if (w->scans_since_ns == 0)
        w->scans_since_ns = now_ns;
    uint64_t until_ns =
        max_u64(min_u64(w->scanned_until_ns, w->scans_since_ns + WAITS_FOR_SCANS * wait_ns(q)),
                min_u64(w->removed_until_ns, w->scans_since_ns + WAITS_FOR_REMOVALS * wait_ns(q)));
    if (now_ns < until_ns) {
        leader_wake_in(q->leader, until_ns - now_ns);
        return true;
    }
    if (now_ns > w->scans_since_ns)
        w->overdue_end = q->leader->end;
    w->scans_since_ns = 0;
    return false;
}

/* Returns true while a transaction is open, behind which a copy could not be read. Overlapping transactions
 * leave no gap, so the relocation then holds back new ones. Each hold is short and starts at a random time,
 * because an open transaction may in turn be held back by another log. */
static bool awaits_transactions(struct served_queue *q)
{
    struct relocation_waits *w = &q->relocation_waits;
    struct env *env = q->leader->log->env;
    if (q->leader->end >= leader_log_end(q->leader))
        return false;
    if (w->hold_from_ns == 0 || env_now_ns(env) >= w->hold_from_ns + watch_ns(q))
        w->hold_from_ns = env_now_ns(env) + watch_ns(q) / 2 + env_random(env) % (watch_ns(q) + 1);
    return true;
}

/* Returns NULL if the producer has no open transaction. */
static int64_t *find_producer(const struct bytes *producers, int64_t id)
{
    int64_t *ids = (int64_t *)(void *)producers->data;
    for (size_t i = 0; i < producers->size / sizeof(id); i++)
        if (ids[i] == id)
            return &ids[i];
    return NULL;
}

bool relocation_holds_back(const struct served_queue *q, const struct batch_header *header)
{
    const struct relocation_waits *w = &q->relocation_waits;
    uint64_t now_ns = env_now_ns(q->leader->log->env);
    return w->hold_from_ns != 0 && now_ns >= w->hold_from_ns && now_ns < w->hold_from_ns + watch_ns(q) &&
           batch_is_transactional(header) && find_producer(&w->producers, header->producer_id) == NULL;
}

/* Only the nodes' own producers write to a private log, and their number is limited. */
void relocation_batch_proposed(struct served_queue *q, const struct batch_header *header)
{
    struct bytes *producers = &q->relocation_waits.producers;
    if (!batch_is_transactional(header))
        return;
    int64_t *known = find_producer(producers, header->producer_id);
    if (known == NULL && !batch_is_marker(header)) {
        bytes_append(producers, &header->producer_id, sizeof(*known));
    } else if (known != NULL && batch_is_marker(header)) {
        producers->size -= sizeof(*known);
        memmove(known, producers->data + producers->size, sizeof(*known));
    }
}

/* ---- the messages that can be relocated ---- */

static int64_t oldest_live_offset(const struct queue_state *s)
{
    return queue_state_next_needed(s, 0);
}

/* Moves `relocation.offset` past the settled records, unless a survey must measure them because the log does
 * not free them by itself. Returns true if it is below `end`. */
static bool skip_gap(struct served_queue *q, int64_t end)
{
    struct relocation *c = &q->relocation;
    if ((q->leader->log->has_gaps || c->phase == RELOCATION_COPYING) && c->offset < end)
        c->offset = min_i64(queue_state_next_needed(q->state, c->offset), end);
    if (c->offset < end)
        c->offset = min_i64(offset_set_skip(queue_log_skips(q->leader->log), c->offset), end);
    return c->offset < end;
}

/* Returns the end of the prefix that no cursor needs. */
static int64_t prefix_end(const struct served_queue *q)
{
    const struct queue_log *log = q->leader->log;
    return min_i64(queue_state_lowest_cursor(q->state), log->ops->stable_offset(log));
}

/* Returns the end of the records that may be settled. Those of a higher priority, and those that were taken
 * up out of order, can lie behind a message at which a cursor waits. */
static int64_t settled_end(const struct queue_log *log, const struct queue_state *s)
{
    const struct range *last =
        range_set_previous(&s->skipped, RANGES_BY_OFFSET, &(struct range){.first = INT64_MAX});
    return min_i64(max_i64(queue_state_highest_cursor(s), last != NULL ? last->end : 0),
                   log->ops->stable_offset(log));
}

/* Returns the number of settled records behind the oldest needed one: those that are taken up and not open.
 */
static int64_t count_pinned(const struct queue_log *log, const struct queue_state *s)
{
    const int64_t cursor = queue_state_lowest_cursor(s);
    const int64_t taken_up = queue_log_distance(log, oldest_live_offset(s), cursor) + s->passed - cursor +
                             (int64_t)s->skipped.messages - (int64_t)s->deferred;
    return max_i64(taken_up - (int64_t)s->open.messages, 0);
}

int64_t relocation_pinned_end(const struct queue_log *log, const struct queue_state *s)
{
    return count_pinned(log, s) > 0 ? settled_end(log, s) : 0;
}

/* Returns the number of ready messages up to which a relocation opens the backlog. Deliveries need the rest
 * of the capacity. */
static uint64_t opened_limit(const struct served_queue *q)
{
    const struct env *env = q->leader->log->env;
    return min_u64(served_queue_pool_is_half_full(q) ? assured_messages(env) / 2 : OPENED_MAX,
                   min_u64(open_messages_limit(env), limit_value(env, LIMIT_BLOCKED_MESSAGES)) / 4);
}

/* Returns true if a wait is long enough for a relocation. A copy starts behind the backlog, and a cursor
 * should reach it before it is due. */
static bool ends_late(const struct served_queue *q, int64_t time_ms)
{
    int64_t now_ms = q->leader->now_ms, backlog_age_ms = 0;
    for (unsigned level = 0; level < q->state->levels; level++)
        if (q->heads[level].cursor.offset == q->state->next[level])
            backlog_age_ms = max_i64(backlog_age_ms, now_ms - q->heads[level].cursor.since_ms);
    return time_ms - now_ms >= time_after(backlog_age_ms, limits_of(q)->wait_ms);
}

enum verdict {
    SETTLED,
    WAITING,
    UNOPENED /* It can move once its cursor has passed it. */,
    IMMOVABLE,
    NOT_LOADED
};

static enum verdict examine(struct served_queue *q, int64_t offset, struct cached_record *record)
{
    enum read_result result = served_queue_read(q, offset, record);
    if (result == READ_HOLE) { /* A marker, or an aborted record whose size is unknown. */
        *record = (struct cached_record){.encoded.size = BATCH_HEADER_SIZE};
        return SETTLED;
    }
    if (result != READ_DONE)
        return result == READ_LATER ? NOT_LOADED : IMMOVABLE;
    if (range_set_at_record(&q->state->open, offset) != NULL)
        return WAITING;
    if (!backlog_contains(q, record))
        return SETTLED;
    if (ends_late(q, record->facts.due_ms))
        return WAITING;
    return offset >= q->state->next[served_queue_level(q, record->facts.priority)] ? UNOPENED : IMMOVABLE;
}

/* ---- surveys ---- */

/* Returns an estimate of the settled records that a relocation could free, or 0 if it is not worth a survey.
 * The counts decide without a read. Ten million delayed messages are thus left alone until at least as many
 * settled ones lie among them. */
static int64_t count_freeable(const struct served_queue *q)
{
    const struct queue_state *s = q->state;
    const int64_t taken_ahead = s->passed - queue_state_lowest_cursor(s) +
                                (int64_t)(s->skipped.messages - s->skipped.messages_in[MESSAGE_DELAYED]);
    if (s->deferred == 0 && taken_ahead == 0 && (s->open.messages == 0 || q->leader->log->has_gaps))
        return 0;
    /* A deferred record that is also skipped is open or settled. */
    uint64_t deferred = s->deferred - min_u64(s->deferred, s->skipped.messages_in[MESSAGE_DELAYED]);
    int64_t first = oldest_live_offset(s), waiting = (int64_t)(deferred + s->open.messages);
    int64_t settled = queue_log_distance(q->leader->log, first, prefix_end(q)) + taken_ahead - waiting;
    /* A survey reads all waiting messages, so a few more settlements do not justify another. */
    enum { WAITING_PER_SETTLEMENT = 256 };
    if (settled < (int64_t)deferred ||
        llabs(settled - q->relocation.futile_settled) <= waiting / WAITING_PER_SETTLEMENT)
        return 0;
    const bool is_deferred =
        s->span_count > 0 && s->spans[0].first <= first && range_set_at_record(&s->open, first) == NULL;
    return !is_deferred || ends_late(q, s->spans[0].last.due_ms) ? settled : 0;
}

/* Returns the number of settled records that an erasure may await. Without any, the erasure ends. */
static int64_t count_erasable(struct served_queue *q)
{
    struct leader *l = q->leader;
    const int64_t count = oldest_live_offset(q->state) < l->erasure_end ? count_pinned(l->log, q->state) : 0;
    if (count == 0)
        l->erasure_end = 0;
    return count;
}

/* Starts a survey if a message of the prefix is still unsettled after a watch. */
static void consider_survey(struct served_queue *q)
{
    struct relocation *c = &q->relocation;
    int64_t settled = max_i64(count_freeable(q), count_erasable(q));
    if (settled == 0)
        return;
    uint64_t now_ns = env_now_ns(q->leader->log->env);
    /* The reads of repeated surveys stay proportional to the traffic if each has twice the records. */
    bool has_doubled = c->futile_settled > 0 && settled / 2 >= c->futile_settled;
    /* A pause can be longer than the erasure deadline. Each round of erasure ends it at most once. */
    bool has_new_erasure = c->phase == RELOCATION_IDLE && q->leader->erasure_end > c->erasure_end;
    if (now_ns < c->paused_until_ns && !has_doubled && !has_new_erasure) {
        leader_wake_in(q->leader, c->paused_until_ns - now_ns);
    } else if (c->phase == RELOCATION_WATCHING && oldest_live_offset(q->state) < c->end) {
        *c = (struct relocation){.phase = RELOCATION_SURVEYING,
                                 .offset = oldest_live_offset(q->state),
                                 .end = settled_end(q->leader->log, q->state),
                                 .settled = settled,
                                 .erasure_end = q->leader->erasure_end};
    } else {
        *c = (struct relocation){.phase = RELOCATION_WATCHING,
                                 .end = settled_end(q->leader->log, q->state),
                                 .paused_until_ns = now_ns + watch_ns(q)};
        leader_wake_in(q->leader, watch_ns(q));
    }
}

static void survey(struct served_queue *q)
{
    struct relocation *c = &q->relocation;
    while (skip_gap(q, c->end) && (c->goal == 0 || c->read_bytes < SURVEY_ENOUGH_BYTES)) {
        struct cached_record record;
        enum verdict verdict = examine(q, c->offset, &record);
        if (verdict == NOT_LOADED)
            return;
        if (verdict == IMMOVABLE ||
            (verdict == UNOPENED &&
             q->state->open.messages_in[MESSAGE_READY] + ++c->unopened > opened_limit(q)))
            break;
        c->offset++;
        c->read_bytes += record.encoded.size;
        if (verdict != SETTLED)
            c->waiting_bytes += record.encoded.size;
        else if (c->offset <= q->leader->erasure_end || (c->read_bytes >= limits_of(q)->min_bytes &&
                                                         c->waiting_bytes * FREED_PER_COPIED < c->read_bytes))
            c->goal = c->offset;
    }
    if (c->goal > 0) {
        c->phase = RELOCATION_COPYING;
        return;
    }
    c->futile_settled = c->offset == c->end ? c->settled : 0;
    pause_for(q, (uint64_t)limits_of(q)->wait_ms + c->read_bytes / FUTILE_BYTES_PER_MS);
}

/* ---- steps ---- */

/* A step is built within one pass, so no message changes its state meanwhile. */
struct relocation_step {
    struct batch_builder copies;
    struct bytes operations;
    struct bytes opened; /* Of struct opened_copy. */
    int64_t deferred;    /* Number of the voided records that the timer has yet to pass. */
    uint64_t taken_up;   /* Number of the deferred messages that the step opens. */
    struct renumbering renumbered;
};

struct opened_copy {
    int64_t offset;
    struct message_facts facts;
};

static void add_record(struct relocation_step *step, const struct record *record, struct record_header bcc)
{
    char timestamp[24];
    int size = snprintf(timestamp, sizeof(timestamp), "%" PRId64, record->timestamp_ms);
    struct record_header mark = {HEADER_RELOCATED, strlen(HEADER_RELOCATED), (const unsigned char *)timestamp,
                                 (size_t)size};
    struct bytes headers = {0};
    bytes_append(&headers, record->headers, record->header_count * sizeof(mark));
    if (bcc.key != NULL)
        bytes_append(&headers, &bcc, sizeof(bcc));
    bytes_append(&headers, &mark, sizeof(mark));
    batch_builder_add(&step->copies, record->timestamp_ms, record->key, record->key_size, record->value,
                      record->value_size, (const struct record_header *)headers.data,
                      headers.size / sizeof(mark));
    bytes_close(&headers);
}

/* Returns the range in which a waiting message keeps its offset, or NULL if the queue cannot afford one. The
 * range of a deferred message is new, and is stored in `delayed`. */
static const struct range *keep_offset(const struct served_queue *q, struct relocation_step *step,
                                       const struct cached_record *record, struct range *delayed)
{
    const struct env *env = q->leader->log->env;
    const struct range *open = range_set_at_record(&q->state->open, record->run.first_offset);
    if (open != NULL)
        return open;
    if (q->state->open.messages + step->taken_up >= min_u64(KEPT_OFFSETS_MAX, open_messages_limit(env) / 4) ||
        step->taken_up >= served_queue_capacity(q) || env_sabotaged(env, SABOTAGE_RELOCATION_RENUMBERS))
        return NULL;
    step->taken_up++;
    *delayed = served_queue_new_range(q, record->run.first_offset, &record->facts);
    delayed->state = MESSAGE_DELAYED;
    delayed->time_ms = record->facts.due_ms;
    return delayed;
}

/* The message keeps the offset and the state of `open`, and refers to its copy. With NULL, the copy joins the
 * backlog as a new message. */
static void add_copy(struct served_queue *q, struct relocation_step *step, const struct cached_record *cached,
                     const struct range *open)
{
    struct opened_copy copy = {q->leader->end + step->copies.count, cached->facts};
    struct record record;
    record_cache_decode(q->leader->records, cached, &record);
    add_record(step, &record, record_cache_bcc(q->leader->records));
    if (open == NULL) {
        step->renumbered = (struct renumbering){record.offset + 1, copy.offset + 1};
        return;
    }
    struct operation skip = {OPERATION_SKIP, q->id, .range = backlog_skip_range(q, copy.offset, &copy.facts)};
    struct operation put = {OPERATION_PUT, q->id, .range = *open};
    put.range.first = record.offset - open->relocated_by;
    put.range.end = put.range.first + 1;
    put.range.relocated_by = copy.offset - put.range.first;
    operation_encode(&skip, &step->operations);
    operation_encode(&put, &step->operations);
    bytes_append(&step->opened, &copy, sizeof(copy));
}

/* Copies the waiting messages from `relocation.offset` on. Returns false if the relocation cannot reach its
 * goal. */
static bool fill_step(struct served_queue *q, struct relocation_step *step)
{
    struct relocation *c = &q->relocation;
    for (; skip_gap(q, c->goal) && step->copies.count < STEP_MESSAGES &&
           step->operations.size < STEP_OPERATION_BYTES;
         c->offset++) {
        struct cached_record record;
        enum verdict verdict = examine(q, c->offset, &record);
        if (verdict == NOT_LOADED || verdict == IMMOVABLE)
            return verdict == NOT_LOADED;
        if (verdict == WAITING) {
            if (step->copies.count > 0 &&
                batch_builder_size(&step->copies) + record.encoded.size > STEP_BYTES)
                break;
            struct range delayed;
            const struct range *kept = keep_offset(q, step, &record, &delayed);
            if (kept == NULL && awaits_scans(q, c->offset)) {
                q->relocation_waits.hold_from_ns = 0;
                break;
            }
            add_copy(q, step, &record, kept);
        }
        step->deferred += c->offset >= q->state->floor && timer_defers(q, c->offset, &record.facts);
    }
    return true;
}

/* Returns 0 or the log's error, after which nothing has changed. */
static int propose_step(struct served_queue *q, struct relocation_step *step)
{
    struct leader *l = q->leader;
    struct operation op = {OPERATION_RELOCATION, q->id,
                           .relocation = {q->relocation.offset, step->deferred, step->renumbered}};
    if (step->copies.count == 0) {
        plan_add(&l->plan, &op);
        return 0;
    }
    operation_encode(&op, &step->operations);
    if (!env_sabotaged(l->log->env, SABOTAGE_COPIES_COUNT_AS_MESSAGES))
        operation_encode(
            &(struct operation){OPERATION_COUNT, q->id, .count = {TOTAL_IGNORED, step->copies.count}},
            &step->operations);
    int64_t end = l->end + step->copies.count;
    struct slice batch = move_batch_finish(&step->copies);
    int status = leader_propose_tied(
        l, &(struct state_entry){true, step->operations.data, step->operations.size, NULL, 0}, &batch);
    slice_unref(&batch);
    if (status != 0)
        return status;
    ASSERT(l->end == end);
    const struct opened_copy *opened = (const struct opened_copy *)step->opened.data;
    for (size_t i = 0; i < step->opened.size / sizeof(*opened); i++)
        limits_note_taken(q, opened[i].offset, &opened[i].facts);
    return 0;
}

static void copy(struct served_queue *q)
{
    struct relocation *c = &q->relocation;
    if (q->leader->plan.committed < c->last_entry)
        return;
    /* Only an open message keeps its place in its level when its record moves. */
    BACKLOG_FOR_EACH_LEVEL (level, q)
        backlog_open_until(q, level, c->goal, opened_limit(q));
    if (q->is_waiting)
        return;
    int64_t first = c->offset = oldest_live_offset(q->state);
    c->goal = min_i64(c->goal, prefix_end(q));
    if (first >= c->goal) {
        pause_for(q, 0);
        if (c->read_bytes >= SURVEY_ENOUGH_BYTES) /* A watch after each part would limit the rate. */
            c->phase = RELOCATION_WATCHING;
        return;
    }
    if (awaits_transactions(q))
        return;
    struct relocation_step step = {0};
    batch_builder_init(&step.copies);
    bool can_continue =
        q->state->skipped.count + STEP_MESSAGES <= skipped_ranges_limit(q) && fill_step(q, &step);
    if (c->offset > first) {
        can_continue &= propose_step(q, &step) == 0;
        c->last_entry = plan_position(&q->leader->plan);
    }
    if (!can_continue)
        pause_for(q, (uint64_t)limits_of(q)->wait_ms + c->read_bytes / FUTILE_BYTES_PER_MS);
    batch_builder_close(&step.copies);
    bytes_close(&step.operations);
    bytes_close(&step.opened);
}

void relocation_plan(struct served_queue *q)
{
    if (!q->leader->log->is_private || requests_are_purging(q))
        return;
    if (q->relocation.phase == RELOCATION_COPYING)
        copy(q);
    if (q->relocation.phase < RELOCATION_SURVEYING)
        consider_survey(q);
    if (q->relocation.phase != RELOCATION_SURVEYING)
        return;
    survey(q);
    if (q->relocation.phase != RELOCATION_SURVEYING)
        leader_wake_in(q->leader, 0);
}
