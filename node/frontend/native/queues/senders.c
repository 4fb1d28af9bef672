/* Translates QUEUE_SEND into calls of a publisher; see senders.h. */
#include "node/frontend/native/queues/senders.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/error_message.h"
#include "node/frontend/native/queues/message_list.h"
#include "node/service/queue_router/reply.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/error.h"
#include "proto/queue/wire_limits.h"
#include <stdio.h>
#include <stdlib.h>

enum { SENDER_BYTES = 2048 }; /* With its publisher. */

struct sender {
    struct native_connection *connection;
    struct list node;
    uint64_t id;
    struct fair_hold memory;
    struct publisher *publisher;
    struct reply_address *address; /* NULL until a message wants a reply. */
    struct list waiting;           /* Requests that the publisher has not received yet. */
    struct list started;           /* Requests that await results, in the publisher's order. */
};

/* The state of one request. */
struct send {
    struct list node;
    struct request *request;
    uint32_t count;
    uint32_t completed;
    Flotilla__Queues__SendResult **results; /* NULL until the first record needs an entry. */
    size_t result_count;
};

static struct send *first_send(const struct list *sends)
{
    return LIST_ITEM(list_first(sends), struct send, node);
}

/* Unlinks the send, and returns its request for the response. */
static struct request *take_request(struct sender *s, struct send *send)
{
    list_remove(&send->node);
    s->connection->pending_sends--;
    return send->request;
}

/* ---- results ---- */

/* A client that sends to a queue does not know of the default exchange, so it gets the error for a queue. */
static int explain(const struct send *send, const struct publish_result *result, char *text, size_t size)
{
    const Flotilla__Queues__SendRequest *m = send->request->message;
    const struct publication *returned = result->returned;
    if (result->status == 0) {
        text[0] = '\0';
        return 0;
    }
    if (result->status != ERR_NO_ROUTE || returned->exchange[0] != '\0') {
        snprintf(text, size, "%s", error_message_or_text(result->status, result->message));
        return result->status;
    }
    snprintf(text, size, "there is no queue '%s' in virtual host '%s'", returned->routing_key, m->vhost);
    return ERR_UNKNOWN_QUEUE;
}

/* Adds a result for the next record, or extends the previous entry if it is the same.
 */
static void add_result(struct send *send, const struct publish_result *result)
{
    struct request *r = send->request;
    char text[2 * QUEUE_NAME_MAX + 128];
    int error = explain(send, result, text, sizeof(text));
    Flotilla__Queues__SendResult *last =
        send->result_count > 0 ? send->results[send->result_count - 1] : NULL;
    if (last != NULL && last->first + last->count == send->completed && last->error == error &&
        last->is_duplicate == result->is_duplicate && strcmp(last->message, text) == 0) {
        last->count++;
        return;
    }
    if (send->results == NULL)
        send->results = memory_alloc(send->count * sizeof(send->results[0]));
    size_t text_size = strlen(text) + 1;
    Flotilla__Queues__SendResult *entry = memory_alloc(sizeof(*entry) + text_size);
    request_hold(r, sizeof(*entry) + text_size);
    flotilla__queues__send_result__init(entry);
    entry->first = send->completed;
    entry->count = 1;
    entry->error = error;
    entry->message = memcpy(entry + 1, text, text_size);
    entry->is_duplicate = result->is_duplicate;
    send->results[send->result_count++] = entry;
}

static void respond(struct sender *s, struct send *send, int error)
{
    Flotilla__Status status = status_make(error, NULL);
    Flotilla__Queues__SendResponse response = FLOTILLA__QUEUES__SEND_RESPONSE__INIT;
    response.status = &status;
    response.results = send->results;
    response.n_results = send->result_count;
    request_respond(take_request(s, send), &response.base);
    for (size_t i = 0; i < response.n_results; i++)
        free(response.results[i]);
    free(response.results);
}

static void on_completed(void *data, const struct publish_result *result)
{
    struct sender *s = data;
    struct send *send = first_send(&s->started);
    if (result->status != 0 || result->is_duplicate)
        add_result(send, result);
    if (++send->completed == send->count)
        respond(s, send, 0);
}

