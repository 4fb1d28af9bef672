/* An AMQP connection: its negotiated limits, its channels and its output. Internal to the AMQP frontend.
 *
 * No function here frees the connection or a channel, so a handler may go on using both after it has failed
 * the connection. Output is discarded from then on. */
#ifndef FRONTEND_AMQP_AMQP_CONNECTION_H
#define FRONTEND_AMQP_AMQP_CONNECTION_H

#include "node/frontend/amqp/amqp_frontend.h"
#include "node/frontend/common/request.h"
#include "node/service/queues/consume/receiver.h"

enum {
    AMQP_HANDSHAKE_TIMEOUT_MS = 10000,
    /* The node's proposals in connection.tune. */
    AMQP_CHANNEL_MAX = 2047,
    AMQP_FRAME_MAX = 131072,
    AMQP_HEARTBEAT_S = 60,
    /* pika leaves a silent node within 2 * (9 + 5) s. An application is unlikely to choose this number
     * itself, so the node takes it for an accepted proposal. */
    AMQP_SHORT_HEARTBEAT_S = 9,
};

/* The ways in which the node adapts to a client library. handshake.c lists the libraries. */
enum amqp_quirk {
    AMQP_QOS_IS_GLOBAL = 1 << 0,
    AMQP_ALWAYS_SETS_NO_LOCAL = 1 << 1,
    AMQP_GETS_SHORT_HEARTBEAT = 1 << 2,
};

enum amqp_phase {
    AMQP_AWAITS_HEADER,
    AMQP_AWAITS_START_OK,
    AMQP_AWAITS_TUNE_OK,
    AMQP_AWAITS_OPEN,
    AMQP_RUNNING,
    AMQP_CLOSING, /* The channels finish their work, and further input is ignored. */
};

/* The login that connection.update-secret repeats. */
enum amqp_login { AMQP_LOGIN_UNCHECKED, AMQP_LOGIN_CERTIFICATE, AMQP_LOGIN_PASSWORD, AMQP_LOGIN_TOKEN };

struct amqp_channel;

/* A queue does not store which connection has sent a message. */
#define AMQP_NO_LOCAL_CONFLICT                                                                               \
    "a connection cannot both publish and consume with no-local; clear that flag, which RabbitMQ ignores"

struct amqp_connection {
    struct connection base;
    struct amqp_frontend *frontend;
    enum amqp_phase phase;

    /* Results of the handshake. */
    enum amqp_login login;
    char user[AMQP_SHORT_STRING_MAX + 1]; /* The session's user, or else the name that the client gave. */
    char vhost[QUEUE_NAME_MAX + 1];
    uint32_t frame_max;
    uint16_t channel_max, heartbeat_s;
    bool accepts_cancel, accepts_blocked; /* The client's capabilities. */
    unsigned quirks;                      /* A set of enum amqp_quirk. */

    struct amqp_channel **channels; /* By number; NULL where there is none. */
    unsigned channel_slots, channel_count;
    struct list requests;              /* The methods that are running. */
    struct request *opening;           /* The connection.open that is running, or NULL. */
    struct request *closing;           /* Keeps the connection open during AMQP_CLOSING. */
    bool client_is_closing;            /* True if the client has sent connection.close. */
    bool may_own_queues;               /* True if the client has declared an exclusive queue. */
    bool has_published, uses_no_local; /* At most one is true; see AMQP_NO_LOCAL_CONFLICT. */

    /* Sums over the channels. */
    unsigned source_count, full_publishers, blocked_publishers;
    size_t unacked_count, buffered_bytes;
    size_t planned_count; /* Those of the unacknowledged deliveries that transactions pay for. */
    bool deliveries_paused;
    bool has_stalled_channels; /* True if a channel waits for space in the output. */

    struct list waiting_gets; /* See get.c. */
    unsigned polling_gets;

    struct env_timer heartbeat;
    unsigned silent_ticks; /* Half heartbeat intervals in which the node was reading and received nothing. */
};

static inline struct amqp_connection *amqp_connection_of(struct connection *base)
{
    return (struct amqp_connection *)base;
}

/* ---- amqp_connection.c ---- */

/* Sends connection.close and ends the connection. `cause` is the method that failed, or AMQP_NO_METHOD. */
void amqp_connection_fail(struct amqp_connection *c, enum amqp_reply code, enum amqp_method_kind cause,
                          const char *format, ...) __attribute__((format(printf, 4, 5)));
/* Lets the channels finish their work, and then completes the client's connection.close or the node's stop.
 */
void amqp_connection_begin_close(struct amqp_connection *c);
/* Removes a channel that is being freed. */
void amqp_connection_remove_channel(struct amqp_connection *c, uint16_t number);
void amqp_connection_start_heartbeats(struct amqp_connection *c);
/* Pauses or resumes the consumers, after the unsent output or the unacknowledged messages have changed. */
void amqp_connection_update_flow(struct amqp_connection *c);
/* Counts memory against amqp_buffered_bytes and requests_bytes. If it does not fit, the function fails
 * the connection and returns false. Waiting could deadlock, because only more input frees this memory. */
bool amqp_connection_buffer(struct amqp_connection *c, size_t bytes);
void amqp_connection_unbuffer(struct amqp_connection *c, size_t bytes);

/* ---- describe.c ---- */

bool amqp_describe(const struct client_entry *entry, struct json_t *item, size_t *objects);

/* ---- get.c ---- */

/* Continues the calls of basic.get that wait for space in the output. */
void amqp_gets_resume(struct amqp_connection *c);

/* ---- handshake.c ---- */

void amqp_handshake_start(struct amqp_connection *c, const void *protocol_header);
void amqp_handshake_method(struct amqp_connection *c, const struct amqp_method *m); /* Handles channel 0. */
void amqp_handshake_logged_in(struct amqp_connection *c);

/* ---- sasl.c ---- */

const char *amqp_sasl_mechanisms(struct amqp_connection *c); /* Returns the list for connection.start. */
void amqp_sasl_log_in(struct amqp_connection *c, struct amqp_text mechanism, struct amqp_text response);
void amqp_sasl_update_secret(struct amqp_connection *c, struct amqp_text secret);
void amqp_sasl_result(struct connection *base, struct request *r, const struct login_result *result);

/* ---- output.c ---- */

void amqp_send_bytes(struct amqp_connection *c, const void *data, size_t size);
void amqp_send_method(struct amqp_connection *c, uint16_t channel, const struct amqp_method *m);
/* Sends channel.close, or connection.close for channel 0. The text gets the code's name as a prefix. */
void amqp_send_close(struct amqp_connection *c, uint16_t channel, enum amqp_reply code,
                     enum amqp_method_kind cause, const char *text);
/* Sends a method, the encoded header frame, and a body. A large body is referenced instead of copied if it
 * has an owner. The caller keeps its own reference. */
void amqp_send_content(struct amqp_connection *c, uint16_t channel, const struct amqp_method *m,
                       const struct bytes *header, struct slice body);
/* Sends a method and a record as its content. `owner` holds the record's value, or is NULL.
 * `prior_deliveries` and `failures` are as in struct amqp_export_options. */
void amqp_send_record(struct amqp_connection *c, uint16_t channel, const struct amqp_method *m,
                      const struct record *record, struct buf *owner, struct amqp_counts counts);

#endif
