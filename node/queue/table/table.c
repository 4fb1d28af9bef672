#include "node/queue/table/table.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { RANGE_BYTES = 48 /* The encoded size of a typical lease, which has the most fields. */ };

enum { RETAINED_RUN_BYTES = 16, CONSUMER_BYTES = 20 };

static int compare_id(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = ((const struct queue_state *)item)->id;
    return (a > b) - (a < b);
}

static void destroy_queue(void *item)
{
    struct queue_state *q = item;
    range_set_clear(&q->open);
    range_set_clear(&q->skipped);
    range_set_clear(&q->edits);
    range_set_clear(&q->assignments);
    sorted_set_clear(&q->consumers, free);
    offset_set_clear(&q->retained);
    free(q->spans);
    free(q->periods);
    free(q);
}

void queue_table_clear(struct queue_table *t)
{
    sorted_set_clear(&t->queues, destroy_queue);
    t->highest_dropped = t->size_bytes = 0;
    t->topic_fence = (struct fence){0};
    t->doubt = (struct doubt){0};
}

const struct queue_state *queue_table_find(const struct queue_table *t, uint64_t id)
{
    return sorted_set_find(&t->queues, &id, compare_id);
}

const struct queue_state *queue_table_from(const struct queue_table *t, uint64_t id)
{
    size_t i = sorted_set_position(&t->queues, &id, compare_id);
    return i < t->queues.count ? t->queues.items[i] : NULL;
}

const struct queue_state *queue_table_moving_from(const struct queue_table *t, uint64_t id)
{
    for (size_t i = sorted_set_position(&t->queues, &id, compare_id); i < t->queues.count; i++) {
        const struct queue_state *q = t->queues.items[i];
        if (q->open.messages_in[MESSAGE_MOVING] > 0)
            return q;
    }
    return NULL;
}

bool queue_table_has_deleted(const struct queue_table *t, uint64_t id)
{
    return id != 0 && id <= t->highest_dropped && queue_table_find(t, id) == NULL;
}

static uint64_t state_size_bytes(const struct queue_state *q)
{
    uint64_t ranges = q->open.messages / MESSAGES_PER_RANGE;
    ranges = q->open.count > ranges ? q->open.count : ranges;
    return (ranges + q->skipped.count + q->assignments.count) * RANGE_BYTES + q->open.detail_bytes +
           q->edits.detail_bytes + q->retained.runs * RETAINED_RUN_BYTES +
           q->consumers.count * CONSUMER_BYTES;
}

uint64_t queue_table_ranges(const struct queue_table *t)
{
    return t->size_bytes / RANGE_BYTES;
}

uint64_t queue_state_ranges(const struct queue_state *q)
{
    return state_size_bytes(q) / RANGE_BYTES;
}

int64_t queue_state_lowest_cursor(const struct queue_state *q)
{
    return q->lowest_next;
}

int64_t queue_state_highest_cursor(const struct queue_state *q)
{
    return q->highest_next;
}

static void set_cursors(struct queue_state *q, int64_t offset)
{
    for (unsigned level = 0; level < q->levels; level++)
        q->next[level] = offset;
    q->lowest_next = q->highest_next = offset;
}

int64_t queue_state_backlog_offset(const struct queue_state *q)
{
    int64_t cursor = queue_state_lowest_cursor(q);
    return q->span_count > 0 && q->spans[0].first < cursor ? q->spans[0].first : cursor;
}

int64_t queue_state_next_unsettled(const struct queue_state *q, int64_t offset)
{
    int64_t next = queue_state_backlog_offset(q);
    const struct range *open = range_set_from(&q->open, offset);
    if (open != NULL && open->first < next)
        next = open->first;
    return next > offset ? next : offset;
}

int64_t queue_state_next_needed(const struct queue_state *q, int64_t offset)
{
    int64_t next = queue_state_backlog_offset(q);
    const struct range *open = range_set_from_record(&q->open, offset);
    if (open != NULL && range_first_record(open) < next)
        next = range_first_record(open);
    return next > offset ? next : offset;
}

