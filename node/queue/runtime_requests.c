/* Carries out the changes of definitions that engines request: creating a dead-letter queue or an inbox,
 * pausing a queue whose breaker has tripped, and lifting an overdue fence.
 *
 * A failed request is retried only while its reason still holds on this node. */
#include "node/queue/runtime_internal.h"

#include "node/cluster/queue_changes.h"
#include "node/queue/routing/declined.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { RETRY_MS = 1000, ATTEMPTS_PER_WARNING = 60 };

struct request_key {
    uint64_t queue_id; /* For the fence of a topic and the completion of a log, the id of the log. */
    uint64_t kind;     /* An enum runtime_request_kind. It is this wide so that the key has no padding. */
};

struct runtime_request {
    struct request_key key;
    struct queue_runtime *runtime;
    struct env_timer timer; /* Runs unless `op` is pending. */
    struct cluster_op op;
    unsigned failures;
    uint64_t fence;
    UT_hash_handle hh;
};

static void on_timer(struct env_timer *timer);

static void destroy(struct runtime_request *r)
{
    env_timer_stop(r->runtime->options.env, &r->timer);
    HASH_DEL(r->runtime->requests, r);
    free(r);
}

static void on_done(struct cluster_op *op)
{
    struct runtime_request *r = container_of(op, struct runtime_request, op);
    char quoted[320];
    if (op->status == 0 || op->status == ERR_EXISTS || op->status == ERR_UNKNOWN_QUEUE ||
        r->runtime->cluster == NULL) {
        destroy(r);
        return;
    }
    if (r->failures++ % ATTEMPTS_PER_WARNING == 0)
        LOG(r->runtime->options.logger, LOG_WARN, "cannot create or pause a queue; retrying",
            "queue_id=%" PRIu64 " error=%s reason=%s", r->key.queue_id, error_name(op->status),
            logger_quote(quoted, sizeof quoted, op->error->message));
    env_timer_start(r->runtime->options.env, &r->timer, RETRY_MS * NS_PER_MS, on_timer);
}

/* ---- the requests ---- */

static void create_dead_letter_queue(struct runtime_request *r, const struct queue_meta *source)
{
    char name[QUEUE_NAME_MAX + 1];
    queue_dead_letter_name(source->name, &source->settings, name);
    cluster_add_dead_letter_queue(r->runtime->cluster, &r->op, source, name, on_done);
}

static struct keeper keeper_of(const struct runtime_request *r, const struct queue_meta *q)
{
    return declined_keeper(runtime_metadata(r->runtime), r->runtime->options.guard, q);
}

static void pause_queue(struct runtime_request *r, const struct queue_meta *q)
{
    const struct queue_setting paused = {"paused", "breaker"};
    char quoted[2 * QUEUE_NAME_MAX];
    if (r->failures == 0)
        LOG(r->runtime->options.logger, LOG_WARN,
            "the breaker pauses a queue: fix its consumers, then run flotilla queue resume",
            "queue=%s breaker_percent=%" PRId64, logger_quote(quoted, sizeof quoted, q->name),
            q->settings.breaker_percent);
    cluster_alter_queue(r->runtime->cluster, &r->op, q->id, &paused, 1, on_done);
}

static void on_log_complete(struct cluster_op *op)
{
    struct runtime_request *r = container_of(op, struct runtime_request, op);
    struct running_engine *h = runtime_find_engine(r->runtime, r->key.queue_id);
    if (h != NULL && op->status == 0)
        h->takes_messages = true;
    destroy(r); /* After a failure, the next message asks again. */
}

static void on_lifted(struct cluster_op *op)
{
    destroy(container_of(op, struct runtime_request, op)); /* The leader asks again while it has the fence. */
}

