/* Spreads the connections of a host's ports over its cores (docs/decisions/0016-a-node-for-each-core.md).
 *
 * Core 0 alone binds a port. It puts each accepted socket into the inbox of the core that has the fewest
 * connections of that port, and cores with equally many take turns. It skips the cores that are not ready,
 * that are stuck, or whose metadata stays behind, and keeps the connection itself if none remains.
 *
 *    port --accept--> core 0 --inbox, env_post--> core k --> spread_sink
 *
 * A client that uses one address expects to see its own changes on every connection. A core therefore takes a
 * connection, or an HTTP request, only when its metadata is as new as that of any response of the host.
 *
 * `struct spread` has its own lock. A member and its ports belong to the loop of their core. */
#ifndef FRONTEND_COMMON_PORTS_SPREAD_H
#define FRONTEND_COMMON_PORTS_SPREAD_H

#include "node/env/socket.h"

enum {
    SPREAD_TICK_MS = 100,
    SPREAD_STUCK_TICKS = 5, /* A core is skipped once it has been silent or behind for this many ticks. */
    SPREAD_INBOX_MAX = 8,   /* Further connections of a port wait in the kernel's backlog. */
};

struct spread;
struct spread_member;
struct spread_port;

struct spread *spread_create(uint32_t core_count);
void spread_destroy(struct spread *s); /* All members must have left. */

struct spread_options {
    struct spread *spread;
    struct env *env;
    uint32_t core;
    bool (*is_ready)(void *data);             /* Returns true if the core should get new clients. */
    uint64_t (*metadata_version)(void *data); /* It must not call this module. */
    void *data;
};

struct spread_member *spread_join(const struct spread_options *options);
/* Requires that its ports are closed and its waits have ended. Calls `left`, possibly before it returns. */
void spread_leave(struct spread_member *m, void (*left)(void *data), void *data);
/* Records that a client may learn of the core's present metadata. Call it before a response is sent. */
void spread_note_response(struct spread_member *m);

/* Returns true, and sets `core`, if the loop of a core has not run for 5 s while that of core 0 has. */
bool spread_has_stuck_core(struct spread *s, uint32_t *core);

struct spread_sink {
    bool (*has_room)(void *data); /* May be NULL. While it returns false, sockets stay in the inbox. */
    /* Takes ownership of the socket, and calls spread_set_connections. */
    void (*accept)(void *data, struct env_socket socket);
    void *data;
    bool awaits_input; /* See env_listener_await_input. */
};

/* Starts to receive the connections of the listener with this index in the host's list. Core 0 binds the
 * address, and returns the errors of env_listen. Every core gets the bound port in `*number`. */
int spread_open(struct spread_member *m, unsigned index, const char *host, uint16_t *number,
                const struct spread_sink *sink, struct spread_port **port);
/* Passes the inbox on to the other cores. On core 0, it also closes the listener. */
void spread_close(struct spread_port *port);
/* Reports how many connections of the port this core has. Any thread may call it until the member leaves. */
void spread_set_connections(struct spread_port *port, unsigned count);

struct spread_wait {
    struct list node; /* All fields are private. */
    uint64_t version;
    void (*cb)(struct spread_wait *wait);
};

/* Returns false if the core has the metadata of all earlier responses of the host, or is not ready. Otherwise
 * calls `cb` when it has, or after at most twice SPREAD_STUCK_TICKS. */
bool spread_await_metadata(struct spread_member *m, struct spread_wait *wait,
                           void (*cb)(struct spread_wait *wait));

#endif