uint64_t queue_state_backlog(const struct queue_state *q, int64_t end)
{
    uint64_t count = (end > q->passed ? (uint64_t)(end - q->passed) : 0) + q->deferred;
    return count > q->skipped.messages ? count - q->skipped.messages : 0;
}

uint64_t queue_state_arrivals(const struct queue_state *q)
{
    uint64_t taken_up = (uint64_t)q->passed - q->deferred + q->skipped.messages;
    return taken_up - q->totals[TOTAL_IGNORED] + q->totals[TOTAL_REPEATED];
}

/* Accounts for a jump of the cursors, whose distance is no number of messages. */
static void set_arrivals(struct queue_state *q, uint64_t arrivals)
{
    uint64_t excess = queue_state_arrivals(q) - arrivals;
    if (excess <= INT64_MAX)
        q->totals[TOTAL_IGNORED] += excess;
    else
        q->totals[TOTAL_REPEATED] -= excess;
}

/* ---- deferred records ---- */

static void remove_spans(struct queue_state *q, unsigned from, unsigned count)
{
    if (count == 0)
        return;
    q->span_count -= count;
    memmove(q->spans + from, q->spans + from + count, (q->span_count - from) * sizeof(*q->spans));
    if (q->span_count == 0) {
        free(q->spans);
        q->spans = NULL;
    }
}

/* Joins the two neighbours that together cover the fewest offsets. That only holds the log for longer. */
static void join_shortest_spans(struct queue_state *q)
{
    struct deferred_span *s = q->spans;
    unsigned best = 0;
    for (unsigned i = 1; i + 2 < q->span_count; i++)
        if (s[i + 2].first - s[i].first < s[best + 2].first - s[best].first)
            best = i;
    s[best].last = s[best + 1].last;
    remove_spans(q, best + 1, 1);
}

/* A log loses only its prefix, so a span is redundant if another begins no later and lasts at least as long.
 */
static void add_span(struct queue_state *q, struct deferred_span span)
{
    for (unsigned i = 0; i < q->span_count && q->spans[i].first <= span.first; i++)
        if (!due_position_before(q->spans[i].last, span.last))
            return;
    unsigned at = 0, redundant = 0;
    while (at < q->span_count && q->spans[at].first < span.first)
        at++;
    while (at + redundant < q->span_count && !due_position_before(span.last, q->spans[at + redundant].last))
        redundant++;
    remove_spans(q, at, redundant);
    if (q->spans == NULL)
        q->spans = memory_alloc((DEFERRED_SPANS_MAX + 1) * sizeof(*q->spans));
    memmove(q->spans + at + 1, q->spans + at, (q->span_count - at) * sizeof(*q->spans));
    q->spans[at] = span;
    if (++q->span_count > DEFERRED_SPANS_MAX)
        join_shortest_spans(q);
}

static int defer(struct queue_state *q, const struct operation *op)
{
    struct deferred_span span = {op->defer.first, {op->defer.due_ms, op->defer.due_offset}};
    if (!due_position_before(q->timer, span.last))
        return ERR_CORRUPT;
    add_span(q, span);
    q->deferred += (uint64_t)op->defer.count;
    return 0;
}

static int move_timer(struct queue_state *q, const struct operation *op)
{
    struct due_position to = {op->timer.due_ms, op->timer.due_offset};
    if (due_position_before(to, q->timer) || (uint64_t)op->timer.count > q->deferred)
        return ERR_CORRUPT;
    q->timer = to;
    q->deferred -= (uint64_t)op->timer.count;
    unsigned ended = 0;
    while (ended < q->span_count && !due_position_before(to, q->spans[ended].last))
        ended++;
    remove_spans(q, 0, ended);
    if (q->span_count == 0) { /* The timer did not find the rest, because retention has deleted them. */
        q->totals[TOTAL_REMOVED + QUEUE_RULE_RETENTION] += q->deferred;
        q->deferred = 0;
    }
    return 0;
}

