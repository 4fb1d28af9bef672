/* The protocol-independent part of the frontends: listeners, connections and the limits that they share.
 *
 * `struct server` owns one `struct listener` per open port and the state of each frontend.
 * A frontend plugs in through its descriptor (frontend.h); this folder includes
 * none of them. The limits on connections and memory apply to all listeners together. All functions run on
 * the node's event loop. */
#ifndef FRONTEND_COMMON_SERVER_H
#define FRONTEND_COMMON_SERVER_H

#include "node/base/log_limit.h"
#include "node/base/metrics.h"
#include "node/config/config.h"
#include "node/frontend/common/api/api.h"
#include "node/frontend/common/frontend.h"
#include "node/frontend/common/large_frames.h"
#include "node/frontend/common/prelogin.h"
#include "node/frontend/common/read_queue.h"
#include "node/monitor/monitoring.h"
#include "node/net/frame_reader.h"
#include "node/service/service.h"
#include "node/session/pools.h"

enum {
    /* Range of a connection's fair share: the memory that it may use regardless of the other connections. */
    SERVER_SHARE_MIN_BYTES = 32 * 1024,
    SERVER_SHARE_MAX_BYTES = 1024 * 1024,
};

struct server_counters {
    uint64_t accepted;
    uint64_t rejected;
    uint64_t protocol_errors;
    uint64_t pauses; /* Times that reading stopped because a connection was over its limit. */
    uint64_t received_bytes;
    uint64_t sent_bytes;
};

/* The connection limit that a connection counts against; see admission.h. */
enum admission { ADMISSION_CLIENT, ADMISSION_OVERFLOW, ADMISSION_ADMIN, ADMISSIONS };

struct keyring;
struct server_metrics;
struct spread_member;
struct spread_port;

struct connection;

struct frontend_slot {
    const struct frontend *frontend;
    void *state;            /* See frontend.state_size. */
    void *connection_state; /* From connection_protocol.start. NULL while the protocol has no listener. */
};

struct listener {
    struct server *server;
    const struct connection_protocol *protocol;
    const struct listener_config *config;
    size_t connection_size; /* Suffices for every protocol on this port. */
    /* One of these two is set: the second if the cores of the host share the port. */
    struct env_listener *socket;
    struct spread_port *shared;
    bool is_stopped;
    unsigned connection_count; /* Number of open connections that this listener accepted. */
    struct metric connections_metric;
};

struct server {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    const struct node_config *config;
    struct service *service;
    const struct monitoring *monitoring;
    struct keyring *keyring;
    unsigned overflow_max; /* Limits from struct file_budget. */
    unsigned admin_max;
    struct spread_member *spread; /* NULL if the host has one core. */

    /* The frontends that serve the operations of the API over HTTP share these. */
    struct api api;
    struct http_logins http_logins;

    struct frontend_slot slots[PROTOCOLS_MAX]; /* The fields below are private. */
    unsigned slot_count;
    bool are_frontends_started;
    struct listener listeners[LISTENERS_MAX];
    unsigned listener_count;
    struct read_pool pool;
    struct list connections;
    unsigned connection_count;
    unsigned admitted[ADMISSIONS]; /* Number of open connections of each admission class. */
    struct list overflow;          /* Connections with ADMISSION_OVERFLOW, oldest first. */
    struct prelogin_table prelogin;
    /* Connections whose input is deferred to a later loop iteration; see connection.c. */
    struct list deferred_input;
    struct env_timer input_timer;
    /* Rate-limited connections that send a few bytes at a time and wait for their next read. */
    struct list slow_senders;
    struct env_timer slow_sender_timer;
    struct env_timer user_stop_timer; /* Runs while a connection is stopped; see user_stop.h. */
    struct large_frames large_frames;
    struct read_queue read_queue;
    size_t unsent_bytes; /* Total unsent output of all connections. */
    /* Memory held by pending requests: their frames and their decoded messages. */
    size_t requests_bytes;
    /* Each user's part of the input buffers, of the output and its reservations, and of `requests_bytes`. The
     * waiters of the first two are those of large_frames.h and read_queue.h. */
    struct fair_pool input_pool, output_pool, request_pool;
    struct fair_hold prelogin_input; /* Keeps the queue in which a connection may wait across its login. */
    struct list free_requests;
    unsigned free_request_count;
    unsigned live_requests;
    struct server_counters counters;
    struct log_limit rejection_log; /* Rate limit for the warnings that clients can trigger. */
    struct server_metrics *registered;
    bool draining;
    struct env_timer drain_timer;
    void (*drained)(void *data);
    void *drained_data;
};

