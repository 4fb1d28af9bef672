/* Replaces libmicrohttpd, which needs sockets, with what daemon.c does for a request. The event loop's side
 * of the listener is the real one. A client logs in with a certificate. It takes the responses that fit into
 * a socket's buffer, and leaves a larger one unread until the node closes the connection. */
#ifndef HOSTILE_HTTP_PORT_H
#define HOSTILE_HTTP_PORT_H

#include "node/frontend/common/frontend.h"
#include "node/frontend/common/http/http.h"
#include "tests/hostile/hostile.h"

/* Starts a listener, which becomes the attack's state. */
void http_port_open(struct attack *a, const struct frontend *frontend);
/* Returns a new request, for which the caller sets the method, path, query and body. The attackers send all
 * added requests in turn. `target` is the header X-Amz-Target, or NULL. */
struct http_request *http_port_add(struct attack *a, const char *target);

/* These implement struct hostile_protocol. */
void http_port_connect(struct attacker *c);
size_t http_port_send(struct attacker *c);
uint64_t http_port_handled(const struct attack *a);

#endif
