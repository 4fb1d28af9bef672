/* Looks up the topics and nodes of Kafka requests in the metadata view. */
#ifndef FRONTEND_KAFKA_LOOKUP_H
#define FRONTEND_KAFKA_LOOKUP_H

#include "node/frontend/kafka/kafka_request.h"
#include "node/service/addresses.h"
#include "node/service/metadata_view.h"

/* Returns the topic, or NULL if it does not exist or the name is invalid. */
const struct topic_meta *kafka_topic_by_name(const struct server *s, struct kafka_string name);
const struct topic_meta *kafka_topic_by_id(const struct server *s, struct kafka_uuid id);
struct kafka_uuid kafka_topic_uuid(const struct topic_meta *topic);

/* Returns the Kafka error for a topic or partition that is missing from this node's metadata. The error is
 * LEADER_NOT_AVAILABLE while that metadata may be stale. */
int16_t kafka_unknown_topic(const struct server *s);
int16_t kafka_unknown_topic_id(const struct server *s);
/* Returns INVALID_TOPIC_EXCEPTION if `name` is not a valid topic name, otherwise the result of
 * kafka_unknown_topic. */
int16_t kafka_missing_topic(struct request *r, struct kafka_string name);

/* Returns the address at which this client reaches the node; the port is 0 if there is none. */
struct node_address kafka_node_address(const struct request *r, uint32_t node_id);

#endif
