/* Limits what connections can consume before their login, while access control is enforced.
 *
 * Each such connection has a deadline, and limits on the size and the number of its frames. The node also
 * limits how many there are, in total and for each client address. Two goals conflict at those limits: idle
 * connections must not keep a new client out, and a burst of new clients must not displace each other
 * forever. The connections therefore form two classes:
 *
 *   protected   At most half of each limit. They keep their place until their deadline, so some logins always
 *               finish, however many clients arrive.
 *   evictable   All others. The oldest is closed to admit a new connection, so a new client is never
 *               rejected.
 *
 * If all logins of a burst advanced in step, a slow client host could need more than the deadline for every
 * one of them, and again after each retry. The node therefore reads from at most PRELOGIN_WINDOW connections
 * of an address, plus one more per PRELOGIN_START_INTERVAL_MS in case those are idle. The others wait, and
 * the newest starts first, because it has the most time left.
 *
 * Invariants: a connection that has logged in is never closed for these limits. An address that is at its own
 * limit displaces only its own connections. Internal to the frontends. */
#ifndef FRONTEND_COMMON_PRELOGIN_H
#define FRONTEND_COMMON_PRELOGIN_H

#include "node/base/metrics.h"
#include "node/env/env.h"

enum {
    PRELOGIN_TIMEOUT_MS = 10000, /* From the accept, so it includes the TLS handshake. */
    PRELOGIN_FRAME_MAX_SIZE = 64 * 1024,
    /* A login takes up to five frames. This limit also caps the output of a client that does not read. */
    PRELOGIN_FRAMES_MAX = 16,
    PRELOGIN_READ_SIZE = 4096,         /* Limits the input that can accumulate behind a pending step. */
    PRELOGIN_ARENA_BYTES = 128 * 1024, /* Limit on a decoded message. */
    PRELOGIN_WINDOW = 128,
    PRELOGIN_START_INTERVAL_MS = 10,
    PRELOGIN_CONNECTIONS_MAX = 4096, /* Lower if max-connections or clients_bytes is small. */
};

/* Why a connection was closed before its login. */
enum prelogin_end { PRELOGIN_TIMEOUT, PRELOGIN_EVICTED, PRELOGIN_EXCESS, PRELOGIN_ENDS };

struct connection;
struct server;

/* The connections of one address, or of all addresses. */
struct prelogin_set {
    unsigned count, protected_count;
    struct list evictable; /* Oldest first. */
};

/* Embedded in the server. All fields are private. */
struct prelogin_table {
    struct prelogin_set all;
    struct prelogin_host *hosts; /* By address. */
    size_t held_bytes;
    uint64_t ends[PRELOGIN_ENDS];
    struct metric count_metric, end_metrics[PRELOGIN_ENDS];
};

/* Embedded in a connection. All fields are private. */
struct prelogin {
    struct prelogin_host *host; /* NULL unless the limits apply to the connection. */
    struct list node, host_node;
    struct list waiting_node; /* Linked while the node does not read from the connection yet. */
    bool is_protected;
    unsigned frames;
    size_t held_bytes;
    struct env_timer deadline;
};

static inline bool prelogin_applies(const struct prelogin *p)
{
    return p->host != NULL;
}

void prelogin_table_init(struct server *s);
void prelogin_table_close(struct server *s);

/* Applies the limits to a new connection, which may close an older one. Calls connection_start_reading, now
 * or later. */
void prelogin_add(struct connection *c);
/* Lifts the limits after a login, or when the connection closes. Has no effect if they do not apply. */
void prelogin_remove(struct connection *c);
/* Closes the oldest evictable connection, unless there are so few that the next one would be displaced before
 * it could log in. Called when max-connections is reached. */
void prelogin_free_slot(struct server *s);

/* These functions may close the connection. They require prelogin_applies. */
void prelogin_count_frame(struct connection *c);
/* Records that the connection's input and requests now hold `bytes`. */
void prelogin_set_held_bytes(struct connection *c, size_t bytes);

#endif
