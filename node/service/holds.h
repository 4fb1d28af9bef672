/* Limits what a reader can do to another user's topic with the setting `hold` (decision 39). */
#ifndef SERVICE_HOLDS_H
#define SERVICE_HOLDS_H

#include <stdbool.h>
#include <stdint.h>

/* Returns true if the `hold` of an attached queue has no effect on a partition now. That is so if a mere
 * reader has created the queue, and it delays an erasure or the topic's owner is about to reach its storage
 * quota. `service` is the struct service. */
bool hold_yields(void *service, uint64_t log_id, uint64_t queue_id, bool delays_erasure);

#endif
