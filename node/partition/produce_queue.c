/* Validates produced batches in order, on the event loop or on worker threads (see produce_queue.h). */
#include "node/partition/internal.h"

#include "node/env/decode_pool.h"
#include "node/env/thresholds.h"
#include "node/partition/record_check.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    /* Limit on concurrent validation jobs. One more is allowed for an owner that has none. */
    WORKERS_MAX = 4,
    /* Size of the largest batch that is validated on the event loop. It exceeds the default
     * max.message.bytes. */
    INLINE_BATCH_BYTES = 2 * 1024 * 1024,
    SMALL_INLINE_BATCH_BYTES = 1024,
    /* Decompression limit for one batch on the event loop. Beyond it, using a worker is cheaper. */
    INLINE_DECOMPRESS_BYTES = 128 * 1024,
    /* Decompression limit for one loop iteration, because one request can hold thousands of small compressed
     * batches. */
    INLINE_ITERATION_BYTES = 2 * 1024 * 1024,
    /* The cost of creating a decoder, charged against INLINE_ITERATION_BYTES. */
    CODEC_SETUP_BYTES = 4 * 1024,
    /* One partition's queue may use at most 1/PARTITION_SHARE of the node's limit. */
    PARTITION_SHARE = 4,
};

/* What a request needs after an attempt to validate it. */
enum need { NEEDS_NOTHING, NEEDS_WORKER, NEEDS_RESUMPTION };

/* A worker job that validates a partition's first batch. The worker accesses only `batch` and the fields
 * after it. */
struct job {
    struct decode_job work;
    struct partition *partition;
    struct slice batch; /* Borrowed from the request, which holds the reference. */
    size_t check_bytes;
    struct validation_options options;
    struct validation validation;
    int status;
    struct error error; /* Set if `status` is negative. */
};

void produce_workers_init(struct produce_workers *w)
{
    *w = (struct produce_workers){0};
    list_init(&w->waiting);
    list_init(&w->running);
}

void produce_queue_init(struct produce_queue *q)
{
    *q = (struct produce_queue){.state = PRODUCE_QUEUE_IDLE};
    list_init(&q->requests);
    list_init(&q->node);
}

/* ---- the queue ---- */

static struct produce_req *first(const struct produce_queue *q)
{
    return LIST_ITEM(list_first(&q->requests), struct produce_req, node);
}

static void push(struct partition *p, struct produce_req *req, const struct slice *batch)
{
    req->batch = slice_ref(*batch);
    list_push(&p->produce_queue.requests, &req->node);
    p->produce_queue.bytes += batch->size;
    p->broker->workers.queued_bytes += batch->size;
}

/* Removes the first request. The caller must release req->batch. */
static struct produce_req *pop(struct partition *p)
{
    struct produce_req *req = first(&p->produce_queue);
    list_remove(&req->node);
    p->produce_queue.bytes -= req->batch.size;
    p->broker->workers.queued_bytes -= req->batch.size;
    return req;
}

/* Puts a popped request back at the head of the queue. */
static void put_back(struct partition *p, struct produce_req *req)
{
    list_push_front(&p->produce_queue.requests, &req->node);
    p->produce_queue.bytes += req->batch.size;
    p->broker->workers.queued_bytes += req->batch.size;
}

/* Returns true if the partition's queue or all queues together are too large. A single batch is always
 * allowed, because a small limit would otherwise block large batches forever. */
static bool exceeds_limit(const struct partition *p, size_t last_size)
{
    size_t limit = p->broker->options.produce_bytes;
    size_t own = p->produce_queue.bytes;
    size_t all = p->broker->workers.queued_bytes;
    return (own > last_size && own > limit / PARTITION_SHARE) || (all > last_size && all > limit);
}

/* Rejects every queued batch after an overflow. Rejecting only the last one would deliver the rejections out
 * of order. */
static void reject_all(struct partition *p)
{
    while (!list_empty(&p->produce_queue.requests)) {
        struct produce_req *req = pop(p);
        slice_unref(&req->batch);
        int status =
            produce_fail(req, ERR_OVERLOADED,
                         "batches arrive faster than this node can decompress, validate and recompress them");
        produce_reject(p, req, status);
    }
}

