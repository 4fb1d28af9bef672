/* Implements the queue log of a transient queue. A proposal cannot be lost except with the log itself, so the
 * producer table records a batch when it is proposed. One deferred task commits the entries, and then
 * completes the appends and reads in the order of the calls. */
#include "node/queue/log/memory_log.h"

#include "node/base/assert.h"
#include "node/base/memory.h"
#include "node/partition/producer_state.h"
#include "node/partition/validation.h"
#include <search.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    TERM = 1,
    ENTRY_OVERHEAD_BYTES = 192, /* The entry, its tree node and the heap's own headers. */
    READ_SLICES_MAX = 256,
    SWEEP_BATCHES = 32,
    DECOMPRESSED_BYTES_MAX = 1024 * 1024, /* Validation runs on the event loop. */
    PRODUCER_EXPIRY_S = 15 * 60,
};

struct memory_entry {
    struct list node; /* Link in `proposed` or `committed`. */
    struct slice bytes;
    bool is_batch;
    struct batch_header header;
    int64_t gap_offset; /* The start of the freed offsets before the batch, or else its base offset. */
};

struct pending_read {
    struct list node;
    struct queue_read *read;
    int64_t offset;
    size_t max_bytes;
};

struct memory_log {
    struct queue_log log;
    struct memory_log_options options;
    char *name;
    struct list proposed;  /* Batches and state entries. */
    struct list committed; /* Batches only. */
    void *by_offset;       /* A tsearch tree of the committed batches. */
    struct list *swept;    /* The node of `committed` after which the next sweep starts. */
    struct list responses; /* The produce_reqs whose callbacks are due after the next commit. */
    struct list reads;
    struct producer_table *producers;
    size_t producer_count;
    struct env_task task;
    uint64_t applied_index;
    int64_t start_offset;
    int64_t high_watermark;
    int64_t end_offset;
    size_t used_bytes;
    bool leads;
    bool needs_plan;
    bool in_task; /* A callback of the task may destroy the log, and the task then frees it. */
    bool destroyed;
};

static void on_task(struct env_task *task);

static struct memory_log *memory_log_of(const struct queue_log *log)
{
    return container_of(log, struct memory_log, log);
}

static void schedule(struct memory_log *m)
{
    env_defer(m->log.env, &m->task, on_task);
}

/* ---- entries ---- */

/* A batch also stands for the gap before it. */
static int compare_offsets(const void *left, const void *right)
{
    const struct memory_entry *a = left, *b = right;
    return batch_next_offset(&a->header) <= b->gap_offset ? -1
                                                          : batch_next_offset(&b->header) <= a->gap_offset;
}

/* Copies the bytes, because a reference would keep the entire network buffer alive. */
static struct memory_entry *entry_propose(struct memory_log *m, const void *bytes, size_t size)
{
    struct memory_entry *e = memory_zalloc(sizeof *e);
    e->bytes = slice_copy(bytes, size);
    m->used_bytes += size + ENTRY_OVERHEAD_BYTES;
    m->options.budget->used_bytes += size + ENTRY_OVERHEAD_BYTES;
    list_push(&m->proposed, &e->node);
    schedule(m);
    return e;
}

static void entry_destroy(struct memory_log *m, struct memory_entry *e)
{
    m->used_bytes -= e->bytes.size + ENTRY_OVERHEAD_BYTES;
    m->options.budget->used_bytes -= e->bytes.size + ENTRY_OVERHEAD_BYTES;
    list_remove(&e->node);
    slice_unref(&e->bytes);
    free(e);
}

static void free_batch(struct memory_log *m, struct memory_entry *e)
{
    if (m->swept == &e->node)
        m->swept = e->node.prev;
    tdelete(e, &m->by_offset, compare_offsets);
    entry_destroy(m, e);
}

static void free_batches_below(struct memory_log *m, int64_t offset)
{
    while (!list_empty(&m->committed)) {
        struct memory_entry *e = LIST_ITEM(list_first(&m->committed), struct memory_entry, node);
        if (batch_next_offset(&e->header) > offset)
            break;
        m->start_offset = batch_next_offset(&e->header);
        free_batch(m, e);
    }
}

/* Examines the next few batches in turn, and frees those that are not held. The last batch stays, so every
 * gap has a batch after it. Returns true if it freed one. */
