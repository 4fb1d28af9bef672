/* Converts Kafka's partition names to ids, and service errors to Kafka's error codes. */
#include "node/frontend/kafka/data/partitions.h"
#include "proto/error.h"

struct partition_id kafka_partition_id(const struct request *r, enum acl_operation operation,
                                       struct kafka_string topic, int32_t index)
{
    /* A negative index converts to a large one that no topic has. */
    return partition_id_by_name(request_session(r), operation, topic.data,
                                topic.size > 0 ? (size_t)topic.size : 0, (uint32_t)index);
}

int16_t kafka_partition_error(int status, const struct route *route, int32_t expected_epoch)
{
    /* Kafka returns NOT_LEADER_OR_FOLLOWER from any broker that is not the leader, even if the partition has
     * no leader. */
    if (status == ERR_NOT_PRIMARY || (status == ERR_LEADER_NOT_AVAILABLE && route->kind != ROUTE_UNKNOWN))
        return KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    if (status == ERR_FENCED_EPOCH && expected_epoch > route->leader_epoch)
        return KAFKA_ERR_UNKNOWN_LEADER_EPOCH;
    return kafka_error_from(status);
}