/* Of the spans that reach back to `end`, the last one makes the others redundant. */
static void cut_spans(struct queue_state *q, int64_t end, bool removes_all)
{
    unsigned redundant = removes_all ? q->span_count : 0;
    while (redundant + 1 < q->span_count && q->spans[redundant + 1].first <= end)
        redundant++;
    remove_spans(q, 0, redundant);
    if (q->span_count > 0 && q->spans[0].first < end)
        q->spans[0].first = end;
}

static int undefer(struct queue_state *q, int64_t end, uint64_t count)
{
    if (q->levels > 1 || end > q->next[0] || count > q->deferred ||
        (end == q->next[0] && count < q->deferred))
        return ERR_CORRUPT;
    q->deferred -= count;
    cut_spans(q, end, end == q->next[0]);
    return 0;
}

/* ---- the other operations ---- */

static int create(struct queue_table *t, const struct operation *op)
{
    if (op->create.levels < 1 || op->create.levels > MESSAGE_PRIORITY_LEVELS || op->queue_id == UINT64_MAX)
        return ERR_CORRUPT;
    struct queue_state *q = memory_zalloc(sizeof(*q) + (size_t)op->create.levels * sizeof(q->next[0]));
    q->id = op->queue_id;
    q->flags = QUEUE_HOLDS_LOG;
    q->floor = q->passed = op->create.offset;
    q->levels = (unsigned)op->create.levels;
    set_cursors(q, op->create.offset);
    sorted_set_insert(&t->queues, &q->id, compare_id, q);
    return 0;
}

static int advance(struct queue_state *q, const struct operation *op)
{
    const int64_t first = op->advance.level, next = op->advance.next;
    const int64_t last = op->type == OPERATION_ADVANCE_ALL ? op->advance.last_level : first;
    if (first > last || last >= q->levels || op->advance.count > INT64_MAX - q->passed)
        return ERR_CORRUPT;
    for (int64_t level = first; next < q->highest_next && level <= last; level++)
        if (next < q->next[level])
            return ERR_CORRUPT;
    for (int64_t level = first; level <= last; level++)
        q->next[level] = next;
    q->passed += op->advance.count;
    int64_t lowest = next;
    for (unsigned level = 0; level < q->levels && lowest > q->lowest_next; level++)
        lowest = min_i64(lowest, q->next[level]);
    q->lowest_next = lowest;
    q->highest_next = max_i64(q->highest_next, next);
    /* A record that is below all cursors, and that none of them has counted, was deleted by retention. */
    if (q->passed < lowest) {
        q->totals[TOTAL_REMOVED + QUEUE_RULE_RETENTION] += (uint64_t)(lowest - q->passed);
        q->passed = lowest;
    }
    return 0;
}

static int put(const struct queue_state *q, struct range_set *set, const struct range *r)
{
    if (r->first >= r->end || r->state < MESSAGE_READY || r->level >= q->levels)
        return ERR_CORRUPT;
    range_set_put(set, r);
    return 0;
}

static void restart_backlog(struct queue_state *q, int64_t offset, uint64_t arrivals)
{
    range_set_clear(&q->skipped);
    remove_spans(q, 0, q->span_count);
    q->deferred = 0;
    q->floor = q->passed = offset;
    set_cursors(q, offset);
    set_arrivals(q, arrivals);
}

static int seek(struct queue_state *q, int64_t offset, uint64_t backlog)
{
    if (q->open.messages_in[MESSAGE_MOVING] > 0) /* The mover's state refers to them. */
        return ERR_CORRUPT;
    /* The open messages from the offset on return to the backlog. */
    uint64_t removed = backlog + range_set_count(&q->open, 0, offset);
    uint64_t arrivals = queue_state_arrivals(q) - q->open.messages + removed;
    enum queue_rule rule = q->flags & QUEUE_UNSUBSCRIBED ? QUEUE_RULE_PURGE : QUEUE_RULE_SEEK;
    q->totals[TOTAL_REMOVED + rule] += removed;
    range_set_clear(&q->open);
    range_set_clear(&q->edits);
    q->timer = (struct due_position){0};
    q->marks.delivered_end = q->marks.polled_end = 0;
    restart_backlog(q, offset, arrivals);
    return 0;
}