static bool sweep(struct memory_log *m)
{
    bool has_freed = false;
    for (int i = 0; i < SWEEP_BATCHES; i++) {
        struct list *node = m->swept->next;
        if (node == &m->committed || node->next == &m->committed) {
            m->swept = &m->committed;
            break;
        }
        m->swept = node;
        struct memory_entry *e = LIST_ITEM(node, struct memory_entry, node);
        if (m->log.listener->is_held(m->log.listener_data, e->header.base_offset,
                                     batch_next_offset(&e->header)))
            continue;
        struct memory_entry *next = LIST_ITEM(node->next, struct memory_entry, node);
        int64_t gap_offset = e->gap_offset;
        free_batch(m, e);
        next->gap_offset = gap_offset;
        has_freed = true;
    }
    return has_freed;
}

static void trim(struct memory_log *m)
{
    free_batches_below(m, m->log.listener->held_offset(m->log.listener_data));
    if (sweep(m))
        schedule(m);
}

/* ---- proposing ---- */

static bool is_full(const struct memory_log *m)
{
    const struct memory_log_budget *budget = m->options.budget;
    return budget->used_bytes >= budget->limit_bytes || m->used_bytes >= budget->limit_bytes / 4;
}

/* Proposes a valid batch, and returns its header as stored. */
static struct batch_header propose_batch(struct memory_log *m, const struct slice *batch)
{
    struct memory_entry *e = entry_propose(m, batch->data, batch->size);
    e->is_batch = true;
    batch_set_log_append_time(e->bytes.data, e->bytes.size, m->options.time_ms(m->options.data));
    batch_stamp(e->bytes.data, m->end_offset, TERM);
    ASSERT(batch_header_decode(e->bytes.data, e->bytes.size, BATCH_MAX_SIZE, &e->header) == 0);
    e->gap_offset = m->end_offset;
    m->end_offset = batch_next_offset(&e->header);
    m->needs_plan = true;
    producer_table_apply(m->producers, &e->header, env_now_ns(m->log.env));
    m->log.listener->batch_proposed(m->log.listener_data, &e->header, &e->bytes);
    return e->header;
}

static int op_propose(struct queue_log *log, const void *entry, size_t size)
{
    struct memory_log *m = memory_log_of(log);
    ASSERT(size <= QUEUE_STATE_ENTRY_MAX);
    if (!m->leads)
        return ERR_NOT_LEADER;
    entry_propose(m, entry, size);
    return 0;
}

static int op_propose_tied(struct queue_log *log, const void *entry, size_t size, const struct slice *batch)
{
    struct memory_log *m = memory_log_of(log);
    if (m->leads && is_full(m))
        return ERR_OVERLOADED;
    int status = op_propose(log, entry, size);
    if (status == 0)
        propose_batch(m, batch);
    return status;
}

/* ---- appending ---- */

static int validate(struct produce_req *req, const struct slice *batch, struct batch_header *header)
{
    struct validation_options options = {
        .config = {.max_message_bytes = BATCH_MAX_SIZE,
                   .compression = TOPIC_COMPRESSION_PRODUCER,
                   .log_append_time = true},
        .effort_bytes = DECOMPRESSED_BYTES_MAX,
    };
    struct validation v;
    int status = validation_run(&v, batch, &options);
    *header = v.header;
    if (status == VALIDATION_GAVE_UP) {
        snprintf(req->message, sizeof req->message,
                 "a transient queue does not accept this compressed batch; send it uncompressed");
        return ERR_UNSUPPORTED;
    }
    if (status != 0)
        snprintf(req->message, sizeof req->message, "%s", v.reason);
    return status;
}

static int append_new(struct memory_log *m, struct produce_req *req, const struct slice *batch,
                      const struct batch_header *header)
{
    if (is_full(m))
        trim(m);
    if (is_full(m)) {
        snprintf(req->message, sizeof req->message,
                 "the memory for transient queues is used up; consume faster or use a durable queue");
        return ERR_QUEUE_FULL;
    }
    int status = m->log.listener->admit(m->log.listener_data, req, header, batch);
    if (status != 0)
        return status;
    struct batch_header stored = propose_batch(m, batch);
    traffic_add(&m->options.budget->appended, (uint64_t)header->record_count, batch->size);
    req->base_offset = stored.base_offset;
    req->log_append_time_ms = stored.max_timestamp_ms;
    return 0;
}

