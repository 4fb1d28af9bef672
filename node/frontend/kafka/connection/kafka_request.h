/* Functions that queue Kafka requests (common/request.h) and send their responses. A request's payload is its
 * frame without the length prefix. Its handler must end it with kafka_respond, kafka_respond_with_records,
 * kafka_finish_silently or kafka_reject. */
#ifndef FRONTEND_KAFKA_CONNECTION_KAFKA_REQUEST_H
#define FRONTEND_KAFKA_CONNECTION_KAFKA_REQUEST_H

#include "node/frontend/common/request.h"
#include "node/frontend/kafka/connection/kafka_connection.h"
#include "node/frontend/kafka/connection/kafka_frontend.h"
#include "proto/kafka/codec.h"
#include "proto/kafka/errors.h"

/* ---- for handlers ---- */

static inline int16_t kafka_request_key(const struct request *r)
{
    return (int16_t)r->type;
}

/* Returns a zero-terminated copy of `text` in the arena, or NULL if the arena is full or the text contains a
 * zero byte. */
const char *kafka_request_text(struct request *r, struct kafka_string text);

/* Encodes `response`, a struct kafka_<api>_response, and ends the request. */
void kafka_respond(struct request *r, const void *response);
/* Sends `response` and then closes the connection, without starting another request. Not for Produce. */
void kafka_respond_and_close(struct request *r, const void *response);
/* Ends the request with a response that contains records, without copying them. The records fields of
 * `response` hold only sizes. `chunks` holds their bytes in wire order, and this function takes ownership of
 * those references. */
void kafka_respond_with_records(struct request *r, const void *response, struct slice *chunks,
                                unsigned count);
/* Ends the request without a response, as acks=0 requires. */
void kafka_finish_silently(struct request *r);
/* Logs `reason` and closes the connection. Use it for errors that the protocol cannot report in a
 * response. */
void kafka_reject(struct request *r, const char *reason);
/* Rejects a request whose response exceeds the arena's limit. */
void kafka_reject_too_large(struct request *r);
/* Closes the connection when a client requests all topics and this node's list may be incomplete. The
 * response has no error for that case, and closing makes the client try another node. */
void kafka_reject_all_topics(struct request *r);

/* ---- for the connection ---- */

/* Appends a new request to the connection's queue. Takes ownership of the frame. */
void kafka_request_create(struct kafka_connection *c, struct slice frame);
/* Returns true for a Produce request, even before it is decoded. */
bool kafka_request_is_produce(const struct request *r);
void kafka_request_begin(struct request *r);
/* Queues the encoded response on the connection and frees the request. */
void kafka_request_send(struct request *r);
void kafka_request_end_waits(struct kafka_connection *c);
void kafka_request_detach_all(struct kafka_connection *c);

#endif
