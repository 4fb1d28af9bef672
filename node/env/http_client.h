/* Outgoing HTTP requests. The production environment uses libcurl (curl_client.h), and the simulator
 * substitutes models of the servers. A client verifies certificates and follows no redirect. All functions
 * and callbacks run on the event loop. */
#ifndef ENV_HTTP_CLIENT_H
#define ENV_HTTP_CLIENT_H

#include "node/env/env.h"

struct http_outcome {
    unsigned status;       /* 0 if there was no response. The server may still have received the request. */
    int64_t retry_after_s; /* From the Retry-After header. It is not positive if there was none. */
    char error[256];       /* The reason why there was no response. */
    bool is_untrusted;     /* That reason is the server's certificate or the file of CAs. */
    struct slice body;     /* The callback may change the bytes, and may take a reference. */
};

struct http_outbound {
    const char *method;  /* GET and DELETE send no body. */
    const char *url;     /* With the scheme http or https. */
    const char *headers; /* Lines of the form "name: value\n". */
    const void *body;
    size_t body_size;
    struct buf *body_owner; /* If set, the client keeps a reference instead of a copy. */
    /* If 0, the response's body is discarded. Otherwise a longer or incomplete body counts as no response. */
    size_t response_max_bytes;
    uint64_t timeout_ms; /* For the whole request, including the name lookup. 0 means no limit. */
    uint64_t stall_ms;   /* For the time without progress, in whole seconds. 0 means no limit. */
    const char *ca_file; /* The CAs to trust; "" selects the system's. */
    /* Only env_http_send obeys the next two fields. */
    bool needs_public_address; /* If true, the client connects to no loopback, private or reserved address. */
    /* The hosts on which the cluster itself listens at the URL's port, one on each line, or NULL. The client
     * connects to none of them. */
    const char *cluster_hosts;
    /* Runs once unless the transfer is stopped, and never from inside the submitting call. */
    void (*done)(void *data, const struct http_outcome *outcome);
    void *data;
};

struct http_transfer; /* Defined by the implementation. */

/* Copies the request and starts it. The result is valid until `done` or env_http_stop. Users may choose the
 * URL, so the client uses no proxy and never connects to a cloud's metadata service. */
struct http_transfer *env_http_send(struct env *env, const struct http_outbound *request);
void env_http_stop(struct env *env, struct http_transfer *transfer);
/* The same for a URL that the operator has chosen. It may have any address, and https obeys the proxy
 * variables. These requests have their own connections, because a reused one is not checked again. */
struct http_transfer *env_trusted_http_send(struct env *env, const struct http_outbound *request);
void env_trusted_http_stop(struct env *env, struct http_transfer *transfer);

/* The first member of an implementation. */
struct http_client {
    struct http_transfer *(*send)(struct http_client *client, const struct http_outbound *request);
    void (*stop)(struct http_client *client, struct http_transfer *transfer);
};

#endif
