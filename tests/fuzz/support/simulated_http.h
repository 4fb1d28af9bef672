/* One HTTP connection to a simulated node, through the real libmicrohttpd. A program that links this module
 * runs the library without its thread and its port: the connection is a socket pair, and the library works
 * only during the calls below. */
#ifndef FUZZ_SUPPORT_SIMULATED_HTTP_H
#define FUZZ_SUPPORT_SIMULATED_HTTP_H

#include "node/frontend/common/http/http.h"

struct simulated_http {
    /* Set by the caller, who zeroes the rest. */
    struct http *listener;
    bool is_loopback;
    bool is_encrypted; /* The node takes the requests for encrypted ones. */
    struct bytes *received;

    bool has_ended; /* Read-only. True once the node has closed the connection. */

    /* Private. */
    int fds[2];
    bool is_accepted, has_work;
};

void simulated_http_open(struct simulated_http *c);
/* Drops what the socket does not take. */
void simulated_http_send(struct simulated_http *c, const void *data, size_t size);
/* Lets the library read and write. Call it between the simulator's events: with `only_if_resumed` after each,
 * and without it from time to time. */
void simulated_http_serve(struct simulated_http *c, bool only_if_resumed);
/* Closes the client's side. The library detects that during later calls of simulated_http_serve. */
void simulated_http_close(struct simulated_http *c);
/* Returns true if the listener has no connection and no request. */
bool simulated_http_is_idle(const struct simulated_http *c);

#endif
