/* The descriptor of a protocol, which is all that code outside its folder knows about it (decision 42).
 *
 * node/frontend/NAME/descriptor.c defines `const struct frontend NAME_descriptor`, and the build lists these
 * in app/frontends.h. All functions are optional, and run on the node's event loop. */
#ifndef FRONTEND_COMMON_FRONTEND_H
#define FRONTEND_COMMON_FRONTEND_H

#include "node/config/protocol.h"
#include <stdbool.h>
#include <stddef.h>

struct connection_protocol;
struct http_options;
struct server;
struct stored_message;

struct frontend {
    /* NAME_listening, or NULL with `shares_port_of`. It has its own file, NAME/listening.c, so that the tool
     * can link it without the frontend. */
    const struct protocol *protocol;

    /* ---- listeners ---- */

    const struct connection_protocol *connections; /* For TRANSPORT_STREAM. */
    /* For a protocol without a port: the name of the one that passes connections on with server_hand_off. */
    const char *shares_port_of;
    /* For the other transports. Sets the handlers of one listener, whose other options are already set. */
    void (*configure_http)(struct server *s, void *state, struct http_options *options);

    /* ---- on every node, also without a listener of this protocol ---- */

    /* The size of the protocol's own state, which server_state returns. It is zeroed before the listeners
     * open, and freed after all modules have stopped. */
    size_t state_size;
    /* Called before the listeners open. It must acquire no resources. */
    void (*init)(struct server *s, void *state);
    /* Called when the service layer runs, before the first request. */
    void (*start)(struct server *s, void *state);
    /* Called, possibly twice, when the node has begun to stop but still serves requests. */
    void (*announce_stop)(void *state);
    /* Called if `start` was, once the connections are closed and while the service layer still runs. */
    void (*stop)(struct server *s, void *state);
    /* A republish_fn (proto/queue/stream_record.h), called only between `start` and `stop`. */
    bool (*republish)(struct server *s, const struct stored_message *stored);
};

#endif
