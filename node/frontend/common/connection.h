/* A client connection of any protocol: it reads request frames, buffers responses, and limits the memory of
 * both.
 *
 *    socket -> frame_reader -> protocol->next_frame -> requests (native/, kafka/)
 *           -> connection_queue_output -> one write per loop iteration -> socket
 *
 * Each frontend embeds `struct connection` as the first member of its own connection struct, and supplies the
 * protocol-specific behavior in a `struct connection_protocol`. Reading stops while the pending requests, or
 * the unsent responses, exceed connection-bytes.
 *
 * Invariant: every request that was received in full is executed, however the connection ends. When the input
 * ends (the client closed its side, a reset, a bad frame), pending requests still run and their responses are
 * sent. When a write fails, responses are discarded and reading continues until the input ends, too. In both
 * cases the client is called "leaving": its requests no longer wait for records or for other clients.
 *
 * A protocol authenticates its clients with `login`: it calls login_begin and connection_login_step for the
 * messages of a SASL exchange, and login_admit before it decodes any other request.
 *
 * Internal to the frontends. */
#ifndef FRONTEND_COMMON_CONNECTION_H
#define FRONTEND_COMMON_CONNECTION_H

#include "node/env/pace.h"
#include "node/frontend/common/server.h"
#include "node/service/admin/clients.h"
#include "node/service/name_gate.h"
#include "node/session/host_limits.h"
#include "node/session/login/login.h"

enum {
    CONNECTION_FINISH_TIMEOUT_MS = 2000,
    CONNECTION_LINGER_MS = 250,
    /* After its input has ended or a write has failed, a connection is closed if for this long no frame is
     * parsed, no request or write completes, and no wait for a quota begins. It exceeds QUOTA_WAIT_MAX_MS. */
    CONNECTION_STALL_TIMEOUT_MS = 30000,
    /* Time slice for one connection's requests within a loop iteration. The next connection is served after
     * it. */
    CONNECTION_TIME_SLICE_MS = 2,
    /* Deliveries pause and resume at these amounts of unsent output. They are far below connection-bytes, at
     * which the node would stop reading the acknowledgements. */
    DELIVERY_PAUSE_BYTES = 1024 * 1024,
    DELIVERY_RESUME_BYTES = 256 * 1024,
};

enum connection_state {
    CONNECTION_NEW, /* Waiting for the protocol's handshake. */
    CONNECTION_OPEN,
    CONNECTION_FINISHING, /* Sending the remaining output before it closes. */
    CONNECTION_CLOSED,
};

struct connection;
struct request;

