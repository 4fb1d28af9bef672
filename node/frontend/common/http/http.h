/* An HTTP listener, built on libmicrohttpd. Each `struct http` has one thread, which only parses requests and
 * sends responses. It posts every request to the node's event loop, where `handler` builds the response.
 *
 * Invariant: the HTTP thread never touches the node's data. A node whose loop is stuck therefore does not
 * respond, which is the failure that a liveness probe must detect. */
#ifndef FRONTEND_COMMON_HTTP_HTTP_H
#define FRONTEND_COMMON_HTTP_HTTP_H

#include "node/base/logger.h"
#include "node/env/env.h"
#include "node/security/fair_pool.h"
#include "node/security/keyring.h"
#include "proto/bytes.h"

struct http;
struct metrics;
struct spread_member;

enum {
    HTTP_PATH_SIZE = 2048,
    HTTP_PEER_SIZE = 64,
    HTTP_ALLOW_SIZE = 48,
    HTTP_HEADERS_SIZE = 2304,
    /* A body up to this size needs no admission, because a connection may buffer as much for its headers. */
    HTTP_SMALL_BODY_BYTES = 16 * 1024,
    HTTP_QUERY_MAX = 128, /* Limit on the number of query parameters. */
};

struct http_parameter {
    const char *name, *value;
};

/* A handler's state for one connection, initially zeroed. */
struct http_connection {
    void *state;
    /* If set, this runs on the event loop within a second after the connection has closed and its last
     * response is complete. The struct is valid until then. */
    void (*closed)(void *state);
    /* The server closes these when the current request has ended, or its client has disappeared. */
    struct fair_hold body, stream[2];
};

struct http_request {
    struct http_connection *connection; /* NULL if a test calls the handler directly. */
    const char *method;
    /* The path and the query are percent-encoded, as the client sent them; see http_decode. */
    char path[HTTP_PATH_SIZE];
    struct http_parameter query[HTTP_QUERY_MAX];
    unsigned query_count;
    struct http_parameter
        *headers; /* All headers in the client's order and spelling, including repeated ones. */
    unsigned header_count;
    struct bytes body; /* Empty unless http_options.is_writable accepts the path. */
    int body_status;   /* 0 unless the body was discarded: ERR_TOO_LARGE, or http_response.body_verdict. */
    size_t announced_bytes;    /* For admit_body: the Content-Length, or else the limit on a body. */
    char peer[HTTP_PEER_SIZE]; /* The client's address, in the form of env_stream_peer. */
    const struct endpoint *listener;
    /* The values of these headers, or NULL. `fetch_site` is Sec-Fetch-Site, and `requested_with` is
     * X-Requested-With. */
    const char *authorization, *host, *origin, *fetch_site, *idempotency_key;
    const char *accept, *if_none_match, *last_event_id, *requested_with;
    bool is_loopback;
    bool is_encrypted;
    /* When the client's verified certificate expires, in milliseconds since the epoch; 0 if there is none. */
    int64_t certificate_expiry_ms;
    /* The part of that certificate that tls-client-user selects, as tls_stream_certificate_name returns it;
     * empty if it is missing or unusable. */
    char certificate_name[TLS_NAME_SIZE];
};

struct http_response {
    unsigned status;                 /* HTTP status code; 200 by default. */
    const char *content_type;        /* Must point to a static string. */
    char headers[HTTP_HEADERS_SIZE]; /* Private: names and values, each with a terminating zero. */
    size_t headers_size;
    struct bytes body;
    size_t max_body_bytes; /* Memory that is available for the body. */
    void *state;           /* Handler state for a response that takes several calls. */
    int body_verdict;      /* Set by admit_body: 0, or the reason for discarding the body. */
    bool is_admitted;      /* Handler state as well: true once the client may make the request. */
    bool waits;            /* Read-only. True between http_wait and http_resume. */
    char
        *continuation; /* Read-only. The cursor of http_continue, or NULL for the first part of a response. */
    /* May be set by a handler that waits. It is called at most once, if the client disconnects or the
     * listener stops. The handler must still complete the response, and should do so soon. */
    void (*cancel)(struct http_response *response);
    void (*resume)(struct http_response *response); /* Set by the handler's caller. */
    /* May be set by the handler's caller. It gets this response, and returns true if the client has closed
     * its side of the connection, which `cancel` reports only later. */
    bool (*has_hung_up)(const void *response);
};

