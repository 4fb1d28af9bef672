/* Converts the topic settings in a Kafka request to the entries that the service layer accepts. Each function
 * returns false after it has rejected the item. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_ADMIN_CONFIG_CHANGE_H
#define FRONTEND_KAFKA_ADMIN_CONFIG_CHANGE_H

#include "node/frontend/kafka/admin/admin_call.h"

struct config_change {
    struct admin_item *item;
    struct topic_config_entry *entries; /* Allocated in the arena. */
    size_t count;
};

/* Allocates space for `capacity` entries. */
bool config_change_init(struct config_change *c, struct admin_item *item, size_t capacity);
bool config_change_add(struct config_change *c, struct kafka_string name,
                       enum topic_config_operation operation, struct kafka_string value);
/* Adds an entry that restores the default. Like Kafka, it ignores an unknown name for a topic. */
bool config_change_reset(struct config_change *c, struct kafka_string name);

#endif
