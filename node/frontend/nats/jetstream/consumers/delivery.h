/* Turns the results of lease_receive into a consumer's messages, for pulls and for push consumers. */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_DELIVERY_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_DELIVERY_H

#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/service/queues/definitions/definitions.h"

/* It starts out zeroed, and owns nothing. */
struct js_delivery {
    bool needs_acks, headers_only; /* These fields are read-only. */
    int64_t ack_wait_ms;
    struct js_ack_subject ack; /* Of the last message. */

    char stream[QUEUE_NAME_MAX + 1]; /* This field and the following ones are private. */
    char reply[JS_ACK_SUBJECT_SIZE];
};

/* Call it before each lease_receive. `q` must be named like a consumer. */
void js_delivery_configure(struct js_delivery *delivery, const struct queue_meta *q);
/* Call it from `deliver`, with the number of the result's earlier messages as `index`. The message points
 * into `delivery` and `buffer`. */
struct subject_message js_delivery_message(struct js_delivery *delivery, const struct lease_receive *receive,
                                           uint32_t index, const struct delivery *d, struct bytes *buffer);
/* Applies `backoff` to the last message, after it has been sent. */
void js_delivery_sent(const struct js_delivery *delivery, const struct session *session);

#endif
