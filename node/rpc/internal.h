/* The state that the files of the RPC layer share:
 *
 *   rpc.c        creation, shutdown, observers, dispatch by frame type
 *   peer_set.c   the set of peers and their addresses
 *   peer.c       the outbound connection: connect, handshake, pings, reconnect
 *   send.c       its send queue
 *   route.c      its choice between the direct path and a relay
 *   tunnel.c     byte streams through a relay, and the relay's part
 *   inbound.c    accepted connections and their handshake
 *   security.c   the identity of a TLS peer, the renewal of connections, reports of rejected handshakes
 *   request.c    requests, responses and flow control
 *   join_request.c   the connection of a node that joins
 *   siblings.c   the ports and the key that the cores of a process share
 *   liveness.c   the liveness probe */
#ifndef RPC_INTERNAL_H
#define RPC_INTERNAL_H

#include "node/base/assert.h"
#include "node/base/id_set.h"
#include "node/base/log_limit.h"
#include "node/base/state_machine.h"
#include "node/rpc/claims.h"
#include "node/rpc/join.h"
#include "node/rpc/restored_peers.h"
#include "node/rpc/rpc.h"
#include "node/rpc/siblings.h"
#include "proto/arena.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/schema/peer.pb-c.h"
#include "proto/util/memory.h"

enum {
    /* The correlation id of the periodic pings. The pings of liveness probes use higher ones. */
    KEEPALIVE_CORRELATION = 1,
    /* That of a response without a ping, which shows that the data ahead of a late ping is arriving. */
    PROGRESS_CORRELATION = 0,
    PING_INTERVAL_MS = 500,
    ROUTE_ASKED_MAX = 3, /* The nodes that one round of the search for a relay asks. */
    /* Peer frame types are consecutive, starting at FRAME_PEER_HELLO. */
    MESSAGE_TYPES_MAX = 32,
    /* The limit of a HELLO, and of the responses to HELLO and PING. */
    HANDSHAKE_FRAME_SIZE_MAX = 16 * 1024,
    REMOTE_HOST_SIZE = 64,
};

/* Why an inbound connection did not pass the handshake. Each row is X(NAME, metric label). */
#define REJECTION_TABLE(X)                                                                                   \
    X(PLAINTEXT, "plaintext")     /* It does not use TLS, but must. */                                       \
    X(TLS_OFF, "tls_off")         /* It uses TLS, but this node has no credentials. */                       \
    X(TLS, "tls")                 /* The TLS handshake failed. */                                            \
    X(CERTIFICATE, "certificate") /* The certificate is valid, but does not name the node. */                \
    X(HELLO, "hello")             /* The HELLO does not describe a peer of this node. */                     \
    X(MALFORMED, "malformed")                                                                                \
    X(TIMEOUT, "timeout")                                                                                    \
    X(EVICTED, "evicted")

enum rejection {
#define X(name, label) REJECTION_##name,
    REJECTION_TABLE(X)
#undef X
        REJECTIONS
};

enum peer_state { PEER_DOWN, PEER_CONNECTING, PEER_SECURING, PEER_HANDSHAKING, PEER_UP };

/* The return of a link from its tunnel to the direct path. The link counts as up, but holds its frames back.
 */
enum handover {
    HANDOVER_NONE,
    HANDOVER_DRAINING,   /* Waits until the peer has received everything in the tunnel. */
    HANDOVER_CONNECTING, /* Waits for the handshake of the direct connection. */
};

/* The kinds of FRAME_PEER_TUNNEL. These numbers are part of the wire format. */
enum tunnel_frame {
    TUNNEL_ECHO = 1,
    TUNNEL_ECHO_RESPONSE = 2,
    TUNNEL_OPEN = 3,
    TUNNEL_DATA = 4,
    TUNNEL_CLOSE = 5,
    TUNNEL_UNREACHABLE = 6, /* From the relay itself: it has no direct link to `source`. */
};

