/* Lookups of topics and node addresses, and the Kafka errors for missing topics. */
#include "node/frontend/kafka/metadata/lookup.h"

#include "proto/error.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

int16_t kafka_topic_by_name(const struct request *r, enum acl_operation operation, struct kafka_string name,
                            const struct topic_meta **topic)
{
    *topic = NULL;
    if (r->connection == NULL)
        return KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED;
    size_t size = name.size > 0 ? (size_t)name.size : 0;
    return kafka_error_from(view_topic_by_name(request_session(r), operation, name.data, size, topic));
}

int16_t kafka_topic_by_id(const struct request *r, enum acl_operation operation, struct kafka_uuid id,
                          const struct topic_meta **topic)
{
    *topic = NULL;
    if (r->connection == NULL)
        return KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED;
    return kafka_error_from(view_topic_by_id(request_session(r), operation, id.bytes, topic));
}

struct kafka_uuid kafka_topic_uuid(const struct topic_meta *topic)
{
    struct kafka_uuid id;
    memcpy(id.bytes, topic->id, sizeof(id.bytes));
    return id;
}

int16_t kafka_unknown_topic(const struct server *s)
{
    return view_is_complete(s->service) ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION
                                        : KAFKA_ERR_LEADER_NOT_AVAILABLE;
}

int16_t kafka_unknown_topic_id(const struct server *s)
{
    return view_is_complete(s->service) ? KAFKA_ERR_UNKNOWN_TOPIC_ID : KAFKA_ERR_LEADER_NOT_AVAILABLE;
}

int16_t kafka_missing_topic(struct request *r, struct kafka_string name)
{
    const char *text = kafka_request_text(r, name);
    bool possible = text != NULL && topic_name_check(text) == 0;
    return possible ? kafka_unknown_topic(r->server) : KAFKA_ERR_INVALID_TOPIC_EXCEPTION;
}

int16_t kafka_coordinator_error(int status)
{
    if (status == ERR_SHUTTING_DOWN || status == ERR_CANCELED ||
        status == ERR_OUTCOME_UNKNOWN) /* Every request to a coordinator may be repeated. */
        return KAFKA_ERR_NOT_COORDINATOR;
    int16_t error = kafka_error_from(status);
    switch (error) {
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
        return KAFKA_ERR_NOT_COORDINATOR;
    case KAFKA_ERR_LEADER_NOT_AVAILABLE:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS:
    case KAFKA_ERR_REQUEST_TIMED_OUT:
    case KAFKA_ERR_NETWORK_EXCEPTION:
    case KAFKA_ERR_KAFKA_STORAGE_ERROR:
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    default:
        return error;
    }
}

int32_t kafka_cluster_operations(const struct request *r)
{
    uint32_t operations = authorize_operations(request_session(r), ACL_CLUSTER, ACL_CLUSTER_NAME);
    return (operations & 1u << ACL_DESCRIBE) != 0 ? (int32_t)operations : 0;
}

int32_t kafka_topic_operations(const struct request *r, struct kafka_string name)
{
    char text[TOPIC_NAME_MAX + 1];
    snprintf(text, sizeof(text), "%.*s", name.size > 0 ? name.size : 0, name.size > 0 ? name.data : "");
    return (int32_t)authorize_operations(request_session(r), ACL_TOPIC, text);
}

struct node_address kafka_node_address(const struct request *r, uint32_t node_id)
{
    if (r->connection == NULL) /* The response will be discarded. */
        return (struct node_address){"", 0};
    return service_node_address(request_session(r), node_id, "kafka");
}

struct kafka_string kafka_node_rack(struct request *r, uint32_t node_id, const char *rack)
{
    enum { NAME_SIZE = sizeof("node-4294967295") };
    if (rack != NULL && rack[0] != '\0')
        return kafka_string_of(rack);
    char *name = view_has_several_cores(r->server->service) ? arena_alloc(&r->arena, NAME_SIZE) : NULL;
    if (name != NULL)
        snprintf(name, NAME_SIZE, "node-%" PRIu32, host_of_node(node_id));
    return kafka_string_of(name);
}