static void lift_fence(struct runtime_request *r)
{
    Flotilla__Removal removal = FLOTILLA__REMOVAL__INIT;
    Flotilla__RemovedObject object = FLOTILLA__REMOVED_OBJECT__INIT, *objects[] = {&object};
    const struct partition_meta *partition;
    const struct topic_meta *topic;
    if (r->key.kind == REQUEST_QUEUE_FENCE)
        object.queue_id = r->key.queue_id;
    else if ((topic = metadata_topic_by_group(runtime_metadata(r->runtime), r->key.queue_id, &partition)) !=
             NULL)
        removal.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t *)topic->id};
    object.fence = r->fence;
    removal.objects = objects;
    removal.n_objects = 1;
    cluster_submit(r->runtime->cluster, &r->op, METADATA_COMMAND(LIFT_FENCES, .lift_fences = &removal),
                   on_lifted);
}

/* ---- checking that a request is still wanted ---- */

static bool is_wanted(const struct runtime_request *r, const struct queue_meta *q)
{
    if (r->key.kind == REQUEST_INBOX) /* The mover repeats its request for as long as it waits. */
        return q->inbox == NULL && r->failures < ATTEMPTS_PER_WARNING;
    if (r->key.kind == REQUEST_KEEPER)
        return keeper_of(r, q).is_missing && r->failures < ATTEMPTS_PER_WARNING;
    if (r->key.kind == REQUEST_BREAKER && q->settings.paused != QUEUE_RUNNING)
        return false;
    const struct known_queue *k = runtime_find_queue(r->runtime, q->id);
    for (uint32_t i = 0; k != NULL && i < k->log_count; i++) {
        const struct running_engine *h = runtime_find_engine(r->runtime, k->log_ids[i]);
        if (h != NULL && queue_engine_serves(h->engine, q->id))
            return true;
    }
    return false;
}

static void on_timer(struct env_timer *timer)
{
    struct runtime_request *r = container_of(timer, struct runtime_request, timer);
    const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(r->runtime), r->key.queue_id);
    r->op = (struct cluster_op){0};
    if (r->fence != 0)
        lift_fence(r);
    else if (r->key.kind == REQUEST_LOG_COMPLETION)
        cluster_complete_definitions(r->runtime->cluster, &r->op, on_log_complete);
    else if (q == NULL || !is_wanted(r, q))
        destroy(r);
    else if (r->key.kind == REQUEST_DEAD_LETTER_QUEUE)
        create_dead_letter_queue(r, q);
    else if (r->key.kind == REQUEST_KEEPER)
        cluster_add_dead_letter_queue(r->runtime->cluster, &r->op, q, keeper_of(r, q).name, on_done);
    else if (r->key.kind == REQUEST_INBOX)
        cluster_add_inbox(r->runtime->cluster, &r->op, q, on_done);
    else
        pause_queue(r, q);
}

static void add_request(struct queue_runtime *runtime, struct request_key key, uint64_t fence)
{
    struct runtime_request *r;
    HASH_FIND(hh, runtime->requests, &key, sizeof key, r);
    if (r != NULL || runtime->cluster == NULL)
        return;
    r = memory_zalloc(sizeof *r);
    r->key = key;
    r->runtime = runtime;
    r->fence = fence;
    HASH_ADD(hh, runtime->requests, key, sizeof r->key, r);
    env_timer_start(runtime->options.env, &r->timer, 0, on_timer);
}

void runtime_request(struct queue_runtime *runtime, enum runtime_request_kind kind, uint64_t queue_id)
{
    add_request(runtime, (struct request_key){queue_id, kind}, 0);
}

void runtime_lift_fence(void *data, uint64_t log_id, uint64_t queue_id, uint64_t number)
{
    if (queue_id != 0)
        add_request(data, (struct request_key){queue_id, REQUEST_QUEUE_FENCE}, number);
    else
        add_request(data, (struct request_key){log_id, REQUEST_TOPIC_FENCE}, number);
}

void runtime_requests_stop(struct queue_runtime *runtime)
{
    struct runtime_request *r, *next;
    HASH_ITER (hh, runtime->requests, r, next)
        if (env_timer_running(&r->timer))
            destroy(r);
}
