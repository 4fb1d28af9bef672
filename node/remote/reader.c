/* Every request is a descent from the parts of the log to a block or a chunk. It pins one entry of the cache
 * at a time, so it makes progress with any budget. If a part turns out to have no match, the descent starts
 * again above that part's end. */
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/remote/internal.h"
#include "node/remote/scan.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { FIND_MAX_TIMESTAMP = -3, DETACHED_MAX = 1024, DETACHED_MS = 3000 };

enum goal {
    GOAL_PART,
    GOAL_BATCHES,
    GOAL_FILTER,
    GOAL_GREATEST, /* It determines the greatest timestamp, and then becomes GOAL_TIMESTAMP. */
    GOAL_TIMESTAMP,
};

/* A read whose caller cannot wait, or has stopped waiting, is detached: it continues for a while without a
 * request. The caller thus keeps its place in the queue, and finds the block when it returns. */
struct remote_operation {
    struct remote_store *store;
    struct remote_req *req; /* NULL if it is detached or canceled. */
    remote_cb cb;
    enum goal goal;
    uint64_t raft_group_id;
    struct remote_query query; /* Its `from_offset` advances. */
    int64_t first_offset, limit_offset;
    size_t max_bytes;
    struct range_pin pin;
    struct env_task task;
    struct list node;       /* While it is detached. */
    struct env_timer timer; /* Ends the operation while it is detached. */

    struct decode_job job; /* It may outlive the store. */
    bool has_job;
    struct remote_scan scan;
    size_t first_position;

    size_t count;
    struct remote_part parts[];
};

static void on_step(struct env_task *task);
static void descend_from_root(struct remote_operation *op);

/* ---- the life of an operation ---- */

static void on_settled(struct range_pin *pin)
{
    struct remote_operation *op = container_of(pin, struct remote_operation, pin);
    env_defer(op->store->env, &op->task, on_step);
}

static size_t count_below(const struct remote_part *parts, size_t count, int64_t offset)
{
    size_t below = 0;
    while (below < count && parts[below].end_offset <= offset)
        below++;
    return below;
}

static struct remote_operation *begin(struct remote_source source, struct remote_req *req, enum goal goal,
                                      struct remote_query query, remote_cb cb)
{
    const struct remote_log *log = source.log;
    const bool is_search = goal != GOAL_BATCHES && goal != GOAL_FILTER;
    /* The objects below the first offset may have been deleted. */
    const bool is_trimmed = query.from_offset < log->first_offset;
    query.from_offset = max_i64(query.from_offset, log->first_offset);
    size_t below = count_below(log->parts, log->count, query.from_offset);
    size_t count = min_size(log->count - below, is_search ? SIZE_MAX : !is_trimmed);
    struct remote_operation *op = memory_alloc(sizeof *op + count * sizeof *op->parts);
    *op = (struct remote_operation){.store = source.store,
                                    .req = req,
                                    .cb = cb,
                                    .goal = goal,
                                    .raft_group_id = source.raft_group_id,
                                    .query = query,
                                    .first_offset = query.from_offset,
                                    .limit_offset = INT64_MAX,
                                    .pin = {.ticket = source.store->tickets++, .settled = on_settled},
                                    .count = count};
    for (size_t i = 0; i < count; i++)
        op->parts[i] = log->parts[below + i];
    list_init(&op->node);
    if (req != NULL) {
        ASSERT(req->operation == NULL);
        *req = (struct remote_req){.data = req->data, .offset = -1, .timestamp_ms = -1, .operation = op};
    }
    env_defer(source.store->env, &op->task, on_step);
    return op;
}

static void free_operation(struct remote_operation *op)
{
    slice_unref(&op->scan.batches);
    free(op);
}

static void release(struct remote_operation *op, bool is_read)
{
    struct remote_store *s = op->store;
    s->detached_count -= !list_empty(&op->node);
    list_remove(&op->node);
    env_timer_stop(s->env, &op->timer);
    env_task_stop(s->env, &op->task);
    range_cache_unpin(s, &op->pin, is_read);
    op->req = NULL;
    if (!op->has_job)
        free_operation(op);
}

