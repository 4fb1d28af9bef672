/* Lookups of topics and node addresses, and the Kafka errors for missing topics. */
#include "node/frontend/kafka/lookup.h"

#include "proto/error.h"
#include <string.h>

const struct topic_meta *kafka_topic_by_name(const struct server *s, struct kafka_string name)
{
    return name.size > 0 ? view_topic_by_name(s->service, name.data, (size_t)name.size) : NULL;
}

const struct topic_meta *kafka_topic_by_id(const struct server *s, struct kafka_uuid id)
{
    return metadata_topic_by_id(view_metadata(s->service), id.bytes);
}

struct kafka_uuid kafka_topic_uuid(const struct topic_meta *topic)
{
    struct kafka_uuid id;
    memcpy(id.bytes, topic->id, sizeof(id.bytes));
    return id;
}

int16_t kafka_unknown_topic(const struct server *s)
{
    return view_is_current(s->service) ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION
                                       : KAFKA_ERR_LEADER_NOT_AVAILABLE;
}

int16_t kafka_unknown_topic_id(const struct server *s)
{
    return view_is_current(s->service) ? KAFKA_ERR_UNKNOWN_TOPIC_ID : KAFKA_ERR_LEADER_NOT_AVAILABLE;
}

int16_t kafka_missing_topic(struct request *r, struct kafka_string name)
{
    const char *text = kafka_request_text(r, name);
    bool possible = text != NULL && topic_name_check(text) == 0;
    return possible ? kafka_unknown_topic(r->server) : KAFKA_ERR_INVALID_TOPIC_EXCEPTION;
}

struct node_address kafka_node_address(const struct request *r, uint32_t node_id)
{
    if (r->connection == NULL) /* The response will be discarded. */
        return (struct node_address){"", 0};
    return service_node_address(request_session(r), node_id, LISTENER_KAFKA);
}