bool queue_state_may_rewind(const struct queue_state *q, int64_t offset)
{
    return q->levels == 1 && q->span_count == 0 && q->skipped.count == 0 && offset >= q->floor &&
           offset < q->next[0] && range_set_from(&q->open, offset) == NULL;
}

static void remove_open(struct queue_state *q, int64_t first, int64_t end)
{
    range_set_remove(&q->open, first, end);
    if (q->edits.count > 0)
        range_set_remove(&q->edits, first, end);
}

static int purge(struct queue_state *q, int64_t end, uint64_t backlog)
{
    if (end < queue_state_highest_cursor(q))
        return ERR_CORRUPT;
    q->totals[TOTAL_REMOVED + QUEUE_RULE_PURGE] += backlog;
    const struct range *r;
    while ((r = range_set_first_in(&q->open, 1u << MESSAGE_READY | 1u << MESSAGE_DELAYED, false)) != NULL) {
        q->totals[TOTAL_REMOVED + QUEUE_RULE_PURGE] += range_count(r);
        remove_open(q, r->first, r->end);
    }
    restart_backlog(q, end, queue_state_arrivals(q) + backlog);
    return 0;
}

static int relocate(struct queue_state *q, int64_t end, uint64_t deferred, struct renumbering renumbered)
{
    if (end > queue_state_lowest_cursor(q) || deferred > q->deferred)
        return ERR_CORRUPT;
    if (renumbered.new_end > 0)
        q->renumbered = renumbered;
    range_set_remove(&q->skipped, 0, end);
    q->floor = end > q->floor ? end : q->floor;
    q->deferred -= deferred;
    cut_spans(q, end, q->deferred == 0);
    return 0;
}

static int compare_holder(const void *key, const void *item)
{
    return holder_id_compare(key, item);
}

bool queue_state_has_consumer(const struct queue_state *q, const struct holder_id *id)
{
    return sorted_set_find(&q->consumers, id, compare_holder) != NULL;
}

static void set_consumer(struct queue_state *q, const struct operation *op)
{
    const struct holder_id id = {(uint32_t)op->consumer.node_id, (uint64_t)op->consumer.boot,
                                 (uint64_t)op->consumer.number};
    free(sorted_set_remove(&q->consumers, &id, compare_holder));
    if (op->consumer.adds)
        sorted_set_insert(&q->consumers, &id, compare_holder, memory_dup(&id, sizeof id));
}

struct operation queue_consumer_operation(uint64_t queue_id, struct holder_id consumer, bool adds)
{
    return (struct operation){
        OPERATION_CONSUMER, queue_id,
        .consumer = {consumer.node_id, (int64_t)consumer.boot, (int64_t)consumer.number, adds}};
}

struct operation queue_owner_operation(uint64_t queue_id, struct holder_id owner, bool is_exclusive)
{
    return (struct operation){
        OPERATION_OWNER, queue_id,
        .owner = {owner.node_id, (int64_t)owner.boot, (int64_t)owner.number, is_exclusive}};
}

static int add_to_total(struct queue_state *q, int64_t total, int64_t count)
{
    if (total >= QUEUE_TOTALS || (total > TOTAL_DUPLICATES && total < TOTAL_REMOVED) ||
        (total >= TOTAL_REMOVED + QUEUE_RULES && total < TOTAL_REPORTED))
        return ERR_UNSUPPORTED_VERSION;
    if (count < 0)
        return ERR_CORRUPT;
    q->totals[total] += (uint64_t)count;
    return 0;
}