struct connection_protocol {
    const char *name; /* Protocol name for messages: "native" or "Kafka". */
    size_t size;      /* Size of the struct that embeds struct connection. */
    /* True if the protocol has a handshake that can fail with an error. It ends with admission_establish. */
    bool has_handshake;
    /* True if the handshake identifies administrative clients. The frontend then sets `is_admin`. */
    bool has_admin_clients;
    /* True if every connection is for queues or subjects. None is accepted while view_dismisses_clients. */
    bool needs_routing;
    /* Output that the node can queue without a request. Unless the node is out of memory, this much does not
     * stop the reading, because a client may have to finish a write before it reads. */
    size_t unrequested_bytes;
    /* Creates the state that the protocol's connections share, before the first connection. */
    void *(*start)(struct server *s);
    /* Frees the state that `start` created. All connections and requests have ended by then. */
    void (*stop)(struct server *s, void *state);
    /* Optional. Returns the bytes that the node sends first, in plain text even if TLS follows. It runs
     * before `open`, when the connection has a session but no stream. */
    struct slice (*greeting)(struct connection *c);
    /* Initializes a new connection, including its `input`. The common fields are set and the rest is
     * zeroed. */
    void (*open)(struct connection *c);
    /* Replaces `open` for a protocol that shares another one's port; see server_hand_off. `state` is that
     * from `start`. */
    bool (*adopt)(void *state, struct connection *c, const void *header);
    /* Removes the next complete frame from `input` and handles it. Returns 1 if it handled a frame, 0 if more
     * bytes are needed, or a negative error if the stream cannot be parsed any further. */
    int (*next_frame)(struct connection *c);
    /* Detects a client that uses the wrong protocol, from the first FRAME_SNIFF_SIZE bytes. Returns the name
     * of that protocol, or NULL if there is no mismatch. */
    const char *(*foreign)(const void *first);
    /* Sends the reason for closing the connection to the client, if the protocol has a message for that. */
    void (*send_error)(struct connection *c, int error, const char *message);
    /* Completes connection_login_step, and must end `r` unless it is NULL. After an error, the connection
     * closes once its output has been sent. */
    void (*send_login_result)(struct connection *c, struct request *r, const struct login_result *result);
    /* Called when a write has completed, so the protocol may be able to queue more output. */
    void (*output_ready)(struct connection *c);
    /* Optional. Called when the node has stopped listening but still serves requests. Must not close `c`. */
    void (*announce_stop)(struct connection *c);
    /* Optional. Called when another node is considered frozen or cut off. Must not close `c`. */
    void (*announce_silent_node)(struct connection *c, uint32_t node_id);
    /* Optional. Called when the input begins to wait at service/name_gate.h, which also delays the client's
     * pings.
     */
    void (*input_delayed)(struct connection *c);
    /* Optional, for a protocol without `needs_routing`. Returns true if this connection needs it now. */
    bool (*uses_queues)(struct connection *c);
    /* Called when the node stops. Ends subscriptions and other operations that would run indefinitely. */
    void (*end_streams)(struct connection *c, int error);
    /* Called when the input has ended or a write has failed. Completes the requests that wait for records or
     * for other clients. */
    void (*end_waits)(struct connection *c);
    /* Called when the connection closes. Detaches the pending requests from it. */
    void (*detach)(struct connection *c);
};

struct connection {
    const struct connection_protocol *protocol;
    struct server *server;
    struct listener *listener;
    struct env_stream *stream;
    struct session session;
    struct client_entry entry;
    struct list node;
    enum connection_state state;
    enum admission admission;
    bool is_admin;             /* True if the handshake claims an administrative client. */
    struct list overflow_node; /* Link in the server's overflow queue; otherwise unlinked. */
    struct frame_reader input;
    struct env_timer timer; /* Timeout for the handshake or for closing the connection. */

    /* The user's shares. `slot` is open after a login. The others count as FAIR_EVERYONE's until then. */
    struct fair_hold slot, input_hold, output_hold;
    struct host_slot host_slot;    /* Empty if the host has one core. */
    struct fair_hold request_hold; /* Memory for requests that no `struct request` holds yet. */
    struct fair_hold state_hold;   /* This struct and TLS, in user_bytes. Closed without a user. */
    bool is_stopped;               /* See user_stop.h. */
    uint64_t stopped_ms;

    /* Authentication; see connection_login.c. */
    struct login login;
    struct prelogin prelogin;
    struct request *login_request; /* The request of the step in progress, if it has one. */
    size_t login_token_size;       /* Size of that step's token, of which the login keeps a copy. */
    size_t max_frame_size;         /* The protocol's limit, which applies in full after the login. */

    /* Input state. */
    bool ends_when_idle; /* The connection finishes as soon as all its requests have responses. */
    bool has_received;   /* True after the first bytes, which also prove that a TLS handshake has finished. */
    unsigned request_count; /* Number of requests that await a response. */
    size_t charged_bytes;   /* Memory charged for the pending requests. */
    unsigned small_reads;   /* Number of consecutive small reads that ended in the middle of a frame. */
    int input_error;        /* Error that stopped parsing. It is reported after the last response. */
    bool input_ended;       /* True once the stream has no more bytes. */
    struct name_wait names; /* The bytes of each read pass the gate before they are parsed. */
    bool has_stale_names;   /* True if that wait has failed for the last read. */
    bool paused;
    bool held;
    bool parsing;
    struct env_task resume;
    struct pace pace; /* A connection that has exceeded its time slice waits for a turn. */
    uint64_t unpaid_ns;
    uint64_t costly_until_ms;     /* Until then, a further overrun has to wait for a turn. */
    struct env_timer quota_timer; /* See connection_awaits_quota. */
    /* Link in the server's deferred_input, slow_senders or large_frames queue; otherwise unlinked. */
    struct list input_node;

