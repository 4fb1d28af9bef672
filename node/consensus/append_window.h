/* Lets the small appends of many partitions share their messages, syncs and wake-ups.
 *
 * A loop that has spare time wakes up for nearly every record, and so do its followers. While many Raft
 * groups of a node append, their small appends therefore leave together, once per millisecond. A node with
 * few active groups never waits, and neither does a large append. Network cards moderate their interrupts in
 * the same way. */
#ifndef CONSENSUS_APPEND_WINDOW_H
#define CONSENSUS_APPEND_WINDOW_H

#include "node/base/list.h"
#include "node/env/env.h"

enum {
    APPEND_WINDOW_NS = 1000 * 1000,
    APPEND_WINDOW_MAX_BYTES = 4096, /* A larger proposal does not wait. */
    /* Appends wait if this many groups have appended in the previous period. */
    APPEND_WINDOW_MIN_GROUPS = 16,
    APPEND_WINDOW_PERIOD_NS = 25 * 1000 * 1000,
};

/* One for each Raft group. All fields are private. */
struct append_ticket {
    struct list node;
    uint64_t period; /* The last one in which the group was counted. */
};

/* One for each node. All fields are private. */
struct append_window {
    struct env *env;
    void (*due)(struct append_ticket *ticket);
    struct env_timer timer; /* Runs while the window is closed. */
    struct list waiting;
    uint64_t period;
    unsigned groups, previous_groups;
};

/* `due` ends the wait of a ticket. It must not call this module. */
void append_window_init(struct append_window *w, struct env *env, void (*due)(struct append_ticket *ticket));
void append_window_close(struct append_window *w); /* No ticket may be waiting. */
void append_ticket_init(struct append_ticket *ticket);

/* Counts a proposal of `size` bytes. Returns true if it must wait for `due`. Otherwise it ends the ticket's
 * wait, and the caller appends all of the group's proposals. */
bool append_window_delays(struct append_window *w, struct append_ticket *ticket, size_t size);
bool append_ticket_is_waiting(const struct append_ticket *ticket);
void append_ticket_stop(struct append_ticket *ticket); /* Has no effect unless the ticket is waiting. */

#endif