static int append_checked(struct memory_log *m, struct produce_req *req, const struct slice *batch)
{
    struct batch_header header;
    int status = m->leads ? validate(req, batch, &header) : ERR_UNKNOWN_QUEUE;
    if (status != 0)
        return status;
    if (header.producer_id < 0)
        return append_new(m, req, batch, &header);

    struct producer_check found;
    int verdict = producer_table_check(m->producers, &header, &found);
    if (producer_overtakes_earlier(&req->earlier, header.base_sequence, verdict, &found))
        return ERR_EARLIER_BATCH_MISSING;
    if (verdict == PRODUCER_DUPLICATE) {
        req->duplicate = true;
        req->base_offset = found.batch.base_offset;
        req->log_append_time_ms = found.batch.timestamp_ms;
        return 0;
    }
    return verdict < 0 ? verdict : append_new(m, req, batch, &header);
}

static void op_append(struct queue_log *log, struct produce_req *req, const struct slice *batch,
                      void (*cb)(struct produce_req *req, int status))
{
    struct memory_log *m = memory_log_of(log);
    req->base_offset = -1;
    req->log_append_time_ms = -1;
    req->durability = ACKS_ALL;
    req->duplicate = false;
    req->message[0] = '\0';
    req->cb = cb;
    req->status = append_checked(m, req, batch);
    list_push(&m->responses, &req->node);
    schedule(m);
}

static void complete_append(struct list *node, int status)
{
    struct produce_req *req = LIST_ITEM(node, struct produce_req, node);
    list_remove(node);
    if (status != 0) {
        req->status = status;
        req->base_offset = -1;
        req->message[0] = '\0';
    }
    req->cb(req, req->status);
}

static void fail_appends(struct memory_log *m)
{
    struct list failed;
    list_move(&m->responses, &failed);
    while (!list_empty(&failed))
        complete_append(list_first(&failed), ERR_UNKNOWN_QUEUE);
}

/* ---- reading ---- */

static void op_read(struct queue_log *log, struct queue_read *read, int64_t offset, size_t max_bytes,
                    bool is_background)
{
    (void)is_background;
    struct memory_log *m = memory_log_of(log);
    struct pending_read *pending = memory_alloc(sizeof *pending);
    *pending = (struct pending_read){.read = read, .offset = offset, .max_bytes = max_bytes};
    read->private_ = pending;
    list_push(&m->reads, &pending->node);
    schedule(m);
}

static void op_cancel_read(struct queue_log *log, struct queue_read *read)
{
    (void)log;
    struct pending_read *pending = read->private_;
    list_remove(&pending->node);
    free(pending);
    read->private_ = NULL;
}

unsigned memory_log_peek(const struct queue_log *log, int64_t offset, size_t max_bytes, struct slice *slices,
                         unsigned max_slices)
{
    struct memory_log *m = memory_log_of(log);
    unsigned count = 0;
    size_t size = 0;
    struct memory_entry key = {.header.base_offset = offset, .gap_offset = offset};
    struct memory_entry **found = tfind(&key, &m->by_offset, compare_offsets);
    struct list *node = found != NULL ? &(*found)->node : &m->committed;
    for (; node != &m->committed && count < max_slices; node = node->next) {
        struct slice batch = LIST_ITEM(node, struct memory_entry, node)->bytes;
        size += batch.size;
        if (count > 0 && size > max_bytes)
            break;
        slices[count++] = slice_ref(batch);
    }
    return count;
}

static void complete_read(struct memory_log *m, struct pending_read *pending)
{
    struct slice slices[READ_SLICES_MAX];
    unsigned count = memory_log_peek(&m->log, pending->offset, pending->max_bytes, slices, READ_SLICES_MAX);
    struct queue_read *read = pending->read;
    op_cancel_read(&m->log, read);
    read->cb(read, count > 0 ? 0 : ERR_OFFSET_OUT_OF_RANGE, count > 0 ? slices : NULL, count);
    for (unsigned i = 0; i < count; i++)
        slice_unref(&slices[i]);
}

/* ---- committing ---- */

