/* The flow control and life cycle of subscriptions; see subscription.h. */
#include "node/frontend/native/subscription.h"
#include "node/env/limit_usage.h"
#include "node/frontend/native/dispatch.h"
#include "node/service/data/cursor.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/lost_records.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { SUBSCRIPTION_BYTES = sizeof(struct session) + 1536 }; /* With its cursor. */

struct native_subscription {
    struct native_connection *connection;
    struct fair_hold memory;
    struct list node;         /* Link in the connection's subscriptions, until this one is closed. */
    struct list waiting_node; /* Link in the connection's push_waiting queue; otherwise unlinked. */
    uint64_t id;
    struct cursor *cursor;
    struct request *request;   /* The SUBSCRIBE request, until the cursor has opened. */
    size_t reserved_bytes;     /* Part of the connection's window that the current read has reserved. */
    struct read_ticket ticket; /* Not idle while `reserved_bytes` is above 0. */
    int64_t pushed_offset;     /* The next_offset that was last sent to the client. */
    int64_t credit_bytes;      /* Remaining credit. It is negative after a batch that exceeded it. */
};

static struct native_subscription *find(const struct native_connection *c, uint64_t id)
{
    LIST_FOR_EACH (node, &c->subscriptions) {
        struct native_subscription *s = LIST_ITEM(node, struct native_subscription, node);
        if (s->id == id)
            return s;
    }
    return NULL;
}

/* ---- flow control ---- */

static size_t window(const struct native_connection *c)
{
    const struct server *server = c->base.server;
    size_t bytes = connection_is_full(&c->base) ? min_size(server_fair_share(server), PUSH_SMALL_WINDOW_BYTES)
                                                : PUSH_WINDOW_BYTES;
    return min_size(bytes, session_fetch_limit(&c->base.session));
}

static bool may_push(const struct native_connection *c)
{
    return native_is_open(c) && !quota_gate_is_blocked(&c->fetch_gate) &&
           c->base.unsent_bytes + c->push_reserved < window(c);
}

static bool has_work(const struct native_subscription *s)
{
    return s->credit_bytes > 0 && s->reserved_bytes == 0 && cursor_is_readable(s->cursor);
}

static void on_ticket(struct read_ticket *ticket, bool is_granted);

static void start_read(struct native_subscription *s)
{
    s->reserved_bytes = min_size((size_t)s->credit_bytes, min_size(window(s->connection), PUSH_MAX_BYTES));
    s->connection->push_reserved += s->reserved_bytes;
    if (read_queue_acquire(&s->connection->base, &s->ticket, on_ticket))
        cursor_read(s->cursor, s->reserved_bytes);
}

static void release_window(struct native_subscription *s)
{
    s->connection->push_reserved -= s->reserved_bytes;
    s->reserved_bytes = 0;
    read_queue_release(s->connection->base.server, &s->ticket);
}

static void read_or_enqueue(struct native_subscription *s)
{
    struct native_connection *c = s->connection;
    if (!has_work(s) || connection_is_leaving(&c->base))
        return;
    if (may_push(c) && list_empty(&c->push_waiting))
        start_read(s);
    else if (list_empty(&s->waiting_node))
        list_push(&c->push_waiting, &s->waiting_node);
}

void subscription_resume(struct native_connection *c)
{
    while (!list_empty(&c->push_waiting) && may_push(c)) {
        struct native_subscription *s =
            LIST_ITEM(list_first(&c->push_waiting), struct native_subscription, waiting_node);
        list_remove(&s->waiting_node);
        if (has_work(s))
            start_read(s);
    }
}

static void on_ticket(struct read_ticket *ticket, bool is_granted)
{
    struct native_subscription *s = container_of(ticket, struct native_subscription, ticket);
    if (is_granted && native_is_open(s->connection) && cursor_is_readable(s->cursor)) {
        cursor_read(s->cursor, s->reserved_bytes);
        return;
    }
    release_window(s);
    read_or_enqueue(s);
    subscription_resume(s->connection);
}

