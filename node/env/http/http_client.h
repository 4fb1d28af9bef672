/* Outgoing HTTP requests. The production environment uses libcurl (curl_client.h), and the simulator
 * substitutes a model of the servers. A client verifies certificates, follows no redirect, uses no proxy, and
 * discards the response's body. All functions and callbacks run on the event loop. */
#ifndef ENV_HTTP_HTTP_CLIENT_H
#define ENV_HTTP_HTTP_CLIENT_H

#include "node/env/env.h"

struct http_outcome {
    unsigned status;       /* 0 if there was no response. The server may still have received the request. */
    int64_t retry_after_s; /* From the Retry-After header. It is not positive if there was none. */
    char error[256];       /* The reason why there was no response. */
};

struct http_post {
    const char *url;     /* With the scheme http or https. */
    const char *headers; /* Lines of the form "name: value\n". */
    const void *body;
    size_t body_size;
    uint64_t timeout_ms;       /* For the whole request, including the name lookup. */
    const char *ca_file;       /* The CAs to trust; "" selects the system's. */
    bool needs_public_address; /* If true, the client connects to no loopback, private or reserved address. */
    /* The hosts on which the cluster itself listens at the URL's port, one on each line, or NULL. The client
     * connects to none of them, and never to a cloud's metadata service. */
    const char *cluster_hosts;
    /* Runs once unless the transfer is canceled, and never from inside env_http_post. */
    void (*done)(void *data, const struct http_outcome *outcome);
    void *data;
};

struct http_transfer; /* Defined by the implementation. */

/* Copies the request and starts it. The result is valid until `done` or env_http_cancel. */
struct http_transfer *env_http_post(struct env *env, const struct http_post *post);
void env_http_cancel(struct env *env, struct http_transfer *transfer);

/* The first member of an implementation. */
struct http_client {
    struct http_transfer *(*post)(struct http_client *client, const struct http_post *post);
    void (*cancel)(struct http_client *client, struct http_transfer *transfer);
};

#endif
