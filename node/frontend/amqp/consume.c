/* Handles basic.qos, basic.consume and basic.cancel, and delivers to consumers. */
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/amqp/source.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>

/* ---- basic.qos ---- */

static struct prefetch_pool *pool_of(struct amqp_channel *ch)
{
    if (ch->pool == NULL)
        ch->pool = prefetch_pool_create(ch->connection->base.server->service);
    return ch->pool;
}

void amqp_handle_qos(struct amqp_call *call)
{
    const struct amqp_method *m = &call->method;
    struct amqp_channel *ch = call->channel;
    if (m->prefetch_size != 0) {
        amqp_call_fail(call, AMQP_NOT_IMPLEMENTED, "prefetch_size!=0 (%" PRIu32 ")", m->prefetch_size);
        return;
    }
    if (m->global)
        ch->has_global_prefetch = m->prefetch_count != 0;
    else
        ch->stream_prefetch = m->prefetch_count;
    if (m->global || (ch->connection->quirks & AMQP_QOS_IS_GLOBAL))
        prefetch_pool_set_limit(pool_of(ch), m->prefetch_count);
    else
        ch->prefetch = m->prefetch_count;
    amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_BASIC_QOS_OK});
}

/* ---- the receiver's callbacks ---- */

static void on_opened(void *data)
{
    struct amqp_source *source = data;
    source->state = AMQP_SOURCE_READY;
    amqp_call_respond(
        source->channel->call,
        &(struct amqp_method){.kind = AMQP_BASIC_CONSUME_OK, .consumer_tag = amqp_tag_text(&source->tag)});
}

static void on_delivery(void *data, const struct delivery *d)
{
    struct amqp_source *source = data;
    struct amqp_channel *ch = source->channel;
    struct amqp_method m = {.kind = AMQP_BASIC_DELIVER,
                            .consumer_tag = amqp_tag_text(&source->tag),
                            .delivery_tag = amqp_source_record(source, d->ref, !source->no_ack),
                            .redelivered = d->ref.delivery > 1};
    amqp_export_route(&d->record, source->queue, &m.exchange, &m.routing_key);
    amqp_send_record(ch->connection, ch->number, &m, &d->record, d->owner, amqp_source_counts(source, d));
}

static void on_ended(void *data, int status, const char *message)
{
    struct amqp_source *source = data;
    struct amqp_channel *ch = source->channel;
    if (source->state == AMQP_SOURCE_RETIRED) {
        amqp_source_check_end(source, status, message);
        return;
    }
    if (source->state == AMQP_SOURCE_BUSY)
        amqp_call_fail_with(ch->call, status, message);
    else if (status != ERR_UNKNOWN_QUEUE || !(ch->connection->accepts_cancel || source->expects_deletion))
        amqp_channel_fail(ch, amqp_reply_of(status), AMQP_BASIC_CONSUME, "%s", message);
    else if (ch->connection->accepts_cancel)
        amqp_channel_send(ch, &(struct amqp_method){.kind = AMQP_BASIC_CANCEL,
                                                    .consumer_tag = amqp_tag_text(&source->tag),
                                                    .no_wait = true});
    amqp_source_retire(source);
}

/* ---- basic.consume ---- */

struct consuming {
    struct amqp_consumer_tag tag;
    int64_t priority, timeout_ms;
    char filter[QUEUE_SETTING_VALUE_MAX + 1];
    enum key_affinity affinity;
    bool is_failover;
};

static struct amqp_source *find_consumer(struct amqp_channel *ch, struct amqp_text tag)
{
    LIST_FOR_EACH (node, &ch->sources) {
        struct amqp_source *source = LIST_ITEM(node, struct amqp_source, node);
        if (source->is_consumer && source->state == AMQP_SOURCE_READY &&
            amqp_text_equals(amqp_tag_text(&source->tag), tag))
            return source;
    }
    return NULL;
}

/* The next two functions return false if they have failed the call. */

static bool choose_tag(struct amqp_call *call, struct amqp_consumer_tag *tag)
{
    struct amqp_text given = call->method.consumer_tag;
    if (given.size == 0) {
        uint64_t random = env_random(call->request->server->env);
        tag->size = (size_t)snprintf(tag->data, sizeof(tag->data), "amq.ctag-%016" PRIx64, random);
        return true;
    }
    if (find_consumer(call->channel, given) != NULL || amqp_reply_consumer_has_tag(call->channel, given)) {
        amqp_call_fail(call, AMQP_NOT_ALLOWED, "attempt to reuse consumer tag '%.*s'", (int)given.size,
                       given.data);
        return false;
    }
    memcpy(tag->data, given.data, given.size);
    tag->size = given.size;
    return true;
}

static bool read_integer(struct amqp_call *call, const char *name, int64_t min, int64_t max, int64_t *number)
{
    struct amqp_value value;
    if (!amqp_table_find(call->method.arguments, name, &value) ||
        (amqp_value_integer(value, number) && *number >= min && *number <= max))
        return true;
    amqp_call_fail(call, AMQP_PRECONDITION_FAILED,
                   "invalid arg '%s' for queue '%s' in vhost '%s': expected an integer from %" PRId64
                   " to %" PRId64,
                   name, call->queue, call->vhost, min, max);
    return false;
}

