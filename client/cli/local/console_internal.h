/* The console of a local cluster: a process that serves the web console on loopback, as a reverse proxy to
 * any running node, and adds the routes under /local/ for the buttons that kill, freeze and restart a node.
 *
 *   console_process.c  starts, finds and stops the process, and has its main loop
 *   console_server.c   admits requests, and serves /local/
 *   console_proxy.c    exchanges a request with a node
 *
 * Each connection has a thread. Only the main thread starts nodes, because an owned node ends with the thread
 * that has started it. */
#ifndef CLI_LOCAL_CONSOLE_INTERNAL_H
#define CLI_LOCAL_CONSOLE_INTERNAL_H

#include "client/cli/local/local_internal.h"
#include "proto/bytes.h"
#include <microhttpd.h>
#include <pthread.h>

struct console {
    pthread_mutex_t mutex; /* Protects `cluster`, `restarts`, and the files and processes of the nodes. */
    struct local_cluster cluster;
    bool restarts[LOCAL_NODES_MAX]; /* By id - 1: the main thread starts the node as soon as it is down. */
    uint16_t port;
    _Atomic unsigned current;     /* The index of the node that the proxy tries first. */
    _Atomic uint64_t last_use_ns; /* When the latest request was admitted, or 0. */
};

struct console_request {
    struct MHD_Connection *connection;
    const char *method;
    const char *target; /* The path and the query, as the client has sent them. Starts with a slash. */
    struct bytes body;
};

/* Serves on 127.0.0.1 until the process ends, and sets `port`. 0 selects any free port. Returns false and
 * describes the failure in the cluster's `error`. */
bool console_listen(struct console *console, uint16_t port);

/* A node's response, whose body is still arriving. */
struct console_reply;
enum console_outcome {
    CONSOLE_RESPONDED,
    CONSOLE_NO_NODE,     /* No node has responded, and the request has had no effect. */
    CONSOLE_INTERRUPTED, /* The node was lost after it may have received a request that changes something. */
};
/* Sends the request, with the headers of its connection, to a running node, and waits for the response's
 * headers. It tries the other nodes only while that cannot repeat an effect. With CONSOLE_RESPONDED, the
 * caller must pass `*reply` to one of the two functions below, which release it. */
enum console_outcome console_forward(struct console *console, const struct console_request *request,
                                     struct console_reply **reply);
/* Returns a response that passes the reply on as it arrives, or NULL if memory is short. */
struct MHD_Response *console_reply_stream(struct console_reply *reply, unsigned *status);
/* Waits for a small body, and returns it parsed, or NULL. The caller releases the result. */
json_t *console_reply_json(struct console_reply *reply, unsigned *status);

#endif