/* ---- publishing ---- */

/* Replies are not stored, so a client that does not read them loses them. */
static void on_reply(void *data, const struct record *reply)
{
    struct sender *s = data;
    Flotilla__Queues__Reply push = FLOTILLA__QUEUES__REPLY__INIT;
    if (connection_output_full(&s->connection->base))
        return;
    struct slice payload = message_encode_one(reply);
    push.sender = s->id;
    native_send(s->connection, FRAME_QUEUE_REPLY, 0, 0, &push.base, &payload, 1);
}

static void publish_with_reply_address(struct sender *s, struct publication *publication)
{
    struct record *record = &publication->record;
    if (s->address == NULL)
        s->address = reply_address_open(&s->connection->base.session, on_reply, s);
    const char *address = reply_address_name(s->address);
    struct record_header *headers = memory_alloc((record->header_count + 1) * sizeof(*headers));
    headers[0] = (struct record_header){HEADER_REPLY_TO, strlen(HEADER_REPLY_TO),
                                        (const unsigned char *)address, strlen(address)};
    for (size_t i = 0; i < record->header_count; i++)
        headers[i + 1] = record->headers[i];
    record->headers = headers;
    record->header_count++;
    publisher_send(s->publisher, publication);
    free(headers);
}

static void publish(struct sender *s, const Flotilla__Queues__Route *route, const struct record *record)
{
    struct publication publication = {
        .exchange = route->exchange,
        .routing_key = route->routing_key,
        .record = *record,
        .delay_ms = route->delay_ms,
        .has_delay = route->has_delay,
        .is_mandatory = route->is_mandatory,
    };
    if (route->wants_reply)
        publish_with_reply_address(s, &publication);
    else
        publisher_send(s->publisher, &publication);
}

/* Passes the request's records, which check_batch has accepted, to the publisher. */
static void start(struct sender *s, struct send *send)
{
    const struct request *r = send->request;
    const Flotilla__Queues__SendRequest *m = r->message;
    struct batch_reader reader;
    struct record record;
    list_remove(&send->node);
    list_push(&s->started, &send->node);
    int rv = batch_reader_init(&reader, r->payload.data, r->payload.size, 0);
    ASSERT(rv == 0);
    for (size_t i = 0; i < m->n_routes; i++) {
        for (uint32_t j = 0; j < m->routes[i]->count; j++) {
            rv = batch_reader_next(&reader, &record);
            ASSERT(rv == 1);
            publish(s, m->routes[i], &record);
        }
    }
    batch_reader_close(&reader);
    slice_unref(&send->request->payload);
}

static void start_waiting(void *data)
{
    struct sender *s = data;
    while (!list_empty(&s->waiting) && publisher_may_send(s->publisher))
        start(s, first_send(&s->waiting));
    if (!list_empty(&s->waiting))
        connection_keep_alive(&s->connection->base);
}

/* ---- senders ---- */

static struct sender *find(const struct native_connection *c, uint64_t id)
{
    LIST_FOR_EACH (node, &c->senders) {
        struct sender *s = LIST_ITEM(node, struct sender, node);
        if (s->id == id)
            return s;
    }
    return NULL;
}

static struct sender *open_sender(struct native_connection *c, const Flotilla__Queues__SendRequest *m,
                                  struct fair_hold memory)
{
    struct sender *s = memory_zalloc(sizeof(*s));
    const struct publisher_options options = {
        .vhost = m->vhost,
        .timeout_ms = m->timeout_ms,
        .data = s,
        .completed = on_completed,
        .writable = start_waiting,
    };
    s->connection = c;
    s->memory = memory;
    s->id = m->sender;
    s->publisher = publisher_create(&c->base.session, &options);
    list_init(&s->waiting);
    list_init(&s->started);
    list_push(&c->senders, &s->node);
    limit_report(c->base.server->env, LIMIT_NATIVE_SENDERS, c, ++c->sender_count);
    return s;
}

