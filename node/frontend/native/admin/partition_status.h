/* Builds the PartitionStatus messages of a topic. */
#ifndef FRONTEND_NATIVE_ADMIN_PARTITION_STATUS_H
#define FRONTEND_NATIVE_ADMIN_PARTITION_STATUS_H

#include "node/frontend/native/request.h"
#include "node/service/metadata_view.h"

/* Returns one message for each partition, in the request's arena, or NULL if that is full. `with_replicas`
 * includes the offsets and sizes of this node's replicas. */
Flotilla__PartitionStatus **partition_statuses(struct request *r, const struct topic_meta *topic,
                                               bool with_replicas);

#endif