/* ---- validating ---- */

static struct validation_options options_of(const struct partition *p, const struct produce_req *req,
                                            size_t effort_bytes)
{
    const struct cluster *cluster = p->broker->cluster;
    return (struct validation_options){.config =
                                           req->is_copy ? validation_config_of_clone(&p->config) : p->config,
                                       .is_copy = req->is_copy,
                                       .now_ms = partition_timestamp_ms(p),
                                       .clock_trusted = cluster_time_is_agreed(cluster),
                                       .effort_bytes = effort_bytes,
                                       .memory_bytes_max = decode_pool_large_bytes(p->broker->env),
                                       .is_from_client = req->is_from_client,
                                       .names_records = req->is_from_client,
                                       .header_check = req->header_check,
                                       .visitor = req->check != NULL ? &req->check->visitor : NULL,
                                       .held_bytes = req->check != NULL ? &req->check->held_bytes : NULL};
}

static void resume(void *data);

/* Ends a pass of the request's checks, and returns true if they need another one. */
static bool check_is_pending(struct partition *p, struct produce_req *req)
{
    struct error error;
    if (req->header_check != NULL) {
        req->check_status = req->header_check->authorize(req->header_check, &error);
        if (req->check_status != 0)
            produce_fail_with(req, &error);
    }
    if (req->check == NULL || req->check_status < 0)
        return false;
    /* As before a job, an earlier rejected batch must be noticed before its callback runs. */
    req->check_status = produce_check_order(p, req);
    if (req->check_status != 0)
        return false;
    req->check->resume = resume;
    req->check->resume_data = p;
    req->check_status = req->check->end(req->check);
    return req->check_status == RECORD_CHECK_PENDING;
}

/* Returns true if the gate delays the batch. Its validation then moves to the queue. */
static bool is_gated(struct partition *p, struct produce_req *req, const struct slice *batch,
                     struct validation *v)
{
    if (p->gate == NULL || req->check_status != 0 || produce_check_order(p, req) != 0 ||
        p->gate->prepare(p->gate, req, batch))
        return false;
    p->produce_queue.gated = memory_dup(v, sizeof *v);
    v->recompressed = slice_none();
    return true;
}

static void submit(struct partition *p, struct produce_req *req, const struct slice *batch,
                   const struct validation *v)
{
    bool recompressed = v->recompressed.size > 0;
    p->broker->metrics.headers_repaired += v->header_repaired;
    p->broker->metrics.recompressed += recompressed;
    produce_submit(p, req, recompressed ? &v->recompressed : batch, v);
}

/* Rejects the request if validation failed. Otherwise submits it, unless it waits for its check or the gate.
 */
static enum need submit_or_reject(struct partition *p, struct produce_req *req, const struct slice *batch,
                                  struct validation *v, int status, const struct error *error)
{
    enum need need = NEEDS_NOTHING;
    if (status == 0 && (check_is_pending(p, req) || is_gated(p, req, batch, v))) {
        need = NEEDS_RESUMPTION;
    } else if (status == 0) {
        submit(p, req, batch, v);
    } else {
        produce_fail_with(req, error);
        req->record_errors = v->record_errors;
        req->record_error_count = v->record_error_count;
        produce_reject(p, req, status);
    }
    slice_unref(&v->recompressed);
    return need;
}

static bool fits_inline(struct broker *b, const struct slice *batch)
{
    struct produce_workers *w = &b->workers;
    struct batch_header header;
    if (batch->size >
        env_threshold(b->env, THRESHOLD_INLINE_VALIDATION, INLINE_BATCH_BYTES, SMALL_INLINE_BATCH_BYTES))
        return false;
    if (batch_header_decode(batch->data, batch->size, batch->size, &header) != 0 ||
        batch_codec_of(&header) == BATCH_NONE)
        return true;
    if (w->iteration_ns != env_now_ns(b->env)) {
        w->iteration_ns = env_now_ns(b->env);
        w->inline_bytes = 0;
    }
    if (batch->size > INLINE_DECOMPRESS_BYTES / 2 || w->inline_bytes >= INLINE_ITERATION_BYTES)
        return false;
    w->inline_bytes += CODEC_SETUP_BYTES + batch->size;
    return true;
}

