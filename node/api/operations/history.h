/* The samples of topics, queues and consumer groups, as JSON. */
#ifndef API_OPERATIONS_HISTORY_H
#define API_OPERATIONS_HISTORY_H

#include "node/api/call.h"

extern const struct field object_sample_fields[];

/* Returns a new object with the newest sample of a topic or a queue, or of a group on `topic`. Returns NULL
 * for another `kind`, if there is no sample, or if the client may not describe the object. */
json_t *history_newest_sample(const struct api_call *call, const char *kind, const char *name,
                              const char *topic);
/* Returns true if the queue's newest sample has ready messages. The caller checks the right to see it. */
bool history_has_backlog(const struct api_call *call, uint64_t queue_id);

#endif
