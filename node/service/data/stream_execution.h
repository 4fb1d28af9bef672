/* Executes one attempt of partition_query_stream on this node: checks the right and the quota, calls the
 * topic's index, and takes the message out of its batch. Internal to the service layer. */
#ifndef SERVICE_DATA_STREAM_EXECUTION_H
#define SERVICE_DATA_STREAM_EXECUTION_H

#include "node/queue/stream/stream_call.h"
#include "node/service/data/query_execution.h"
#include "node/service/partition_call.h"

enum acl_operation stream_action_right(enum stream_action action);

/* Copies the request. The session must remain valid until `cb`, which never runs from inside this call. */
struct stream_execution *stream_execute(const struct session *session, const struct partition_id *id,
                                        const Flotilla__Query__StreamRequest *request, query_execution_cb cb,
                                        void *data);
/* Returns true if that has prevented the callback. Otherwise a worker is busy, and the callback follows. */
bool stream_execution_try_stop(struct stream_execution *e);

#endif
