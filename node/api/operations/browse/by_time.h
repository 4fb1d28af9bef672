/* Lists the messages of a queue by time, over all its partitions and its inbox. */
#ifndef API_OPERATIONS_BROWSE_BY_TIME_H
#define API_OPERATIONS_BROWSE_BY_TIME_H

#include "node/api/call.h"
#include "node/service/queues/inspect/inspect.h"

/* Responds with one page of browseQueue, for a queue that the call has just found. `selection` is a
 * SCAN_LIST, which is copied. Uses the call's `state`, and its arguments "cursor", "limit" and "search". */
void browse_by_time(struct api_call *call, uint64_t queue_id, const struct scan *selection, bool is_backward);

#endif
