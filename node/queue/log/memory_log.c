/* Implements the queue log of a transient queue. A proposal cannot be lost except with the log itself, so the
 * producer table records a batch when it is proposed. One deferred task commits the entries, and then
 * completes the appends and reads in the order of the calls. */
#include "node/queue/log/memory_log.h"

#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/producers/producer_state.h"
#include "node/partition/validation.h"
#include "node/queue/log/batch_walk.h"
#include "node/queue/log/spill_file.h"
#include "node/security/fair_pool.h"
#include "node/storage/disk_reserve.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    TERM = 1,
    ENTRY_OVERHEAD_BYTES = 192, /* The entry, its tree node and the heap's own headers. */
    READ_SLICES_MAX = 256,
    SWEEP_BATCHES = 32,
    CHUNK_BYTES = 1024 * 1024, /* A file ends with the batch that reaches this size. */
    SPILL_RETRY_MS = 250,
    DECOMPRESSED_BYTES_MAX = 1024 * 1024, /* Validation runs on the event loop. */
    PRODUCER_EXPIRY_S = 15 * 60,
};

/* A state entry, a batch, or a chunk of batches that have been joined for a file. */
struct memory_entry {
    struct list node; /* Link in `proposed` or `committed`. */
    struct memory_log *log;
    struct slice bytes;      /* Empty once `file` is written. */
    struct spill_file *file; /* May be NULL. */
    size_t spilled_bytes;
    int64_t base_offset, next_offset; /* Both are 0 for a state entry. */
    int64_t gap_offset; /* The start of the freed offsets before the entry, or else its base offset. */
};

struct pending_read {
    struct list node;
    struct queue_read *read;
    int64_t offset;
    size_t max_bytes;
    struct memory_log *log;
    struct spill_read *file_read; /* May be NULL. */
};

struct memory_log {
    struct queue_log log;
    struct memory_log_options options;
    char *name;
    struct list budget_node;
    struct list proposed;  /* Batches and state entries. */
    struct list committed; /* Batches only. */
    void *by_offset;       /* A tsearch tree of the committed batches. */
    struct list *swept;    /* The node of `committed` after which the next sweep starts. */
    struct list *spilled;  /* The node of `committed` after which no entry has a file. */
    struct list responses; /* The produce_reqs whose callbacks are due after the next commit. */
    struct list reads, file_reads;
    struct producer_table *producers;
    size_t producer_count;
    struct env_task task;
    uint64_t applied_index;
    int64_t start_offset;
    int64_t high_watermark;
    int64_t end_offset;
    size_t resident_bytes; /* Of the entries' `bytes`. */
    uint64_t spilled_bytes;
    bool has_read_error;
    bool leads;
    bool needs_plan;
    bool in_task; /* A callback of the task may destroy the log, and the task then frees it. */
    bool destroyed;
    struct fair_hold share; /* Of resident_bytes. */
};

static void on_task(struct env_task *task);

static struct memory_log *memory_log_of(const struct queue_log *log)
{
    return container_of(log, struct memory_log, log);
}

static int64_t timestamp_of(const struct memory_log *m, int64_t time_ms)
{
    return m->options.timestamp_of != NULL ? m->options.timestamp_of(m->options.data, time_ms) : time_ms;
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
    return a->next_offset <= b->gap_offset ? -1 : b->next_offset <= a->gap_offset;
}

static struct memory_entry *entry_of(struct list *node)
{
    return LIST_ITEM(node, struct memory_entry, node);
}

/* Takes over the reference. */
static void entry_set_bytes(struct memory_entry *e, struct slice bytes)
{
    e->log->resident_bytes += bytes.size - e->bytes.size;
    fair_hold_set(&e->log->share, e->log->resident_bytes);
    struct memory_log_budget *budget = e->log->options.budget;
    budget->used_bytes += bytes.size - e->bytes.size;
    limit_report(budget->env, LIMIT_TRANSIENT_BYTES, budget, budget->used_bytes);
    slice_unref(&e->bytes);
    e->bytes = bytes;
}

/* Copies the bytes, because a reference would keep the entire network buffer alive. */
static struct memory_entry *entry_propose(struct memory_log *m, const void *bytes, size_t size)
{
    struct memory_entry *e = memory_zalloc(sizeof *e);
    e->log = m;
    entry_set_bytes(e, slice_copy(bytes, size));
    m->options.budget->used_bytes += ENTRY_OVERHEAD_BYTES;
    list_push(&m->proposed, &e->node);
    schedule(m);
    return e;
}

