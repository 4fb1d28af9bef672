/* Lets a publisher check and charge messages for topics that its owner then stores itself. */
#ifndef SERVICE_QUEUES_PUBLISH_DIVERSION_H
#define SERVICE_QUEUES_PUBLISH_DIVERSION_H

#include "node/service/queues/publish/placement.h"

/* Takes a message that has passed all checks, which the publisher then reports as a success. `data` is that
 * of the publisher's options. It may run from inside publisher_send, and never after publisher_destroy. */
typedef void publisher_divert_fn(void *data, uint64_t sequence, const struct placement *placement);
void publisher_divert(struct publisher *p, publisher_divert_fn *divert);

size_t publication_size(const struct publication *pub);
/* Returns a copy in a single allocation of publication_size bytes. */
struct publication *publication_copy(const struct publication *pub);

#endif
