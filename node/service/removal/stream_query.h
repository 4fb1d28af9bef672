/* Calls on the index of a topic that may remove messages. */
#ifndef SERVICE_REMOVAL_STREAM_QUERY_H
#define SERVICE_REMOVAL_STREAM_QUERY_H

#include "node/service/data/partition_query.h"

/* Works like partition_query_stream, and also accepts changes, which need the right to delete the topic.
 *
 * A change first looks up the partition's end, and never affects a later message, however often it is
 * repeated. The `count` of a purge omits what an attempt with an unknown outcome has removed. STREAM_DELETE
 * fails with ERR_OFFSET_OUT_OF_RANGE outside the offsets of `state`, which is then valid. */
void stream_query_start(const struct session *session, struct partition_query *query,
                        const struct stream_request *request, partition_query_cb cb);

#endif