static void close_sender(struct sender *s)
{
    publisher_destroy(s->publisher);
    if (s->address != NULL)
        reply_address_close(s->address);
    while (!list_empty(&s->started))
        respond(s, first_send(&s->started), ERR_CANCELED);
    while (!list_empty(&s->waiting))
        respond(s, first_send(&s->waiting), ERR_CANCELED);
    list_remove(&s->node);
    limit_report(s->connection->base.server->env, LIMIT_NATIVE_SENDERS, s->connection,
                 --s->connection->sender_count);
    fair_hold_close(&s->memory);
    free(s);
}

void senders_close_all(struct native_connection *c)
{
    while (!list_empty(&c->senders))
        close_sender(LIST_ITEM(list_first(&c->senders), struct sender, node));
}

/* ---- requests ---- */

/* Returns the number of records that the routes cover, or 0 if a route is invalid. */
static uint64_t count_routed(const Flotilla__Queues__SendRequest *m)
{
    uint64_t count = 0;
    for (size_t i = 0; i < m->n_routes; i++) {
        const Flotilla__Queues__Route *route = m->routes[i];
        if (route->count == 0 || route->delay_ms < 0 || strlen(route->exchange) > QUEUE_NAME_MAX ||
            strlen(route->routing_key) > QUEUE_NAME_MAX)
            return 0;
        count += route->count;
    }
    return count;
}

/* Returns 0 if the payload is a valid, uncompressed batch of `count` records. */
static int check_batch(struct slice payload, uint64_t count, struct error *error)
{
    struct batch_header header;
    struct batch_timestamps timestamps;
    if (payload.size > QUEUE_SEND_MAX_BYTES || count > QUEUE_SEND_MAX_MESSAGES)
        return error_set(error, ERR_TOO_LARGE, "a request may have at most %d messages and %d bytes",
                         QUEUE_SEND_MAX_MESSAGES, QUEUE_SEND_MAX_BYTES);
    int rv = batch_validate(payload.data, payload.size, &header, error);
    if (rv != 0)
        return rv;
    if (batch_codec_of(&header) != BATCH_NONE || (uint64_t)header.record_count != count)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "the batch must be uncompressed, with a valid route for each record");
    return batch_validate_records(&header, payload.data + BATCH_HEADER_SIZE, payload.size - BATCH_HEADER_SIZE,
                                  &timestamps, error);
}

static void add_send(struct sender *s, struct request *r, uint32_t count)
{
    struct send *send = request_state(r, sizeof(*send));
    send->request = r;
    send->count = count;
    list_push(&s->waiting, &send->node);
    s->connection->pending_sends++;
    start_waiting(s);
}

void native_queue_send(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Queues__SendRequest *m = (const Flotilla__Queues__SendRequest *)message;
    struct native_connection *c = native_connection_of(r->connection);
    struct sender *s = find(c, m->sender);
    struct error error;
    if (m->close) {
        if (s != NULL)
            close_sender(s);
        request_fail(r, 0, NULL);
        return;
    }
    struct fair_hold memory = {0};
    uint64_t count = count_routed(m);
    int rv = check_batch(r->payload, count, &error);
    if (rv != 0)
        request_fail(r, rv, error_describe(&error));
    else if (batch_count_headers(r->payload.data, r->payload.size) > QUEUE_SEND_MAX_HEADERS)
        request_fail(r, ERR_TOO_LARGE, "the messages of one request have too many headers");
    else if (strlen(m->vhost) > QUEUE_NAME_MAX)
        request_fail(r, ERR_UNKNOWN_VHOST, NULL);
    else if (s == NULL && !limit_admits(c->base.server->env, LIMIT_NATIVE_SENDERS, c->sender_count + 1))
        request_fail(r, ERR_OVERLOADED, limit_message(c->base.server->env, LIMIT_NATIVE_SENDERS));
    else if (s == NULL && !session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, SENDER_BYTES, &memory))
        request_fail(r, ERR_OVERLOADED, session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
    else
        add_send(s != NULL ? s : open_sender(c, m, memory), r, (uint32_t)count);
}
