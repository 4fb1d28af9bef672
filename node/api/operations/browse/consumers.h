/* Adds the holders to the messages that a scan has listed. */
#ifndef API_OPERATIONS_BROWSE_CONSUMERS_H
#define API_OPERATIONS_BROWSE_CONSUMERS_H

#include "node/api/operations/queues.h"

extern const struct field message_holder_fields[];

/* Works like scan_describe_message, and sets the member "holder" to what the leader knows. */
json_t *consumers_describe_message(const struct api_call *call, const struct scanned_message *message);
/* Completes those members in the result's "messages", and responds. Takes over `result`, and uses `state`. */
void consumers_respond_messages(struct api_call *call, uint64_t queue_id, json_t *result);

#endif
