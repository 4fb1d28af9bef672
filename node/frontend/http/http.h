/* An HTTP listener, built on libmicrohttpd. Each `struct http` has one thread, which only parses requests and
 * sends responses. It posts every request to the node's event loop, where `handler` builds the response.
 *
 * Invariant: the HTTP thread never touches the node's data. A node whose loop is stuck therefore does not
 * respond, which is the failure that a liveness probe must detect. */
#ifndef FRONTEND_HTTP_HTTP_H
#define FRONTEND_HTTP_HTTP_H

#include "node/base/logger.h"
#include "node/env/env.h"
#include "proto/bytes.h"

struct http;

struct http_response {
    unsigned status;          /* HTTP status code; 200 by default. */
    const char *content_type; /* Must point to a static string. */
    struct bytes body;
    size_t max_body_bytes; /* Memory that is available for the body. */
    void *state;           /* Handler state for a response that takes several calls. */
};

struct http_options {
    struct env *env;
    const char *host;
    uint16_t port; /* 0 selects any free port. */
    /* Builds the response on the event loop. Returns true if the response is complete. Otherwise it is called
     * again, either immediately or in a later loop iteration. */
    bool (*handler)(void *data, const char *path, struct http_response *response);
    void *data;
    /* Limit on connections, at least 2. When it is reached, an older connection is closed. */
    unsigned connections_max;
};

/* Binds the port and starts the thread. Returns 0, or an error such as ERR_ADDRESS_IN_USE, ERR_PERMISSION or
 * ERR_UNREACHABLE (the host is not an address of this machine). */
int http_start(const struct http_options *options, struct http **http);
uint16_t http_port(const struct http *h);
/* Completes the pending requests, stops the thread, frees `h` and calls `stopped`, possibly before it
 * returns. */
void http_stop(struct http *h, void (*stopped)(void *data), void *data);

#endif
