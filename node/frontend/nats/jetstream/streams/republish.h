/* Sends the messages of a stream with `republish` to their subscribers. It runs on the stream's leader, which
 * needs no NATS listener. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_REPUBLISH_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_REPUBLISH_H

#include "proto/queue/stream_record.h"

/* A republish_fn, whose `data` is the service. */
bool js_republish(void *data, const struct stored_message *stored);

#endif