static void entry_destroy(struct memory_log *m, struct memory_entry *e)
{
    struct memory_log_budget *budget = m->options.budget;
    if (e->file != NULL)
        spill_file_destroy(e->file);
    if (budget->writing == e)
        budget->writing = NULL;
    m->spilled_bytes -= e->spilled_bytes;
    budget->spilled_bytes -= e->spilled_bytes;
    budget->used_bytes -= ENTRY_OVERHEAD_BYTES;
    entry_set_bytes(e, slice_none());
    list_remove(&e->node);
    free(e);
}

static void free_batch(struct memory_log *m, struct memory_entry *e)
{
    if (m->swept == &e->node)
        m->swept = e->node.prev;
    if (m->spilled == &e->node)
        m->spilled = e->node.prev;
    tdelete(e, &m->by_offset, compare_offsets);
    entry_destroy(m, e);
}

static void free_batches_below(struct memory_log *m, int64_t offset)
{
    while (!list_empty(&m->committed)) {
        struct memory_entry *e = entry_of(list_first(&m->committed));
        if (e->next_offset > offset)
            break;
        m->start_offset = e->next_offset;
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
        struct memory_entry *e = entry_of(node), *next = entry_of(node->next);
        if (m->log.listener->is_held(m->log.listener_data, e->base_offset, e->next_offset))
            continue;
        int64_t gap_offset = e->gap_offset;
        free_batch(m, e);
        next->gap_offset = gap_offset;
        has_freed = true;
    }
    return has_freed;
}

static void trim(struct memory_log *m)
{
    free_batches_below(m, m->log.listener->held_offset(m->log.listener_data, 0));
    if (sweep(m))
        schedule(m);
}

/* ---- spilling. The node writes one file at a time. ---- */

static void spill(struct memory_log_budget *budget);

static size_t chunk_bytes(const struct memory_log_budget *budget)
{
    return budget->limit_bytes / 16 < CHUNK_BYTES ? budget->limit_bytes / 16 : CHUNK_BYTES;
}

static bool reserve_is_reached(const struct memory_log_budget *budget)
{
    return budget->reserve != NULL && disk_reserve_space(budget->reserve) != DISK_SPACE_OK;
}

/* Joins the first entries without a file into the last of them, which it returns. */
static struct memory_entry *join_chunk(struct memory_log *m)
{
    struct memory_entry *first = entry_of(m->spilled->next), *last = first;
    size_t size = first->bytes.size;
    while (size < chunk_bytes(m->options.budget) && last->node.next != &m->committed) {
        last = entry_of(last->node.next);
        size += last->bytes.size;
    }
    if (last == first)
        return last;
    int64_t base_offset = first->base_offset, gap_offset = first->gap_offset;
    struct buf *chunk = buf_create(size);
    for (size_t at = 0; at < size;) {
        struct memory_entry *e = entry_of(m->spilled->next);
        memcpy(chunk->data + at, e->bytes.data, e->bytes.size);
        at += e->bytes.size;
        if (e != last)
            free_batch(m, e);
    }
    last->base_offset = base_offset;
    last->gap_offset = gap_offset;
    entry_set_bytes(last, (struct slice){chunk, chunk->data, size});
    return last;
}

static void on_spill_retry(struct env_timer *timer)
{
    spill(container_of(timer, struct memory_log_budget, retry));
}

static void on_spilled(void *data, int status)
{
    struct memory_entry *e = data;
    struct memory_log *m = e->log;
    struct memory_log_budget *budget = m->options.budget;
    if (status != 0 && budget->write_status == 0)
        LOG(budget->logger, LOG_ERROR,
            "cannot write the backlog of a transient queue to disk; publishers will wait",
            "directory=%s error=%s", budget->directory, error_name(status));
    budget->writing = NULL;
    budget->write_status = status;
    if (status != 0) {
        spill_file_destroy(e->file);
        e->file = NULL;
        env_timer_start(budget->env, &budget->retry, SPILL_RETRY_MS * NS_PER_MS, on_spill_retry);
        return;
    }
    m->spilled = &e->node;
    e->spilled_bytes = e->bytes.size;
    m->spilled_bytes += e->spilled_bytes;
    budget->spilled_bytes += e->spilled_bytes;
    entry_set_bytes(e, slice_none());
    spill(budget);
}