    /* Output state. */
    struct slice *out; /* Queued output that has not been passed to the stream yet. */
    unsigned out_count, out_capacity;
    struct buf *out_buf; /* Buffer in which small frames are encoded back to back. */
    size_t out_used;
    size_t unsent_bytes;         /* Bytes that are queued in `out` or belong to a write in flight. */
    size_t withheld_bytes;       /* See connection_withhold_output. */
    uint64_t output_progress_ms; /* When a write last completed, or `unsent_bytes` rose from 0. */
    bool output_failed;          /* A write has failed, or the output has ended. The rest is discarded. */
    bool is_congested;           /* Deliveries wait for the output to fall to DELIVERY_RESUME_BYTES. */
    size_t split_bytes;          /* The part of out[0] that earlier writes have taken. */
    size_t pinned_bytes;         /* Written bytes that stay in memory with the rest of their slice. */
    struct env_task flush;
    /* Schedules the next write when the queued output exceeds the limit of one loop iteration. */
    struct env_timer write_timer;
    struct list writes; /* Writes in flight (struct connection_write). */
};

/* Creates a connection. Takes ownership of the stream. */
struct connection *connection_create(struct listener *listener, struct env_stream *stream);
/* Called once for each connection, unless it closes first. prelogin.h may delay the call. */
void connection_start_reading(struct connection *c);
/* Closes the connection immediately and detaches its pending requests. The memory is freed once the stream
 * has closed. */
void connection_close(struct connection *c);
/* Sends the queued output and the end of the stream, then closes when the client does or after a short
 * timeout. Input is read and discarded meanwhile: closing a socket with unread bytes would reset the
 * connection, and the client would lose the last responses. */
void connection_finish(struct connection *c);
/* Sends the error to the client, if the protocol supports that, and then calls connection_finish. */
void connection_fail(struct connection *c, int error, const char *message);
/* Discards the incomplete frame and fails the connection with ERR_OVERLOADED; see large_frames.h. */
void connection_reject_slow_frame(struct connection *c);
/* Closes the connection once all its requests have responses. Called when the node stops. */
void connection_drain(struct connection *c);

/* Called when a request or a write has ended: reading may resume, and a drained connection may close. */
void connection_request_done(struct connection *c);
/* Stops reading until connection_release is called, regardless of the memory limits. */
void connection_hold(struct connection *c);
void connection_release(struct connection *c);
/* Continues reading at the end of this loop iteration, unless there is still a reason to wait. */
void connection_resume_later(struct connection *c);
/* Returns true if the client must wait for its produce quota, or for its user's unconfirmed messages, before
 * the next frame. The protocol's next_frame must then return 0, and is called again after the wait. */
bool connection_awaits_quota(struct connection *c);
/* Restarts the stall timeout of a leaving client. Must be called whenever a quota delays its input, because
 * a client that expects no response would not learn that its records were dropped. */
void connection_keep_alive(struct connection *c);
/* Counts the connection's memory as that of `user` from now on. */
void connection_set_pool_user(struct connection *c, const char *user);
/* Updates `input_hold` after the input buffer has changed. */
void connection_count_input(struct connection *c);
/* These two work like server_is_full and server_is_busy for the connection's user: they are true above its
 * share too, and false while it holds little. */
bool connection_is_full(const struct connection *c);
bool connection_is_busy(const struct connection *c);
/* Returns the memory that the connection may use regardless of the other connections. */
size_t connection_fair_share(const struct connection *c);
/* Returns true if a request that holds `held_bytes` may wait for an event, such as new records. */
bool connection_may_wait(const struct connection *c, size_t held_bytes);
/* Returns how many of the `wanted` bytes a fetch may read under the current memory pressure. */
size_t connection_fetch_bytes(const struct connection *c, size_t wanted);
/* Returns true if the unsent output exceeds the connection's limit. No further response should be built
 * then. */
