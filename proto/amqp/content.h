/* The content header, which follows a method that carries a message, and precedes the message's body frames.
 */
#ifndef PROTO_AMQP_CONTENT_H
#define PROTO_AMQP_CONTENT_H

#include "proto/amqp/table.h"

/* The properties of the class `basic`, in wire order. */
enum amqp_property {
    AMQP_CONTENT_TYPE,
    AMQP_CONTENT_ENCODING,
    AMQP_HEADERS,
    AMQP_DELIVERY_MODE,
    AMQP_PRIORITY,
    AMQP_CORRELATION_ID,
    AMQP_REPLY_TO,
    AMQP_EXPIRATION,
    AMQP_MESSAGE_ID,
    AMQP_SENT_AT, /* The property `timestamp`. */
    AMQP_MESSAGE_TYPE,
    AMQP_USER_ID,
    AMQP_APP_ID,
    AMQP_CLUSTER_ID,
    AMQP_PROPERTIES
};

/* Returns AMQP_UINT8, AMQP_TIMESTAMP, AMQP_TABLE, or AMQP_STRING for a short string. */
enum amqp_type amqp_property_type(enum amqp_property property);

struct amqp_content {
    uint64_t body_size;
    /* The wire form of each property, without a length. `data` is NULL if the property is absent. */
    struct amqp_text properties[AMQP_PROPERTIES];
};

/* Decodes the payload of a header frame, and validates its table. The result points into the payload. Returns
 * false if it is malformed. */
bool amqp_content_decode(struct amqp_text payload, struct amqp_content *content);
/* Appends a header frame. Each property must have a size that its type allows. */
void amqp_content_encode(struct bytes *out, uint16_t channel, const struct amqp_content *content);
/* Returns the number of bytes that amqp_content_encode would append. */
size_t amqp_content_frame_size(const struct amqp_content *content);

#endif
