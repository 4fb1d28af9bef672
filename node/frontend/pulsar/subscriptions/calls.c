/* Implements topic_consumer_call. A call is a chain of operations, of which one is pending. It
 * keeps the consumer's memory, and with it the session, until it ends. */
#include "node/frontend/pulsar/subscriptions/consumer.h"
#include "node/service/data/partition_query.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { TIMEOUT_MS = 20000 }; /* Clients give up after 30 seconds. */
enum { GATHER_MS = 2000 };   /* The longest wait of a seek for those of the other partitions. */

struct call {
    struct topic_call public;
    struct topic_consumer *consumer;
    struct list node;
    struct fair_hold memory;
    bool is_deferred;
    struct env_task task;
    struct source_req settling;
    struct partition_query query;
    struct inspect_req inspection;
    struct saved_cursor saved_cursor;
    struct pending_seek *pending_seek; /* May be NULL. */
    struct env_timer gathering;
    unsigned polls;
};

static struct env *env_of(const struct call *call)
{
    return call->consumer->session.service->env;
}

/* `message` may be NULL. */
static void complete(struct call *call, int status, const char *message)
{
    struct topic_consumer *c = call->consumer;
    list_remove(&call->node);
    fair_hold_close(&call->memory);
    if (!c->is_closed)
        c->options.completed(c->options.data, &call->public, status,
                             message != NULL || status == 0 ? message : error_text(status));
    if (call->pending_seek != NULL)
        pending_seek_end(call->pending_seek, status == 0);
    free(call);
    topic_consumer_unref(c);
}

static void on_task(struct env_task *task)
{
    complete(container_of(task, struct call, task), 0, NULL);
}

static void complete_later(struct call *call)
{
    call->is_deferred = true;
    env_defer(env_of(call), &call->task, on_task);
}

/* The last id must not be below any that the consumer gets. */
static void divide_last(struct topic_call *call)
{
    call->last = (struct pulsar_entry){.first = call->last_offset, .end = call->last_offset + 1};
}

static void on_inspected(struct inspect_req *req, int status)
{
    struct call *call = container_of(req, struct call, inspection);
    uint32_t partition = call->consumer->options.partition;
    if (status == 0 && partition < req->partition_count) {
        const struct queue_stats *stats = &req->partitions[partition];
        call->public.offset = stats->position.ack_floor;
        call->public.backlog = stats->ready + stats->in_flight + stats->delayed;
        if (stats->consumers > 1 && topic_consumer_shares_entry(call->consumer, call->public.last))
            divide_last(&call->public);
        if (call->public.kind == TOPIC_CHECK_ALONE && stats->consumers > 1) {
            complete(call, ERR_IN_USE, "the subscription has other consumers; close them first");
            return;
        }
    }
    complete(call, status, req->error->message);
}

static void locate(struct call *call, int64_t target, partition_query_cb cb)
{
    const struct topic_consumer *c = call->consumer;
    call->query = (struct partition_query){.topic = c->options.topic, .partition = c->options.partition};
    partition_query_locate(&c->session, &call->query, target, cb);
}

static void describe(struct call *call, int status)
{
    const struct topic_consumer *c = call->consumer;
    if (status == 0 && c->options.subscription != NULL)
        queue_describe(&c->session, &call->inspection, c->queue_id, false, on_inspected);
    else
        complete(call, status, NULL);
}

/* A record that is too large to read is from another protocol. One that has just been deleted calls for a
 * retry. */
static void on_last_read(struct partition_query *query, int status)
{
    struct call *call = container_of(query, struct call, query);
    call->public.last = pulsar_entry_of_record(
        status == 0 ? &query->record : &(struct record){.offset = call->public.last_offset});
    if (entries_divides(call->consumer, call->public.last))
        divide_last(&call->public);
    describe(call, status == ERR_TOO_LARGE ? 0 : status == ERR_NOT_FOUND ? ERR_QUEUE_LOADING : status);
}

static void on_last_located(struct partition_query *query, int status)
{
    struct call *call = container_of(query, struct call, query);
    const struct topic_consumer *c = call->consumer;
    call->public.last_offset = query->next_offset < query->summary.end_offset ? query->next_offset : -1;
    if (status == 0)
        call->public.backlog =
            (uint64_t)partition_query_count(query, call->public.offset, call->public.last_offset + 1);
    if (status != 0 || call->public.last_offset < 0) {
        describe(call, status);
        return;
    }
    call->query = (struct partition_query){.topic = c->options.topic, .partition = c->options.partition};
    partition_query_read(&c->session, &call->query, call->public.last_offset, on_last_read);
}

static void on_cursor_saved(struct saved_cursor *b, int status)
{
    complete(container_of(b, struct call, saved_cursor), status, status != 0 ? b->op.error->message : NULL);
}

static void on_sought(struct inspect_req *req, int status)
{
    complete(container_of(req, struct call, inspection), status, req->error->message);
}

static void on_target_located(struct partition_query *query, int status)
{
    struct call *call = container_of(query, struct call, query);
    const struct topic_consumer *c = call->consumer;
    call->public.offset =
        call->public.is_time ? query->next_offset : min_i64(call->public.position, query->next_offset);
    if (status == 0 && c->options.subscription != NULL)
        queue_seek_evicting(&c->session, &call->inspection, c->queue_id, c->options.partition,
                            call->public.offset, on_sought);
    else if (status == 0)
        saved_cursor_put(&call->saved_cursor, c, &call->public, on_cursor_saved);
    else
        complete(call, status, NULL);
}

static void seek(struct call *call);

static void on_gathering(struct env_timer *timer)
{
    seek(container_of(timer, struct call, gathering));
}

/* A client sends a seek to a time or to either end to all of its partitions, but a busy connection sends it
 * late. */