/* Returns the status of the batch's validation, or VALIDATION_GAVE_UP if that needs a worker. */
static int validate_inline(struct partition *p, const struct produce_req *req, const struct slice *batch,
                           struct validation *v, struct error *error)
{
    struct broker *b = p->broker;
    if (req->check != NULL && !req->check->begin(req->check, false))
        return VALIDATION_GAVE_UP;
    /* The group coordinator relies on its uncompressed batches being proposed immediately. */
    if (p->machine == NULL && !fits_inline(b, batch))
        return VALIDATION_GAVE_UP;
    const struct validation_options options = options_of(p, req, INLINE_DECOMPRESS_BYTES);
    int status = validation_run(v, batch, &options, error);
    b->workers.inline_bytes += v->decompressed_bytes;
    return status;
}

/* Submits or rejects the request if that is possible on the event loop and without waiting. */
static enum need finish_inline(struct partition *p, struct produce_req *req, const struct slice *batch)
{
    int status = produce_check_partition(p, req);
    if (status == 0) {
        struct validation v;
        struct error error;
        status = validate_inline(p, req, batch, &v, &error);
        if (status != VALIDATION_GAVE_UP)
            return submit_or_reject(p, req, batch, &v, status, &error);
        /* Check for an earlier rejected batch now, because its callback will have run by the time the worker
         * finishes. */
        status = produce_check_order(p, req);
    }
    if (status != 0)
        produce_reject(p, req, status);
    return status != 0 ? NEEDS_NOTHING : NEEDS_WORKER;
}

/* ---- workers ---- */

static void wait_for(struct partition *p, enum need need)
{
    p->produce_queue.state = need == NEEDS_WORKER ? PRODUCE_QUEUE_WAITING : PRODUCE_QUEUE_WORKING;
    if (need == NEEDS_WORKER)
        list_push(&p->broker->workers.waiting, &p->produce_queue.node);
}

/* Marks the queue as idle and releases its reference, which may free the partition. */
static void become_idle(struct partition *p)
{
    p->produce_queue.state = PRODUCE_QUEUE_IDLE;
    partition_unref(p);
}

/* Finishes queued requests on the loop until one must wait. May free the partition. */
static void advance(struct partition *p)
{
    struct produce_queue *q = &p->produce_queue;
    if (q->overflowed)
        reject_all(p);
    q->overflowed = false;
    while (!list_empty(&q->requests)) {
        struct produce_req *req = pop(p);
        enum need need = finish_inline(p, req, &req->batch);
        if (need != NEEDS_NOTHING) {
            put_back(p, req);
            wait_for(p, need);
            return;
        }
        slice_unref(&req->batch);
    }
    become_idle(p);
}

static void start_workers(struct broker *b);

static void resume(void *data)
{
    struct partition *p = data;
    struct broker *b = p->broker;
    advance(p);
    start_workers(b);
}

void partition_resume_produce(struct partition *p)
{
    struct validation *v = p->produce_queue.gated;
    struct produce_req *req = pop(p);
    p->produce_queue.gated = NULL;
    int status = produce_check_partition(p, req);
    if (status == 0)
        submit(p, req, &req->batch, v);
    else
        produce_reject(p, req, status);
    slice_unref(&req->batch);
    slice_unref(&v->recompressed);
    free(v);
    resume(p);
}

static void job_work(struct decode_job *work)
{
    struct job *job = container_of(work, struct job, work);
    work->needs_more = job->check_bytes > work->max_bytes;
    if (work->needs_more)
        return;
    job->options.memory_bytes = work->max_bytes != SIZE_MAX ? work->max_bytes : 0;
    job->status = validation_run(&job->validation, &job->batch, &job->options, &job->error);
    work->needs_more = job->status == VALIDATION_GAVE_UP;
}