struct rpc_route {
    /* The search for a relay, which runs while the link is down or owes a response. */
    bool is_waiting;
    uint64_t waiting_since_ms;
    struct env_timer timer;
    unsigned cursor;
    uint32_t asked[ROUTE_ASKED_MAX]; /* The nodes of this round that may still reach the peer. */
    unsigned asked_count;
    uint32_t candidate; /* The relay that is used unless the link responds soon, or 0. */
    unsigned grace_steps;
    uint64_t grace_step_ms;
    uint32_t excluded_relay;
    uint64_t excluded_until_ms;
    uint64_t last_wait_ms; /* How long the last ping response took. Both times are capped. */
    uint64_t echo_ms;      /* The round trip of the echo that found the last candidate. */

    int direct_status;  /* The result of the last direct connection or probe. */
    bool is_rejected;   /* The peer has rejected HELLO, so the network is not at fault. */
    bool is_firewalled; /* Connections were refused while the peer was running. */
    bool is_confirming; /* The search decides whether the refusal at `refused_ms` means an exit. */
    uint64_t refused_ms;

    /* The return to the direct path. */
    struct direct_probe *probe;
    struct env_timer probe_timer;
    unsigned successful_probes, required_probes;
    uint64_t unstable_until_ms; /* Set by a return, and cleared by the next tunnel. */
};

/* The frames that the current loop iteration has sent to one peer. */
struct send_queue {
    struct env_task flush;
    struct slice *slices;
    unsigned count;
    unsigned capacity;
    struct buf *heads; /* Buffer into which frame heads and headers are packed. */
    size_t heads_used;
    uint64_t access_version; /* In the last FRAME_PEER_ACCESS of this connection. */
    uint16_t batch_type;
    size_t batch_size;      /* Header size of the last frame if it accepts more items; otherwise 0. */
    size_t unflushed_bytes; /* Total size of `slices`. */
    size_t queued_bytes;    /* Total size of `slices` and of the writes that have not completed. */
};

/* The requests in flight in one direction between this node and one peer. */
struct request_window {
    struct list requests; /* Ordered from oldest to newest. */
    unsigned count;
    size_t bytes;
};

struct peer_address {
    char *host; /* NULL if the address is not set. */
    uint16_t port;
};

/* The correlation id of the ping that checks whether a peer runs at the same time as its rival. */
#define RIVAL_CORRELATION (UINT64_MAX - 1)

/* A rejected process that has the node id and the directory id of a connected peer (claims.h). */
struct rival {
    uint64_t session;
    uint64_t peer_session; /* The process that the link reached at the first rejection. */
    struct generation generation;
    uint32_t rejections; /* The number that its first HELLO reported. */
    bool has_retried;    /* It has sent a HELLO after it read a rejection. */
};

/* The addresses of a peer, in the order in which they are tried. */
enum peer_target { TARGET_KNOWN, TARGET_FALLBACK, TARGET_GOSSIPED, TARGET_COUNT };

