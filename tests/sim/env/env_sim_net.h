/* The simulated network. env_sim_net.c models the kernels and links, and env_sim_stream.c implements the
 * streams that processes use.
 *
 * A `struct sim_connection` has two sides. Segments arrive in order, and at most SIM_WINDOW bytes per
 * direction are unread.
 *
 *   stream A --write--> in flight --arrival--> received by side B --activity--> read callback of B
 *            <------------------ credit: B has read, so A may send more ------------------ */
#ifndef SIM_ENV_ENV_SIM_NET_H
#define SIM_ENV_ENV_SIM_NET_H

#include "tests/sim/env/env_sim_internal.h"

struct sim_connection;
struct sim_attempt;

/* The sender blocks once this many bytes of one direction are in flight or unread. */
enum { SIM_WINDOW = 256 * 1024 };

enum sim_segment_kind {
    SEGMENT_ACCEPT, /* The first segment of a connection. It creates the listener's stream. */
    SEGMENT_DATA,
    SEGMENT_END,   /* The sender has closed the connection gracefully. */
    SEGMENT_RESET, /* The sender has reset the connection. */
};

struct sim_segment {
    struct sim_segment *next;
    enum sim_segment_kind kind;
    uint64_t at_ns;
    size_t size;
    size_t consumed;
    unsigned char data[];
};

struct sim_segments {
    struct sim_segment *first;
    struct sim_segment *last;
};

/* One end of a connection. */
struct sim_side {
    struct sim_connection *connection;
    struct sim_host *host;
    struct sim_stream *stream;     /* NULL before the accept, after the close, or if the process is dead. */
    uint16_t port;                 /* The listener's port, or an ephemeral port. */
    struct sim_segments in_flight; /* Segments on their way to this side. They arrive in order. */
    struct sim_segments received;  /* Segments that have arrived but are not read yet. */
    size_t window_used; /* Bytes in the two lists, plus bytes read but not yet credited to the sender. */
    size_t read_size;   /* Bytes read since the last credit. */
    struct sim_event arrival;
    bool arrival_scheduled;
    struct sim_event credit; /* Reports this side's reads to the sender. */
    bool credit_scheduled;
    bool stalled; /* True if a segment was due while the link to this side was cut. */
    bool credit_stalled;
};

struct sim_connection {
    bool muted;       /* True if the connection is half-open and drops all segments. */
    struct list node; /* Linked into sim->connections. */
    struct sim *sim;
    unsigned references;      /* Held by streams and scheduled events. */
    struct sim_side sides[2]; /* Side 0 initiated the connection, and side 1 accepted it. */
};

struct sim_listener {
    struct env_listener base;
    struct list node; /* Linked into process->listeners. */
    struct sim_process *process;
    uint16_t port;
    void (*cb)(void *data, struct env_stream *stream);
    void *data;
};

struct sim_stream {
    struct env_stream base;
    struct list node; /* Linked into process->streams. */
    struct sim_process *process;
    struct sim_side *side; /* NULL before the stream is connected and after it is closed. */
    bool loopback;
    bool closing;
    bool broken; /* True if the peer has reset the connection. */
    char peer[80];

    struct sim_event activity; /* The event that runs all pending callbacks. */
    bool activity_scheduled;

    struct sim_attempt *attempt; /* The connection attempt in progress, or NULL. */
    struct env_timer timeout;
    void (*connect_cb)(void *data, struct env_stream *stream, int status);
    void *connect_data;
    int connect_status;
    bool connect_due;    /* True if a call of `connect_cb` is pending. */
    uint16_t accept_due; /* Port of the listener whose accept callback is pending, or 0. */

    struct env_stream_callbacks callbacks;
    void *data;
    bool reading;

    struct env_write *writes; /* Writes that are not fully sent, in order, linked through `private_`. */
    struct env_write **writes_tail;
    size_t first_sent; /* Number of bytes of the first write that are already sent. */
    size_t pending;
    struct env_write *finished; /* Completed writes whose callbacks are pending, in order. */
    struct env_write **finished_tail;

    void (*close_cb)(void *data);
    void *close_data;
};

/* ---- env_sim_net.c ---- */

struct sim_segment *sim_segments_pop(struct sim_segments *list);
void sim_segments_clear(struct sim_segments *list);
/* Allocates a segment with space for `size` bytes. sim_side_send takes ownership of it and sends it to the
 * other side. */
struct sim_segment *sim_segment_create(enum sim_segment_kind kind, size_t size);
void sim_side_send(struct sim_side *from, struct sim_segment *segment);
struct sim_side *sim_side_other(struct sim_side *side);
/* Records that the side's stream has read `size` bytes, and schedules the credit for the sender. */
void sim_side_consumed(struct sim_side *side, size_t size);
/* Detaches the stream from its side and sends SEGMENT_END or SEGMENT_RESET to the peer. If `kind` is
 * SEGMENT_DATA, nothing is sent. */
void sim_side_leave(struct sim_side *side, enum sim_segment_kind kind);
struct sim_listener *sim_listener_find(struct sim_host *host, uint16_t port);
void sim_attempt_cancel(struct sim_stream *stream);

/* ---- env_sim_stream.c ---- */

struct sim_stream *sim_stream_create(struct sim_process *process);
void sim_stream_free(struct sim_stream *stream);
/* Attaches a stream to one side of a connection. */
void sim_stream_attach(struct sim_stream *stream, struct sim_side *side);
void sim_stream_wake(struct sim_stream *stream);
/* Sends as much pending data as the window allows. */
void sim_stream_pump(struct sim_stream *stream);
/* Completes the connection attempt with `status`. */
void sim_stream_connect_end(struct sim_stream *stream, int status);
/* Handles a reset from the peer by failing all pending writes. */
void sim_stream_break(struct sim_stream *stream);
/* Releases the slices of the unfinished writes of a dead process. */
void sim_stream_abandon(struct sim_stream *stream);

#endif
