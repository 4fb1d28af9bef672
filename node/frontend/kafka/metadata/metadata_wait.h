/* Delays a request until the metadata of this node is good enough for it. */
#ifndef FRONTEND_KAFKA_METADATA_METADATA_WAIT_H
#define FRONTEND_KAFKA_METADATA_METADATA_WAIT_H

#include "node/frontend/kafka/connection/kafka_request.h"

enum kafka_metadata_need {
    /* The request changes definitions, and must see all that have completed (service/name_gate.h). */
    METADATA_CURRENT,
    /* The request describes the cluster, and needs view_is_loaded. Its response cannot express "not known
     * yet": a client takes an empty list of brokers or topics as a fact, and librdkafka then drops every
     * broker. */
    METADATA_LOADED,
    /* The request works without a majority of the metadata log. It has a retriable error for each partition
     * or group that it names. */
    METADATA_ANY,
};

/* Calls `handler` once the need is met, possibly before it returns. If that takes more than a few seconds,
 * closes the connection instead, so that the client tries another node. */
void kafka_await_metadata(struct request *r, enum kafka_metadata_need need,
                          void (*handler)(struct request *r));

#endif
