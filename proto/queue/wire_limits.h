/* Limits of the native protocol's requests for queues (proto/schema/client_queues.proto), which both sides
 * need. */
#ifndef PROTO_QUEUE_WIRE_LIMITS_H
#define PROTO_QUEUE_WIRE_LIMITS_H

#include "proto/queue/message.h"

enum {
    QUEUE_SEND_MAX_MESSAGES = 4096,
    QUEUE_SEND_MAX_BYTES =
        MESSAGE_BODY_MAX + 2 * 1024 * 1024, /* The largest message fits, with its headers. */
    /* Over all records of a request. A header takes two bytes on the wire and 32 in memory. */
    QUEUE_SEND_MAX_HEADERS = 128 * 1024,
    QUEUE_SETTLE_MAX_MESSAGES = 8192,
};

/* A client sends a QUEUE_SETTLE for each open receiver at least at this interval, if necessary an empty one.
 * The node closes a receiver that has been silent for QUEUE_HEARTBEATS_MISSED_MAX whole intervals. */
enum { QUEUE_HEARTBEAT_MS = 5000, QUEUE_HEARTBEATS_MISSED_MAX = 3 };

#endif
