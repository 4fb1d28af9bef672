/* A consumer of a stream is the attached queue STREAM:CONSUMER. Both functions are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_CONSUMER_NAMES_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_CONSUMER_NAMES_H

#include "node/service/queues/definitions/definitions.h"

/* Returns false if the consumer's name is invalid, or the result would be too long. */
bool js_consumer_queue_name(const char *stream, const char *consumer, char name[QUEUE_NAME_MAX + 1]);
/* Returns a pointer into the queue's name, or NULL if the queue is not named like a consumer of its topic. */
const char *js_consumer_name(const struct queue_meta *q);

#endif