static int settle(struct queue_state *q, const struct operation *op)
{
    int status = add_to_total(q, op->settle.total, op->settle.end - op->settle.first);
    if (status == 0)
        remove_open(q, op->settle.first, op->settle.end);
    return status;
}

/* Beyond the limit, the two oldest periods become one. It has the longer `ttl`, unless the first is settled.
 */
static void begin_period(struct queue_state *q, struct period period)
{
    while (q->period_count > 0 && q->periods[q->period_count - 1].first >= period.first)
        q->period_count--;
    if (q->periods == NULL)
        q->periods = memory_alloc(PERIODS_MAX * sizeof(*q->periods));
    struct period *p = q->periods;
    if (q->period_count == PERIODS_MAX) {
        if (queue_state_next_unsettled(q, p[0].first) < p[1].first) {
            bool is_endless = p[0].ttl_code == 0 || p[1].ttl_code == 0;
            p[1] = (struct period){p[0].first, p[0].since_ms,
                                   is_endless ? 0 : max_i64(p[0].ttl_code, p[1].ttl_code)};
        }
        memmove(p, p + 1, --q->period_count * sizeof(*p));
    }
    p[q->period_count++] = period;
}

static int change(struct queue_state *q, const struct operation *op)
{
    switch (op->type) {
    case OPERATION_FLAGS:
        if (op->flags > QUEUE_FLAGS_ALL)
            return ERR_UNSUPPORTED_VERSION;
        q->flags = (unsigned)op->flags;
        return 0;
    case OPERATION_ADVANCE:
    case OPERATION_ADVANCE_ALL:
        return advance(q, op);
    case OPERATION_DEFER:
        return defer(q, op);
    case OPERATION_UNDEFER:
        return undefer(q, op->undefer.end, (uint64_t)op->undefer.count);
    case OPERATION_TIMER:
        return move_timer(q, op);
    case OPERATION_PUT:
        return put(q, &q->open, &op->range);
    case OPERATION_SETTLE:
        return settle(q, op);
    case OPERATION_SKIP:
        return put(q, &q->skipped, &op->range);
    case OPERATION_UNSKIP:
        range_set_remove(&q->skipped, op->unskip.first, op->unskip.end);
        return 0;
    case OPERATION_ASSIGN:
        return put(q, &q->assignments, &op->range);
    case OPERATION_EDIT:
        return put(q, &q->edits, &op->range);
    case OPERATION_UNASSIGN:
        if (op->offset == INT64_MAX)
            return ERR_CORRUPT;
        range_set_remove(&q->assignments, op->offset, op->offset + 1);
        return 0;
    case OPERATION_RETAIN:
        (op->retain.adds ? offset_set_add : offset_set_remove)(&q->retained, op->retain.first,
                                                               op->retain.end);
        return 0;
    case OPERATION_COUNT:
        return add_to_total(q, op->count.total, op->count.count);
    case OPERATION_PURGE:
        return purge(q, op->restart.offset, (uint64_t)op->restart.count);
    case OPERATION_SEEK:
        return seek(q, op->restart.offset, (uint64_t)op->restart.count);
    case OPERATION_FENCE:
        q->fence = op->fence;
        return 0;
    case OPERATION_PERIOD:
        begin_period(q, op->period);
        return 0;
    case OPERATION_BACKLOG:
        q->backlog = op->backlog;
        return 0;
    case OPERATION_MARK:
        q->marks = op->marks;
        return 0;
    case OPERATION_REWIND:
        if (!queue_state_may_rewind(q, op->offset))
            return ERR_CORRUPT;
        q->totals[TOTAL_REPEATED] += (uint64_t)(q->passed - op->offset);
        q->passed = op->offset;
        set_cursors(q, op->offset);
        return 0;
    case OPERATION_RELOCATION:
        return relocate(q, op->relocation.end, (uint64_t)op->relocation.count, op->relocation.renumbered);
    case OPERATION_CONSUMER:
        set_consumer(q, op);
        return 0;
    case OPERATION_READER:
        q->reader = (struct holder_id){(uint32_t)op->reader.node_id, (uint64_t)op->reader.boot,
                                       (uint64_t)op->reader.number};
        return 0;
    case OPERATION_OWNER:
        q->owner = (struct holder_id){(uint32_t)op->owner.node_id, (uint64_t)op->owner.boot,
                                      (uint64_t)op->owner.number};
        q->owner_is_exclusive = op->owner.is_exclusive != 0;
        return 0;
    default:
        return ERR_CORRUPT;
    }
}

