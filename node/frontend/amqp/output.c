/* Encodes the frames that the node sends. The frames of one message are queued together, so they are never
 * interleaved with others. */
#include "node/frontend/amqp/amqp_connection.h"
#include "node/frontend/common/error_message.h"
#include <stdio.h>

/* Copying a smaller body is cheaper than another slice in the write, and does not keep its whole batch in
 * memory. */
enum { REFERENCE_MIN_BYTES = 16 * 1024 };

void amqp_send_bytes(struct amqp_connection *c, const void *data, size_t size)
{
    if (!connection_is_open(&c->base))
        return;
    memcpy(connection_reserve_output(&c->base, size), data, size);
    connection_flush_later(&c->base);
}

void amqp_send_method(struct amqp_connection *c, uint16_t channel, const struct amqp_method *m)
{
    struct bytes *frames = &c->frontend->frames;
    bytes_clear(frames);
    amqp_method_encode(frames, channel, m);
    amqp_send_bytes(c, frames->data, frames->size);
}

/* Returns the size of the longest prefix that fits into a short string and does not end within a UTF-8
 * character. Some clients fail on a text that is not UTF-8. */
static size_t short_string_size(const char *text)
{
    size_t size = strnlen(text, AMQP_SHORT_STRING_MAX);
    while (size > 0 && (text[size] & 0xC0) == 0x80)
        size--;
    return size;
}

void amqp_send_close(struct amqp_connection *c, uint16_t channel, enum amqp_reply code,
                     enum amqp_method_kind cause, const char *text)
{
    char reply[2 * AMQP_SHORT_STRING_MAX];
    snprintf(reply, sizeof(reply), "%s - %.*s", amqp_reply_name(code), AMQP_SHORT_STRING_MAX,
             error_message_or_text(ERR_UNKNOWN, text));
    amqp_send_method(c, channel,
                     &(struct amqp_method){.kind = channel == 0 ? AMQP_CONNECTION_CLOSE : AMQP_CHANNEL_CLOSE,
                                           .code = (uint16_t)code,
                                           .text = {reply, short_string_size(reply)},
                                           .class_id = amqp_method_info(cause)->class_id,
                                           .method_id = amqp_method_info(cause)->method_id});
}

static void send_body_frame(struct connection *base, uint16_t channel, struct slice part, bool is_referenced)
{
    amqp_frame_store_head(connection_reserve_output(base, AMQP_FRAME_HEAD_SIZE), AMQP_FRAME_BODY, channel,
                          part.size);
    if (is_referenced) {
        connection_queue_output(base, slice_ref(part));
        *connection_reserve_output(base, 1) = AMQP_FRAME_END;
    } else {
        unsigned char *out = connection_reserve_output(base, part.size + 1);
        memcpy(out, part.data, part.size);
        out[part.size] = AMQP_FRAME_END;
    }
}

void amqp_send_content(struct amqp_connection *c, uint16_t channel, const struct amqp_method *m,
                       const struct bytes *header, struct slice body)
{
    if (!connection_is_open(&c->base))
        return;
    size_t part_max = c->frame_max - AMQP_FRAME_OVERHEAD;
    bool is_referenced = body.owner != NULL && body.size >= REFERENCE_MIN_BYTES;
    amqp_send_method(c, channel, m);
    amqp_send_bytes(c, header->data, header->size);
    for (size_t at = 0; at < body.size; at += part_max) {
        size_t size = body.size - at < part_max ? body.size - at : part_max;
        send_body_frame(&c->base, channel, (struct slice){body.owner, body.data + at, size}, is_referenced);
    }
    amqp_connection_update_flow(c);
}

void amqp_send_record(struct amqp_connection *c, uint16_t channel, const struct amqp_method *m,
                      const struct record *record, struct buf *owner, uint32_t prior_deliveries,
                      uint32_t failures)
{
    struct amqp_frontend *f = c->frontend;
    const struct amqp_export_options options = {channel, c->frame_max, prior_deliveries, failures};
    bytes_clear(&f->header);
    amqp_export_header(&f->header, record, &options, &f->table);
    amqp_send_content(c, channel, m, &f->header,
                      (struct slice){owner, (unsigned char *)(uintptr_t)record->value, record->value_size});
}
