/* The order and the responses of Kafka requests (common/request.h). A request's payload is its frame without
 * the length. Its handler must end it with kafka_respond, kafka_respond_with_records, kafka_finish_silently
 * or kafka_refuse. */
#ifndef FRONTEND_KAFKA_KAFKA_REQUEST_H
#define FRONTEND_KAFKA_KAFKA_REQUEST_H

#include "node/frontend/common/request.h"
#include "node/frontend/kafka/kafka_connection.h"
#include "node/frontend/kafka/kafka_frontend.h"
#include "proto/kafka/codec.h"
#include "proto/kafka/errors.h"

/* ---- for handlers ---- */

static inline int16_t kafka_request_key(const struct request *r)
{
    return (int16_t)r->type;
}

/* A zero-terminated copy in the arena; NULL when that is full, or the text has a zero byte in it. */
const char *kafka_request_text(struct request *r, struct kafka_string text);

/* `response` is a struct kafka_<api>_response. */
void kafka_respond(struct request *r, const void *response);
/* The same for a response with records, of which only the sizes are filled in: their bytes are `pieces`, all
 * in the order of the wire, whose references are taken over. */
void kafka_respond_with_records(struct request *r, const void *response, struct slice *pieces,
                                unsigned count);
/* No answer: acks=0. */
void kafka_finish_silently(struct request *r);
/* The protocol has no answer for this: logs the reason and closes the connection. */
void kafka_refuse(struct request *r, const char *reason);
/* The answer did not fit the arena's bound. */
void kafka_refuse_too_large(struct request *r);
/* A list of all topics has no place to say that some may be missing: the client is to ask another node. */
void kafka_refuse_all_topics(struct request *r);

/* ---- for the connection ---- */

/* Takes over the frame, and queues the request as the connection's last. */
void kafka_request_create(struct kafka_connection *c, struct slice frame);
bool kafka_request_is_produce(const struct request *r); /* begun or not */
void kafka_request_begin(struct request *r);
/* Sends the answer and ends the request. */
void kafka_request_send(struct request *r);
void kafka_request_end_waits(struct kafka_connection *c);
void kafka_request_detach_all(struct kafka_connection *c);

#endif
