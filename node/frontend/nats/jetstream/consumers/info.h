/* The requests for existing consumers: CONSUMER.INFO, NAMES, LIST and DELETE. */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_INFO_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_INFO_H

#include "node/frontend/nats/jetstream/requests/request.h"

/* Replaces the request's state, and ends it with the description of this consumer. `is_new` is true if the
 * request has created it. */
void js_consumer_respond_with_info(struct js_request *r, uint64_t queue_id, bool is_new);

#endif
