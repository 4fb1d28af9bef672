/* Translates between the frames of receivers and the service's receivers; see receivers.h. */
#include "node/frontend/native/queues/receivers.h"
#include "node/env/limit_usage.h"
#include "node/frontend/native/queues/message_list.h"
#include "node/service/queues/consume/receiver.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "proto/queue/wire_limits.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { DELIVER_FRAME_BYTES = 256 * 1024, DELIVER_FRAME_LOST = 4096 };

struct native_receiver {
    struct native_connection *connection;
    struct list node;
    uint64_t id;
    uint64_t queue_id;
    struct receiver *receiver; /* NULL until the queue has been found. */
    struct request *request;   /* The QUEUE_RECEIVE request, until the receiver has opened. */
    uint32_t lease_ms;         /* 0 if the queue's setting applies. */
    int64_t allowance;         /* The remaining deliveries under max_messages. */
    struct env_timer liveness; /* Runs once the receiver has opened. */
    unsigned silent_checks;    /* The checks of liveness since the last QUEUE_SETTLE. */

    /* The next QUEUE_DELIVER frame. */
    struct message_list messages;
    struct ref_list lost;
    struct env_task push;
};

/* The state of a QUEUE_RECEIVE request. */
struct opening {
    struct definition_req find;
    struct native_receiver *receiver; /* NULL if it was closed before the queue was found. */
};

static struct native_receiver *find(const struct native_connection *c, uint64_t id)
{
    LIST_FOR_EACH (node, &c->receivers) {
        struct native_receiver *n = LIST_ITEM(node, struct native_receiver, node);
        if (n->id == id)
            return n;
    }
    return NULL;
}

static struct env *env_of(const struct native_receiver *n)
{
    return n->connection->base.server->env;
}

/* ---- deliveries ---- */

static void update_pause(struct native_receiver *n)
{
    if (n->receiver != NULL)
        source_pause(receiver_source(n->receiver),
                     !connection_admits_deliveries(&n->connection->base, 0) || n->allowance <= 0);
}

void receivers_resume(struct native_connection *c)
{
    LIST_FOR_EACH (node, &c->receivers)
        update_pause(LIST_ITEM(node, struct native_receiver, node));
}

static uint64_t lease_ms(const struct native_receiver *n)
{
    if (n->lease_ms > 0)
        return n->lease_ms;
    const struct queue_meta *q = view_queue(&n->connection->base.session, n->queue_id);
    return q != NULL && q->settings.lease_ms > 0 ? (uint64_t)q->settings.lease_ms : 0;
}

static void push_pending(struct native_receiver *n)
{
    Flotilla__Queues__Deliver frame = FLOTILLA__QUEUES__DELIVER__INIT;
    struct slice payload;
    if (n->messages.refs.count == 0 && n->lost.count == 0)
        return;
    frame.receiver = n->id;
    frame.messages = message_list_encode(&n->messages, &payload);
    frame.lease_ms = lease_ms(n);
    frame.lost = ref_list_encode(&n->lost);
    native_send(n->connection, FRAME_QUEUE_DELIVER, 0, 0, &frame.base, &payload, payload.size > 0);
    message_list_close(&n->messages);
    ref_list_close(&n->lost);
}

static void on_push(struct env_task *task)
{
    struct native_receiver *n = container_of(task, struct native_receiver, push);
    push_pending(n);
    update_pause(n);
}

static void on_deliver(void *data, const struct delivery *delivery)
{
    struct native_receiver *n = data;
    /* A client applies a frame's losses after its messages, and this message may reuse a lost reference. */
    if (n->lost.count > 0)
        push_pending(n);
    message_list_add(&n->messages, delivery->ref, delivery->failures, &delivery->record);
    n->allowance--;
    if (batch_builder_size(&n->messages.records) >= DELIVER_FRAME_BYTES)
        push_pending(n);
    env_defer(env_of(n), &n->push, on_push);
    update_pause(n);
}

