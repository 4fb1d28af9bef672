/* Guards against three bugs with which Pulsar's client for Go skips or withholds messages after a reconnect
 * (decision 160). This module decides, and consumers.c acts.
 *
 * Two guards use *padding*: empty items of a batch that are marked as acknowledged. The client counts a
 * permit for each immediately, and one for a message when the application takes it. It returns its permits,
 * on its current connection, once they reach half of its first grant. */
#ifndef FRONTEND_PULSAR_CONSUMERS_GO_CLIENT_H
#define FRONTEND_PULSAR_CONSUMERS_GO_CLIENT_H

#include "node/frontend/pulsar/pulsar_connection.h"

/* A consumer with this property set to "true" accepts that a reconnect skips or repeats messages. */
#define GO_UNSAFE_PROPERTY "flotilla.unsafe-prefetch"

struct go_guards {
    /* A reader resumes at its second prefetched entry, so it gets one entry at a time. */
    bool paces;
    /* After a seek to an id, so does a subscription's consumer, which acknowledges what it skips. It cannot
     * acknowledge a padded entry, so its reconnect is rejected instead. */
    bool ends_after_seek;
    /* The client may subscribe twice and abandon the first consumer, which then holds messages. Padding for
     * that consumer returns its permits on another connection. */
    bool probes;
};

/* Sets all guards to false for other clients. Returns NULL, or a static reason to reject the consumer. */
const char *go_choose_guards(const struct pulsar_connection *c, const Pulsar__Subscribe *s,
                             struct go_guards *guards);

/* Determines when a reader's application has taken all messages. It starts zeroed. */
struct go_pacer {
    uint32_t threshold;   /* The client returns no fewer permits. */
    uint32_t outstanding; /* The permits that it has yet to return. */
};

/* Takes the permits of a FLOW. Returns NULL, or a static reason why the reader cannot be paced. */
const char *go_pacer_add_permits(struct go_pacer *p, uint32_t permits);
/* Counts `items` as sent. Returns, and also counts, the padding after which the client will return all
 * permits, but at most `max`. */
uint32_t go_pacer_pad(struct go_pacer *p, uint32_t items, uint32_t max);
/* Returns NULL, or a static reason why the entry that was just counted must not be sent. */
const char *go_pacer_check_entry(const struct go_pacer *p, const struct pulsar_connection *c);

enum go_probe_step { GO_PROBE_WAIT, GO_PROBE_SEND, GO_PROBE_ABANDONED };

/* Determines whether a consumer that has never acknowledged a message is abandoned. It starts zeroed. */
struct go_probe {
    uint32_t padding;              /* Enough to make the client return permits. */
    uint32_t ticks, stalled_ticks; /* The latter are in a row. */
    uint32_t grace_ticks;          /* Until a pending probe fails, or 0. */
};

enum { GO_PROBE_TICK_MS = 5000 };

void go_probe_add_permits(struct go_probe *p, uint32_t permits);
/* The caller skips ticks until the client has read the last probe. `is_stalled` is true if the consumer has
 * unacknowledged messages, or no permits. */
enum go_probe_step go_probe_tick(struct go_probe *p, bool is_stalled);

#endif
