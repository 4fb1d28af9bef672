/* The types of resource that have settings in Kafka 4.3, as DescribeConfigs numbers them. */
#ifndef PROTO_KAFKA_CONFIG_RESOURCES_H
#define PROTO_KAFKA_CONFIG_RESOURCES_H

/* X(NAME, number, the --entity-type of kafka-configs) */
#define CONFIG_RESOURCES(X)                                                                                  \
    X(TOPIC, 2, "topics")                                                                                    \
    X(BROKER, 4, "brokers")                                                                                  \
    X(BROKER_LOGGER, 8, "broker-loggers")                                                                    \
    X(CLIENT_METRICS, 16, "client-metrics")                                                                  \
    X(GROUP, 32, "groups")

enum config_resource {
#define X(name, number, entity) CONFIG_RESOURCE_##name = number,
    CONFIG_RESOURCES(X)
#undef X
};

#endif