/* Returns NULL if no log has a committed batch in memory. */
static struct memory_log *largest_log(const struct memory_log_budget *budget)
{
    struct memory_log *largest = NULL;
    LIST_FOR_EACH (node, &budget->logs) {
        struct memory_log *m = LIST_ITEM(node, struct memory_log, budget_node);
        if (m->spilled->next != &m->committed &&
            (largest == NULL || m->resident_bytes > largest->resident_bytes))
            largest = m;
    }
    return largest;
}

static void spill(struct memory_log_budget *budget)
{
    if (budget->used_bytes < budget->limit_bytes / 2 || budget->writing != NULL ||
        env_timer_running(&budget->retry))
        return;
    if (reserve_is_reached(budget)) {
        env_timer_start(budget->env, &budget->retry, SPILL_RETRY_MS * NS_PER_MS, on_spill_retry);
        return;
    }
    struct memory_log *m = largest_log(budget);
    if (m == NULL)
        return;
    char name[64];
    snprintf(name, sizeof name, "%s.%" PRIu64, m->name, budget->files++);
    struct memory_entry *e = budget->writing = join_chunk(m);
    if (budget->reserve != NULL)
        disk_reserve_charge(budget->reserve, e->bytes.size);
    e->file = spill_file_create(budget->env, budget->directory, name, e->bytes, on_spilled, e);
}

/* ---- proposing ---- */

/* The last quarter of the budget is kept for the queues that have no backlog in memory, and whose owner is
 * within its share. */
static int check_space(struct memory_log *m)
{
    struct memory_log_budget *budget = m->options.budget;
    if (m->spilled_bytes > 0 && env_sabotaged(m->log.env, SABOTAGE_TRANSIENT_OVERFLOW_DROPPED))
        return ERR_QUEUE_FULL;
    bool has_backlog = m->resident_bytes >= chunk_bytes(budget) || !fair_table_admits(&m->share, 1);
    if (budget->used_bytes < budget->limit_bytes - (has_backlog ? budget->limit_bytes / 4 : 0))
        return 0;
    spill(budget);
    limit_reached(budget->env, LIMIT_TRANSIENT_BYTES);
    return reserve_is_reached(budget) || budget->write_status != 0 ? ERR_READ_ONLY : ERR_OVERLOADED;
}

/* Proposes a valid batch, and returns its header as stored. */
static struct batch_header propose_batch(struct memory_log *m, const struct slice *batch)
{
    struct memory_entry *e = entry_propose(m, batch->data, batch->size);
    struct batch_header header;
    batch_set_log_append_time(e->bytes.data, e->bytes.size,
                              timestamp_of(m, m->options.time_ms(m->options.data)));
    batch_stamp(e->bytes.data, m->end_offset, TERM);
    ASSERT(batch_header_decode(e->bytes.data, e->bytes.size, BATCH_MAX_SIZE, &header) == 0);
    e->base_offset = e->gap_offset = m->end_offset;
    e->next_offset = m->end_offset = batch_next_offset(&header);
    m->needs_plan = true;
    producer_table_apply(m->producers, &header, env_now_ns(m->log.env));
    m->log.listener->batch_proposed(m->log.listener_data, &header, &e->bytes);
    return header;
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
    int status = m->leads ? check_space(m) : 0;
    if (status == 0)
        status = op_propose(log, entry, size);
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
    struct error error;
    int status = validation_run(&v, batch, &options, &error);
    *header = v.header;
    if (status == VALIDATION_GAVE_UP)
        return produce_fail(req, ERR_UNSUPPORTED,
                            "a transient queue does not accept this compressed batch; send it uncompressed");
    return status != 0 ? produce_fail_with(req, &error) : 0;
}