struct http_options {
    struct env *env;
    const char *host;
    uint16_t port; /* 0 selects any free port. */
    /* If not NULL, the cores of the host share the port, which has this index in its list of listeners. */
    struct spread_member *spread;
    unsigned index;
    /* Builds the response on the event loop. Returns true if the response is complete. Otherwise it is called
     * again: immediately, in a later loop iteration, or after http_resume. */
    bool (*handler)(void *data, const struct http_request *request, struct http_response *response);
    /* Works like `handler`, but runs before a body that may exceed HTTP_SMALL_BODY_BYTES is read. It checks
     * the client, counts the memory in http_connection.body, and only sets `body_verdict`. It must keep no
     * state, because `handler` follows only if the client completes the request. Required with `is_writable`.
     */
    bool (*admit_body)(void *data, const struct http_request *request, struct http_response *response);
    void *data;
    /* Returns true if a path accepts every method and a body. Others accept only GET and HEAD. Runs on the
     * HTTP thread. May be NULL. */
    bool (*is_writable)(const char *path);
    /* Rewrites a path in place before any other use of it. Runs on the HTTP thread. May be NULL. */
    void (*normalize_path)(const char *method, char *path);
    /* Writes the response for a request that the server rejects without `handler`, in the format of the
     * path's protocol. `response` has the status, and `error` is its cause. Runs on the HTTP thread, possibly
     * before the query is known. Without it, or if it writes no body, the response is `detail` as plain text.
     */
    void (*reject)(const struct http_request *request, struct http_response *response, int error,
                   const char *detail);
    size_t body_max_bytes; /* Limit on the body of a request. 0 selects 2 MiB. */
    /* Limit on connections, at least 2. When it is reached, an older connection is closed. */
    unsigned connections_max;
    /* Counts the responses that are being built or sent, possibly to slow readers. NULL sets no limit. */
    struct fair_pool *responses;
    /* If not NULL, stalled uploads lose their connections when this pool of http_connection.body runs out. */
    const struct fair_pool *bodies;
    /* Time in which a new connection must complete its handshake and send a request. 0 selects 10 s. */
    unsigned request_timeout_ms;
    struct metrics *metrics; /* If not NULL, the connections count as client connections there. */
    struct logger *logger;
    const struct endpoint *listener; /* Must outlive the `struct http`. */
    /* If not NULL, requests of this cluster's webhooks are rejected. Must outlive the `struct http`. */
    const char *cluster_id;
    enum listener_security security;
    const struct keyring *keyring; /* Required unless `security` is LISTENER_PLAINTEXT. */
};

/* Implements http_options.is_writable for a listener on which every path accepts a body. */
bool http_is_any_path(const char *path);
/* Derives the capacities of the pools for requests in progress, and for those that wait for messages, from
 * http_options.connections_max. */
void http_size_pools(unsigned connections, struct fair_pool *requests, struct fair_pool *waits);

/* Binds the port and starts the thread. Returns 0, or an error such as ERR_ADDRESS_IN_USE, ERR_PERMISSION,
 * ERR_UNREACHABLE (the host is not an address of this machine) or ERR_TLS (the log has the reason). */
int http_start(const struct http_options *options, struct http **http);
uint16_t http_port(const struct http *h);
/* A handler that returns false after http_wait is not called again until http_resume, which must follow in a
 * limited time. */
void http_wait(struct http_response *response);
void http_resume(struct http_response *response);
/* Makes the body one part of a stream. When the client has taken that part, the handler gets the request
 * again, with a copy of `cursor`, and only its body counts. The connection may close instead, so the handler
 * must keep no other state. The body must not be empty. */
void http_continue(struct http_response *response, const char *cursor);
/* Names the user whose share of http_options.responses applies, and updates `max_body_bytes`. The connection
 * then no longer competes with those of unknown clients. */
void http_set_user(const struct http_request *request, struct http_response *response, const char *user,
                   bool is_admin);
/* Returns true if the user of http_set_user may begin the request's work. Otherwise the handler must return
 * false after http_wait, and calls this again when it runs in the user's turn. */
bool http_take_turn(const struct http_request *request, struct http_response *response);
struct session;
struct sessions;
/* Starts the anonymous session of a request, which detects a closed connection until the response ends. */
void http_session_init(struct session *session, struct sessions *sessions, const struct http_request *request,
                       const struct http_response *response);
/* Closes the connection, unless it is closed already, and so cancels its request. */
void http_disconnect(struct http_connection *connection);
/* Adds a copy of a header. All headers together must fit into HTTP_HEADERS_SIZE, so the caller must limit a
 * value that comes from a client. Cache-Control is no-store unless it is added. */
void http_add_header(struct http_response *response, const char *name, const char *value);
/* Returns the value of the first header with this name, which is not case-sensitive, or NULL. */
const char *http_header(const struct http_request *request, const char *name);
/* Returns true for the methods GET and HEAD. */
bool http_is_read(const struct http_request *request);
/* Decodes percent-encoded text. Returns false if the result does not fit, or contains a zero. */
bool http_decode(const char *encoded, size_t encoded_size, char *out, size_t out_size);
/* Makes new connections use the keyring's current files. An open connection is closed at its next request if
 * they reject its certificate. Has no effect on a listener without TLS. */
void http_reload(struct http *h);
/* Cancels the pending requests, waits up to a second for their responses to be sent, stops the thread,
 * frees `h` and calls `stopped`, possibly before it returns. */
void http_stop(struct http *h, void (*stopped)(void *data), void *data);

#endif
