/* Finds a consumer that Pulsar's client for Go has abandoned. This module decides, and consumers.c acts.
 *
 * The client may subscribe twice after a reconnect. With Pulsar, both requests reach the topic's one broker.
 * Here they may reach two nodes, and the first consumer then holds messages. A probe is *padding*: empty
 * items of a batch that are marked as acknowledged. The client returns their permits on its current
 * connection. */
#ifndef FRONTEND_PULSAR_CONSUMERS_GO_PROBE_H
#define FRONTEND_PULSAR_CONSUMERS_GO_PROBE_H

#include "node/frontend/pulsar/connection/pulsar_connection.h"

/* Returns true if the client has that bug. */
bool go_probe_applies(const struct pulsar_connection *c);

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