struct rpc_peer {
    struct list node; /* Link in rpc.peers. */
    struct rpc *rpc;
    uint32_t id;
    struct peer_address address;
    uint64_t address_version;
    struct peer_address fallback; /* From the peer's HELLO or from the configuration. */
    struct peer_address gossiped; /* The address with the highest version that other nodes have reported. */
    uint64_t gossiped_version;
    enum peer_target target; /* Where the current or next connection goes. */
    /* For a core of this process, the address that it has bound, which replaces all others. Otherwise not
     * set. */
    struct peer_address local;
    struct inbound *inbound; /* The peer's connection to this node, or NULL. */
    /* The peer has connected without rpc_set_peer. It is removed once it has been unreachable for a while. */
    bool is_guest;
    bool is_removed; /* The struct is freed when its last stream has closed. */
    unsigned open_streams;
    /* Consecutive responses that report another process with this node's id. */
    unsigned duplicate_rejections;
    enum peer_state state;
    uint64_t session;       /* Identifies the process that completed the last handshake. */
    uint64_t ended_session; /* The last process that was reported as dead or was replaced, or 0. */
    /* The peer's highest feature level. 0 if the link is down, unless the cause is a feature level
     * mismatch. */
    uint32_t max_feature_level;
    uint32_t min_feature_level; /* Its lowest. Valid only while the highest is not 0. */
    struct rpc_node_status status;
    struct generation generation; /* The newest that the peer has reported in a ping response. */
    uint64_t generation_session;  /* The process that reported it. */
    uint64_t stand_in_session;    /* The process that has reported claim_yields, or 0. */
    uint64_t displaced_session;   /* The stand-in whose former directory has returned, or 0. */
    struct rival rival;           /* The last one, or a zeroed struct. */
    uint64_t founding_id;         /* The last that the peer has announced, or 0. */
    bool blocked;                 /* Set by rpc_block_peers. */
    /* True after a connection broke. A refused reconnect then means that the process has exited. */
    bool suspect;
    struct env_stream *stream;
    uint32_t relay; /* The node through which `stream` leads; 0 for a direct connection. */
    enum handover handover;
    struct rpc_route route;
    /* The nodes whose frames this node has relayed to the peer since the link came up. */
    struct id_set relayed_sources;
    /* The context that `stream` references, or NULL for plain text. */
    const struct tls_context *credentials;
    /* The numeric address to which the link last connected, or "". */
    char remote_host[REMOTE_HOST_SIZE];
    struct frame_reader reader; /* Reads the responses to HELLO and PING. */
    /* Fires for the reconnect, the handshake deadline or the next ping, depending on the state. */
    struct env_timer timer;
    uint64_t backoff_ms;
    /* Earliest time at which a broken link may reconnect without a backoff. */
    uint64_t immediate_reconnect_ms;
    uint64_t last_response_ms;
    uint64_t last_ping_ms;     /* Time at which the last HELLO or periodic ping was sent. */
    unsigned unanswered_pings; /* Consecutive periodic pings without a response before the next one. */
    uint64_t down_since_ms;    /* Time of the first failure since the link was last up. */
    /* Time of the next "link is down" log line; 0 if there was no failure since the link was last up. */
    uint64_t unreachable_log_ms;
    uint64_t received_ms; /* See rpc_peer_received_ms. */
    bool is_silent;       /* See rpc_set_peer_silent. */
    bool is_idle;         /* See idle_links.h, also for the next field. */
    uint64_t leader_request_ms;
    uint64_t probe_round; /* The liveness round that awaits this peer's response, or 0. */
    struct send_queue output;
    struct request_window sent;     /* Contains struct rpc_request. */
    struct request_window received; /* Contains struct rpc_call. */
    /* The last request that has arrived, and the process that sent it. */
    uint64_t last_request_correlation, last_request_session;
    struct metric outbound_encrypted, inbound_encrypted;
};

struct security {
    struct env_timer renewal;
    uint64_t rejections[REJECTIONS];
    struct metric rejection_metrics[REJECTIONS];
    struct metric outdated_metric;
};

struct liveness {
    struct list current; /* Probes that wait for the running round of pings. */
    struct list next;    /* Probes that wait for the next round. */
    bool is_running;
    uint64_t round;         /* The correlation id of the round's pings. */
    unsigned awaited_peers; /* Number of peers that have not responded yet. */
    struct env_task start;
    struct env_task finish;
    struct env_timer timeout; /* Ends the round, or the pause before it. */
    uint64_t not_before_ns;   /* Earliest time for the next round. */
};