static bool expects_other_seeks(const struct call *call)
{
    const struct topic_call *p = &call->public;
    return call->pending_seek != NULL && call->consumer->options.is_partitioned &&
           (p->is_time || p->position == 0 || p->position == INT64_MAX) &&
           !pending_seeks_cover_topic(call->consumer, p->id);
}

static void seek(struct call *call)
{
    if (call->consumer->session.service->is_stopped)
        complete(call, ERR_SHUTTING_DOWN, NULL);
    else if (expects_other_seeks(call) && call->polls++ < GATHER_MS / SEEK_POLL_MS)
        env_timer_start(env_of(call), &call->gathering, SEEK_POLL_MS * NS_PER_MS, on_gathering);
    else
        locate(call, call->public.is_time ? call->public.position : LOCATE_END, on_target_located);
}

/* The call for another partition may have deleted the queue. */
static void on_unsubscribed(struct inspect_req *req, int status)
{
    complete(container_of(req, struct call, inspection), status == ERR_UNKNOWN_QUEUE ? 0 : status,
             req->error->message);
}

/* The queue stays while another partition is subscribed. */
static void on_deletion_tried(struct inspect_req *req, int status)
{
    on_unsubscribed(req, status == ERR_IN_USE ? 0 : status);
}

static void on_partition_unsubscribed(struct inspect_req *req, int status)
{
    const struct topic_consumer *c = container_of(req, struct call, inspection)->consumer;
    if (status == 0)
        queue_delete_under(&c->session, req, c->queue_id, IF_UNSUBSCRIBED, on_deletion_tried);
    else
        on_unsubscribed(req, status);
}

static void on_settled(struct source_req *req, int status)
{
    struct call *call = container_of(req, struct call, settling);
    struct topic_consumer *c = call->consumer;
    enum topic_call_kind kind = call->public.kind;
    if (status == 0 && kind == TOPIC_FLUSH && c->has_rejected_ack) {
        c->has_rejected_ack = false;
        complete(
            call, ERR_NOT_FOUND,
            "an acknowledged message is in a transaction, does not exist, exceeds the limit "
            "skipped_ranges, or is an undelivered part of a divided batch; acknowledge it when it arrives");
    } else if (status != 0 || kind == TOPIC_FLUSH || kind == TOPIC_FINISH) {
        complete(call, status, NULL);
    } else if (c->is_closed || c->session.service->is_stopped) {
        complete(call, ERR_SHUTTING_DOWN, NULL);
    } else if (kind == TOPIC_SEEK) {
        seek(call);
    } else {
        queue_unsubscribe(&c->session, &call->inspection, c->queue_id, c->options.partition,
                          on_partition_unsubscribed);
    }
}

static void start_for_subscription(struct topic_consumer *c, struct call *call)
{
    switch (call->public.kind) {
    case TOPIC_FLUSH:
        receiver_flush(c->receiver, &call->settling, on_settled);
        break;
    case TOPIC_FINISH:
    case TOPIC_SEEK:
    case TOPIC_UNSUBSCRIBE:
        topic_consumer_finish(c, &call->settling, on_settled);
        break;
    case TOPIC_DESCRIBE:
        locate(call, LOCATE_LAST, on_last_located);
        break;
    case TOPIC_CHECK_ALONE:
        queue_describe(&c->session, &call->inspection, c->queue_id, false, on_inspected);
        break;
    }
}

static void start_for_reader(struct topic_consumer *c, struct call *call)
{
    enum topic_call_kind kind = call->public.kind;
    call->public.offset = c->marked.size > 0 ? c->marked.ranges[0].first : stream_reader_offset(c->source);
    if (kind == TOPIC_FINISH || kind == TOPIC_SEEK || kind == TOPIC_UNSUBSCRIBE)
        topic_consumer_finish(c, NULL, NULL);
    if (kind == TOPIC_SEEK)
        seek(call);
    else if (kind == TOPIC_DESCRIBE)
        locate(call, LOCATE_LAST, on_last_located);
    else
        complete_later(call);
}

int topic_consumer_call(struct topic_consumer *c, const struct topic_call *public)
{
    struct fair_hold memory = {0};
    if (!c->is_opened || c->is_finished || c->session.service->is_stopped)
        return ERR_QUEUE_LOADING;
    if (!session_take(&c->session, POOL_CLIENT_STATE_BYTES, sizeof(struct call), &memory))
        return ERR_OVERLOADED;
    struct call *call = memory_alloc(sizeof *call);
    *call = (struct call){*public, c, .memory = memory, .inspection.timeout_ms = TIMEOUT_MS};
    list_push(&c->calls, &call->node);
    c->references++;
    if (public->kind == TOPIC_SEEK && c->options.awaits_seeks)
        call->pending_seek = pending_seek_begin(c, public->id);
    /* A client whose subscribe has timed out closes the consumer without giving credit, and tries again. */
    if (public->kind == TOPIC_FINISH || public->kind == TOPIC_UNSUBSCRIBE)
        saved_cursor_release(c, c->credit == 0 && c->delivered_end == 0);
    if (c->receiver != NULL)
        start_for_subscription(c, call);
    else
        start_for_reader(c, call);
    return 0;
}

void topic_calls_abort(struct topic_consumer *c)
{
    for (struct list *node = list_first(&c->calls), *next; node != &c->calls; node = next) {
        next = node->next;
        struct call *call = LIST_ITEM(node, struct call, node);
        async_cancel(&call->inspection.async);
        async_cancel(&call->query.async);
        if (call->is_deferred || env_timer_running(&call->gathering)) {
            env_timer_stop(env_of(call), &call->gathering);
            env_task_stop(env_of(call), &call->task);
            complete(call, ERR_CANCELED, NULL);
        }
    }
}