static bool changes_backlog(const struct operation *op)
{
    return operation_advances(op) || op->type == OPERATION_SKIP || op->type == OPERATION_PURGE ||
           op->type == OPERATION_SEEK || op->type == OPERATION_REWIND;
}

/* No operation breaks these, whatever its arguments are, so a corrupt entry cannot either. */
static void check_state(const struct queue_state *q)
{
    ASSERT(q->floor <= q->lowest_next && q->lowest_next <= q->highest_next);
    ASSERT(q->passed >= q->lowest_next);
    ASSERT(q->span_count <= DEFERRED_SPANS_MAX && (q->span_count > 0 || q->deferred == 0));
}

static int execute(struct queue_table *t, const struct operation *op)
{
    if (op->type == OPERATION_FENCE && op->queue_id == 0) {
        t->topic_fence = op->fence;
        return 0;
    }
    struct queue_state *q = sorted_set_find(&t->queues, &op->queue_id, compare_id);
    if (q == NULL)
        return op->type == OPERATION_CREATE ? create(t, op) : ERR_CORRUPT;
    t->size_bytes -= state_size_bytes(q);
    if (op->type == OPERATION_DROP) {
        destroy_queue(sorted_set_remove(&t->queues, &op->queue_id, compare_id));
        if (op->queue_id > t->highest_dropped)
            t->highest_dropped = op->queue_id;
        return 0;
    }

    int status = change(q, op);
    check_state(q);
    if (status == 0 && changes_backlog(op))
        q->backlog = (struct backlog_count){0};
    t->size_bytes += state_size_bytes(q);
    return status;
}

/* ---- doubt ---- */

void queue_table_doubt(struct queue_table *t, int64_t offset)
{
    if (!t->doubt.is_raised)
        t->doubt = (struct doubt){true, offset};
}

/* Takes up the offsets that no cursor has reached, and returns their number. */
static int64_t skip_ahead(struct queue_table *t, const struct queue_state *q, int64_t first, int64_t end)
{
    const uint64_t before = q->skipped.messages;
    const struct range range = {.first = max_i64(first, q->highest_next), .end = end, .state = MESSAGE_READY};
    (void)execute(t, &(struct operation){OPERATION_SKIP, q->id, .range = range});
    return (int64_t)(q->skipped.messages - before);
}

/* A moving message stays, because the mover's state refers to it. */
static void salvage_settlement(struct queue_table *t, const struct queue_state *q, const struct operation *op)
{
    const int64_t end = op->settle.end, total = op->settle.total;
    const int64_t count = skip_ahead(t, q, op->settle.first, end);
    (void)execute(t, &(struct operation){OPERATION_COUNT, q->id, .count = {total, count}});
    const struct range *r;
    for (int64_t at = op->settle.first; at < end && (r = range_set_from(&q->open, at)) != NULL;) {
        const int64_t first = max_i64(at, r->first);
        at = min_i64(r->end, end);
        if (first < at && r->state != MESSAGE_MOVING)
            (void)execute(t, &(struct operation){OPERATION_SETTLE, q->id, .settle = {first, at, total}});
    }
}

