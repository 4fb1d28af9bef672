/* An HTTP listener, built on libmicrohttpd. Each `struct http` has one thread, which only parses requests and
 * sends responses. It posts every request to the node's event loop, where `handler` builds the response.
 *
 * Invariant: the HTTP thread never touches the node's data. A node whose loop is stuck therefore does not
 * respond, which is the failure that a liveness probe must detect. */
#ifndef FRONTEND_HTTP_HTTP_H
#define FRONTEND_HTTP_HTTP_H

#include "node/base/logger.h"
#include "node/env/env.h"
#include "node/security/keyring.h"
#include "proto/bytes.h"

struct http;

enum { HTTP_PATH_SIZE = 256, HTTP_PEER_SIZE = 64 };

struct http_request {
    char path[HTTP_PATH_SIZE];
    char peer[HTTP_PEER_SIZE]; /* The client's address, in the form of env_stream_peer. */
    const struct endpoint *listener;
    const char *authorization; /* The value of that header, or NULL. */
    bool is_loopback;
    bool is_encrypted;
    /* When the client's verified certificate expires, in milliseconds since the epoch; 0 if there is none. */
    int64_t certificate_expiry_ms;
    /* The part of that certificate that tls-client-user selects, as tls_stream_certificate_name returns it;
     * empty if it is missing or unusable. */
    char certificate_name[TLS_NAME_SIZE];
};

struct http_response {
    unsigned status;          /* HTTP status code; 200 by default. */
    const char *content_type; /* Must point to a static string. */
    const char *challenge;    /* The WWW-Authenticate header as a static string, or NULL. */
    struct bytes body;
    size_t max_body_bytes; /* Memory that is available for the body. */
    void *state;           /* Handler state for a response that takes several calls. */
    bool is_admitted;      /* Handler state as well: true once the client may make the request. */
};

struct http_options {
    struct env *env;
    const char *host;
    uint16_t port; /* 0 selects any free port. */
    /* Builds the response on the event loop. Returns true if the response is complete. Otherwise it is called
     * again: immediately, in a later loop iteration, or after http_resume. */
    bool (*handler)(void *data, const struct http_request *request, struct http_response *response);
    void *data;
    /* Limit on connections, at least 2. When it is reached, an older connection is closed. */
    unsigned connections_max;
    /* Time in which a new connection must complete its handshake and send a request. 0 selects 10 s. */
    unsigned request_timeout_ms;
    struct logger *logger;
    const struct endpoint *listener; /* Must outlive the `struct http`. */
    enum listener_security security;
    const struct keyring *keyring; /* Required unless `security` is LISTENER_PLAINTEXT. */
};

/* Binds the port and starts the thread. Returns 0, or an error such as ERR_ADDRESS_IN_USE, ERR_PERMISSION,
 * ERR_UNREACHABLE (the host is not an address of this machine) or ERR_TLS (the log has the reason). */
int http_start(const struct http_options *options, struct http **http);
uint16_t http_port(const struct http *h);
/* A handler that returns false after http_wait is not called again until http_resume, which must follow in a
 * limited time. */
void http_wait(struct http_response *response);
void http_resume(struct http_response *response);
/* Makes new connections use the keyring's current files. An open connection is closed at its next request if
 * they reject its certificate. Has no effect on a listener without TLS. */
void http_reload(struct http *h);
/* Completes the pending requests, stops the thread, frees `h` and calls `stopped`, possibly before it
 * returns. */
void http_stop(struct http *h, void (*stopped)(void *data), void *data);

#endif