static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    struct native_receiver *n = data;
    (void)cause;
    ref_list_add(&n->lost, ref);
    if (n->lost.count == DELIVER_FRAME_LOST)
        push_pending(n);
    env_defer(env_of(n), &n->push, on_push);
}

/* ---- closing ---- */

/* Returns the messages of the next frame, which the client will never see. */
static void return_unsent(struct native_receiver *n)
{
    const Flotilla__Queues__Refs *refs = ref_list_encode(&n->messages.refs);
    for (size_t i = 0; refs != NULL && i < refs->n_offsets; i++)
        receiver_settle(n->receiver,
                        (struct message_ref){refs->partitions[i], refs->deliveries[i], refs->offsets[i]},
                        OUTCOME_UNSENT, -1, NULL);
}

/* Frees the receiver. `req` and `cb` are those of receiver_close, and require a receiver that has opened. */
static void destroy(struct native_receiver *n, struct source_req *req, source_cb cb)
{
    if (n->receiver != NULL) {
        return_unsent(n);
        receiver_close(n->receiver, req, cb);
    }
    env_task_stop(env_of(n), &n->push);
    env_timer_stop(env_of(n), &n->liveness);
    message_list_close(&n->messages);
    ref_list_close(&n->lost);
    list_remove(&n->node);
    limit_report(n->connection->base.server->env, LIMIT_NATIVE_RECEIVERS, n->connection,
                 --n->connection->receiver_count);
    free(n);
}

static void on_closed(struct source_req *req, int status)
{
    (void)status;
    request_finish(req->data);
}

/* A node that stops waits only for requests, so a request stands for the receiver's last settlements. */
static void destroy_and_delay_stop(struct native_receiver *n)
{
    struct request *r = request_create(&n->connection->base, &n->connection->requests, slice_none(), 0);
    struct source_req *req = request_state(r, sizeof(*req));
    req->data = r;
    destroy(n, req, on_closed);
}

/* Closes the receiver and reports the reason to the client. */
static void on_ended(void *data, int error, const char *message)
{
    struct native_receiver *n = data;
    const struct connection *c = &n->connection->base;
    bool delays_stop = n->request == NULL && c->server->draining && connection_is_open(c);
    if (n->request == NULL) {
        Flotilla__Status status = status_make(error, message);
        Flotilla__Queues__Deliver frame = FLOTILLA__QUEUES__DELIVER__INIT;
        frame.status = &status;
        frame.receiver = n->id;
        native_send(n->connection, FRAME_QUEUE_DELIVER, 0, 0, &frame.base, NULL, 0);
    } else if (n->receiver != NULL) {
        request_fail(n->request, error, message);
    } else {
        ((struct opening *)n->request->state)->receiver = NULL;
        request_fail_early(n->request, error, message);
    }
    if (delays_stop)
        destroy_and_delay_stop(n);
    else
        destroy(n, NULL, NULL);
}

void receivers_end_all(struct native_connection *c, int error)
{
    /* server_dismiss_clients uses this error too, because it makes a client choose another node. */
    const char *message = error == ERR_SHUTTING_DOWN && !c->base.server->draining
                              ? "this node is cut off from the majority of its cluster, or its disk is "
                                "stalled; check the cluster's health, or use another node"
                              : NULL;
    while (!list_empty(&c->receivers))
        on_ended(LIST_ITEM(list_first(&c->receivers), struct native_receiver, node), error, message);
}

/* TCP reports a lost machine only after minutes, and a frozen process never. Its receiver would meanwhile
 * stay the single active consumer. Counting checks instead of time keeps a stall of this node from closing
 * it. */
static void check_liveness(struct env_timer *timer)
{
    struct native_receiver *n = container_of(timer, struct native_receiver, liveness);
    bool is_reading = !n->connection->base.paused;
    if (is_reading && ++n->silent_checks > QUEUE_HEARTBEATS_MISSED_MAX)
        on_ended(n, ERR_TIMED_OUT, "the receiver has sent no heartbeats; open it again");
    else
        env_timer_start(env_of(n), timer, QUEUE_HEARTBEAT_MS * NS_PER_MS, check_liveness);
}

