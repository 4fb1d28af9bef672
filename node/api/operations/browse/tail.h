/* The operation that shows the new messages of a queue as a stream, without consuming them. */
#ifndef API_OPERATIONS_BROWSE_TAIL_H
#define API_OPERATIONS_BROWSE_TAIL_H

#include "node/api/call.h"
#include "node/service/queues/inspect/inspect.h"

extern const struct field tail_parameters[];

void tail_run(struct api_call *call);
/* Returns a new object with the members of a browsed message. Defined in scans.c. */
json_t *scan_describe_message(const struct scanned_message *message);

#endif
