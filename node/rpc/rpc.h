/* RPC: all communication between the nodes of a cluster. This layer moves frames (proto/frame.h) and does not
 * interpret their content; the layers above register handlers for the types that they define.
 *
 * The peers are the nodes given to rpc_set_peer and other nodes of the cluster
 * that connect by themselves (guests): a node whose metadata lags behind must be able to follow a new leader.
 *
 * For each peer, `struct rpc` keeps one outbound connection (the link), which it reconnects for as long as it
 * exists, and accepts one inbound connection. A connection carries frames in one direction only, except for
 * the responses to the handshake and to pings. There are two ways to use a link:
 *
 *   messages   one-way, dropped if the link is down or its queue is full; the sender recovers from loss
 *   requests   matched with a response, with a timeout and with flow control on both nodes
 *
 * Connections may use TLS 1.3, with certificates of the cluster's CA or with a shared secret (enum
 * peer_security, docs/decisions/0053-secure-by-default.md).
 *
 * If the direct connection fails while a third node reaches both ends, the link moves into a tunnel through
 * that node, with the same TLS and handshake. Observers see it go down and come up. It later returns to the
 * direct path without an event or a lost frame (docs/decisions/0012-links-between-nodes.md).
 *
 * Invariants:
 * - Frames to one peer arrive in the order in which they were sent, but any of them may be lost.
 * - All frames that one loop iteration sends to a peer leave in one write. A direct link copies no payload.
 * - No handler sees a frame of a connection that has not passed the handshake.
 * - On a TLS connection, no frame is sent or parsed until the other side has proved its membership. With
 *   certificates it must also be the host that HELLO names. A failure never leads to a retry in plain text.
 * - A TLS connection is closed soon after this node's credentials change or the peer's certificate expires.
 * - The send queue and the requests in flight, sent and received, are limited per peer (struct rpc_options).
 *
 * All functions and callbacks run on the event loop. */
#ifndef RPC_RPC_H
#define RPC_RPC_H

#include "node/base/feature_level.h"
#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/env/env.h"
#include "node/net/native_frame.h"
#include "node/security/keyring.h"
#include "proto/generation.h"
#include <protobuf-c/protobuf-c.h>

struct rpc;
struct rpc_siblings;

/* A limit of 0 selects the default. A byte limit can be exceeded by one frame: while usage is below the
 * limit, a frame of any size is accepted. This keeps small frames from starving a large one. */
struct rpc_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics; /* May be NULL. */
    const char *cluster_id;  /* Copied. */
    uint32_t node_id;
    /* Shared by the cores of this host (siblings.h), and must outlive them. With NULL, no other core can run.
     */
    struct rpc_siblings *siblings;
    enum peer_security security;
    /* Must have a peer context unless `security` is off, and must stay open until rpc_close has finished. */
    const struct keyring *keyring;
    /* If true, a node that is not a peer yet is accepted only with TLS. */
    bool guests_need_tls;
    /* If true, this node's links never use a tunnel. It lets tests separate two nodes by cutting one link. */
    bool direct_only;
    /* Maximum number of inbound connections that await their handshake. Beyond it, one of them is closed.
     * Default: 64. */
    unsigned handshakes_max;
    /* Limit of the frames that wait for the socket, per peer. Default: 64 MiB. */
    size_t queue_bytes_max;
    /* Limit of the requests that await a response, per peer and direction. Default: 4096. */
    unsigned requests_max;
    /* Limit of the total size of those requests, per peer and direction. Default: 32 MiB. */
    size_t request_bytes_max;
};

struct rpc *rpc_create(const struct rpc_options *options);
/* Starts to accept peers. With `siblings`, it must precede rpc_set_peer. Port 0 selects a free port. Returns
 * 0 or an error of env_listen. */