/* Initializes the server. The caller must have zeroed the struct and set its public fields.
 * `frontends` ends with NULL. */
void server_init(struct server *s, const struct frontend *const *frontends);
/* These two call the `start` and `stop` of every frontend. */
void server_start_frontends(struct server *s);
void server_stop_frontends(struct server *s);
/* Returns the frontend's own state; see frontend.state_size. */
void *server_state(const struct server *s, const struct frontend *frontend);
/* Returns the slot of a protocol, which the build must have. */
const struct frontend_slot *server_slot(const struct server *s, const char *protocol);
/* Returns what the `start` of the protocol has returned, or NULL if it has no listener. */
void *server_connection_state(const struct server *s, const struct connection_protocol *protocol);
/* Offers a connection whose first frame is `header` to the protocols that share its port. Returns true if one
 * has taken it over. The caller must hold no resources but the input and the timer of the handshake. */
bool server_hand_off(struct connection *c, const void *header);
/* A republish_fn that offers the message to the frontends of the server in `data`. */
bool server_republish(void *data, const struct stored_message *stored);
/* server_init and server_close call these. */
void server_open_pools(struct server *s);
void server_close_pools(struct server *s);
/* Opens a listener of TRANSPORT_STREAM, and starts its connection_protocol if it is the first. `config` must
 * outlive the server. Returns 0 and the bound port, or the error of env_listen. `index` is the position in
 * the host's list. */
int server_listen(struct server *s, const struct listener_config *config, unsigned index, uint16_t *port);
/* Must follow a change of the listener's `connection_count`. */
void server_report_connections(const struct listener *l);
void server_stop_listening(struct server *s);
/* Ends the connections whose certificate was revoked or whose CA was removed. */
void server_recheck_certificates(struct server *s);
/* Notifies the clients whose protocol allows it that another node is frozen or cut off. */
void server_announce_silent_node(struct server *s, uint32_t node_id);
/* Ends the connections that need routing, as a stopping node does but without waiting for their requests. */
void server_dismiss_clients(struct server *s, const char *reason);
/* Stops accepting requests. Calls `drained` once every connection has sent its responses and closed.
 * Connections that are still open after `timeout_ms` are closed forcibly; 0 closes them without waiting. */
void server_drain(struct server *s, uint64_t timeout_ms, void (*drained)(void *data), void *data);
/* Frees the server's resources. Requires that draining has finished and the lower layers have completed all
 * requests. */
void server_close(struct server *s);

/* Returns the memory of the input buffers, unsent output and pending reads of all connections. */
static inline size_t server_buffered_bytes(const struct server *s)
{
    return s->unsent_bytes + s->pool.held_bytes + service_read_bytes(s->service);
}
/* Returns true if that memory exceeds clients_bytes. Connections above their fair share must then wait. */
static inline bool server_is_full(const struct server *s)
{
    return server_buffered_bytes(s) > s->config->clients_bytes;
}
/* Returns true if the memory of pending requests exceeds requests_bytes. A connection above its fair share
 * must then wait for its responses. This memory is counted separately from server_is_full, because requests
 * can wait for a long time. */
static inline bool server_is_busy(const struct server *s)
{
    return s->requests_bytes > s->config->requests_bytes;
}
/* Returns the memory that each connection may always use: half of clients_bytes divided among the
 * connections, clamped between SERVER_SHARE_MIN_BYTES and SERVER_SHARE_MAX_BYTES. */
size_t server_fair_share(const struct server *s);
/* Records that a connection's stream has closed, which may complete a drain. */
void server_connection_closed(struct server *s);

/* These functions register and remove the server's metrics (metrics.c). */
void server_metrics_add(struct server *s);
void server_metrics_add_listener(struct listener *listener);
void server_metrics_remove(struct server *s);

#endif