/* ---- opening ---- */

static void on_opened(void *data)
{
    struct native_receiver *n = data;
    struct request *r = n->request;
    n->request = NULL;
    env_timer_start(env_of(n), &n->liveness, QUEUE_HEARTBEAT_MS * NS_PER_MS, check_liveness);
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__Queues__ReceiveResponse response = FLOTILLA__QUEUES__RECEIVE_RESPONSE__INIT;
    response.status = &status;
    request_respond(r, &response.base);
}

static void open_receiver(struct native_receiver *n, uint64_t queue_id,
                          const Flotilla__Queues__ReceiveRequest *m)
{
    const struct receiver_options options = {
        .queue_id = queue_id,
        .is_consumer = true,
        .isolates_attempts = true,
        .is_failover = m->is_failover,
        .affinity = (enum key_affinity)m->key_affinity,
        .selector = m->filter,
        .prefetch = m->prefetch,
        .lease = LEASE_EXTENDABLE,
        .lease_ms = n->lease_ms,
        .data = n,
        .opened = on_opened,
        .deliver = on_deliver,
        .lease_lost = on_lease_lost,
        .ended = on_ended,
    };
    n->queue_id = queue_id;
    n->receiver = receiver_open(&n->connection->base.session, &options);
}

static void on_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    struct native_receiver *n = ((struct opening *)r->state)->receiver;
    const Flotilla__Queues__ReceiveRequest *m = r->message;
    r->cancel = NULL;
    if (n == NULL) {
        request_finish(r);
    } else if (status != 0) {
        destroy(n, NULL, NULL);
        request_fail(r, status, req->error->message);
    } else {
        open_receiver(n, req->queue_id, m);
    }
}

static void cancel_find(struct request *r)
{
    async_cancel(&((struct opening *)r->state)->find.async);
}

/* The receiver is registered immediately, because the request that closes it may follow in the same read. */
static void start_opening(struct request *r, const Flotilla__Queues__ReceiveRequest *m)
{
    struct native_connection *c = native_connection_of(r->connection);
    struct native_receiver *n = memory_zalloc(sizeof(*n));
    struct opening *opening = request_state(r, sizeof(*opening));
    n->connection = c;
    n->id = m->receiver;
    n->request = r;
    n->lease_ms = m->lease_ms;
    n->allowance = m->max_messages > 0 ? m->max_messages : INT64_MAX / 2;
    list_push(&c->receivers, &n->node);
    limit_report(c->base.server->env, LIMIT_NATIVE_RECEIVERS, c, ++c->receiver_count);
    opening->receiver = n;
    opening->find.data = r;
    r->cancel = cancel_find;
    queue_find(request_session(r), &opening->find, m->vhost, m->queue, ACL_READ, on_found);
}

void native_queue_receive(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Queues__ReceiveRequest *m = (const Flotilla__Queues__ReceiveRequest *)message;
    struct native_connection *c = native_connection_of(r->connection);
    if (m->prefetch == 0 || m->prefetch > PREFETCH_MAX)
        request_fail(r, ERR_INVALID_ARGUMENT, "the prefetch must be between 1 and 65535 messages");
    else if (m->key_affinity > KEY_AFFINITY_BALANCED)
        request_fail(r, ERR_INVALID_ARGUMENT,
                     "the key affinity must be 0 (none), 1 (sticky) or 2 (balanced)");
    else if (find(c, m->receiver) != NULL)
        request_fail(r, ERR_EXISTS, "this receiver id is already in use");
    else if (!limit_admits(c->base.server->env, LIMIT_NATIVE_RECEIVERS, c->receiver_count + 1))
        request_fail(r, ERR_OVERLOADED, limit_message(c->base.server->env, LIMIT_NATIVE_RECEIVERS));
    else
        start_opening(r, m);
}

