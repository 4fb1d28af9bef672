/* The codes with which Kafka's configuration APIs describe settings. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_ADMIN_CONFIG_VIEW_H
#define FRONTEND_KAFKA_ADMIN_CONFIG_VIEW_H

#include "node/service/metadata_view.h"
#include "proto/kafka/config_resources.h"

/* The values of these enums are defined by Kafka's wire protocol. */
enum config_source {
    CONFIG_SOURCE_TOPIC = 1,
    CONFIG_SOURCE_DYNAMIC_BROKER = 2,
    CONFIG_SOURCE_CLUSTER = 3,
    CONFIG_SOURCE_BROKER = 4,
    CONFIG_SOURCE_DEFAULT = 5,
    CONFIG_SOURCE_GROUP = 8
};
enum config_type {
    CONFIG_TYPE_BOOLEAN = 1,
    CONFIG_TYPE_STRING = 2,
    CONFIG_TYPE_INT = 3,
    CONFIG_TYPE_LONG = 5,
    CONFIG_TYPE_DOUBLE = 6,
    CONFIG_TYPE_LIST = 7
};

enum config_type config_view_type(const struct topic_config_key *key);

#endif
