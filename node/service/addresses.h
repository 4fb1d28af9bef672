/* The addresses at which a client reaches the nodes. They depend on the listener that accepted the client's
 * connection (config/listener.h), so every address in a response must come from here. */
#ifndef SERVICE_ADDRESSES_H
#define SERVICE_ADDRESSES_H

#include "node/config/listener.h"
#include "node/session/session.h"
#include "proto/schema/metadata.pb-c.h"

struct node_address {
    const char *host; /* Valid until control returns to the event loop. */
    uint16_t port;
};

/* Returns the address of the node's listener that has `protocol` and the same name as the session's listener.
 * If the node has no such listener, or has not published it, the host is "" and the port is 0; the caller
 * must then treat the node as unavailable to this client. */
struct node_address service_node_address(const struct session *session, uint32_t node_id,
                                         const char *protocol);
/* Returns the listener from which that address comes, or NULL. It is valid as long as the host. */
const Flotilla__ListenerRecord *service_node_listener(const struct session *session, uint32_t node_id,
                                                      const char *protocol);
/* Returns false while this node is stopping or cut off from the majority, so that clients should use another.
 */
bool service_is_ready_for_clients(const struct service *s);
/* Returns all listeners of a node, for administration; none if the node has not published a list. The array
 * is valid until control returns to the event loop. */
Flotilla__ListenerRecord *const *service_node_listeners(const struct session *session, uint32_t node_id,
                                                        unsigned *count);

#endif
