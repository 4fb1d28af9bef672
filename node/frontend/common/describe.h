/* Describes a consumer for RabbitMQ's management API; see client_entry.describe. */
#ifndef FRONTEND_COMMON_DESCRIBE_H
#define FRONTEND_COMMON_DESCRIBE_H

#include "node/session/session.h"
#include <jansson.h>

struct consumer_facts {
    const char *tag, *queue;
    uint64_t queue_id;
    bool acknowledges, is_exclusive, is_failover, has_delivered;
    uint32_t prefetch;
    int64_t timeout_ms; /* If not positive, the queue's setting applies. */
};

/* Returns a new object. */
json_t *describe_consumer(const struct session *session, const struct consumer_facts *facts);

#endif