static void add_credit(struct native_subscription *s, uint64_t bytes)
{
    if (bytes > INT64_MAX || __builtin_add_overflow(s->credit_bytes, (int64_t)bytes, &s->credit_bytes))
        s->credit_bytes = INT64_MAX;
    read_or_enqueue(s);
}

/* ---- ending ---- */

/* A subscription whose cursor is still opening is freed after the response to its SUBSCRIBE. */
static void close_subscription(struct native_subscription *s)
{
    if (!list_empty(&s->node)) {
        list_remove(&s->node);
        list_remove(&s->waiting_node);
        release_window(s);
        limit_report(s->connection->base.server->env, LIMIT_NATIVE_SUBSCRIPTIONS, s->connection,
                     --s->connection->subscription_count);
    }
    if (s->request == NULL) {
        cursor_close(s->cursor);
        fair_hold_close(&s->memory);
        free(s);
    }
}

static void send_push(struct native_subscription *s, Flotilla__Status *status, struct slice *chunks,
                      unsigned count)
{
    const struct cursor_position *position = cursor_position(s->cursor);
    Flotilla__Push push = FLOTILLA__PUSH__INIT;
    push.status = status;
    push.subscription = s->id;
    push.high_watermark = position->readable_end;
    push.log_start_offset = position->log_start_offset;
    push.next_offset = s->pushed_offset = position->next_offset;
    native_send(s->connection, FRAME_PUSH, 0, 0, &push.base, chunks, count);
}

static void end_subscription(struct native_subscription *s, int error)
{
    const char *message = error == ERR_CORRUPT ? LOST_RECORDS_MESSAGE : NULL;
    Flotilla__Status status = status_routed(error, message, &cursor_position(s->cursor)->route);
    struct request *r = s->request;
    s->request = NULL;
    if (r == NULL)
        send_push(s, &status, NULL, 0);
    close_subscription(s);
    if (r != NULL)
        request_fail_status(r, &status);
}

void subscription_close_all(struct native_connection *c)
{
    while (!list_empty(&c->subscriptions))
        close_subscription(LIST_ITEM(list_first(&c->subscriptions), struct native_subscription, node));
}

void subscription_end_all(struct native_connection *c, int error)
{
    while (!list_empty(&c->subscriptions))
        end_subscription(LIST_ITEM(list_first(&c->subscriptions), struct native_subscription, node), error);
}

/* ---- callbacks of the cursor ---- */

static void on_opened(void *data, int error)
{
    struct native_subscription *s = data;
    struct request *r = s->request;
    const struct cursor_position *position = cursor_position(s->cursor);
    Flotilla__Status status = status_routed(error, NULL, &position->route);
    Flotilla__SubscribeResponse response = FLOTILLA__SUBSCRIBE_RESPONSE__INIT;
    response.status = &status;
    response.high_watermark = position->readable_end;
    response.log_start_offset = position->log_start_offset;
    struct bytes skips = {0};
    if (error == 0 || error == ERR_OFFSET_OUT_OF_RANGE)
        OFFSET_SET_FOR_EACH (run, position->skips, 0, INT64_MAX)
            bytes_append(&skips, (int64_t[]){run.first, run.end}, 2 * sizeof(int64_t));
    response.skips = (void *)skips.data;
    response.n_skips = skips.size / sizeof(int64_t);
    native_frontend(r->server)->failed[FRAME_SUBSCRIBE] += error != 0;
    s->request = NULL;
    if (error != 0 || list_empty(&s->node))
        close_subscription(s);
    else
        read_or_enqueue(s);
    request_respond(r, &response.base);
    bytes_close(&skips);
}

static void on_readable(void *data)
{
    read_or_enqueue(data);
}

