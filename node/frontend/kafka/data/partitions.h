/* Translates between Kafka's names and error codes for partitions and those of the service layer. */
#ifndef FRONTEND_KAFKA_DATA_PARTITIONS_H
#define FRONTEND_KAFKA_DATA_PARTITIONS_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/service/data/positions.h"
#include "node/service/partition_call.h"

/* Returns the id of a partition; see partition_id_by_name. */
struct partition_id kafka_partition_id(const struct request *r, enum acl_operation operation,
                                       struct kafka_string topic, int32_t index);
/* Returns Kafka's error code for the status of a call to a partition. */
int16_t kafka_partition_error(int status, const struct route *route, int32_t expected_epoch);

/* Converts the isolation level of a request. An unknown level gets the stricter isolation. */
static inline struct isolation kafka_isolation(int8_t level)
{
    return (struct isolation){.read_committed = level != 0};
}

#endif
