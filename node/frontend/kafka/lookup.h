/* Looks up the topics and nodes of Kafka requests in the metadata view. */
#ifndef FRONTEND_KAFKA_LOOKUP_H
#define FRONTEND_KAFKA_LOOKUP_H

#include "node/frontend/kafka/kafka_request.h"
#include "node/service/addresses.h"
#include "node/service/metadata_view.h"

/* NULL: no such topic (also when the name can't be one). */
const struct topic_meta *kafka_topic_by_name(const struct server *s, struct kafka_string name);
const struct topic_meta *kafka_topic_by_id(const struct server *s, struct kafka_uuid id);
struct kafka_uuid kafka_topic_uuid(const struct topic_meta *topic);

/* What to say of a topic or partition that is not in this node's tables, which may be behind the cluster's.
 */
int16_t kafka_unknown_topic(const struct server *s);
int16_t kafka_unknown_topic_id(const struct server *s);
/* The same, where the name may be one that no topic can have. */
int16_t kafka_missing_topic(struct request *r, struct kafka_string name);

/* Returns the address at which this client reaches the node; the port is 0 if there is none. */
struct node_address kafka_node_address(const struct request *r, uint32_t node_id);

#endif
