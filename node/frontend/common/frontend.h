/* The descriptor of a protocol, which is all that code outside its folder knows about it (decision 172).
 *
 * node/frontend/NAME/descriptor.c defines `const struct frontend NAME_descriptor`, and the build lists these
 * in app/frontends.h. All functions are optional, and run on the node's event loop. */
#ifndef FRONTEND_COMMON_FRONTEND_H
#define FRONTEND_COMMON_FRONTEND_H

#include "node/config/protocol.h"
#include <stdbool.h>
#include <stddef.h>

struct server;
struct stored_message;

struct frontend {
    struct protocol protocol;

    /* ---- on every node, also without a listener of this protocol ---- */

    /* The size of the protocol's own state, which server_state returns. It is zeroed before the listeners
     * open, and freed after all modules have stopped. */
    size_t state_size;
    /* Called when the service layer runs, before the first request. */
    void (*start)(struct server *s, void *state);
    /* Called if `start` was, once the connections are closed and while the service layer still runs. */
    void (*stop)(struct server *s, void *state);
    /* A republish_fn (proto/queue/stream_record.h), called only between `start` and `stop`. */
    bool (*republish)(struct server *s, const struct stored_message *stored);
};

#endif