struct rpc {
    struct rpc_options options; /* The caller's options, with the defaults filled in. */
    char *cluster_id;
    uint64_t session;
    struct feature_range feature_levels;
    uint32_t cluster_level; /* See cluster_level.h. */
    struct env_listener *listener;
    char *local_host;            /* Where this machine reaches `listener`, and so those of the other cores. */
    struct peer_address address; /* This node's own. */
    uint64_t address_version;
    struct generation generation;
    uint64_t founding_id; /* 0 until it is known. */
    struct {
        struct rpc_claim_options own;
        struct state_machine machine;
        rpc_address_check check;
        void *check_data;
    } claims;
    struct rpc_restore restore;
    struct {
        uint64_t id;
        void (*cb)(void *data, struct rpc_restore completed);
        void *data;
    } awaited_restore;
    struct env_timer gossip; /* Runs while a newly learned address waits to be passed on. */
    bool was_accepted;       /* A link of this process has come up. */
    struct list peers;       /* Queue of struct rpc_peer. */
    struct rpc_peer **index; /* The same peers, sorted by id. */
    unsigned peer_count;
    struct id_set retired;
    struct list inbounds; /* Accepted connections, oldest first. */
    struct list tunnels;  /* The open tunnels that end at this node. */
    unsigned handshakes;  /* Number of accepted connections that have not passed the handshake. */
    unsigned open_streams;
    struct liveness liveness;
    struct security security;
    uint64_t last_correlation;
    struct {
        uint64_t required, applied;
    } access; /* See access_order.h. */
    struct list channels;

    struct list observers;
    struct {
        rpc_message_handler handler;
        void *data;
    } message_handlers[MESSAGE_TYPES_MAX];
    struct {
        rpc_request_handler handler;
        void *data;
    } request_handlers[RPC_REQUEST_TYPE_END];
    rpc_join_handler join_handler;
    void *join_data;
    bool is_stopping;
    struct rpc_node_status (*status_source)(void *data);
    void *status_data;
    uint64_t next_refresh_ns; /* See rpc_refresh_status. */

    struct arena arena; /* Holds the header that was unpacked last. */
    struct log_limit log_limit;
    struct {
        uint64_t invalid_messages, outbound_rejections, inbound_rejections, relayed_bytes;
    } counts;
    struct metric metrics[5];

    bool closing;
    struct env_task close_task;
    void (*closed)(void *data);
    void *closed_data;
};

/* Calls the callback named `event` of every observer that has one. */
#define NOTIFY_OBSERVERS(rpc, event, ...)                                                                    \
    do {                                                                                                     \
        LIST_FOR_EACH (node_, &(rpc)->observers) {                                                           \
            const struct rpc_observer *observer_ = LIST_ITEM(node_, struct rpc_observer, node);              \
            if (observer_->event != NULL)                                                                    \
                observer_->event(observer_->data, __VA_ARGS__);                                              \
        }                                                                                                    \
    } while (0)

/* ---- rpc.c ---- */

/* Unpacks a frame's header. Returns a message that is valid until the next call, or NULL if malformed. */
void *rpc_unpack(struct rpc *rpc, const ProtobufCMessageDescriptor *type, const struct frame *frame);
/* Checks a peer's range of feature levels. Returns 0 or ERR_UNSUPPORTED_VERSION. */
int rpc_check_feature_levels(const struct rpc *rpc, uint32_t node_id, uint32_t min, uint32_t max,
                             struct error *error);
/* Passes a frame from the peer's process `session` to its handler. */
void rpc_dispatch(struct rpc_peer *p, uint64_t session, const struct frame *frame);
/* Must be called from every stream's close callback. After rpc_close, the last call frees `rpc`. */
void rpc_stream_closed(struct rpc *rpc);

/* ---- peer_set.c ---- */