/* ---- settlements ---- */

static bool settle_request_is_valid(const Flotilla__Queues__SettleRequest *m)
{
    size_t total = 0;
    for (size_t i = 0; i < m->n_settlements; i++) {
        const Flotilla__Queues__Settlement *s = m->settlements[i];
        if (s->refs == NULL || s->refs->n_partitions != s->refs->n_offsets ||
            s->refs->n_deliveries != s->refs->n_offsets || s->outcome < OUTCOME_DONE ||
            s->outcome > OUTCOME_UNSENT || s->delay_ms < -1)
            return false;
        total += s->refs->n_offsets;
    }
    return total <= QUEUE_SETTLE_MAX_MESSAGES && (unsigned)m->mode <= FLOTILLA__QUEUES__SETTLE_MODE__CLOSE;
}

/* Applies the settlements. One for a message that the receiver does not hold is reported as a lost lease. */
static void settle(struct native_receiver *n, const Flotilla__Queues__SettleRequest *m)
{
    n->silent_checks = 0;
    for (size_t i = 0; i < m->n_settlements; i++) {
        const Flotilla__Queues__Settlement *s = m->settlements[i];
        const char *error = s->error[0] != '\0' ? s->error : NULL;
        for (size_t j = 0; j < s->refs->n_offsets; j++) {
            struct message_ref ref = {s->refs->partitions[j], s->refs->deliveries[j], s->refs->offsets[j]};
            if (receiver_settle(n->receiver, ref, s->outcome, s->delay_ms, error) != 0)
                on_lease_lost(n, ref, ERR_LEASE_LOST);
            else if (s->outcome == OUTCOME_UNSENT)
                n->allowance++;
        }
    }
    update_pause(n);
}

/* The response must follow the deliveries and losses that preceded it. */
static void on_settled(struct source_req *req, int status)
{
    struct request *r = req->data;
    const Flotilla__Queues__SettleRequest *m = r->message;
    struct native_receiver *n =
        r->connection != NULL ? find(native_connection_of(r->connection), m->receiver) : NULL;
    if (n != NULL)
        push_pending(n);
    request_fail(r, status, NULL);
}

static void settle_and_wait(struct native_receiver *n, struct request *r)
{
    const Flotilla__Queues__SettleRequest *m = r->message;
    struct source_req *req = request_state(r, sizeof(*req));
    req->data = r;
    /* Cancel first, so that the settlements do not make the queue lease further messages. */
    if (m->mode == FLOTILLA__QUEUES__SETTLE_MODE__CANCEL)
        receiver_end_deliveries(n->receiver, req, on_settled);
    settle(n, m);
    if (m->mode == FLOTILLA__QUEUES__SETTLE_MODE__FLUSH)
        receiver_flush(n->receiver, req, on_settled);
    else if (m->mode == FLOTILLA__QUEUES__SETTLE_MODE__CLOSE)
        destroy(n, req, on_settled);
}

void native_queue_settle(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Queues__SettleRequest *m = (const Flotilla__Queues__SettleRequest *)message;
    struct native_receiver *n = find(native_connection_of(r->connection), m->receiver);
    if (!settle_request_is_valid(m)) {
        request_fail(r, ERR_INVALID_ARGUMENT, "a settlement is malformed, or there are too many");
    } else if (n != NULL && n->request != NULL && m->mode == FLOTILLA__QUEUES__SETTLE_MODE__CLOSE) {
        on_ended(n, ERR_CANCELED, NULL);
        request_fail(r, 0, NULL);
    } else if (n == NULL || n->request != NULL) {
        request_fail(r, ERR_NOT_FOUND, "no such receiver is open on this connection");
    } else if (m->mode == FLOTILLA__QUEUES__SETTLE_MODE__CONTINUE) {
        settle(n, m);
        request_fail(r, 0, NULL);
    } else {
        settle_and_wait(n, r);
    }
}
