/* Reads and changes this host's limits for background I/O (storage/throttle.h). A change is not persistent: a
 * restart restores the configured limits. */
#ifndef SERVICE_ADMIN_BACKGROUND_IO_H
#define SERVICE_ADMIN_BACKGROUND_IO_H

#include "node/env/async.h"
#include "node/service/siblings.h"

#include <stdint.h>

/* All fields are in bytes per second. */
struct background_io_state {
    uint64_t min;
    uint64_t max;
    uint64_t rate; /* The current limit, between `min` and `max`. */
};

struct background_io_req {
    ASYNC_HEADER;
    struct background_io_state state; /* The result. */

    /* Private. */
    void (*cb)(struct background_io_req *req, int status);
};
/* Sets the limits on all cores; 0 leaves a limit unchanged. A maximum below the minimum also lowers the
 * minimum in effect, until the maximum is raised again. After ERR_CLUSTER_DENIED or ERR_INVALID_ARGUMENT,
 * nothing has changed. */
void admin_throttle(const struct session *session, struct background_io_req *req, uint64_t min, uint64_t max,
                    void (*cb)(struct background_io_req *req, int status));
/* Applies a valid request to this core. */
void background_io_apply(struct service *s, const Flotilla__Monitor__SiblingRequest *request,
                         Flotilla__Monitor__SiblingResponse *response);

#endif
