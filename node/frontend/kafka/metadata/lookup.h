/* Looks up the topics and nodes of Kafka requests in the metadata view. */
#ifndef FRONTEND_KAFKA_METADATA_LOOKUP_H
#define FRONTEND_KAFKA_METADATA_LOOKUP_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/service/addresses.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"

/* These check the client's right to `operation` and look up the topic. They return KAFKA_ERR_NONE or
 * TOPIC_AUTHORIZATION_FAILED, which is also the result once the connection has closed. `*topic` is NULL if
 * the topic is denied or missing, or the name is invalid. */
int16_t kafka_topic_by_name(const struct request *r, enum acl_operation operation, struct kafka_string name,
                            const struct topic_meta **topic);
int16_t kafka_topic_by_id(const struct request *r, enum acl_operation operation, struct kafka_uuid id,
                          const struct topic_meta **topic);
struct kafka_uuid kafka_topic_uuid(const struct topic_meta *topic);

/* Returns the Kafka error for a topic or partition that is missing from this node's metadata. The error is
 * LEADER_NOT_AVAILABLE while that metadata may be stale. */
int16_t kafka_unknown_topic(const struct server *s);
int16_t kafka_unknown_topic_id(const struct server *s);
/* Returns INVALID_TOPIC_EXCEPTION if `name` is not a valid topic name, otherwise the result of
 * kafka_unknown_topic. */
int16_t kafka_missing_topic(struct request *r, struct kafka_string name);

/* Works like kafka_error_from for a request to a group's or a transaction's coordinator. Clients retry those
 * only after the coordinator's own codes, so every state that will end gets one of them. */
int16_t kafka_coordinator_error(int status);

/* Returns the value of an "authorized operations" field (KIP-430) for the cluster. As in Kafka, it is empty
 * unless the client may describe the cluster. */
int32_t kafka_cluster_operations(const struct request *r);
int32_t kafka_topic_operations(const struct request *r, struct kafka_string name);

/* Returns the address at which this client reaches the node; the port is 0 if there is none. */
struct node_address kafka_node_address(const struct request *r, uint32_t node_id);
/* Returns the rack to list for a broker whose setting is `rack`, or a null string. In a cluster with several
 * cores, a host without a rack is its own, which tells tools which brokers fail together. */
struct kafka_string kafka_node_rack(struct request *r, uint32_t node_id, const char *rack);

/* Fills the fields that every description of a broker has. All responses must agree on them: the Java
 * consumer takes two descriptions that differ for two brokers with one fetch session, and discards their
 * responses. */
#define KAFKA_DESCRIBE_BROKER(r, broker, node)                                                               \
    do {                                                                                                     \
        struct node_address address_ = kafka_node_address(r, (node)->id);                                    \
        (broker)->host = kafka_string_of(address_.host);                                                     \
        (broker)->port = address_.port;                                                                      \
        (broker)->rack = kafka_node_rack(r, (node)->id, (node)->rack);                                       \
    } while (0)

#endif
