#include "node/frontend/nats/jetstream/consumers/delivery.h"
#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/frontend/nats/jetstream/streams/message.h"
#include "proto/util/minmax.h"
#include <stdio.h>

void js_delivery_configure(struct js_delivery *delivery, const struct queue_meta *q)
{
    delivery->needs_acks = js_consumer_needs_acks(q);
    delivery->headers_only = js_consumer_has_headers_only(q);
    delivery->ack_wait_ms = q->settings.lease_ms;
    strcpy(delivery->stream, q->settings.topic);
    strcpy(delivery->ack.target, q->name);
    delivery->ack.target[strlen(delivery->stream)] = '.';
}

/* Adds the size of the omitted body to the headers, with which `buffer` ends. */
static void add_body_size(struct subject_message *m, size_t size, struct bytes *buffer)
{
    size_t start = (size_t)(m->data - buffer->data);
    char line[48];
    snprintf(line, sizeof line, "Nats-Msg-Size: %zu\r\n\r\n", size);
    buffer->size = start + (m->headers_size >= 2 ? m->headers_size - 2 : 0);
    if (buffer->size == start)
        bytes_append(buffer, JS_VERSION_LINE, strlen(JS_VERSION_LINE));
    bytes_append(buffer, line, strlen(line));
    m->subject = (const char *)buffer->data;
    m->data = buffer->data + start;
    m->size = m->headers_size = buffer->size - start;
}

struct subject_message js_delivery_message(struct js_delivery *delivery, const struct lease_receive *receive,
                                           uint32_t index, const struct delivery *d, struct bytes *buffer)
{
    struct js_ack_subject *ack = &delivery->ack;
    if (index == 0)
        ack->pending = receive->undelivered;
    ack->pending -= d->ref.delivery == 1 && ack->pending > 0;
    ack->consumer_sequence = receive->delivered - (receive->count - index - 1);
    ack->time_ns = (uint64_t)max_i64(record_time_us(&d->record), 0) * 1000;
    ack->ref = (struct lease_ref){receive->queue_id, d->ref};
    js_ack_subject_format(ack, delivery->reply);

    struct record record = d->record;
    if (delivery->headers_only)
        record.value_size = 0;
    struct subject_message message = js_message_from_record(&record, delivery->stream, buffer);
    message.reply = delivery->reply;
    if (delivery->headers_only)
        add_body_size(&message, d->record.value_size, buffer);
    return message;
}

void js_delivery_sent(const struct js_delivery *delivery, const struct session *session)
{
    const struct lease_ref ref = delivery->ack.ref;
    const struct queue_meta *q =
        delivery->needs_acks && ref.message.delivery > 1 ? view_queue(session, ref.queue_id) : NULL;
    const int64_t delay_ms = q != NULL ? js_consumer_backoff_ms(q, ref.message.delivery) : 0;
    /* An unchanged lease ends together with those of its batch, which keeps their order. */
    if (delay_ms != 0 && delay_ms != delivery->ack_wait_ms)
        lease_settle(session,
                     &(struct lease_settlement){ref, OUTCOME_EXTEND, delay_ms, .completes_delivery = true},
                     NULL, NULL);
}
