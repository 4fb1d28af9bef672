/* Reads and changes this node's limits for background I/O (storage/throttle.h). A change is not persistent: a
 * restart restores the configured limits. */
#ifndef SERVICE_ADMIN_BACKGROUND_IO_H
#define SERVICE_ADMIN_BACKGROUND_IO_H

#include "node/service/session.h"

#include <stdint.h>

/* All fields are in bytes per second. */
struct background_io_state {
    uint64_t min;
    uint64_t max;
    uint64_t rate; /* The current limit, between `min` and `max`. */
};

/* Sets the limits and fills `state`; 0 leaves a limit unchanged. A maximum below the minimum also
 * lowers the minimum in effect, until the maximum is raised again. Returns 0, or ERR_CLUSTER_DENIED or
 * ERR_INVALID_ARGUMENT with a static `message` and nothing changed. */
int admin_throttle(const struct session *session, uint64_t min, uint64_t max,
                   struct background_io_state *state, const char **message);

#endif