int rpc_listen(struct rpc *rpc, const char *host, uint16_t port);
/* Returns the listening port, or 0 before rpc_listen. */
uint16_t rpc_port(const struct rpc *rpc);
/* Returns the random number that identifies this process to its peers. */
uint64_t rpc_session(const struct rpc *rpc);
/* Completes all sent requests with ERR_CANCELED and closes all connections. Later frees `rpc` and calls
 * `closed`. Observers receive no further events. No probe may be pending, and the caller must not be a
 * handler or an observer. */
void rpc_close(struct rpc *rpc, void (*closed)(void *data), void *data);

/* ---- peers ---- */

/* Adds a peer or changes its address, unless an address with a higher version is known or the node is
 * retired. For this node's id, sets the address that its handshakes announce. `node_id` must not be 0. */
void rpc_set_peer(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port, uint64_t version);
/* Announces the generation of this node's data directory, which must be durable. Peers then reject every
 * later process of this node that has an earlier one. */
void rpc_set_generation(struct rpc *rpc, struct generation generation);
/* Returns the newest generation that a peer has reported, or a zeroed struct. */
struct generation rpc_peer_generation(const struct rpc *rpc, uint32_t node_id);
/* Restores what rpc_peer_generation returned in an earlier process. An unknown node is ignored. */
void rpc_set_peer_generation(struct rpc *rpc, uint32_t node_id, struct generation generation);
/* Gives a peer a second address, which is tried in turn with the first until a link comes up. */
void rpc_set_fallback_address(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port);
/* Closes the peer's connections, fails the requests to it, and frees it. An unknown node is ignored. Must not
 * be called from a handler or an observer. */
void rpc_remove_peer(struct rpc *rpc, uint32_t node_id);
/* Works like rpc_remove_peer, and rejects the node's handshakes with ERR_NODE_RETIRED from now on. */
void rpc_retire_peer(struct rpc *rpc, uint32_t node_id);
/* Returns true if the link to the node has passed the handshake; false for unknown nodes and for this one. */
bool rpc_peer_is_up(const struct rpc *rpc, uint32_t node_id);
/* Returns the node that relays the link to the peer, or 0 if the link is direct or down. */
uint32_t rpc_peer_relay(const struct rpc *rpc, uint32_t node_id);
/* Returns the env_now_ms at which bytes last arrived on the peer's connection to this node, even if they were
 * only a part of a frame; 0 if none have. */
uint64_t rpc_peer_received_ms(const struct rpc *rpc, uint32_t node_id);
/* Reports whether the peer is considered frozen or cut off, although its link may be up. While it is, probes
 * do not wait for it, and the requests that are meant for a leader fail, so that they reach its successor. */
void rpc_set_peer_silent(struct rpc *rpc, uint32_t node_id, bool is_silent);
bool rpc_peer_is_silent(const struct rpc *rpc, uint32_t node_id);
/* Returns the rpc_session of the peer's process that last completed a handshake, or 0. */
uint64_t rpc_peer_session(const struct rpc *rpc, uint32_t node_id);
/* Returns true if the node's process `session` is known to have exited: it was reported as dead, or the node
 * runs another one or is retired. The node may be this one. */
bool rpc_session_has_ended(const struct rpc *rpc, uint32_t node_id, uint64_t session);
/* Sets the range of feature levels at which this node may run. The default is all levels that the binary
 * supports. The handshake rejects a peer whose range does not overlap. Existing connections to peers that do
 * not support `levels.min` are closed immediately. Must not be called from an observer. */
void rpc_set_feature_levels(struct rpc *rpc, struct feature_range levels);
/* Returns the highest feature level that the peer supports, or 0 if it cannot be reached. */
uint32_t rpc_peer_max_feature_level(const struct rpc *rpc, uint32_t node_id);
/* Fault injection: drops all traffic from and to exactly these nodes, relayed or not, until the next call. */
void rpc_block_peers(struct rpc *rpc, const uint32_t *node_ids, unsigned count);

