/* A NATS client connection. Each operation is executed directly from the input buffer. One that has to wait
 * stops the reading, so operations take effect in order and none is ever queued.
 *
 * Once connected, NATS clients treat almost every -ERR as final and do not reconnect. A connection that ends
 * for a temporary reason is therefore closed without one.
 *
 * Internal to the NATS frontend. */
#ifndef FRONTEND_NATS_NATS_CONNECTION_H
#define FRONTEND_NATS_NATS_CONNECTION_H

#include "node/frontend/nats/jetstream/jetstream.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/nats_frontend.h"
#include "node/service/discovery/discovery.h"

/* These are the defaults of the NATS server. */
enum {
    NATS_PING_INTERVAL_MS = 120000,
    NATS_PINGS_PENDING_MAX = 2,
    NATS_UNSENT_MAX_BYTES = 64 * 1024 * 1024,
};

/* The reasons for which a connection does not read, as bits. */
enum nats_wait {
    NATS_WAIT_METADATA = 1,   /* CONNECT arrived while the node was starting. */
    NATS_WAIT_INTEREST = 2,   /* PONG waits until the other nodes know the subscriptions. */
    NATS_WAIT_SPACE = 4,      /* A link to another node is full. */
    NATS_WAIT_DELAY = 8,      /* The client is over its quota, or too fast for a subscriber. */
    NATS_WAIT_JETSTREAM = 16, /* See jetstream_client_is_full. */
};

/* The options of CONNECT. */
struct nats_options {
    bool verbose, pedantic, echo, headers, no_responders;
    bool accepts_info; /* True for protocol version 1. */
};

struct nats_connection {
    struct connection base;
    struct nats_frontend *frontend;
    struct nats_options options;
    struct jetstream_client *jetstream;      /* NULL in the state CONNECTION_NEW. */
    struct nats_subscription *subscriptions; /* Hash table by sid. */
    struct list withdrawn;      /* Those that wait for the messages that were on their way at UNSUB. */
    bool has_new_subscriptions; /* True if the client has subscribed since its last PING. */

    unsigned waits; /* Bits of enum nats_wait. */
    struct discovery metadata_wait;
    struct subject_wait interest_wait, space_wait;
    struct env_timer delay;

    bool pulls_paused;
    bool is_slow; /* True once a message was dropped. `close_slow` is then pending. */
    struct env_task close_slow;
    struct env_timer ping;
    unsigned pings_pending;

    struct list informed_node;
    uint32_t nodes_digest; /* Checksum of the addresses behind the last INFO; 0 if it listed none. */
};

static inline struct nats_connection *nats_connection_of(struct connection *base)
{
    return (struct nats_connection *)base;
}

/* ---- nats_connection.c ---- */

/* Enters CONNECTION_OPEN. The session's user must be final. */
void nats_connection_establish(struct nats_connection *c);
void nats_connection_begin_wait(struct nats_connection *c, enum nats_wait wait);
void nats_connection_end_wait(struct nats_connection *c, enum nats_wait wait);
/* Logs `text`, sends it as -ERR, and closes the connection after its remaining output. */
void nats_connection_fail(struct nats_connection *c, enum nats_failure failure, const char *text);

/* ---- handshake.c ---- */

void nats_handshake_connect(struct nats_connection *c, const struct nats_operation *op);
/* Establishes or fails the connection. A client that needs no login may also reach this without CONNECT. */
void nats_handshake_complete(struct nats_connection *c);
void nats_handshake_login_result(struct connection *base, struct request *r,
                                 const struct login_result *result);

/* ---- info.c ---- */

/* Returns the INFO operation that describes the node and the cluster now. The caller owns the slice. */
struct slice nats_info_encode(struct connection *base);
/* Sends INFO whenever the cluster's addresses change. Call it after a PONG, because clients expect nothing
 * else before their first one. Further calls have no effect. */
void nats_info_start_updates(struct nats_connection *c);
void nats_info_announce_stop(struct connection *base);

/* ---- publish.c and subscriptions.c ---- */

void nats_publish(struct nats_connection *c, const struct nats_operation *op);
void nats_subscribe(struct nats_connection *c, const struct nats_operation *op);
void nats_unsubscribe(struct nats_connection *c, const struct nats_operation *op);
/* Ends the subscriptions that have had their UNSUB. */
void nats_end_withdrawn(struct nats_connection *c);
void nats_unsubscribe_all(struct nats_connection *c);
/* Delivers the message to one matching subscription of this connection, if there is one. */
void nats_deliver_to_self(struct nats_connection *c, const struct subject_message *message);

/* ---- output.c: these functions send nothing once the connection is closing ---- */

/* Returns true if the client keeps reading, but is halfway to being closed as a slow consumer. */
bool nats_is_lagging(const struct nats_connection *c);
void nats_send_text(struct nats_connection *c, const char *text);
void nats_send_error(struct nats_connection *c, const char *text);
/* Sends +OK if the client is verbose. */
void nats_acknowledge(struct nats_connection *c);
/* Sends -ERR for one operation. The connection stays open. */
void nats_reject(struct nats_connection *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Sends MSG or HMSG. If the client is too far behind, it closes the connection later instead. */
void nats_send_message(struct nats_connection *c, const char *sid, const struct subject_message *message);
/* Pauses or resumes JetStream's deliveries, according to the unsent output. */
void nats_update_flow(struct connection *base);

#endif