static int append_new(struct memory_log *m, struct produce_req *req, const struct slice *batch,
                      const struct batch_header *header)
{
    if (check_space(m) != 0)
        trim(m);
    int status = check_space(m);
    if (status != 0)
        return produce_fail(req, status, "the memory for transient queues is used up, and %s",
                            status == ERR_READ_ONLY ? "the disk of the queue's node is full"
                                                    : "is being written to disk");
    const struct memory_log_budget *budget = m->options.budget;
    status = m->log.listener->admit(m->log.listener_data, req, header, batch);
    if (status != 0)
        return status;
    struct error error;
    if (budget->admit != NULL &&
        budget->admit(budget->admit_data, m->log.id, BATCH_ADDS, batch->size, &error) != 0)
        return produce_fail_with(req, &error);

    const struct bytes *tied = m->log.listener->tied_entry(m->log.listener_data);
    if (tied != NULL)
        entry_propose(m, tied->data, tied->size);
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
    *pending = (struct pending_read){.read = read, .offset = offset, .max_bytes = max_bytes, .log = m};
    read->private_ = pending;
    list_push(&m->reads, &pending->node);
    schedule(m);
}

static void op_stop_read(struct queue_log *log, struct queue_read *read)
{
    (void)log;
    struct pending_read *pending = read->private_;
    if (pending->file_read != NULL)
        spill_read_stop(pending->file_read);
    list_remove(&pending->node);
    free(pending);
    read->private_ = NULL;
}

/* Drops the references to the slices. */
static void complete_read(struct pending_read *pending, int status, struct slice *slices, unsigned count)
{
    struct queue_read *read = pending->read;
    op_stop_read(&pending->log->log, read);
    read->cb(read, status, slices, count);
    for (unsigned i = 0; i < count; i++)
        slice_unref(&slices[i]);
}

static void fail_reads(struct list *reads)
{
    while (!list_empty(reads))
        complete_read(LIST_ITEM(list_first(reads), struct pending_read, node), ERR_UNKNOWN_QUEUE, NULL, 0);
}

/* Returns a new reference to an entry's batches from the one that ends after `offset`. */
static struct slice batches_from(struct slice bytes, int64_t offset)
{
    struct batch_walk walk = {.slices = &bytes, .count = 1};
    struct batch_header header;
    struct slice batch = bytes;
    while (batch_walk_next(&walk, &header, &batch) && batch_next_offset(&header) <= offset)
        continue;
    size_t skipped = (size_t)(batch.data - bytes.data);
    return slice_sub(bytes, skipped, bytes.size - skipped);
}

static void on_file_read(void *data, int status, struct slice bytes)
{
    struct pending_read *pending = data;
    struct memory_log *m = pending->log;
    pending->file_read = NULL;
    if (status != 0 && !m->has_read_error)
        LOG(m->options.budget->logger, LOG_ERROR,
            "cannot read the backlog of a transient queue; check the disk, or purge the queue",
            "log=%s offset=%" PRId64 " error=%s", m->name, pending->offset, error_name(status));
    m->has_read_error = status != 0;
    struct slice batches = status == 0 ? batches_from(bytes, pending->offset) : slice_none();
    complete_read(pending, status, &batches, status == 0);
}

static void serve_read(struct memory_log *m, struct pending_read *pending)
{
    struct memory_entry key = {.gap_offset = pending->offset, .next_offset = pending->offset + 1};
    struct memory_entry **found = tfind(&key, &m->by_offset, compare_offsets);
    if (found == NULL || m->destroyed) {
        complete_read(pending, m->destroyed ? ERR_UNKNOWN_QUEUE : ERR_OFFSET_OUT_OF_RANGE, NULL, 0);
        return;
    }
    if ((*found)->spilled_bytes > 0) {
        list_remove(&pending->node);
        list_push(&m->file_reads, &pending->node);
        pending->file_read = spill_file_read((*found)->file, on_file_read, pending);
        return;
    }
    struct slice slices[READ_SLICES_MAX] = {batches_from((*found)->bytes, pending->offset)};
    unsigned count = 1;
    size_t size = slices[0].size;
    for (struct list *node = (*found)->node.next; node != &m->committed && count < READ_SLICES_MAX;
         node = node->next) {
        if ((size += entry_of(node)->bytes.size) > pending->max_bytes)
            break;
        slices[count++] = slice_ref(entry_of(node)->bytes);
    }
    complete_read(pending, 0, slices, count);
}

/* ---- committing ---- */