/* The source of a redrive has already settled its copy. */
static void salvage_reopening(struct queue_table *t, const struct queue_state *q, const struct range *r)
{
    if (r->reopened_ms == 0 || range_set_count(&q->open, r->first, r->end) > 0)
        return;
    const struct range range = {.first = r->first,
                                .end = r->end,
                                .state = MESSAGE_READY,
                                .level = r->level,
                                .key_hash = r->key_hash,
                                .reopened_ms = r->reopened_ms};
    const int64_t repeated = r->end - r->first - skip_ahead(t, q, r->first, r->end);
    (void)execute(t, &(struct operation){OPERATION_PUT, q->id, .range = range});
    (void)execute(t, &(struct operation){OPERATION_COUNT, q->id, .count = {TOTAL_REPEATED, repeated}});
}

static int salvage(struct queue_table *t, const struct operation *op)
{
    const struct queue_state *q = queue_table_find(t, op->queue_id);
    switch (op->type) {
    case OPERATION_SETTLE:
        if (q != NULL)
            salvage_settlement(t, q, op);
        return 0;
    case OPERATION_PUT:
        if (q != NULL)
            salvage_reopening(t, q, &op->range);
        return 0;
    case OPERATION_CREATE:
        if (execute(t, op) == 0)
            (void)execute(t, &(struct operation){OPERATION_COUNT, op->queue_id,
                                                 .count = {TOTAL_IGNORED, op->create.offset}});
        return 0;
    case OPERATION_DROP:
    case OPERATION_FLAGS:
    case OPERATION_PURGE:
    case OPERATION_SEEK:
    case OPERATION_RETAIN:
    case OPERATION_EDIT:
    case OPERATION_PERIOD:
    case OPERATION_FENCE:
        return execute(t, op) == ERR_UNSUPPORTED_VERSION ? ERR_UNSUPPORTED_VERSION : 0;
    default:
        return 0;
    }
}

int queue_table_execute(struct queue_table *t, const struct operation *op)
{
    if (op->type == OPERATION_EVENT)
        return 0;
    if (op->type != OPERATION_DOUBT)
        return t->doubt.is_raised ? salvage(t, op) : execute(t, op);
    for (size_t i = 0; !op->doubt.is_raised && i < t->queues.count; i++)
        ((struct queue_state *)t->queues.items[i])->totals[TOTAL_ESTIMATED] = 1;
    /* A restored backup may have the entries that the leader lacked, and then lacks that leader's state. */
    t->doubt = op->doubt.is_raised || !t->doubt.is_raised ? (struct doubt){true, op->doubt.offset}
                                                          : (struct doubt){0};
    return 0;
}

int queue_table_apply(struct queue_table *t, const void *operations, size_t size,
                      void (*seen)(void *data, const struct operation *op), void *data)
{
    struct reader r;
    reader_init(&r, operations, size);
    while (reader_left(&r) > 0) {
        struct operation op;
        int status = operation_decode(&r, &op);
        if (status == 0)
            status = queue_table_execute(t, &op);
        if (status != 0)
            return status;
        if ((op.type == OPERATION_DROP || op.type == OPERATION_EVENT) && seen != NULL)
            seen(data, &op);
    }
    return 0;
}

/* ---- snapshots ---- */

static void snapshot_ranges(const struct range_set *set, enum operation_type type, uint64_t id,
                            struct bytes *out)
{
    for (const struct range *r = range_set_from(set, 0); r != NULL; r = range_set_from(set, r->end))
        operation_encode(&(struct operation){type, id, .range = *r}, out);
}