/* The callback may destroy the store, so the operation ends first. `message` is NULL after a success. */
static void finish(struct remote_operation *op, const char *message)
{
    struct remote_req *req = op->req;
    const remote_cb cb = op->cb;
    if (req == NULL) {
        release(op, false);
        return;
    }

    struct error error;
    if (message != NULL) {
        error_set(&error, ERR_REMOTE_UNAVAILABLE, "%s", message);
        req->error = &error;
    }

    struct log_abort *aborts =
        req->abort_count > 0 ? memory_dup(req->aborts, req->abort_count * sizeof *aborts) : NULL;
    req->aborts = aborts;
    req->operation = NULL;
    const int status = message == NULL ? 0 : ERR_REMOTE_UNAVAILABLE;
    release(op, true);
    cb(req, status);
    free(aborts);
}

static void on_detached_expired(struct env_timer *timer)
{
    release(container_of(timer, struct remote_operation, timer), false);
}

static void keep_detached(struct remote_operation *op)
{
    env_timer_start(op->store->env, &op->timer, (uint64_t)DETACHED_MS * NS_PER_MS, on_detached_expired);
}

static void detach(struct remote_operation *op)
{
    struct remote_store *s = op->store;
    op->req = NULL;
    LIST_FOR_EACH (node, &s->detached) {
        struct remote_operation *other = LIST_ITEM(node, struct remote_operation, node);
        if (other->raft_group_id == op->raft_group_id && other->first_offset == op->first_offset) {
            keep_detached(other);
            release(op, false);
            return;
        }
    }
    if (s->detached_count == DETACHED_MAX) {
        release(op, false);
        return;
    }
    s->detached_count++;
    list_push(&s->detached, &op->node);
    keep_detached(op);
}

void remote_drop_detached(struct remote_store *s)
{
    while (!list_empty(&s->detached))
        release(LIST_ITEM(list_first(&s->detached), struct remote_operation, node), false);
}

void remote_req_stop(struct remote_req *req)
{
    struct remote_operation *op = req->operation;
    req->operation = NULL;
    if (op != NULL && op->goal == GOAL_BATCHES && !op->has_job)
        detach(op);
    else if (op != NULL)
        release(op, false);
}

/* ---- in a block ---- */

