/* The label of a queue that a topic consumer has created (node/frontend/pulsar/subscriptions/topic_consumer.h). It selects
 * three rules of the engine, and cannot be changed (decision 160):
 *
 * - The loss of a consumer counts as no failure, because its client has only prefetched most of its messages.
 * - OUTCOME_UNSENT takes a delay, so a message can wait without counting as delivered.
 * - With SUBSCRIPTION_ORDERED, the queue ignores due times, because a cumulative acknowledgement needs the
 *   deliveries in offset order. */
#ifndef PROTO_QUEUE_SUBSCRIPTION_LABEL_H
#define PROTO_QUEUE_SUBSCRIPTION_LABEL_H

#include "proto/queue/settings.h"
#include <string.h>

#define SUBSCRIPTION_LABEL   LABEL_PREFIX "pulsar.subscription"
#define SUBSCRIPTION_ORDERED "ordered"
#define SUBSCRIPTION_SHARED  "shared"

static inline bool subscription_ignores_delays(const struct queue_setting *set, size_t count)
{
    const char *value = queue_setting_value(set, count, SUBSCRIPTION_LABEL);
    return value != NULL && strcmp(value, SUBSCRIPTION_ORDERED) == 0;
}

#endif
