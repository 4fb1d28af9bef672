/* Describes the known losses (cluster/recovery/known_losses.h) as the operation getLoss returns them. The
 * sentences about the cost are written here, so that the command and the console show the same ones. */
#ifndef SERVICE_ADMIN_LOSSES_H
#define SERVICE_ADMIN_LOSSES_H

#include <jansson.h>
#include <stdint.h>

struct session;

/* Appends one page to the array `items`, with the open losses first. Returns 0 or a denial. */
int losses_list(const struct session *session, int64_t skip, int64_t limit, json_t *items, int64_t *total);
/* Stores a new object in `item`. Returns 0, a denial or ERR_NOT_FOUND. */
int losses_describe(const struct session *session, uint64_t id, json_t **item);

#endif
