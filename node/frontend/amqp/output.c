/* Encodes the frames that the node sends. The frames of one message are queued together, so they are never
 * interleaved with others. */
#include "node/frontend/amqp/amqp_connection.h"
#include "node/frontend/common/error_message.h"
#include "proto/util/utf8.h"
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

/* Truncates each long word, which is a name that the client has chosen, so that the reason after it fits. */
static void shorten_words(char *text)
{
    enum { KEPT_BYTES = 48, ELLIPSIS_BYTES = 3, CLOSING_BYTES = 2 }; /* The word may end with "':". */

    for (char *word = text; *word != '\0'; word += strspn(word, " ")) {
        size_t size = strcspn(word, " ");
        if (size > KEPT_BYTES + ELLIPSIS_BYTES + CLOSING_BYTES) {
            char *cut = word + utf8_span(word, KEPT_BYTES);
            const char *rest = word + size - CLOSING_BYTES;
            memset(cut, '.', ELLIPSIS_BYTES);
            memmove(cut + ELLIPSIS_BYTES, rest, strlen(rest) + 1);
        }
        word += strcspn(word, " ");
    }
}

void amqp_send_close(struct amqp_connection *c, uint16_t channel, enum amqp_reply code,
                     enum amqp_method_kind cause, const char *text)
{
    char reply[ERROR_MESSAGE_SIZE];
    snprintf(reply, sizeof(reply), "%s - %s", amqp_reply_name(code),
             error_message_or_text(ERR_UNKNOWN, text));
    if (strlen(reply) > AMQP_SHORT_STRING_MAX)
        shorten_words(reply);
    utf8_repair(reply); /* Some clients fail on a text that is not UTF-8. */

    size_t size = utf8_span(reply, strnlen(reply, AMQP_SHORT_STRING_MAX));
    amqp_send_method(c, channel,
                     &(struct amqp_method){.kind = channel == 0 ? AMQP_CONNECTION_CLOSE : AMQP_CHANNEL_CLOSE,
                                           .code = (uint16_t)code,
                                           .text = {reply, size},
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
                      const struct record *record, struct buf *owner, struct amqp_counts counts)
{
    struct amqp_frontend *f = c->frontend;
    const struct amqp_export_options options = {channel, c->frame_max, counts};
    bytes_clear(&f->header);
    amqp_export_header(&f->header, record, &options, &f->table);
    amqp_send_content(c, channel, m, &f->header,
                      (struct slice){owner, (unsigned char *)(uintptr_t)record->value, record->value_size});
}