/* Returns the block's batches that end above the offset. */
static struct slice batches_above(const struct range_content *c, int64_t offset)
{
    const struct remote_scan all = {.batches = c->bytes};
    size_t low = 0, high = c->batch_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct batch_header h;
        if (scan_header(&all, c->positions[middle], &h) && batch_next_offset(&h) <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low == c->batch_count ? slice_none()
                                 : slice_sub(c->bytes, c->positions[low], c->bytes.size - c->positions[low]);
}

/* Returns a batch without records, over as many of the offsets as a batch can span. */
static void deliver_hole(struct remote_req *req, int64_t end_offset, int32_t epoch)
{
    unsigned char batch[BATCH_HEADER_SIZE];
    batch_empty_encode(batch, req->offset, end_offset, epoch);
    req->bytes = slice_copy(batch, sizeof batch);
    req->offset = end_offset;
}

static void deliver_batches(struct remote_operation *op)
{
    const struct range_entry *e = op->pin.entry;
    const struct slice batches = op->scan.batches;
    const size_t first = op->first_position;
    struct remote_req *req = op->req;
    struct batch_header h = {.base_offset = e->range.part.end_offset,
                             .leader_epoch = e->range.part.last_epoch};
    size_t size = 0;
    scan_header(&op->scan, first, &h);
    if (h.base_offset > op->first_offset && env_sabotaged(op->store->env, SABOTAGE_REMOTE_HOLE_FAILS)) {
        finish(op, "the offset is not in the chunk");
        return;
    }
    req->offset = op->first_offset;
    while (scan_header(&op->scan, first + size, &h) && batch_next_offset(&h) <= op->limit_offset &&
           (size == 0 || size + h.size <= op->max_bytes)) {
        size += h.size;
        req->offset = batch_next_offset(&h);
    }
    /* A small result is copied, because its reference would keep the block in memory beyond the budget. */
    if (size > 0)
        req->bytes = size >= batches.owner->capacity / 2 ? slice_sub(batches, first, size)
                                                         : slice_copy(batches.data + first, size);
    else if (min_i64(h.base_offset, op->limit_offset) > req->offset)
        deliver_hole(req, min_i64(h.base_offset, op->limit_offset), h.leader_epoch);
    req->aborts = e->content.block.aborts;
    req->abort_count = e->content.block.abort_count;
    remote_stream_extend(op->store, op->raft_group_id, op->first_offset, req->offset);
    finish(op, NULL);
}

static void scan_records(struct decode_job *job)
{
    struct remote_operation *op = container_of(job, struct remote_operation, job);
    if (op->goal == GOAL_BATCHES)
        op->first_position = scan_first_batch(&op->scan, job);
    else if (op->goal == GOAL_GREATEST)
        scan_greatest_timestamp(&op->scan, job);
    else
        scan_find_timestamp(&op->scan, job, op->query.timestamp_ms);
}

static void on_scanned(struct decode_job *job)
{
    struct remote_operation *op = container_of(job, struct remote_operation, job);
    struct remote_req *req = op->req;
    op->has_job = false;
    if (req == NULL) {
        free_operation(op);
    } else if (op->goal == GOAL_BATCHES) {
        deliver_batches(op);
    } else if (op->goal == GOAL_TIMESTAMP && op->scan.offset >= 0) {
        req->is_found = op->scan.offset < op->limit_offset;
        req->offset = req->is_found ? op->scan.offset : -1;
        req->timestamp_ms = req->is_found ? op->scan.timestamp_ms : -1;
        finish(op, NULL);
    } else {
        if (op->goal == GOAL_GREATEST)
            op->query.timestamp_ms = max_i64(op->query.timestamp_ms, op->scan.timestamp_ms);
        op->query.from_offset = op->pin.entry->range.part.end_offset;
        slice_unref(&op->scan.batches);
        range_cache_unpin(op->store, &op->pin, true);
        descend_from_root(op);
    }
}

static void enter_block(struct remote_operation *op)
{
    op->scan = (struct remote_scan){.batches = batches_above(&op->pin.entry->content, op->first_offset),
                                    .from_offset = op->first_offset,
                                    .limit_offset = op->limit_offset};
    if (op->goal == GOAL_BATCHES && (op->first_position = scan_first_batch(&op->scan, NULL)) != SIZE_MAX) {
        deliver_batches(op);
        return;
    }
    op->has_job = true;
    decode_job_start(op->store->env, &op->job, op->req != NULL ? op->req->owner : 0, scan_records,
                     on_scanned);
}

/* ---- the descent ---- */

/* Returns the first part that the operation must enter, or NULL. */
static const struct remote_part *choose(struct remote_operation *op, const struct remote_part *parts,
                                        size_t count)
{
    struct remote_query *q = &op->query;
    for (size_t i = count_below(parts, count, q->from_offset); i < count; i++) {
        const struct remote_part *p = &parts[i];
        if (p->first_offset >= op->limit_offset)
            break;
        if (op->goal != GOAL_GREATEST) {
            if ((!q->has_timestamp || p->max_timestamp_ms >= q->timestamp_ms) &&
                (q->epoch == 0 || p->last_epoch >= q->epoch) && p->end_byte >= q->byte)
                return p;
        } else if (p->first_offset >= op->first_offset && p->end_offset <= op->limit_offset) {
            q->timestamp_ms = max_i64(q->timestamp_ms, p->max_timestamp_ms);
        } else if (p->max_timestamp_ms > q->timestamp_ms) {
            return p;
        }
    }
    return NULL;
}

static void load(struct remote_operation *op, struct remote_range range)
{
    range_cache_unpin(op->store, &op->pin, true);
    if (range_cache_pin(op->store, &op->pin, &range))
        on_step(&op->task);
}

static void enter(struct remote_operation *op, const struct remote_part *part)
{
    if (op->goal == GOAL_PART && part->level <= op->query.level) {
        op->req->is_found = true;
        op->req->part = *part;
        finish(op, NULL);
    } else {
        load(op, remote_range_of(op->raft_group_id, part));
    }
}

static void descend_from_root(struct remote_operation *op)
{
    const struct remote_part *part = choose(op, op->parts, op->count);
    if (part == NULL && op->goal == GOAL_GREATEST) {
        op->goal = GOAL_TIMESTAMP;
        op->query.from_offset = op->first_offset;
        part = choose(op, op->parts, op->count);
    }
    if (part != NULL)
        enter(op, part);
    else if (op->goal == GOAL_BATCHES || op->goal == GOAL_FILTER)
        finish(op, "the offset is not in the remote log");
    else
        finish(op, NULL);
}

static void enter_listing(struct remote_operation *op, const struct range_entry *e)
{
    const struct remote_listing *listing = &e->content.listing;
    if (op->goal == GOAL_FILTER && e->range.part.level == REMOTE_CHUNK) {
        struct remote_range filter = {op->raft_group_id, RANGE_FILTER, e->range.part};
        op->req->part = e->range.part;
        filter.part.position = listing->filter_position;
        filter.part.size = listing->filter_size;
        if (filter.part.size > 0)
            load(op, filter);
        else
            finish(op, NULL);
        return;
    }
    const struct remote_part *part = choose(op, listing->parts, listing->count);
    if (part != NULL) {
        enter(op, part);
    } else {
        op->query.from_offset = e->range.part.end_offset;
        range_cache_unpin(op->store, &op->pin, true);
        env_defer(op->store->env, &op->task, on_step);
    }
}

static void on_step(struct env_task *task)
{
    struct remote_operation *op = container_of(task, struct remote_operation, task);
    const struct range_entry *e = op->pin.entry;
    if (e == NULL) {
        descend_from_root(op);
    } else if (e->state == RANGE_FAILED) {
        finish(op, e->message);
    } else if (e->range.kind == RANGE_LISTING) {
        enter_listing(op, e);
    } else if (op->req == NULL) {
        release(op, false);
    } else if (e->range.kind == RANGE_FILTER) {
        op->req->bytes = slice_ref(e->content.bytes);
        finish(op, NULL);
    } else {
        enter_block(op);
    }
}

/* ---- requests ---- */

/* Returns the cached block of the offset, a failure on the way to it, or NULL. */
static const struct range_entry *find_cached(struct remote_source source, int64_t offset)
{
    const struct remote_part *parts = source.log->parts;
    const struct range_entry *e = NULL;
    size_t count = source.log->count;
    for (size_t i; (i = count_below(parts, count, offset)) < count;) {
        const struct remote_range range = remote_range_of(source.raft_group_id, &parts[i]);
        if ((e = range_cache_find(source.store, &range)) == NULL)
            return range_cache_find_held(source.store, source.raft_group_id, offset);
        parts = e->content.listing.parts;
        count = e->content.listing.count;
    }
    return e;
}

void remote_find(struct remote_source source, struct remote_req *req, struct remote_query query, remote_cb cb)
{
    begin(source, req, GOAL_PART, query, cb);
}

void remote_read(struct remote_source source, struct remote_req *req, int64_t offset, int64_t limit_offset,
                 size_t max_bytes, remote_cb cb)
{
    struct remote_operation *op =
        begin(source, req, GOAL_BATCHES, (struct remote_query){.from_offset = offset}, cb);
    op->limit_offset = limit_offset;
    op->max_bytes = max_bytes;
    if (op->count == 0)
        return;
    /* The pin keeps the promise of remote_prepare_read until the operation runs. */
    const struct range_entry *e = find_cached(source, offset);
    if (e != NULL)
        range_cache_pin(source.store, &op->pin, &e->range);
    req->is_cache_miss = e == NULL;
    source.store->counts.hits += e != NULL && e->state == RANGE_READY;
    source.store->counts.misses += e == NULL;
    remote_stream_advance(source, offset, e != NULL);
}

bool remote_prepare_read(struct remote_source source, int64_t offset)
{
    if (offset < source.log->first_offset || offset >= remote_log_end_offset(source.log) ||
        find_cached(source, offset) != NULL)
        return true;
    detach(begin(source, NULL, GOAL_BATCHES, (struct remote_query){.from_offset = offset}, NULL));
    remote_stream_advance(source, offset, false);
    return false;
}

void remote_find_timestamp(struct remote_source source, struct remote_req *req, int64_t target_ms,
                           int64_t from_offset, int64_t limit_offset, remote_cb cb)
{
    const bool is_greatest = target_ms == FIND_MAX_TIMESTAMP;
    const struct remote_query query = {
        .from_offset = from_offset, .has_timestamp = true, .timestamp_ms = is_greatest ? -1 : target_ms};
    begin(source, req, is_greatest ? GOAL_GREATEST : GOAL_TIMESTAMP, query, cb)->limit_offset = limit_offset;
}

void remote_read_filter(struct remote_source source, struct remote_req *req, int64_t offset, remote_cb cb)
{
    begin(source, req, GOAL_FILTER, (struct remote_query){.from_offset = offset}, cb);
}
