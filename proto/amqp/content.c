/* Encodes and decodes content headers (section 4.2.6.1 of the specification); see content.h. */
#include "proto/amqp/content.h"
#include "proto/amqp/method.h"

enum {
    FIXED_SIZE = 14,   /* The class, the weight, the body's size and the flags. */
    UNKNOWN_FLAGS = 3, /* A fifteenth property, and the flag that announces further flags. */
};

enum amqp_type amqp_property_type(enum amqp_property property)
{
    switch (property) {
    case AMQP_HEADERS:
        return AMQP_TABLE;
    case AMQP_DELIVERY_MODE:
    case AMQP_PRIORITY:
        return AMQP_UINT8;
    case AMQP_SENT_AT:
        return AMQP_TIMESTAMP;
    default:
        return AMQP_STRING;
    }
}

static uint16_t flag_of(enum amqp_property property)
{
    return (uint16_t)(0x8000u >> property);
}

static size_t read_size(struct reader *r, enum amqp_type type)
{
    return type == AMQP_STRING  ? reader_u8(r)
           : type == AMQP_TABLE ? reader_u32(r)
           : type == AMQP_UINT8 ? 1
                                : 8;
}

bool amqp_content_decode(struct amqp_text payload, struct amqp_content *content)
{
    struct reader r;
    reader_init(&r, payload.data, payload.size);
    uint16_t class_id = reader_u16(&r);
    (void)reader_u16(&r); /* The weight is unused. */
    *content = (struct amqp_content){.body_size = reader_u64(&r)};
    uint16_t flags = reader_u16(&r);
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++)
        if (flags & flag_of(p))
            content->properties[p] = amqp_read_text(&r, read_size(&r, amqp_property_type(p)));
    return !r.failed && reader_left(&r) == 0 && class_id == AMQP_CLASS_BASIC && !(flags & UNKNOWN_FLAGS) &&
           amqp_table_is_valid(content->properties[AMQP_HEADERS]);
}

void amqp_content_encode(struct bytes *out, uint16_t channel, const struct amqp_content *content)
{
    size_t start = amqp_frame_begin(out, AMQP_FRAME_HEADER, channel);
    uint16_t flags = 0;
    bytes_put_u32(out, (uint32_t)AMQP_CLASS_BASIC << 16);
    bytes_put_u64(out, content->body_size);
    size_t flags_at = out->size;
    bytes_put_u16(out, 0);
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++) {
        struct amqp_text value = content->properties[p];
        if (value.data == NULL)
            continue;
        flags |= flag_of(p);
        if (amqp_property_type(p) == AMQP_STRING)
            amqp_put_short_string(out, value);
        else if (amqp_property_type(p) == AMQP_TABLE)
            amqp_put_long_string(out, value);
        else
            bytes_append(out, value.data, value.size);
    }
    store_be16(out->data + flags_at, flags);
    amqp_frame_end(out, start);
}

size_t amqp_content_frame_size(const struct amqp_content *content)
{
    size_t size = AMQP_FRAME_OVERHEAD + FIXED_SIZE;
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++) {
        enum amqp_type type = amqp_property_type(p);
        if (content->properties[p].data != NULL)
            size += content->properties[p].size + (type == AMQP_STRING ? 1 : type == AMQP_TABLE ? 4 : 0);
    }
    return size;
}
