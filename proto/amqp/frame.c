/* Encodes and decodes frames and strings; see frame.h. */
#include "proto/amqp/frame.h"
#include "proto/error.h"

enum { CHANNEL_AT = 1, SIZE_AT = 3 };

const char *amqp_reply_name(enum amqp_reply code)
{
    switch (code) {
#define X(name, number, is_hard)                                                                             \
    case number:                                                                                             \
        return #name;
        AMQP_REPLY_TABLE(X)
#undef X
    }
    return "UNKNOWN";
}

bool amqp_reply_closes_connection(enum amqp_reply code)
{
#define X(name, number, is_hard)                                                                             \
    if (code == number)                                                                                      \
        return is_hard;
    AMQP_REPLY_TABLE(X)
#undef X
    return true;
}

bool amqp_text_to_string(struct amqp_text text, char out[AMQP_SHORT_STRING_MAX + 1])
{
    out[0] = '\0';
    if (text.size == 0)
        return true;
    if (text.size > AMQP_SHORT_STRING_MAX || memchr(text.data, 0, text.size) != NULL)
        return false;
    memcpy(out, text.data, text.size);
    out[text.size] = '\0';
    return true;
}

void amqp_put_short_string(struct bytes *out, struct amqp_text text)
{
    bytes_put_u8(out, (uint8_t)text.size);
    bytes_append(out, text.data, text.size);
}

void amqp_put_long_string(struct bytes *out, struct amqp_text text)
{
    bytes_put_u32(out, (uint32_t)text.size);
    bytes_append(out, text.data, text.size);
}

int64_t amqp_frame_size(const void *data, size_t available)
{
    const unsigned char *p = data;
    if (available < AMQP_FRAME_HEAD_SIZE)
        return 0;
    if (p[0] != AMQP_FRAME_METHOD && p[0] != AMQP_FRAME_HEADER && p[0] != AMQP_FRAME_BODY &&
        p[0] != AMQP_FRAME_HEARTBEAT)
        return ERR_PROTOCOL;
    return (int64_t)load_be32(p + SIZE_AT) + AMQP_FRAME_OVERHEAD;
}

bool amqp_frame_decode(const void *data, size_t size, struct amqp_frame *frame)
{
    const unsigned char *p = data;
    frame->type = p[0];
    frame->channel = load_be16(p + CHANNEL_AT);
    frame->payload = (struct amqp_text){(const char *)p + AMQP_FRAME_HEAD_SIZE, size - AMQP_FRAME_OVERHEAD};
    return p[size - 1] == AMQP_FRAME_END;
}

void amqp_frame_store_head(unsigned char out[AMQP_FRAME_HEAD_SIZE], enum amqp_frame_type type,
                           uint16_t channel, size_t payload_size)
{
    out[0] = (unsigned char)type;
    store_be16(out + CHANNEL_AT, channel);
    store_be32(out + SIZE_AT, (uint32_t)payload_size);
}

size_t amqp_frame_begin(struct bytes *out, enum amqp_frame_type type, uint16_t channel)
{
    size_t start = out->size;
    amqp_frame_store_head(bytes_extend(out, AMQP_FRAME_HEAD_SIZE), type, channel, 0);
    return start;
}

void amqp_frame_end(struct bytes *out, size_t start)
{
    store_be32(out->data + start + SIZE_AT, (uint32_t)(out->size - start - AMQP_FRAME_HEAD_SIZE));
    bytes_put_u8(out, AMQP_FRAME_END);
}
