/* Executes one attempt of a partition query (partition_query.h) on this node, which must lead the partition.
 * Internal to the service layer. */
#ifndef SERVICE_DATA_QUERY_EXECUTION_H
#define SERVICE_DATA_QUERY_EXECUTION_H

#include "node/service/service.h"
#include "proto/schema/partition_query.pb-c.h"

struct query_execution;
/* `response` is valid during the call. */
typedef void (*query_execution_cb)(void *data, int status, const Flotilla__Query__Response *response);

/* Copies the session and the request, which must have a valid action and topic id size. `cb` runs exactly
 * once unless the execution is stopped, and never from inside this call. */
struct query_execution *query_execute(const struct session *session, const Flotilla__Query__Request *request,
                                      query_execution_cb cb, void *data);
void query_execution_stop(struct query_execution *e);

#endif