/* Receives events about peers. Observers are called in the order in which they were added, and must not add
 * or remove an observer from a callback. Each callback may be NULL. */
struct rpc_observer {
    void *data;
    /* Called when the link reaches the peer for the first time, or reaches a new process. Precedes
     * peer_changed. */
    void (*peer_restarted)(void *data, uint32_t node_id);
    /* Called when the link comes up or goes down. */
    void (*peer_changed)(void *data, uint32_t node_id, bool up);
    /* Called when a connection to the peer broke, the reconnect was refused, and the other nodes that were
     * asked cannot reach it either: its process has exited. */
    void (*peer_dead)(void *data, uint32_t node_id);
    /* Called when rpc_set_peer_silent marks the peer as silent. */
    void (*peer_silent)(void *data, uint32_t node_id);
    /* Called when a peer is removed or retired, after its link went down. Its state can be freed. */
    void (*peer_removed)(void *data, uint32_t node_id);
    /* Called when a handshake has revealed a newer address of a peer, or has raised the version of this
     * node's own address. */
    void (*address_changed)(void *data, uint32_t node_id, const char *host, uint16_t port, uint64_t version);
    /* Called, possibly repeatedly, when a peer reports that this node is retired (ERR_NODE_RETIRED), or that
     * another process runs, or has run on newer data, as this node (ERR_NODE_MISMATCH). With
     * ERR_CLUSTER_MISMATCH, `reason` is the cluster id that this node has sought (claims.h).
     * ERR_FENCED_MEMBER means that a later data directory has run as this node (proto/generation.h). */
    void (*expelled)(void *data, int status, const char *reason);
    /* Called, possibly repeatedly, when this node has rejected a process that runs at the same time as the
     * peer, on another copy of its data directory. `generation` is that of the rejected copy. */
    void (*copy_rejected)(void *data, uint32_t node_id, struct generation generation);
    struct list node; /* private */
};
/* The observer must stay in place until it is removed or rpc_close is called. */
void rpc_add_observer(struct rpc *rpc, struct rpc_observer *observer);
void rpc_remove_observer(struct rpc_observer *observer);

/* The state that a node reports to each peer every 500 ms. This layer only transports it. */
struct rpc_node_status {
    bool disk_is_full;
    uint32_t disk_space; /* An enum disk_space (node/storage/disk_reserve.h). */
    uint64_t disk_bytes; /* The size of the data directory's disk; 0 if unknown. */
    uint64_t disk_used_bytes;
    uint32_t disk_latency_us; /* See node/storage/disk_probe.h; 0 if unknown. */
    bool disk_is_slow;
    uint64_t loading_groups; /* See PeerPingResponse. */
    bool is_stopping;        /* See rpc_announce_stop. */
};
/* Sets the function that supplies this node's status. With NULL, the node reports all zeros. */
void rpc_set_status_source(struct rpc *rpc, struct rpc_node_status (*source)(void *data), void *data);
/* Reports from now on that this node is about to stop, although its links stay up. */
void rpc_announce_stop(struct rpc *rpc);
/* Returns the last status that the peer reported; all zeros before the first report. For this node, it
 * returns only `is_stopping`. */
struct rpc_node_status rpc_peer_status(const struct rpc *rpc, uint32_t node_id);
/* Asks the peers for their status now. Calls within 50 ms of the last effective one do nothing. */
void rpc_refresh_status(struct rpc *rpc);

/* A liveness probe. A client may notice that a node has died before this node does. Once a probe completes,
 * rpc_peer_is_up and the observers report as down every peer that exited before the probe began. */
struct rpc_probe {
    struct list node; /* private */
    void (*cb)(struct rpc_probe *probe);
};
/* Pings every peer whose link is up. Calls `cb`, never from inside this call, when each of them has responded
 * or lost its link, or 50 ms after the pings. Concurrent probes share their pings. */
