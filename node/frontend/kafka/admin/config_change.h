/* The settings that a request gives a topic, as the cluster takes them. Internal to this room. */
#ifndef FRONTEND_KAFKA_ADMIN_CONFIG_CHANGE_H
#define FRONTEND_KAFKA_ADMIN_CONFIG_CHANGE_H

#include "node/frontend/kafka/admin/admin_call.h"

struct config_change {
    struct admin_item *item;
    struct topic_config_entry *entries; /* in the arena */
    size_t count;
};

/* Room for `capacity` of them. False, like the others: the item has been refused. */
bool config_change_init(struct config_change *c, struct admin_item *item, size_t capacity);
bool config_change_add(struct config_change *c, struct kafka_string name,
                       enum topic_config_operation operation, struct kafka_string value);
/* Restores the default. Like Kafka, ignores an unknown name. */
bool config_change_reset(struct config_change *c, struct kafka_string name);

#endif
