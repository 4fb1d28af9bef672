/* The transport of a join: one request and its response on a connection to a peer port, from a node that has
 * no id yet. The request takes the place of HELLO, after the same TLS handshake and under the same limits.
 * This layer does not interpret it; see node/cluster/nodes/join.h. */
#ifndef RPC_JOIN_H
#define RPC_JOIN_H

#include "node/rpc/rpc.h"

/* ---- the member's side (inbound.c) ---- */

struct rpc_join_sender {
    const char *address; /* For log lines. */
    bool is_encrypted;
    bool is_on_loopback;
    uint32_t certified_id; /* The node that its certificate names; 0 without a certificate. */
};

struct rpc_join_call;
/* The handler must call rpc_join_respond exactly once, immediately or later. The connection closes 5 s after
 * it was accepted. `sender` and `request` are valid during the call. */
typedef void (*rpc_join_handler)(void *data, struct rpc_join_call *call, const struct rpc_join_sender *sender,
                                 const struct rpc_received *request);
/* Sets or, with NULL, removes the handler. Without one, the connection of a joining node is closed. */
void rpc_set_join_handler(struct rpc *rpc, rpc_join_handler handler, void *data);
/* Sends the response, unless the connection has closed, and frees `call`. */
void rpc_join_respond(struct rpc_join_call *call, const ProtobufCMessage *response);

/* ---- the joining node's side (join_request.c) ---- */

/* The caller owns the request, and keeps it in place until the callback. */
struct rpc_join_request {
    struct env *env;
    struct tls_context *credentials; /* NULL for plain text. */
    const char *cluster_id;          /* The cluster that the member's certificate, if any, must name. */
    const ProtobufCMessage *header;
    const ProtobufCMessageDescriptor *response_type;
    bool is_probe; /* Sends FRAME_PEER_PING, with which a member tests a direct path (route.c). */

    /* The results. With status 0, the caller owns `response`; otherwise `error` is set. */
    ProtobufCMessage *response;
    bool was_connected;
    struct error error;

    /* The remaining fields are private. */
    struct env_stream *stream;
    struct frame_reader reader;
    struct env_write tls_wait, write;
    struct slice frame;
    struct env_timer timer;
    bool is_sent, is_finished;
    void (*cb)(struct rpc_join_request *req, int status);
};

/* Connects to a member and sends the request. Calls `cb` exactly once, never from inside this call, when the
 * connection has closed. */
void rpc_join_send(struct rpc_join_request *req, const struct address *member,
                   void (*cb)(struct rpc_join_request *req, int status));
/* Makes a pending request complete soon, with ERR_CANCELED unless it already has a result. The callback still
 * runs. */
void rpc_join_cancel(struct rpc_join_request *req);

#endif