void rpc_probe_start(struct rpc *rpc, struct rpc_probe *probe, void (*cb)(struct rpc_probe *probe));
/* Prevents the callback of a pending probe. */
void rpc_probe_stop(struct rpc_probe *probe);

/* ---- messages ---- */

/* The content of an outgoing frame. The sending function copies the header, and takes over the references of
 * the payload's slices even if it fails. */
struct rpc_body {
    const ProtobufCMessage *header; /* If NULL, `packed_header` is sent instead. */
    const void *packed_header;
    size_t packed_header_size;
    const struct slice *payload;
    unsigned payload_count;
};

struct rpc_message {
    uint16_t type; /* A value of enum frame_type. */
    uint16_t flags;
    uint64_t correlation;
    /* Queues the message even if the queue is full. Use it for small messages that are not resent. The queue
     * cannot grow indefinitely: while it is full, pings are dropped, so the link times out after 3 s. */
    bool ignores_queue_limit;
    struct rpc_body body;
};

/* Queues a message. Returns 0, ERR_CLOSED if the link is down, or ERR_OVERLOADED if its queue is full. */
int rpc_send(struct rpc *rpc, uint32_t node_id, const struct rpc_message *message);
/* Queues a message without payload on every link that accepts it. */
void rpc_broadcast(struct rpc *rpc, const struct rpc_message *message);
/* Queues a small, self-delimiting item. Consecutive items of one type share a frame, whose header is their
 * concatenation. Returns the errors of rpc_send. */
int rpc_send_batched(struct rpc *rpc, uint32_t node_id, uint16_t type, const void *item, size_t size);

/* `frame` is valid during the call; use slice_ref to keep its payload. The content is not validated. */
typedef void (*rpc_message_handler)(void *data, uint32_t from, const struct frame *frame);
/* Sets or, with NULL, removes the handler of a FRAME_PEER_* type other than HELLO, PING and FORWARD. A
 * message without a handler is ignored, because it may come from a newer version. */
void rpc_set_message_handler(struct rpc *rpc, uint16_t type, rpc_message_handler handler, void *data);

/* ---- requests ---- */

/* These numbers are part of the wire format. The comments name the protobuf types of the request and response
 * headers (proto/). */
enum rpc_request_type {
    RPC_REQUEST_CONTROLLER = 1,         /* ControllerRequest, ControllerResponse */
    RPC_REQUEST_WATERMARKS = 2,         /* WatermarksRequest, WatermarksResponse */
    RPC_REQUEST_PREPARE_LEVEL = 3,      /* PrepareLevelRequest, no response header */
    RPC_REQUEST_AWAIT_VERSION = 4,      /* AwaitVersionRequest, AwaitVersionResponse */
    RPC_REQUEST_VERIFY_TRANSACTION = 5, /* VerifyRequest, no response header */
    RPC_REQUEST_WRITE_MARKERS = 6,      /* MarkersRequest, MarkersResponse */
    RPC_REQUEST_CLEANER_PROGRESS = 7,   /* CleanerProgressRequest, CleanerProgressResponse */
    RPC_REQUEST_REPLICA_SIZES = 8,      /* ReplicaSizesRequest, ReplicaSizesResponse */
    RPC_REQUEST_RECOVERY = 9,           /* recovery.PeerRequest, recovery.PeerResponse */
    RPC_REQUEST_RELAY = 10,             /* relay.Client, no response header */
    RPC_REQUEST_CLOCK = 11,             /* no request header, ClockResponse */
    RPC_REQUEST_LOG_SIZES = 12,         /* only a payload; see service/storage_quota.c */
    RPC_REQUEST_TRACE = 13,             /* like RPC_REQUEST_RELAY */
    RPC_REQUEST_REPORT = 14,            /* monitor.Report, no response header */
    RPC_REQUEST_HISTORY = 15,           /* no request header, monitor.History */
    RPC_REQUEST_CONNECTIONS = 16,       /* monitor.ConnectionsRequest, monitor.ConnectionsResponse */
    RPC_REQUEST_DISCONNECT = 17,        /* DisconnectRequest, no response header */
    RPC_REQUEST_PARTITION = 18,         /* like RPC_REQUEST_RELAY */
    RPC_REQUEST_ROUTING_LEASE = 19,     /* RoutingLeaseRequest, RoutingLeaseResponse */
    RPC_REQUEST_RELAY_TO_LEADER = 20,   /* like RPC_REQUEST_RELAY */
    RPC_REQUEST_METADATA_COPY = 21,     /* no headers; the response's payload is a snapshot */
    RPC_REQUEST_BACKUP = 22,  /* no headers; the payloads are archive.Request and archive.Response */
    RPC_REQUEST_RESTORE = 23, /* no headers; the request's payload is a restore.Report */
    RPC_REQUEST_SIBLING = 24, /* monitor.SiblingRequest, monitor.SiblingResponse */
    RPC_REQUEST_AUDIT = 25,   /* only a payload; see service/audit_topic.c */
    RPC_REQUEST_TYPE_END
};