/* Returns NULL for an unknown node. */
struct rpc_peer *peer_find(const struct rpc *rpc, uint32_t id);
/* Returns true if this founding id and the node's own are both known, and differ. */
bool founding_differs(const struct rpc *rpc, uint64_t founding_id);
/* Closes both connections of a peer that has turned out to have another founding id. */
void founding_check_peer(struct rpc_peer *p);
/* Returns true if the id names another core of this process. */
static inline bool is_sibling(const struct rpc *rpc, uint32_t id)
{
    return rpc->options.siblings != NULL && id != rpc->options.node_id &&
           nodes_share_host(id, rpc->options.node_id);
}
/* Links a further core to core 0, from which it learns of the other hosts. */
void peer_add_first_core(struct rpc *rpc);
/* Updates the local address of a sibling. Returns false if that core does not listen. */
bool peer_locate_sibling(struct rpc_peer *p);
bool peer_is_retired(const struct rpc *rpc, uint32_t id);
void peer_learn_generation(struct rpc_peer *p, struct generation reported);
/* Returns true if the sender runs on an older copy of a data directory than an earlier process did. */
bool peer_is_outdated(const struct rpc *rpc, const Flotilla__PeerHello *hello);
/* Returns true, after notifying the owner, if a peer announces a switch that this node has yet to make. */
bool peer_has_switched(const struct rpc *rpc, struct rpc_restore announced);
void peer_remove(struct rpc_peer *p);
void peer_free_if_unused(struct rpc_peer *p);
/* Frees all peers. Their streams must have closed. */
void peer_set_close(struct rpc *rpc);
/* Returns true if the sender, which is not a peer, may become one. It must have been a node of a cluster
 * whose nodes can change, which a founder with a mistake in its list of peers has not. */
bool peer_may_be_guest(const struct rpc *rpc, const Flotilla__PeerHello *hello);
/* Takes note of the addresses in a HELLO that has passed all checks, and returns its sender. */
struct rpc_peer *peer_accept_hello(struct rpc *rpc, const Flotilla__PeerHello *hello);
/* Takes note of the address in the response with which the link has come up. */
void peer_learn_address(struct rpc_peer *p, const Flotilla__PeerHelloResponse *r);

/* Sends the addresses of the nodes that have moved, if there are any. Core 0 also sends its siblings those of
 * all hosts. */
void peer_send_addresses(struct rpc_peer *p);
/* Handles FRAME_PEER_ADDRESSES. `data` is the struct rpc. */
void peer_receive_addresses(void *data, uint32_t from, const struct frame *frame);

/* ---- peer.c ---- */

/* Returns the address of the current or next connection. */
static inline const struct peer_address *peer_target(const struct rpc_peer *p)
{
    const struct peer_address *addresses[TARGET_COUNT] = {&p->address, &p->fallback, &p->gossiped};
    return p->local.host != NULL ? &p->local : addresses[p->target];
}
static inline bool peer_is_up(const struct rpc_peer *p)
{
    return p != NULL && (p->state == PEER_UP || p->handover != HANDOVER_NONE) && !p->blocked;
}
static inline bool peer_is_direct(const struct rpc_peer *p)
{
    return peer_is_up(p) && p->state == PEER_UP && p->relay == 0;
}
/* Selects the peer's next address. */
void peer_next_target(struct rpc_peer *p);
/* Closes the link, if there is one, and connects through `relay`, or directly if that is 0. */
void peer_connect_through(struct rpc_peer *p, uint32_t relay);
/* Moves a relayed link that is up to the direct path, without losing a frame. */
void peer_leave_tunnel(struct rpc_peer *p);
/* Reports to the observers that the peer's process has exited. */
void peer_report_dead(struct rpc_peer *p);
/* Releases a stream that `open_streams` of the peer, which is `data`, and of its rpc count. May free both. */
void peer_stream_closed(void *data);
/* Closes the link because of an error in `stage`, and arranges the reconnect. */
void peer_fail(struct rpc_peer *p, int status, const char *stage);
/* Reports that the peer's inbound connection broke. If the link is down, it reconnects immediately. */
void peer_suspect(struct rpc_peer *p);
/* Replaces a working link with a new connection. */
void peer_reconnect(struct rpc_peer *p);
/* Closes the link without a reconnect. */
void peer_disconnect(struct rpc_peer *p);
/* Closes the link, if there is one, and connects without a backoff. */
void peer_connect_anew(struct rpc_peer *p);