static void job_done(struct decode_job *work)
{
    struct job *job = container_of(work, struct job, work);
    struct partition *p = job->partition;
    struct broker *b = p->broker;
    struct produce_req *req = pop(p);
    list_remove(&p->produce_queue.node); /* Every running queue has a first request. */
    int status = produce_check_partition(p, req);
    enum need need = NEEDS_NOTHING;
    if (status == 0) {
        need = submit_or_reject(p, req, &job->batch, &job->validation, job->status, &job->error);
    } else {
        slice_unref(&job->validation.recompressed);
        free(job->validation.record_errors);
        produce_reject(p, req, status);
    }
    free(job);
    b->workers.busy--;
    if (need == NEEDS_NOTHING) {
        slice_unref(&req->batch);
        advance(p);
    } else {
        put_back(p, req);
    }
    start_workers(b);
}

static void start_job(struct partition *p)
{
    struct broker *b = p->broker;
    struct job *job = memory_zalloc(sizeof *job);
    job->partition = p;
    const struct produce_req *req = first(&p->produce_queue);
    job->batch = req->batch;
    job->options = options_of(p, req, 0);
    if (req->check != NULL) {
        req->check->begin(req->check, true);
        job->check_bytes = req->check->memory_bytes;
    }
    p->produce_queue.state = PRODUCE_QUEUE_WORKING;
    list_push(&b->workers.running, &p->produce_queue.node);
    b->workers.busy++;
    env_threshold_exceeded(b->env, THRESHOLD_INLINE_VALIDATION);
    decode_job_start(b->env, &job->work, req->owner, job_work, job_done);
}

static bool topic_has_worker(struct produce_workers *w, const char *topic)
{
    for (struct list *node = list_first(&w->running); node != &w->running; node = node->next)
        if (strcmp(LIST_ITEM(node, struct partition, produce_queue.node)->topic, topic) == 0)
            return true;
    return false;
}

static bool owner_lacks_worker(struct produce_workers *w, uint32_t owner)
{
    for (struct list *node = list_first(&w->running); node != &w->running; node = node->next)
        if (first(LIST_ITEM(node, struct produce_queue, node))->owner == owner)
            return false;
    return owner != 0;
}

/* Returns the partition that gets the next worker, or NULL. A record check can take seconds, so it gets the
 * last worker only if its topic has none. */
static struct partition *next_waiting(struct produce_workers *w)
{
    if (w->busy > WORKERS_MAX)
        return NULL;
    for (struct list *node = list_first(&w->waiting); node != &w->waiting; node = node->next) {
        struct partition *p = LIST_ITEM(node, struct partition, produce_queue.node);
        if (w->busy == WORKERS_MAX && owner_lacks_worker(w, first(&p->produce_queue)->owner))
            return p;
    }
    for (struct list *node = list_first(&w->waiting); node != &w->waiting && w->busy < WORKERS_MAX;
         node = node->next) {
        struct partition *p = LIST_ITEM(node, struct partition, produce_queue.node);
        if (w->busy < WORKERS_MAX - 1 || first(&p->produce_queue)->check == NULL ||
            !topic_has_worker(w, p->topic))
            return p;
    }
    return NULL;
}

static void start_workers(struct broker *b)
{
    for (struct partition *p; (p = next_waiting(&b->workers)) != NULL;) {
        list_remove(&p->produce_queue.node);
        if (produce_check_partition(p, first(&p->produce_queue)) == 0)
            start_job(p);
        else
            advance(p); /* Reject the batches that arrived before leadership was lost. */
    }
}

void produce_queue_add(struct partition *p, struct produce_req *req, const struct slice *batch)
{
    struct produce_queue *q = &p->produce_queue;
    enum need need = q->state == PRODUCE_QUEUE_IDLE ? finish_inline(p, req, batch) : NEEDS_WORKER;
    if (need == NEEDS_NOTHING)
        return;
    push(p, req, batch);
    if (q->state == PRODUCE_QUEUE_IDLE) {
        partition_ref(p);
        wait_for(p, need);
    }
    if (!exceeds_limit(p, batch->size)) {
        start_workers(p->broker);
    } else if (q->state == PRODUCE_QUEUE_WORKING) {
        q->overflowed = true;
    } else {
        list_remove(&q->node);
        reject_all(p);
        become_idle(p);
    }
}