bool connection_output_full(struct connection *c);
/* Returns how many of the `wanted` bytes one request of this connection may read now. While the node is over
 * clients_bytes, the connection's fair share is divided among its requests. */
size_t connection_read_limit(const struct connection *c, size_t wanted);

/* ---- connection_login.c ---- */

/* Passes a SASL token to the login, which must be in the state LOGIN_EXCHANGING. No further frame is parsed
 * until the protocol's send_login_result has received `r`, which may be NULL. */
void connection_login_step(struct connection *c, struct request *r, struct sasl_text token);

/* The credentials of a protocol that sends them in one message. */
struct login_credentials {
    struct sasl_text identity; /* The authorization id, which is usually empty. */
    struct sasl_text user;
    struct sasl_text secret; /* A password, or a token, with which the other fields are ignored. */
};
bool connection_login_offers(const struct connection *c, enum sasl_mechanism mechanism);
/* Begins a SASL_PLAIN or SASL_OAUTHBEARER exchange, and passes the credentials to connection_login_step.
 * Returns 0 or the error of login_begin. */
int connection_login_with(struct connection *c, enum sasl_mechanism mechanism,
                          const struct login_credentials *credentials);

/* Changes the protocol's limit on the size of a frame. Before a required login, a lower limit applies. */
void connection_set_max_frame_size(struct connection *c, size_t size);
/* Ends the connection if the keyring's current CAs and CRLs reject the client's certificate. */
void connection_recheck_certificate(struct connection *c);
/* Only connection.c calls these: after the protocol's `open`, and when the first bytes arrive. */
void connection_login_init(struct connection *c);
void connection_login_start(struct connection *c);

/* ---- connection_output.c ---- */

/* Queues `bytes` for sending and takes ownership of the reference. The write starts at the end of the loop
 * iteration; output beyond 256 KiB is spread over several iterations. The connection must be open.
 *
 * connection_reserve_output instead queues `size` bytes and returns their address; the caller must fill them
 * immediately. Consecutive reservations share one buffer and are merged into one slice. */
void connection_queue_output(struct connection *c, struct slice bytes);
unsigned char *connection_reserve_output(struct connection *c, size_t size);
/* Schedules a write of the queued output for the end of this loop iteration. A finishing connection that has
 * no output left is closed then. */
void connection_flush_later(struct connection *c);
/* Returns false while the connection's sources must pause, because its client reads too slowly or is leaving.
 * `held_bytes` is output that the protocol has not queued yet. Call it after each delivery and in
 * `output_ready`. */
bool connection_admits_deliveries(struct connection *c, size_t held_bytes);
/* Sets the output that the protocol keeps until its client allows it. It counts as the user's unsent output,
 * but does not stop the reading. The protocol's `detach` must set it to 0. */
void connection_withhold_output(struct connection *c, size_t bytes);
/* Reports to connection.c that no output is left. May close the connection. */
void connection_output_drained(struct connection *c);
/* Reports to connection.c that a write failed. May close the connection. */
void connection_output_failed(struct connection *c);
/* Discards the queued output. Only connection.c calls this. */
void connection_drop_output(struct connection *c);

/* Logs a warning about a rejected client. The warnings are rate-limited, because any client can trigger
 * them. */
#define LOG_REJECTION(connection, message, fields, ...)                                                      \
    LOG_LIMITED(&(connection)->server->rejection_log, env_now_ms((connection)->server->env),                 \
                env_stream_peer((connection)->stream), (connection)->server->logger, LOG_WARN, message,      \
                fields, __VA_ARGS__)

static inline bool connection_is_open(const struct connection *c)
{
    return c->state == CONNECTION_NEW || c->state == CONNECTION_OPEN;
}

/* Returns true if the client is leaving, which means that its input has ended or failed, or that a write has
 * failed. Its requests must then not wait for records or for other clients. */
static inline bool connection_is_leaving(const struct connection *c)
{
    return c->input_ended || c->input_error != 0 || c->output_failed;
}

#endif
