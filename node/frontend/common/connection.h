/* One client connection of either front door: bytes in, answers out, and the bounds on both.
 *
 *   socket -> frame_reader -> protocol->next_frame -> requests (native/, kafka/)
 *          -> connection_gather -> one write per loop turn -> socket
 *
 * Reading stops while more than connection-bytes of requests are unanswered, or of answers are unsent. What a
 * front door adds stands in its connection_protocol; its connections embed this struct as their first member.
 *
 * Every request that was received complete is served, however the connection ends. When the input ends (the
 * client closed its side, a reset, a bad frame), pending requests still run and their responses are sent.
 * When a write fails, responses are discarded and reading continues until the input ends, too. In both cases
 * the client is "leaving": its requests no longer wait for records or for other clients.
 *
 * Internal to this room. */
#ifndef FRONTEND_COMMON_CONNECTION_H
#define FRONTEND_COMMON_CONNECTION_H

#include "node/frontend/common/server.h"

enum {
    CONNECTION_FINISH_TIMEOUT_MS = 2000,
    CONNECTION_LINGER_MS = 250,
    /* Closes the connection of a leaving client if no request and no write completes for this long. Longer
     * than the longest delay of a quota. */
    CONNECTION_STALL_TIMEOUT_MS = 30000,
    /* Of a loop turn, for one connection's requests, before the next in line has its turn. */
    CONNECTION_SHARE_MS = 2,
};

enum connection_state {
    CONNECTION_NEW, /* the protocol's greeting has not been said yet, where there is one */
    CONNECTION_OPEN,
    CONNECTION_FINISHING, /* closes as soon as the output is out */
    CONNECTION_CLOSED,
};

struct connection;

struct connection_protocol {
    const char *name; /* for messages: "native", "Kafka" */
    size_t size;      /* of the struct that embeds struct connection */
    /* The handshake identifies administrative clients, and the frontend calls admission_confirm. */
    bool has_admin_clients;
    /* Creates the state that the protocol's connections share (struct frontend), before the first connection.
     */
    void *(*start)(struct server *s);
    /* Frees that state. No connection and no request is left. */
    void (*stop)(struct server *s, void *state);
    /* The struct is zeroed and the stream set: initialises the rest, `input` included. */
    void (*open)(struct connection *c);
    /* Takes the next whole frame out of `input` and deals with it. 1: done; 0: more bytes are needed;
     * negative: the stream can't be parsed any further. */
    int (*next_frame)(struct connection *c);
    /* What these first bytes of a connection (FRAME_SNIFF_SIZE) look like when they are another protocol's.
     */
    const char *(*foreign)(const void *first);
    /* Sends a reason before the connection finishes, where the protocol can say one. */
    void (*say_why)(struct connection *c, int error, const char *message);
    /* Output has gone out: there may be room for more. */
    void (*output_ready)(struct connection *c);
    /* The node stops: ends what would go on for ever. */
    void (*end_streams)(struct connection *c, int error);
    /* The client is leaving: completes the requests that wait for records or for other clients. */
    void (*end_waits)(struct connection *c);
    /* The connection is gone: requests under way lose it. */
    void (*detach)(struct connection *c);
};

struct connection {
    const struct connection_protocol *protocol;
    struct server *server;
    struct listener *listener;
    struct env_stream *stream;
    struct session session;
    struct queue node;
    enum connection_state state;
    enum admission admission;
    struct queue overflow_node; /* in the server's overflow queue, or alone */
    struct frame_reader input;
    struct env_timer timer; /* for the greeting, a leaving client, or finishing */

    /* input */
    unsigned request_count; /* unanswered */
    size_t charged_bytes;   /* of them */
    unsigned small_reads;   /* in a row, that ended within a frame */
    int input_error;        /* why the input cannot be parsed any further; reported after the last response */
    bool input_ended;       /* the stream has no more bytes */
    bool paused;
    bool held;
    bool parsing;
    struct env_task resume;
    struct queue input_turn; /* in the server's input_line or trickle_line, or alone */

    /* output */
    struct slice *out; /* gathered, to go out in this loop turn, or in the next ones when it is much */
    unsigned out_count, out_capacity;
    struct buf *out_buf; /* where small frames are encoded back to back */
    size_t out_used;
    size_t unsent_bytes; /* gathered, or with the kernel still to take them */
    bool output_failed;  /* a write failed: further output is discarded */
    struct env_task flush;
    struct env_timer next_turn; /* runs while more is gathered than goes out in one */
    struct queue writes;        /* struct connection_write */
};

/* Takes over the stream. */
struct connection *connection_create(struct listener *listener, struct env_stream *stream);
/* At once. Requests under way lose their connection; the memory goes when the stream has closed. */
void connection_close(struct connection *c);
/* Sends what is gathered, then closes: when the client does, or after a moment. Until then what still comes
 * is read and dropped, because a socket closed with unread bytes would reset the connection, and the client
 * would never read the last answers. */
void connection_finish(struct connection *c);
/* Tells the client why, where the protocol can, then finishes. */
void connection_fail(struct connection *c, int error, const char *message);
/* The node stops: no new requests; closes once all are answered. */
void connection_drain(struct connection *c);

/* Called when a request or a write has ended: reading may resume, and a drained connection may close. */
void connection_request_done(struct connection *c);
/* Nothing is read until it is released, whatever the bounds would allow. */
void connection_hold(struct connection *c);
void connection_release(struct connection *c);
/* The client does not take its answers: no more should be begun. */
bool connection_output_full(const struct connection *c);
/* What one of its requests may read now of the `wanted` bytes: over clients-bytes, a part of its share. */
size_t connection_room(const struct connection *c, size_t wanted);

/* ---- connection_output.c ---- */

/* Queues bytes; the write follows at the end of the loop turn, of more than 256 KiB in several turns. Only
 * while the connection is open. The first takes over the reference; the second gives space to fill at once,
 * in a buffer of the turn where small pieces that follow each other become one. */
void connection_gather(struct connection *c, struct slice bytes);
unsigned char *connection_gather_space(struct connection *c, size_t size);
/* The gathered output goes out at the end of this turn; a finishing connection with nothing left to send
 * closes then. */
void connection_flush_later(struct connection *c);
/* Reports to connection.c that no output is left. May close the connection. */
void connection_output_drained(struct connection *c);
/* Reports to connection.c that a write failed. May close the connection. */
void connection_output_failed(struct connection *c);
/* For connection.c: forgets what is gathered. */
void connection_drop_output(struct connection *c);

/* A line about what a stranger did, at a bounded rate. */
#define LOG_REFUSAL(connection, message, fields, ...)                                                        \
    LOG_LIMITED(&(connection)->server->refusals, env_now_ms((connection)->server->env),                      \
                env_stream_peer((connection)->stream), (connection)->server->logger, LOG_WARN, message,      \
                fields, __VA_ARGS__)

static inline bool connection_is_open(const struct connection *c)
{
    return c->state == CONNECTION_NEW || c->state == CONNECTION_OPEN;
}

/* Returns true if no further request or no further response can pass: a new request must not wait for records
 * or for other clients. */
static inline bool connection_is_leaving(const struct connection *c)
{
    return c->input_ended || c->input_error != 0 || c->output_failed;
}

#endif
