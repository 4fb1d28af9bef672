/* Delays requests that describe the cluster until this node has loaded its metadata
 * (view_is_loaded). Their responses cannot express "not known yet": a client takes an empty list of
 * brokers or topics as a fact, and librdkafka then drops every broker that it knows. */
#ifndef FRONTEND_KAFKA_METADATA_WAIT_H
#define FRONTEND_KAFKA_METADATA_WAIT_H

#include "node/frontend/kafka/kafka_request.h"

/* Calls `handler` once the metadata is loaded, or immediately if the request does not need it. If loading
 * takes more than a few seconds, closes the connection instead, so that the client tries another node. */
void kafka_await_metadata(struct request *r, void (*handler)(struct request *r));

#endif