/* ---- route.c ---- */

/* Starts the search for a relay after a short delay, unless route_end_wait is called first. */
void route_await_response(struct rpc_peer *p);
void route_end_wait(struct rpc_peer *p);
/* Reports a response on the link: ends the wait, and measures how long it was. */
void route_peer_responded(struct rpc_peer *p);
/* Handles a refused reconnect: calls peer_report_dead, now or later, unless another node reaches the peer. */
void route_confirm_exit(struct rpc_peer *p);
/* These report the result of an echo. */
void route_peer_reached(struct rpc_peer *p, uint32_t relay, uint64_t sent_ms);
void route_peer_not_reached(struct rpc_peer *p, uint32_t relay);
void route_link_up(struct rpc_peer *p);
void route_link_lost(struct rpc_peer *p);
/* Must be called before the failed connection is closed. */
void route_connection_failed(struct rpc_peer *p, int status);
/* Reports that the peer itself caused the last failure, so neither the network nor the relay is at fault. */
void route_hello_rejected(struct rpc_peer *p, bool was_direct);

/* ---- tunnel.c ---- */

/* Returns a stream that `target` accepts like a connection to its peer port. It can be written to
 * immediately. Its read callback reports a failure to open it. */
struct env_stream *tunnel_open(struct rpc *rpc, uint32_t relay, uint32_t target);
/* Sends a frame without data to `target`. Returns the errors of rpc_send. */
int tunnel_signal(struct rpc_peer *relay, enum tunnel_frame kind, uint32_t target, uint64_t id);
/* Ends the tunnels that the peer relays, and those that this node relays to it. */
void tunnel_link_lost(struct rpc_peer *p);
/* Handles FRAME_PEER_TUNNEL. `data` is the struct rpc. */
void tunnel_receive(void *data, uint32_t from, const struct frame *frame);

/* ---- send.c ---- */

/* Works like rpc_send. `p` may be NULL. */
int peer_send(struct rpc_peer *p, const struct rpc_message *message);
/* Writes a frame to the connection in any state, ahead of the frames that have not been flushed. `header` may
 * be NULL. The connection's timer handles a failure. */
void peer_write_now(struct rpc_peer *p, uint16_t type, uint64_t correlation, const ProtobufCMessage *header);
/* Schedules the flush of the frames that a handover has held back. */
void peer_resume_output(struct rpc_peer *p);
/* Passes the queued frames to the socket now, before the link is closed on purpose. */
void peer_flush(struct rpc_peer *p);
/* Drops the frames that have not been passed to the socket. */
void peer_drop_unflushed(struct rpc_peer *p);
size_t body_header_size(const struct rpc_body *body);
size_t body_payload_size(const struct rpc_body *body);
/* Drops the references of the payload. */
void body_release(const struct rpc_body *body);

/* ---- inbound.c ---- */

void inbound_accept(struct rpc *rpc, struct env_stream *stream, bool is_tunnel);
/* Closes the peer's inbound connection if its session differs from that of the outbound link. Such a
 * connection comes from the peer's previous process, or from a host that is configured with the wrong node
 * id. */
void inbound_close_other_session(const struct rpc_peer *p);
/* Closes the peer's connection if its process does not support feature level `level`. */
void inbound_close_below_level(const struct rpc_peer *p, uint32_t level);
void inbound_close_all(struct rpc *rpc);
/* Closes the peer's connection, if it has one. The peer then reconnects. */
void inbound_close_peer(const struct rpc_peer *p);
/* Returns the peer's connection and stores the context that admitted it, or returns NULL. */
const struct env_stream *inbound_stream(const struct rpc_peer *p, const struct tls_context **credentials);

/* ---- security.c ---- */

