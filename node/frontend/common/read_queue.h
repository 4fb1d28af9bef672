/* Back-pressure for fetches and subscriptions while their records use up clients_bytes.
 *
 * A read returns at least one batch of any size, so smaller reads cannot limit the memory of many
 * connections. A reader therefore needs a ticket, which reserves memory until the records are queued as
 * output. Without free memory, or above its user's share, a ticket waits in the user's FIFO queue.
 *
 * Two rules keep clients that do not read from blocking the others. A ticket waits only for a short time, so
 * the fetches of such clients end without records. While tickets wait, connections that hold much output and
 * accept none of it are closed. */
#ifndef FRONTEND_COMMON_READ_QUEUE_H
#define FRONTEND_COMMON_READ_QUEUE_H

#include "node/env/env.h"
#include "node/security/fair_pool.h"

enum {
    READ_TICKET_BYTES = 1024 * 1024, /* The largest batch that clients send by default. */
    READ_TICKET_WAIT_MS = 500,
    /* While tickets wait, a connection is stalled if none of its writes completes for this long. */
    STALLED_OUTPUT_MS = 3000,
};

struct connection;
struct server;

/* A zeroed ticket is idle. All fields are private. */
struct read_ticket {
    enum { READ_TICKET_IDLE, READ_TICKET_WAITING, READ_TICKET_GRANTED } state;
    struct list node;
    struct fair_hold hold; /* Open unless the ticket is idle. */
    uint64_t deadline_ms;
    void (*cb)(struct read_ticket *ticket, bool is_granted);
};

/* The tickets that wait are the waiters of the server's output_pool. */
struct read_queue {
    size_t reserved_bytes; /* Total of the granted tickets. */
    struct env_task grant;
    struct env_timer check;
};

/* Returns true if the idle `ticket` is granted at once. Otherwise `cb` runs later, when the ticket is granted
 * or has become idle after READ_TICKET_WAIT_MS. */
bool read_queue_acquire(struct connection *c, struct read_ticket *ticket,
                        void (*cb)(struct read_ticket *ticket, bool is_granted));
/* Makes a ticket in any state idle, without a callback. */
void read_queue_release(struct server *s, struct read_ticket *ticket);
/* Reports that memory was released. Waiting tickets are granted at the end of this loop iteration. */
void read_queue_wake(struct server *s);
/* Reports more unsent output, so that stalled connections are closed if it delays large messages (pools.h).
 */
void read_queue_watch_output(struct server *s);

#endif
