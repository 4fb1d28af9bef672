/* The arguments of each method, and the encoder and the decoder that interpret them; see method.h. */
#include "proto/amqp/method.h"
#include "proto/error.h"

enum wire_type {
    WIRE_END,
    WIRE_BIT,
    WIRE_U8,
    WIRE_U16,
    WIRE_U32,
    WIRE_U64,
    WIRE_SHORT,
    WIRE_LONG,
    WIRE_TABLE
};

struct argument {
    enum wire_type type;
    uint16_t offset; /* In struct amqp_method. */
};

enum { ARGUMENTS_MAX = 9 };

/* The generic selection fails to compile if the member's type does not match the wire type. */
#define ARGUMENT(wire, c_type, member)                                                                       \
    {                                                                                                        \
        wire, _Generic(((struct amqp_method *)0)->member, c_type : offsetof(struct amqp_method, member))     \
    }
#define BIT(member)   ARGUMENT(WIRE_BIT, bool, member)
#define U8(member)    ARGUMENT(WIRE_U8, uint8_t, member)
#define U16(member)   ARGUMENT(WIRE_U16, uint16_t, member)
#define U32(member)   ARGUMENT(WIRE_U32, uint32_t, member)
#define U64(member)   ARGUMENT(WIRE_U64, uint64_t, member)
#define SHORT(member) ARGUMENT(WIRE_SHORT, struct amqp_text, member)
#define LONG(member)  ARGUMENT(WIRE_LONG, struct amqp_text, member)
#define TABLE(member) ARGUMENT(WIRE_TABLE, struct amqp_text, member)
#define TICKET        U16(unused.number)
#define CLOSE         U16(code), SHORT(text), U16(class_id), U16(method_id)

/* Consecutive bits share a byte, starting with its lowest bit. No method has more than eight. */
static const struct argument arguments[AMQP_METHOD_KINDS][ARGUMENTS_MAX + 1] = {
    [AMQP_CONNECTION_START] = {U8(version_major), U8(version_minor), TABLE(properties), LONG(mechanism),
                               LONG(locale)},
    [AMQP_CONNECTION_START_OK] = {TABLE(properties), SHORT(mechanism), LONG(secret), SHORT(locale)},
    [AMQP_CONNECTION_TUNE] = {U16(channel_max), U32(frame_max), U16(heartbeat_s)},
    [AMQP_CONNECTION_TUNE_OK] = {U16(channel_max), U32(frame_max), U16(heartbeat_s)},
    [AMQP_CONNECTION_OPEN] = {SHORT(vhost), SHORT(unused.text), BIT(unused.flag)},
    [AMQP_CONNECTION_OPEN_OK] = {SHORT(unused.text)},
    [AMQP_CONNECTION_CLOSE] = {CLOSE},
    [AMQP_CONNECTION_BLOCKED] = {SHORT(text)},
    [AMQP_CONNECTION_UPDATE_SECRET] = {LONG(secret), SHORT(text)},
    [AMQP_CHANNEL_OPEN] = {SHORT(unused.text)},
    [AMQP_CHANNEL_OPEN_OK] = {LONG(unused.text)},
    [AMQP_CHANNEL_FLOW] = {BIT(active)},
    [AMQP_CHANNEL_FLOW_OK] = {BIT(active)},
    [AMQP_CHANNEL_CLOSE] = {CLOSE},
    [AMQP_EXCHANGE_DECLARE] = {TICKET, SHORT(exchange), SHORT(type), BIT(passive), BIT(durable),
                               BIT(auto_delete), BIT(internal), BIT(no_wait), TABLE(arguments)},
    [AMQP_EXCHANGE_DELETE] = {TICKET, SHORT(exchange), BIT(if_unused), BIT(no_wait)},
    [AMQP_EXCHANGE_BIND] = {TICKET, SHORT(destination), SHORT(exchange), SHORT(routing_key), BIT(no_wait),
                            TABLE(arguments)},
    [AMQP_EXCHANGE_UNBIND] = {TICKET, SHORT(destination), SHORT(exchange), SHORT(routing_key), BIT(no_wait),
                              TABLE(arguments)},
    [AMQP_QUEUE_DECLARE] = {TICKET, SHORT(queue), BIT(passive), BIT(durable), BIT(exclusive),
                            BIT(auto_delete), BIT(no_wait), TABLE(arguments)},
    [AMQP_QUEUE_DECLARE_OK] = {SHORT(queue), U32(message_count), U32(consumer_count)},
    [AMQP_QUEUE_BIND] = {TICKET, SHORT(queue), SHORT(exchange), SHORT(routing_key), BIT(no_wait),
                         TABLE(arguments)},
    [AMQP_QUEUE_PURGE] = {TICKET, SHORT(queue), BIT(no_wait)},
    [AMQP_QUEUE_PURGE_OK] = {U32(message_count)},
    [AMQP_QUEUE_DELETE] = {TICKET, SHORT(queue), BIT(if_unused), BIT(if_empty), BIT(no_wait)},
    [AMQP_QUEUE_DELETE_OK] = {U32(message_count)},
    [AMQP_QUEUE_UNBIND] = {TICKET, SHORT(queue), SHORT(exchange), SHORT(routing_key), TABLE(arguments)},
    [AMQP_BASIC_QOS] = {U32(prefetch_size), U16(prefetch_count), BIT(global)},
    [AMQP_BASIC_CONSUME] = {TICKET, SHORT(queue), SHORT(consumer_tag), BIT(no_local), BIT(no_ack),
                            BIT(exclusive), BIT(no_wait), TABLE(arguments)},
    [AMQP_BASIC_CONSUME_OK] = {SHORT(consumer_tag)},
    [AMQP_BASIC_CANCEL] = {SHORT(consumer_tag), BIT(no_wait)},
    [AMQP_BASIC_CANCEL_OK] = {SHORT(consumer_tag)},
    [AMQP_BASIC_PUBLISH] = {TICKET, SHORT(exchange), SHORT(routing_key), BIT(mandatory), BIT(immediate)},
    [AMQP_BASIC_RETURN] = {U16(code), SHORT(text), SHORT(exchange), SHORT(routing_key)},
    [AMQP_BASIC_DELIVER] = {SHORT(consumer_tag), U64(delivery_tag), BIT(redelivered), SHORT(exchange),
                            SHORT(routing_key)},
    [AMQP_BASIC_GET] = {TICKET, SHORT(queue), BIT(no_ack)},
    [AMQP_BASIC_GET_OK] = {U64(delivery_tag), BIT(redelivered), SHORT(exchange), SHORT(routing_key),
                           U32(message_count)},
    [AMQP_BASIC_GET_EMPTY] = {SHORT(unused.text)},
    [AMQP_BASIC_ACK] = {U64(delivery_tag), BIT(multiple)},
    [AMQP_BASIC_REJECT] = {U64(delivery_tag), BIT(requeue)},
    [AMQP_BASIC_RECOVER_ASYNC] = {BIT(requeue)},
    [AMQP_BASIC_RECOVER] = {BIT(requeue)},
    [AMQP_BASIC_NACK] = {U64(delivery_tag), BIT(multiple), BIT(requeue)},
    [AMQP_CONFIRM_SELECT] = {BIT(no_wait)},
};

