/* Shows the fields that have the flag CLUSTER_TIME as timestamps (docs/decisions/0013-cluster-time.md). */
#ifndef API_TIMES_H
#define API_TIMES_H

#include "node/api/call.h"

/* Returns the result of the call as its client must see it. That is `result`, or a copy which the call owns.
 */
json_t *api_show_times(struct api_call *call, json_t *result);
/* Returns the cluster time for the argument since_ms of a history, or 0 if it is absent. */
int64_t api_history_since_ms(const struct api_call *call);

#endif