static void apply(struct memory_log *m, struct memory_entry *e)
{
    m->applied_index++;
    list_remove(&e->node);
    if (e->is_batch) {
        list_push(&m->committed, &e->node);
        if (tsearch(e, &m->by_offset, compare_offsets) == NULL)
            abort();
        m->high_watermark = batch_next_offset(&e->header);
        m->log.listener->batch_applied(m->log.listener_data, m->applied_index, &e->header, &e->bytes);
    } else {
        /* The entry never left this process, so only a defect in the engine can make it invalid. */
        ASSERT(m->log.listener->state_applied(m->log.listener_data, m->applied_index, e->bytes.data,
                                              e->bytes.size) == 0);
        entry_destroy(m, e);
    }
}

static void commit(struct memory_log *m)
{
    while (m->leads && m->needs_plan) {
        m->needs_plan = false;
        m->log.listener->plan(m->log.listener_data);
    }
    while (m->leads && !list_empty(&m->proposed))
        apply(m, LIST_ITEM(list_first(&m->proposed), struct memory_entry, node));
    if (!m->leads)
        return;
    trim(m);
    int64_t idle_below = producer_table_idle_below(m->producers, env_now_ns(m->log.env),
                                                   PRODUCER_EXPIRY_S * UINT64_C(1000000000));
    if (idle_below > 0)
        producer_table_expire(m->producers, idle_below);
}

static void release(struct memory_log *m)
{
    env_task_cancel(m->log.env, &m->task);
    free_batches_below(m, INT64_MAX);
    while (!list_empty(&m->proposed))
        entry_destroy(m, LIST_ITEM(list_first(&m->proposed), struct memory_entry, node));
    producer_table_destroy(m->producers);
    free(m->name);
    free(m);
}

static void on_task(struct env_task *task)
{
    struct memory_log *m = container_of(task, struct memory_log, task);
    m->in_task = true;
    commit(m);

    /* The requests that the callbacks submit belong to the next run. */
    struct list responses, reads;
    list_move(&m->responses, &responses);
    list_move(&m->reads, &reads);
    while (!list_empty(&responses))
        complete_append(list_first(&responses), 0);
    while (!list_empty(&reads))
        complete_read(m, LIST_ITEM(list_first(&reads), struct pending_read, node));
    m->in_task = false;
    if (m->destroyed)
        release(m);
}

/* ---- accessors and life cycle ---- */

static int64_t op_start_offset(const struct queue_log *log)
{
    return memory_log_of(log)->start_offset;
}

static int64_t op_stable_offset(const struct queue_log *log)
{
    return memory_log_of(log)->high_watermark;
}

static int64_t op_time_ms(const struct queue_log *log)
{
    const struct memory_log_options *options = &memory_log_of(log)->options;
    return options->time_ms(options->data);
}

static bool op_clock_trusted(const struct queue_log *log)
{
    const struct memory_log_options *options = &memory_log_of(log)->options;
    return options->clock_trusted(options->data);
}

static const struct queue_log_ops ops = {
    .propose = op_propose,
    .propose_tied = op_propose_tied,
    .append = op_append,
    .read = op_read,
    .cancel_read = op_cancel_read,
    .start_offset = op_start_offset,
    .stable_offset = op_stable_offset,
    .time_ms = op_time_ms,
    .clock_trusted = op_clock_trusted,
};

struct queue_log *memory_log_create(const struct memory_log_options *options)
{
    struct memory_log *m = memory_zalloc(sizeof *m);
    m->options = *options;
    m->name = memory_strdup(options->name);
    m->log = (struct queue_log){.ops = &ops,
                                .env = options->env,
                                .id = options->id,
                                .name = m->name,
                                .is_private = true,
                                .has_gaps = true};
    m->producers = producer_table_create(0, &m->producer_count);
    list_init(&m->proposed);
    list_init(&m->committed);
    m->swept = &m->committed;
    list_init(&m->responses);
    list_init(&m->reads);
    return &m->log;
}

void memory_log_start(struct queue_log *log)
{
    memory_log_of(log)->leads = true;
    log->listener->leading(log->listener_data, true, TERM);
}

void memory_log_stop(struct queue_log *log)
{
    struct memory_log *m = memory_log_of(log);
    if (m->leads) {
        m->leads = false;
        log->listener->leading(log->listener_data, false, TERM);
    }
    fail_appends(m);
}

void memory_log_destroy(struct queue_log *log)
{
    struct memory_log *m = memory_log_of(log);
    ASSERT(!m->leads && list_empty(&m->reads));
    fail_appends(m);
    m->destroyed = true;
    if (!m->in_task)
        release(m);
}