static void on_read(void *data, const struct cursor_records *records)
{
    struct native_subscription *s = data;
    struct native_connection *c = s->connection;
    release_window(s);
    quota_gate_block(&c->fetch_gate, records->throttle_ms);
    if (records->chunk_count > 0 || cursor_position(s->cursor)->next_offset > s->pushed_offset) {
        Flotilla__Status status = status_make(0, NULL);
        s->credit_bytes -= (int64_t)records->size_bytes;
        native_frontend(c->base.server)->pushed_bytes += records->size_bytes;
        send_push(s, &status, records->chunks, records->chunk_count);
    }
    read_or_enqueue(s); /* The readable end may have advanced during the read. */
    subscription_resume(c);
}

static void on_failed(void *data, int error)
{
    struct native_subscription *s = data;
    struct native_connection *c = s->connection;
    end_subscription(s, error);
    subscription_resume(c);
}

static size_t limit_read(void *data, size_t wanted_bytes)
{
    const struct native_subscription *s = data;
    return min_size(window(s->connection), wanted_bytes);
}

/* ---- requests ---- */

static void cancel_subscribe(struct request *r)
{
    struct native_subscription *s = *(struct native_subscription **)r->state;
    s->request = NULL;
    close_subscription(s);
    request_finish(r);
}

/* The subscription is registered immediately, because a CREDIT or UNSUBSCRIBE may follow in the same read. */
void native_subscribe(struct request *r, const ProtobufCMessage *message)
{
    static const struct cursor_callbacks callbacks = {on_opened, on_readable, on_read, on_failed, limit_read};
    const Flotilla__SubscribeRequest *m = (const Flotilla__SubscribeRequest *)message;
    struct native_connection *c = native_connection_of(r->connection);
    if (!request_check_topic_id(r, &m->topic_id))
        return;
    if (find(c, m->subscription) != NULL) {
        request_fail(r, ERR_EXISTS, "this subscription id is already in use");
        return;
    }
    struct fair_hold memory = {0};
    if (!limit_admits(c->base.server->env, LIMIT_NATIVE_SUBSCRIPTIONS, c->subscription_count + 1)) {
        request_fail(r, ERR_OVERLOADED, limit_message(c->base.server->env, LIMIT_NATIVE_SUBSCRIPTIONS));
        return;
    }
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, SUBSCRIPTION_BYTES, &memory)) {
        request_fail(r, ERR_OVERLOADED, session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
        return;
    }
    struct native_subscription *s = memory_zalloc(sizeof(*s));
    s->connection = c;
    s->memory = memory;
    s->id = m->subscription;
    s->request = r;
    s->pushed_offset = m->offset;
    list_init(&s->waiting_node);
    list_push(&c->subscriptions, &s->node);
    limit_report(c->base.server->env, LIMIT_NATIVE_SUBSCRIPTIONS, c, ++c->subscription_count);
    *(struct native_subscription **)request_state(r, sizeof(s)) = s;
    r->cancel = cancel_subscribe;
    s->cursor = cursor_open(&c->base.session, partition_id_of(m->topic_id.data, m->partition), m->offset,
                            !m->read_uncommitted, &callbacks, s);
    add_credit(s, m->credit_bytes);
}

/* Credit may still arrive for a subscription that has just ended, so an unknown id is not an error. */
void native_credit(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Credit *m = (const Flotilla__Credit *)message;
    struct native_subscription *s = find(native_connection_of(r->connection), m->subscription);
    if (s != NULL)
        add_credit(s, m->bytes);
    request_finish(r);
}

void native_unsubscribe(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__UnsubscribeRequest *m = (const Flotilla__UnsubscribeRequest *)message;
    struct native_connection *c = native_connection_of(r->connection);
    struct native_subscription *s = find(c, m->subscription);
    if (s == NULL) {
        request_fail(r, ERR_NOT_FOUND, "no such subscription on this connection");
        return;
    }
    close_subscription(s);
    request_fail(r, 0, NULL);
}