static void apply(struct memory_log *m, struct memory_entry *e)
{
    m->applied_index++;
    list_remove(&e->node);
    if (e->next_offset > 0) {
        struct batch_header header;
        ASSERT(batch_header_decode(e->bytes.data, e->bytes.size, BATCH_MAX_SIZE, &header) == 0);
        list_push(&m->committed, &e->node);
        if (tsearch(e, &m->by_offset, compare_offsets) == NULL)
            abort();
        m->high_watermark = e->next_offset;
        ASSERT(m->log.listener->batch_applied(m->log.listener_data, m->applied_index, &header, &e->bytes) ==
               0);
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
        apply(m, entry_of(list_first(&m->proposed)));
    if (!m->leads)
        return;
    trim(m);
    spill(m->options.budget);
    int64_t idle_below = producer_table_idle_below(m->producers, env_now_ns(m->log.env),
                                                   PRODUCER_EXPIRY_S * UINT64_C(1000000000), 0);
    if (idle_below > 0)
        producer_table_expire(m->producers, idle_below);
}

static void release(struct memory_log *m)
{
    env_task_stop(m->log.env, &m->task);
    free_batches_below(m, INT64_MAX);
    while (!list_empty(&m->proposed))
        entry_destroy(m, entry_of(list_first(&m->proposed)));
    list_remove(&m->budget_node);
    if (list_empty(&m->options.budget->logs))
        env_timer_stop(m->log.env, &m->options.budget->retry);
    producer_table_destroy(m->producers);
    fair_hold_close(&m->share);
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
        serve_read(m, LIST_ITEM(list_first(&reads), struct pending_read, node));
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

static int64_t op_time_of(const struct queue_log *log, int64_t timestamp_ms)
{
    const struct memory_log_options *options = &memory_log_of(log)->options;
    return options->time_of != NULL ? options->time_of(options->data, timestamp_ms) : timestamp_ms;
}

static int64_t op_timestamp_of(const struct queue_log *log, int64_t time_ms)
{
    return timestamp_of(memory_log_of(log), time_ms);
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

static const char *log_owner(const struct queue_log *log)
{
    return fair_hold_user(&container_of(log, struct memory_log, log)->share);
}

static const struct queue_log_ops ops = {
    .owner = log_owner,
    .propose = op_propose,
    .propose_tied = op_propose_tied,
    .append = op_append,
    .read = op_read,
    .stop_read = op_stop_read,
    .start_offset = op_start_offset,
    .stable_offset = op_stable_offset,
    .time_ms = op_time_ms,
    .time_of = op_time_of,
    .timestamp_of = op_timestamp_of,
    .clock_trusted = op_clock_trusted,
};

uint64_t memory_log_spilled_bytes(const struct queue_log *log)
{
    return memory_log_of(log)->spilled_bytes;
}

void memory_log_budget_init(struct memory_log_budget *budget)
{
    /* A log without files has all its recent ids in one table, which grows on the event loop. */
    enum { ID_BYTES = 88, FEWEST_IDS = 1 << 20, MOST_IDS = 1 << 24 };
    limit_configure(budget->env, LIMIT_IDS_IN_MEMORY,
                    min_u64(max_u64(budget->limit_bytes / ID_BYTES, FEWEST_IDS), MOST_IDS));
    list_init(&budget->logs);
    env_dir_remove(budget->env, budget->directory);
}

struct queue_log *memory_log_create(const struct memory_log_options *options)
{
    struct memory_log *m = memory_zalloc(sizeof *m);
    m->options = *options;
    m->start_offset = m->high_watermark = m->end_offset = options->first_offset;
    m->name = memory_strdup(options->name);
    m->log = (struct queue_log){.ops = &ops,
                                .env = options->env,
                                .id = options->id,
                                .name = m->name,
                                .is_private = true,
                                .has_gaps = true};
    m->producers = producer_table_create(0, &m->producer_count);
    fair_table_open(&m->share, options->env, LIMIT_TRANSIENT_BYTES, NULL, options->owner);
    list_init(&m->proposed);
    list_init(&m->committed);
    m->swept = m->spilled = &m->committed;
    list_init(&m->responses);
    list_init(&m->reads);
    list_init(&m->file_reads);
    list_push(&options->budget->logs, &m->budget_node);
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
    ASSERT(!m->leads);
    fail_appends(m);
    fail_reads(&m->reads);
    fail_reads(&m->file_reads);
    m->destroyed = true;
    if (!m->in_task)
        release(m);
}
