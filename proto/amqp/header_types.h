/* Reads HEADER_TYPES, whose format message.h describes, for the codecs of all protocols with typed headers.
 */
#ifndef PROTO_AMQP_HEADER_TYPES_H
#define PROTO_AMQP_HEADER_TYPES_H

#include "proto/amqp/frame.h"
#include "proto/queue/message.h"

/* Returns one letter for each header that is not reserved. `data` is NULL if HEADER_TYPES is missing or has
 * the wrong length. A client has then changed the headers and kept it. */
struct amqp_text amqp_header_types(const struct record *record);

#endif