/* The content of a received request or response. It is valid during the callback; use slice_ref to keep the
 * payload. */
struct rpc_received {
    const void *header;
    size_t header_size;
    struct slice payload;
};

struct rpc_request;
/* `status` is the handler's status, or one of these, with an empty `response`:
 *   ERR_TIMED_OUT, ERR_CONNECTION_LOST, ERR_CANCELED   the peer may have executed the request
 *   ERR_OVERLOADED      the peer rejected the request, because too many from this node are in flight there
 *   ERR_SHUTTING_DOWN   the peer has removed its handler
 *   ERR_UNSUPPORTED     the peer's version does not know the type
 *   ERR_TOO_LARGE       the peer executed the request, but its response does not fit into a frame */
typedef void (*rpc_response_cb)(struct rpc_request *req, int status, const struct rpc_received *response);

/* The caller owns the request and keeps it in place until the callback. */
struct rpc_request {
    void *data;
    rpc_response_cb cb; /* This field and the following ones are private. */
    struct list node;
    struct rpc_peer *peer;
    uint64_t correlation;
    enum rpc_request_type type;
    size_t size;
    struct env_timer timer;
};

/* Sends a request. Returns 0, and then calls `cb` exactly once, never from inside this call. Otherwise
 * nothing was sent: ERR_UNREACHABLE if the link is down or the leader is silent, ERR_TOO_LARGE if the body
 * does not fit into a frame, ERR_OVERLOADED if a limit of this peer is reached (retry later). */
int rpc_request_send(struct rpc *rpc, struct rpc_request *req, uint32_t node_id, enum rpc_request_type type,
                     const struct rpc_body *body, uint64_t timeout_ms, rpc_response_cb cb);

/* A received request. It counts against its sender's limits until rpc_respond. */
struct rpc_call;
/* Returns the sender's node id. Only the handler may call this, before it returns. */
uint32_t rpc_call_sender(const struct rpc_call *call);
/* The handler must call rpc_respond exactly once, immediately or later. */
typedef void (*rpc_request_handler)(void *data, struct rpc_call *call, const struct rpc_received *request);
/* Sets or, with NULL, removes the handler of a request type. */
void rpc_set_request_handler(struct rpc *rpc, enum rpc_request_type type, rpc_request_handler handler,
                             void *data);
/* Sends the response and frees `call`. `status` is 0 or an error code, and `body` may be NULL. The response
 * is dropped if the link is down or full, if the sender has restarted, or after rpc_close. */
void rpc_respond(struct rpc_call *call, int status, const struct rpc_body *body);

/* ---- inspection ---- */

/* Returns the size of the longest send queue, and stores the limit in `limit_bytes`. */
size_t rpc_queued_bytes_max(const struct rpc *rpc, size_t *limit_bytes);

#endif