const struct amqp_method_info *amqp_method_info(enum amqp_method_kind kind)
{
    static const struct amqp_method_info infos[AMQP_METHOD_KINDS] = {{0, 0, "none"},
#define X(name, class_id, method_id, text) {class_id, method_id, text},
                                                                     AMQP_METHOD_TABLE(X)
#undef X
    };
    return &infos[kind];
}

static enum amqp_method_kind kind_of(uint32_t ids)
{
    switch (ids) {
#define X(name, class_id, method_id, text)                                                                   \
    case class_id << 16 | method_id:                                                                         \
        return AMQP_##name;
        AMQP_METHOD_TABLE(X)
#undef X
    default:
        return AMQP_NO_METHOD;
    }
}

static void read_argument(struct reader *r, enum wire_type type, void *field)
{
    if (type == WIRE_U8)
        *(uint8_t *)field = reader_u8(r);
    else if (type == WIRE_U16)
        *(uint16_t *)field = reader_u16(r);
    else if (type == WIRE_U32)
        *(uint32_t *)field = reader_u32(r);
    else if (type == WIRE_U64)
        *(uint64_t *)field = reader_u64(r);
    else
        *(struct amqp_text *)field = amqp_read_text(r, type == WIRE_SHORT ? reader_u8(r) : reader_u32(r));
    if (type == WIRE_TABLE && !amqp_table_is_valid(*(struct amqp_text *)field))
        r->failed = true;
}

int amqp_method_decode(struct amqp_text payload, struct amqp_method *method)
{
    struct reader r;
    reader_init(&r, payload.data, payload.size);
    *method = (struct amqp_method){.kind = kind_of(reader_u32(&r))};
    if (method->kind == AMQP_NO_METHOD)
        return r.failed ? ERR_PROTOCOL : ERR_UNSUPPORTED;
    unsigned bits = 0, bit_index = 0;
    for (const struct argument *a = arguments[method->kind]; a->type != WIRE_END; a++) {
        void *field = (char *)method + a->offset;
        if (a->type == WIRE_BIT) {
            if (bit_index == 0)
                bits = reader_u8(&r);
            *(bool *)field = bits >> bit_index++ & 1;
        } else {
            bit_index = 0;
            read_argument(&r, a->type, field);
        }
    }
    return r.failed || reader_left(&r) > 0 ? ERR_PROTOCOL : 0;
}

static struct amqp_text truncated(struct amqp_text text)
{
    return (struct amqp_text){text.data,
                              text.size < AMQP_SHORT_STRING_MAX ? text.size : AMQP_SHORT_STRING_MAX};
}

static void put_argument(struct bytes *out, enum wire_type type, const void *field)
{
    if (type == WIRE_U8)
        bytes_put_u8(out, *(const uint8_t *)field);
    else if (type == WIRE_U16)
        bytes_put_u16(out, *(const uint16_t *)field);
    else if (type == WIRE_U32)
        bytes_put_u32(out, *(const uint32_t *)field);
    else if (type == WIRE_U64)
        bytes_put_u64(out, *(const uint64_t *)field);
    else if (type == WIRE_SHORT)
        amqp_put_short_string(out, truncated(*(const struct amqp_text *)field));
    else
        amqp_put_long_string(out, *(const struct amqp_text *)field);
}

void amqp_method_encode(struct bytes *out, uint16_t channel, const struct amqp_method *method)
{
    const struct amqp_method_info *info = amqp_method_info(method->kind);
    size_t start = amqp_frame_begin(out, AMQP_FRAME_METHOD, channel);
    unsigned bit_index = 0;
    bytes_put_u32(out, (uint32_t)info->class_id << 16 | info->method_id);
    for (const struct argument *a = arguments[method->kind]; a->type != WIRE_END; a++) {
        const void *field = (const char *)method + a->offset;
        if (a->type == WIRE_BIT) {
            if (bit_index == 0)
                bytes_put_u8(out, 0);
            out->data[out->size - 1] |= (unsigned char)(*(const bool *)field << bit_index++);
        } else {
            bit_index = 0;
            put_argument(out, a->type, field);
        }
    }
    amqp_frame_end(out, start);
}
