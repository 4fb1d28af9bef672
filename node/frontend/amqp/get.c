/* Handles basic.get. A channel keeps a source for each queue that it has read recently. */
#include "node/env/limit_usage.h"
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/amqp/source.h"
#include "proto/error.h"
#include <stdlib.h>

enum {
    KEPT_SOURCES_MAX = 16,
    /* Limit per connection. Each poll can add a message of any size to the output, whether or not the client
       reads. */
    POLLS_MAX = 8,
};

/* The message waits here from its delivery until the poll reports how many others remain. */
struct getting {
    struct amqp_connection *connection;
    struct list node; /* In the connection's `waiting_gets`, until the poll starts. */
    struct amqp_source *source;
    uint64_t remaining;
    struct error *end; /* Why the receiver has ended, or NULL. */

    bool has_message;
    struct message_ref ref;
    struct bytes exchange, routing_key, header;
    struct slice body;
};

static void close_getting(void *state)
{
    struct getting *g = state;
    free(g->end);
    g->connection->polling_gets -= list_empty(&g->node);
    list_remove(&g->node);
    bytes_close(&g->exchange);
    bytes_close(&g->routing_key);
    bytes_close(&g->header);
    slice_unref(&g->body);
}

/* ---- the receiver's callbacks ---- */

static void on_opened(void *data)
{
    (void)data; /* The poll waits for it. */
}

static void on_delivery(void *data, const struct delivery *d)
{
    const struct amqp_source *source = data;
    const struct amqp_channel *ch = source->channel;
    struct getting *g = ch->call->state;
    struct amqp_text exchange, routing_key;
    const struct amqp_export_options options = {ch->number, ch->connection->frame_max,
                                                amqp_source_counts(source, d)};
    g->has_message = true;
    g->ref = d->ref;
    amqp_export_route(&d->record, source->queue, &exchange, &routing_key);
    bytes_append(&g->exchange, exchange.data, exchange.size);
    bytes_append(&g->routing_key, routing_key.data, routing_key.size);
    amqp_export_header(&g->header, &d->record, &options, &ch->connection->frontend->table);
    if (d->record.value_size > 0)
        g->body = slice_of(d->owner, (unsigned char *)(uintptr_t)d->record.value, d->record.value_size);
}

static void on_ended(void *data, int status, const char *message)
{
    struct amqp_source *source = data;
    amqp_source_check_end(source, status, message);
    if (source->state == AMQP_SOURCE_READY) {
        amqp_source_retire(source);
    } else if (source->state == AMQP_SOURCE_BUSY) {
        struct getting *g = source->channel->call->state;
        struct error error;
        error_set(&error, status, "%s", message);
        free(g->end);
        g->end = error_clone(&error);
    }
}

/* ---- the call ---- */

static struct amqp_text text_of(const struct bytes *bytes)
{
    return (struct amqp_text){(const char *)bytes->data, bytes->size};
}

static void send_message(struct amqp_call *call, const struct getting *g)
{
    const struct amqp_channel *ch = call->channel;
    const struct amqp_method m = {.kind = AMQP_BASIC_GET_OK,
                                  .delivery_tag = amqp_source_record(g->source, g->ref, !call->method.no_ack),
                                  .redelivered = g->ref.delivery > 1,
                                  .exchange = text_of(&g->exchange),
                                  .routing_key = text_of(&g->routing_key),
                                  .message_count = amqp_count(g->remaining)};
    amqp_send_content(ch->connection, ch->number, &m, &g->header, g->body);
    if (call->method.no_ack) {
        (void)receiver_settle(g->source->receiver, g->ref, OUTCOME_DONE, -1, NULL);
        g->source->has_unflushed = true;
    }
}

static void on_polled(struct amqp_channel *ch, const struct source_req *req, int status)
{
    struct amqp_call *call = ch->call;
    struct getting *g = call->state;
    g->remaining = req->remaining;
    if (g->end != NULL)
        status = g->end->code;
    g->source->state = AMQP_SOURCE_READY;
    if (g->has_message)
        send_message(call, g);
    if (status != 0)
        amqp_source_retire(g->source);

    if (g->has_message)
        amqp_call_end(call);
    else if (status != 0)
        amqp_call_fail_with(call, status, g->end != NULL ? g->end->message : NULL);
    else
        amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_BASIC_GET_EMPTY});
    amqp_gets_resume(ch->connection);
}

void amqp_gets_resume(struct amqp_connection *c)
{
    while (!list_empty(&c->waiting_gets) && c->polling_gets < POLLS_MAX && connection_is_open(&c->base) &&
           !connection_output_full(&c->base)) {
        struct getting *g = LIST_ITEM(list_first(&c->waiting_gets), struct getting, node);
        list_remove(&g->node);
        c->polling_gets++;
        receiver_poll(g->source->receiver, amqp_channel_wait(g->source->channel, on_polled), 1,
                      amqp_channel_on_wait);
    }
}

/* Returns the channel's source for the queue. If there is none, it makes space for one and returns NULL. */
static struct amqp_source *find_source(struct amqp_channel *ch, uint64_t queue_id)
{
    struct amqp_source *oldest = NULL;
    unsigned count = 0;
    LIST_FOR_EACH (node, &ch->sources) {
        struct amqp_source *source = LIST_ITEM(node, struct amqp_source, node);
        if (source->is_consumer || source->state != AMQP_SOURCE_READY)
            continue;
        if (source->queue_id == queue_id)
            return source;
        if (source->unacked_count == 0 && count++ == 0)
            oldest = source;
    }
    if (count >= KEPT_SOURCES_MAX)
        amqp_source_retire(oldest);
    return NULL;
}

static void on_queue_found(struct definition_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    if (status != 0) {
        amqp_call_fail_with(call, status, req->error->message);
        return;
    }
    if (queue_is_stream(amqp_call_session(call), req->queue_id)) {
        amqp_call_fail(call, AMQP_NOT_IMPLEMENTED,
                       "basic.get not supported by stream queue '%s' in vhost '%s'", call->queue,
                       call->vhost);
        return;
    }
    struct receiver_options options = {
        .queue_id = req->queue_id, .opened = on_opened, .deliver = on_delivery, .ended = on_ended};
    struct amqp_source *source = find_source(call->channel, req->queue_id);
    if (source == NULL && (source = amqp_source_open(call, &options)) == NULL)
        return;
    struct getting *g = amqp_call_state(call, sizeof(*g), close_getting);
    g->source = source;
    source->state = AMQP_SOURCE_BUSY;
    g->connection = call->channel->connection;
    list_push(&g->connection->waiting_gets, &g->node);
    amqp_gets_resume(g->connection);
}

void amqp_handle_get(struct amqp_call *call)
{
    const struct amqp_connection *c = call->channel->connection;
    if (!call->method.no_ack &&
        !limit_admits(c->base.server->env, LIMIT_AMQP_UNACKED, c->unacked_count - c->planned_count + 1))
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "%s",
                       limit_message(c->base.server->env, LIMIT_AMQP_UNACKED));
    else if (amqp_call_name_queue(call))
        queue_find(amqp_call_session(call), amqp_call_definition(call), call->vhost, call->queue, ACL_READ,
                   on_queue_found);
}
