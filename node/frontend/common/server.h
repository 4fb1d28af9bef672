/* The protocol-independent part of the frontends: listeners, connections and the limits that they share.
 *
 * `struct server` owns one `struct listener` per open port and one `struct frontend` per protocol that has a
 * listener. A frontend plugs in through `struct connection_protocol` (connection.h); this folder includes
 * none of them. The limits on connections and memory apply to all listeners together. All functions run on
 * the node's event loop. */
#ifndef FRONTEND_COMMON_SERVER_H
#define FRONTEND_COMMON_SERVER_H

#include "node/base/log_limit.h"
#include "node/base/metrics.h"
#include "node/config/config.h"
#include "node/net/frame_reader.h"
#include "node/service/service.h"

enum {
    /* Bounds of what a connection may always use, however much the others do. */
    SERVER_LEAST_SHARE_BYTES = 32 * 1024,
    SERVER_MOST_SHARE_BYTES = 1024 * 1024,
};

struct server_counters {
    uint64_t accepted;
    uint64_t refused;
    uint64_t protocol_errors;
    uint64_t pauses; /* reading stopped because of unanswered bytes */
    uint64_t received_bytes;
    uint64_t sent_bytes;
};

/* The limit that a connection counts against: admission.h. */
enum admission { ADMISSION_CLIENT, ADMISSION_OVERFLOW, ADMISSION_ADMIN, ADMISSIONS };

struct server_metrics;

struct connection_protocol;

/* A protocol and the state that its connections share. Both are NULL while the protocol has no listener. */
struct frontend {
    const struct connection_protocol *protocol;
    void *state;
};

struct listener {
    struct server *server;
    const struct connection_protocol *protocol;
    const struct listener_config *config;
    struct env_listener *socket; /* NULL after server_stop_listening */
    unsigned connection_count;   /* accepted here and not closed */
    struct metric connections_metric;
};

struct server {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    const struct node_config *config;
    struct service *service;
    unsigned overflow_max; /* see struct file_budget */
    unsigned admin_max;

    struct frontend frontends[LISTENER_PROTOCOLS]; /* private from here */
    struct listener listeners[LISTENERS_MAX];
    unsigned listener_count;
    struct read_pool pool;
    struct queue connections;
    unsigned connection_count;
    unsigned admitted[ADMISSIONS]; /* connections that are not closed, by their admission */
    struct queue overflow;         /* connections with ADMISSION_OVERFLOW, oldest first */
    struct queue input_line;       /* connections whose frames wait for a turn of the loop: connection.c */
    struct env_timer input_timer;
    struct queue trickle_line; /* those that send a few bytes at a time, and wait to be read again */
    struct env_timer trickle_timer;
    size_t unsent_bytes;   /* of all connections */
    size_t requests_bytes; /* held by requests under way: what was read, and what it unpacked to */
    struct queue spare_requests;
    unsigned spare_count;
    unsigned live_requests;
    struct server_counters counters;
    struct log_limit refusals; /* what strangers can make this node say */
    struct server_metrics *registered;
    bool draining;
    struct env_timer drain_timer;
    void (*drained)(void *data);
    void *drained_data;
};

/* The public fields have been filled. */
void server_init(struct server *s);
/* Opens a listener for `protocol`, and starts that frontend if this is its first listener. `config` must
 * outlive the server. Returns 0 and the bound port, or the error of env_listen. */
int server_listen(struct server *s, const struct connection_protocol *protocol,
                  const struct listener_config *config, uint16_t *port);
void server_stop_listening(struct server *s);
/* No request is accepted any more; calls back when every connection has got its answers and is closed, at the
 * latest after `timeout_ms`. 0: at once. */
void server_drain(struct server *s, uint64_t timeout_ms, void (*drained)(void *data), void *data);
/* After draining, and after the rooms below have completed everything. */
void server_close(struct server *s);

/* Over clients-bytes, all connections together: those with more than the fair share must wait. */
static inline bool server_is_full(const struct server *s)
{
    return s->unsent_bytes + s->pool.held_bytes + service_read_bytes(s->service) > s->config->clients_bytes;
}
/* So are requests under way, which may have to wait for long: who has more than the fair share of them waits
 * until they are answered. */
static inline bool server_is_busy(const struct server *s)
{
    return s->requests_bytes > s->config->clients_bytes;
}
/* All shares together are half of clients-bytes, unless that would leave too little to each. */
size_t server_fair_share(const struct server *s);
/* Whether a request that holds so much may wait for something to happen. */
bool server_may_wait(const struct server *s, size_t held_bytes);
/* How much a fetch that asks for `wanted` bytes may read. */
size_t server_fetch_bytes(const struct server *s, size_t wanted);
/* A connection of this server is gone. */
void server_connection_closed(struct server *s);

/* metrics.c */
void server_metrics_add(struct server *s);
void server_metrics_add_listener(struct listener *listener);
void server_metrics_remove(struct server *s);

#endif