void security_init(struct rpc *rpc);
void security_close(struct rpc *rpc);
void security_add_peer(struct rpc_peer *p);
void security_remove_peer(struct rpc_peer *p);
/* Checks who is at the other end of a stream whose TLS handshake, if any, has succeeded. A certificate must
 * name this cluster and that node's host, or any host if `node_id` is 0. Plain text and the shared secret
 * name no node, and pass. Returns 0 or ERR_NODE_MISMATCH. */
int security_check_identity(const struct rpc *rpc, const struct env_stream *stream, uint32_t node_id,
                            struct error *error);
/* Returns the first node of the cluster that the other side's certificate names, or 0. */
uint32_t security_certified_node(const struct env_stream *stream, const char *cluster_id);
/* Copies the other side's address without the port. */
void stream_remote_host(const struct env_stream *stream, char host[REMOTE_HOST_SIZE]);
/* Returns true if a link has connected to this address. That is a hint, and grants no access. */
bool security_is_peer_host(const struct rpc *rpc, const char *host);
/* Counts a rejected inbound connection and logs `reason`, at a limited rate. With NULL it only counts. */
void security_report_rejection(struct rpc *rpc, const struct env_stream *stream, enum rejection rejection,
                               const char *reason);

/* ---- request.c ---- */

/* Handles a FRAME_PEER_FORWARD, which is a request or a response. */
void request_receive(struct rpc_peer *p, uint64_t session, const struct frame *frame);
/* Completes all requests that were sent to the peer with `status`. The link must be down or closing. */
void request_fail_sent(struct rpc_peer *p, int status);
/* Lets the peer fail the requests whose responses were lost while the link was broken, so that it need not
 * wait for their timeouts. Must precede all responses on a new connection. */
void request_report_lost_responses(struct rpc_peer *p);
/* Lets the requests that were sent to the peer as a leader time out in the next loop iteration. */
void request_expire_for_leader(struct rpc_peer *p);
/* Detaches the received requests, so that their handlers may still respond after `p` is freed. */
void request_detach_received(struct rpc_peer *p);

/* ---- access_order.c ---- */

/* Handles FRAME_PEER_ACCESS, whose correlation is the required version. `data` is the struct rpc. */
void access_order_receive(void *data, uint32_t from, const struct frame *frame);

/* ---- channel.c ---- */

/* Schedules the release of the held frames whose version this node has applied. */
void channels_resume(struct rpc *rpc);

/* ---- liveness.c ---- */

void liveness_init(struct rpc *rpc);
void liveness_close(struct rpc *rpc);
/* Reports the response to any ping. */
void liveness_peer_responded(struct rpc_peer *p, uint64_t correlation);
void liveness_peer_lost(struct rpc_peer *p);

/* ---- claims.c ---- */

void claim_init(struct rpc *rpc);
void claim_note_generation(struct rpc *rpc);
enum claim claim_of_self(const struct rpc *rpc);
/* Returns true if the peers shall expel this process when its node's former directory connects. */
bool claim_yields(const struct rpc *rpc);
bool claim_seeks_cluster_id(const struct rpc *rpc);
/* Returns false for an empty node that uses a member's id at another address without `replaces`. */
bool claim_is_valid(const struct rpc *rpc, uint32_t node_id, uint32_t claim, const char *host, uint32_t port);
/* Returns true if the sender, whose cluster id is wrong, is an empty member that may learn the right one. */
bool claim_earns_cluster_id(const struct rpc *rpc, const Flotilla__PeerHello *hello, bool is_encrypted);
/* Expels the process that stands in for the sender's directory, if there is one. */
void claim_displace_stand_in(struct rpc *rpc, const Flotilla__PeerHello *hello);
bool claim_is_displaced(const struct rpc *rpc, const Flotilla__PeerHello *hello);
/* Must be called for each HELLO that is rejected because the link reaches another process. */
void claim_note_rival(struct rpc *rpc, const Flotilla__PeerHello *hello);
/* Handles the response to a ping with RIVAL_CORRELATION. */
void claim_confirm_rival(struct rpc_peer *p);

#endif