static void snapshot_queue(const struct queue_state *q, bool has_open, struct bytes *out)
{
#define ENCODE(type, ...) operation_encode(&(struct operation){type, q->id, __VA_ARGS__}, out)
    ENCODE(OPERATION_CREATE, .create = {q->levels, q->floor});
    if (q->renumbered.new_end > 0)
        ENCODE(OPERATION_RELOCATION, .relocation.renumbered = q->renumbered);
    ENCODE(OPERATION_FLAGS, .flags = q->flags);
    for (unsigned level = 0; level < q->levels; level++)
        ENCODE(OPERATION_ADVANCE, .advance = {level, q->next[level], level == 0 ? q->passed - q->floor : 0});
    ENCODE(OPERATION_TIMER, .timer = {q->timer.due_ms, q->timer.offset, 0});
    for (unsigned i = 0; i < q->span_count; i++) {
        const struct deferred_span *s = &q->spans[i];
        ENCODE(OPERATION_DEFER,
               .defer = {s->first, s->last.due_ms, s->last.offset, i == 0 ? (int64_t)q->deferred : 0});
    }
    for (unsigned total = 0; total < QUEUE_TOTALS; total++)
        if (q->totals[total] > 0)
            ENCODE(OPERATION_COUNT, .count = {total, (int64_t)q->totals[total]});
    OFFSET_SET_FOR_EACH (run, &q->retained, 0, INT64_MAX)
        ENCODE(OPERATION_RETAIN, .retain = {run.first, run.end, true});
    for (unsigned i = 0; i < q->period_count; i++)
        ENCODE(OPERATION_PERIOD, .period = q->periods[i]);
    if (q->fence.number != 0)
        ENCODE(OPERATION_FENCE, .fence = q->fence);
    if (memcmp(&q->marks, &(struct queue_marks){0}, sizeof q->marks) != 0)
        ENCODE(OPERATION_MARK, .marks = q->marks);
    if (q->reader.node_id != 0)
        ENCODE(OPERATION_READER,
               .reader = {q->reader.node_id, (int64_t)q->reader.boot, (int64_t)q->reader.number});
#undef ENCODE
    struct operation owner = queue_owner_operation(q->id, q->owner, q->owner_is_exclusive);
    if (q->owner.node_id != 0)
        operation_encode(&owner, out);
    for (size_t i = 0; i < q->consumers.count; i++) {
        const struct holder_id *id = q->consumers.items[i];
        const struct operation consumer = queue_consumer_operation(q->id, *id, true);
        operation_encode(&consumer, out);
    }
    if (has_open)
        snapshot_ranges(&q->open, OPERATION_PUT, q->id, out);
    snapshot_ranges(&q->skipped, OPERATION_SKIP, q->id, out);
    snapshot_ranges(&q->edits, OPERATION_EDIT, q->id, out);
    snapshot_ranges(&q->assignments, OPERATION_ASSIGN, q->id, out);
    if (q->backlog.end > 0)
        operation_encode(&(struct operation){OPERATION_BACKLOG, q->id, .backlog = q->backlog}, out);
}

static void snapshot_table(const struct queue_table *t, bool has_open, struct bytes *out)
{
    if (t->topic_fence.number != 0)
        operation_encode(&(struct operation){OPERATION_FENCE, .fence = t->topic_fence}, out);
    if (t->highest_dropped != 0) {
        operation_encode(&(struct operation){OPERATION_CREATE, t->highest_dropped, .create = {1, 0}}, out);
        operation_encode(&(struct operation){.type = OPERATION_DROP, .queue_id = t->highest_dropped}, out);
    }
    for (size_t i = 0; i < t->queues.count; i++)
        snapshot_queue(t->queues.items[i], has_open, out);
    if (t->doubt.is_raised)
        operation_encode(&(struct operation){OPERATION_DOUBT, .doubt = t->doubt}, out);
}

void queue_table_snapshot(const struct queue_table *t, struct bytes *out)
{
    snapshot_table(t, true, out);
}

/* Each election waits for a copy, so the open ranges are not inserted one by one. */
void queue_table_copy(struct queue_table *to, const struct queue_table *from)
{
    ASSERT(to->queues.count == 0);

    struct bytes state = {0};
    snapshot_table(from, false, &state);
    int status = queue_table_apply(to, state.data, state.size, NULL, NULL);
    ASSERT(status == 0);
    bytes_close(&state);
    for (size_t i = 0; i < to->queues.count; i++) {
        struct queue_state *q = to->queues.items[i];
        range_set_copy(&q->open, &queue_table_find(from, q->id)->open);
    }
    to->size_bytes = from->size_bytes;
}