static bool reject_argument(struct amqp_call *call, const char *name, const char *expected)
{
    amqp_call_fail(call, AMQP_PRECONDITION_FAILED,
                   "invalid arg '%s' for queue '%s' in vhost '%s': expected %s", name, call->queue,
                   call->vhost, expected);
    return false;
}

/* Reads the arguments that decide which messages the consumer gets. */
static bool read_dispatch(struct amqp_call *call, struct consuming *consuming)
{
    struct amqp_value value;
    if (amqp_table_find(call->method.arguments, "x-filter", &value)) {
        if (value.type != AMQP_STRING || value.bytes.size >= sizeof(consuming->filter) ||
            memchr(value.bytes.data, 0, value.bytes.size) != NULL)
            return reject_argument(call, "x-filter", "a text of at most 1024 bytes");
        memcpy(consuming->filter, value.bytes.data, value.bytes.size);
    }
    if (amqp_table_find(call->method.arguments, "x-key-affinity", &value)) {
        bool is_sticky = value.type == AMQP_STRING && amqp_text_is(value.bytes, "sticky");
        if (!is_sticky && (value.type != AMQP_STRING || !amqp_text_is(value.bytes, "balanced")))
            return reject_argument(call, "x-key-affinity", "sticky or balanced");
        consuming->affinity = is_sticky ? KEY_AFFINITY_STICKY : KEY_AFFINITY_BALANCED;
    }
    if (amqp_table_find(call->method.arguments, "x-failover", &value)) {
        if (value.type != AMQP_BOOLEAN)
            return reject_argument(call, "x-failover", "a boolean");
        consuming->is_failover = amqp_value_is_true(value);
    }
    return true;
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
    const struct consuming *consuming = call->state;
    const struct amqp_method *m = &call->method;
    bool is_stream = queue_is_stream(amqp_call_session(call), req->queue_id);
    if (!amqp_stream_check_arguments(call, is_stream))
        return;
    if (is_stream) {
        amqp_stream_consume(
            call, &consuming->tag,
            (struct stream_reader_options){req->queue_id, .opened = on_opened, .ended = on_ended});
        return;
    }
    struct receiver_options options = {.queue_id = req->queue_id,
                                       .is_consumer = true,
                                       .is_exclusive = m->exclusive,
                                       .is_failover = consuming->is_failover,
                                       .affinity = consuming->affinity,
                                       .selector = consuming->filter,
                                       .priority = (int32_t)consuming->priority,
                                       .prefetch = call->channel->prefetch,
                                       .pool = m->no_ack ? NULL : pool_of(call->channel),
                                       .settles_on_delivery = m->no_ack,
                                       .lease_ms = consuming->timeout_ms,
                                       .opened = on_opened,
                                       .deliver = on_delivery,
                                       .ended = on_ended};
    struct amqp_source *source = amqp_source_open(call, &options);
    if (source == NULL)
        return;
    source->tag = consuming->tag; /* on_opened or on_ended ends the call. */
    receiver_set_name(source->receiver, source->tag.data, source->tag.size);
}

static bool admit_no_local(struct amqp_call *call)
{
    struct amqp_connection *c = call->channel->connection;
    if (!call->method.no_local || (c->quirks & AMQP_ALWAYS_SETS_NO_LOCAL))
        return true;
    if (c->has_published) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, AMQP_NO_LOCAL_CONFLICT);
        return false;
    }
    c->uses_no_local = true;
    return true;
}

void amqp_handle_consume(struct amqp_call *call)
{
    struct consuming *consuming = amqp_call_state(call, sizeof(*consuming), NULL);
    if (!amqp_call_name_queue(call) || !choose_tag(call, &consuming->tag) ||
        !read_integer(call, "x-priority", INT32_MIN, INT32_MAX, &consuming->priority) ||
        !read_integer(call, "x-consumer-timeout", 1, AMQP_DURATION_MAX_MS, &consuming->timeout_ms) ||
        !read_dispatch(call, consuming) || !admit_no_local(call))
        return;
    if (strcmp(call->queue, AMQP_REPLY_QUEUE) == 0)
        amqp_reply_consumer_open(call, &consuming->tag);
    else
        queue_find(amqp_call_session(call), amqp_call_definition(call), call->vhost, call->queue, ACL_READ,
                   on_queue_found);
}

/* ---- basic.cancel ---- */

static void respond_canceled(struct amqp_call *call)
{
    amqp_call_respond(
        call, &(struct amqp_method){.kind = AMQP_BASIC_CANCEL_OK, .consumer_tag = call->method.consumer_tag});
}

/* An unknown tag is not an error, because the node may have canceled the consumer at the same time. */
void amqp_handle_cancel(struct amqp_call *call)
{
    struct amqp_channel *ch = call->channel;
    struct amqp_source *source = find_consumer(ch, call->method.consumer_tag);
    if (amqp_reply_consumer_has_tag(ch, call->method.consumer_tag))
        amqp_reply_consumer_close(ch);
    if (source != NULL && source->receiver != NULL)
        receiver_end_deliveries(source->receiver, amqp_channel_wait(ch, NULL), amqp_channel_on_wait);
    if (source != NULL)
        amqp_source_retire(source);
    amqp_call_continue(call, respond_canceled);
}
