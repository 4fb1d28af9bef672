/* Handles basic.consume of a stream, and delivers to that consumer. */
#include "node/frontend/amqp/source.h"
#include "proto/amqp/arguments.h"

enum { FILTER_BYTES_MAX = 16 * 1024 };

/* ---- deliveries ---- */

/* RabbitMQ may also deliver messages that do not match. Applications must drop those, so none relies on them.
 */
static bool is_wanted(const struct amqp_source *source, const struct record *record)
{
    if (source->stream_filter.size == 0)
        return true;
    const struct record_header *h = message_header(record, "x-stream-filter-value");
    if (h == NULL || h->value == NULL)
        return source->wants_unfiltered;
    struct reader r = amqp_iterate(
        (struct amqp_text){(const char *)source->stream_filter.data, source->stream_filter.size});
    for (struct amqp_value value; amqp_array_next(&r, &value);)
        if (amqp_text_equals(value.bytes, (struct amqp_text){(const char *)h->value, h->value_size}))
            return true;
    return false;
}

static bool on_delivery(void *data, const struct record *record, struct buf *owner)
{
    struct amqp_source *source = data;
    const struct amqp_channel *ch = source->channel;
    struct amqp_connection *c = ch->connection;
    struct amqp_frontend *f = c->frontend;
    if (!is_wanted(source, record))
        return false;
    struct amqp_method m = {.kind = AMQP_BASIC_DELIVER,
                            .consumer_tag = amqp_tag_text(&source->tag),
                            .delivery_tag =
                                amqp_source_record(source, (struct message_ref){0, 1, record->offset}, true)};
    amqp_export_route(record, source->queue, &m.exchange, &m.routing_key);
    bytes_clear(&f->header);
    amqp_export_stream_header(&f->header, record,
                              &(struct amqp_export_options){.channel = ch->number, .frame_max = c->frame_max},
                              &f->table);
    amqp_send_content(c, ch->number, &m, &f->header,
                      (struct slice){owner, (unsigned char *)(uintptr_t)record->value, record->value_size});
    return true;
}

/* ---- arguments ---- */

/* Fails the call, and returns false. */
static bool reject(struct amqp_call *call, const char *name, const char *reason)
{
    amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "invalid arg '%s' for queue '%s' in vhost '%s': %s", name,
                   call->queue, call->vhost, reason);
    return false;
}

bool amqp_stream_check_arguments(struct amqp_call *call, bool is_stream)
{
    static const struct {
        const char *name;
        bool is_for_streams;
    } arguments[] = {
        {"x-stream-offset", true}, {"x-stream-filter", true}, {"x-stream-match-unfiltered", true},
        {"x-priority", false},     {"x-filter", false},       {"x-key-affinity", false},
        {"x-failover", false}};
    struct amqp_value value;
    for (size_t i = 0; i < sizeof(arguments) / sizeof(arguments[0]); i++)
        if (arguments[i].is_for_streams != is_stream &&
            amqp_table_find(call->method.arguments, arguments[i].name, &value))
            return reject(call, arguments[i].name,
                          is_stream ? "it does not apply to a stream" : "it applies only to a stream");
    return true;
}

/* Returns false if the value of x-stream-offset is invalid. */
static bool parse_start(struct amqp_value value, struct stream_reader_options *o)
{
    if (value.type == AMQP_TIMESTAMP) {
        uint64_t time_s = load_be64(value.bytes.data);
        o->start = STREAM_START_TIME;
        o->start_at = time_s < INT64_MAX / 1000 ? (int64_t)time_s * 1000 : INT64_MAX;
        return true;
    }
    o->start = STREAM_START_OFFSET;
    if (value.type != AMQP_STRING)
        return amqp_value_integer(value, &o->start_at) && o->start_at >= 0;
    if (amqp_text_is(value.bytes, "first"))
        return true;
    o->start = amqp_text_is(value.bytes, "last")   ? STREAM_START_LAST
               : amqp_text_is(value.bytes, "next") ? STREAM_START_NEXT
                                                   : STREAM_START_AGE;
    return o->start != STREAM_START_AGE ||
           (amqp_parse_interval(value.bytes, &o->start_at) && o->start_at > 0);
}

static bool is_filter(struct amqp_value value)
{
    if (value.type != AMQP_ARRAY)
        return value.type == AMQP_STRING;
    struct reader r = amqp_iterate(value.bytes);
    for (struct amqp_value item; amqp_array_next(&r, &item);)
        if (item.type != AMQP_STRING)
            return false;
    return value.bytes.size > 0;
}

/* Returns false if it has failed the call. The texts are RabbitMQ's. */
static bool check_mode(struct amqp_call *call)
{
    if (call->channel->stream_prefetch == 0)
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED,
                       "consumer prefetch count is not set for stream queue '%s' in vhost '%s'", call->queue,
                       call->vhost);
    else if (call->method.no_ack)
        amqp_call_fail(call, AMQP_NOT_IMPLEMENTED,
                       "automatic acknowledgement not supported by stream queue '%s' in vhost '%s'",
                       call->queue, call->vhost);
    else if (call->channel->has_global_prefetch)
        amqp_call_fail(call, AMQP_NOT_IMPLEMENTED, "queue '%s' in vhost '%s' does not support global qos",
                       call->queue, call->vhost);
    else if (call->method.exclusive)
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED,
                       "stream queue '%s' in vhost '%s' cannot have an exclusive consumer", call->queue,
                       call->vhost);
    else
        return true;
    return false;
}

void amqp_stream_consume(struct amqp_call *call, const struct amqp_consumer_tag *tag,
                         struct stream_reader_options options)
{
    struct amqp_text arguments = call->method.arguments;
    struct amqp_value start, filter, unfiltered;
    char name[sizeof(tag->data) + 1] = "";
    if (!check_mode(call))
        return;
    if (amqp_table_find(arguments, "x-stream-offset", &start) && !parse_start(start, &options)) {
        reject(call, "x-stream-offset",
               "expected first, last, next, an offset, a timestamp or an interval such as 1h");
        return;
    }
    bool has_filter = amqp_table_find(arguments, "x-stream-filter", &filter);
    if (has_filter && (!is_filter(filter) || filter.bytes.size > FILTER_BYTES_MAX)) {
        reject(call, "x-stream-filter", "expected one or more strings, of at most 16 KiB together");
        return;
    }
    options.name = memcpy(name, tag->data, tag->size);
    options.prefetch = call->channel->stream_prefetch;
    options.filter_bytes = has_filter ? filter.bytes.size : 0;
    options.deliver = on_delivery;
    struct amqp_source *source = amqp_source_open_stream(call, &options);
    if (source == NULL)
        return;
    source->tag = *tag;
    source->wants_unfiltered = amqp_table_find(arguments, "x-stream-match-unfiltered", &unfiltered) &&
                               amqp_value_is_true(unfiltered);
    if (has_filter && filter.type == AMQP_ARRAY)
        bytes_append(&source->stream_filter, filter.bytes.data, filter.bytes.size);
    else if (has_filter)
        amqp_put_value(&source->stream_filter, filter);
}
