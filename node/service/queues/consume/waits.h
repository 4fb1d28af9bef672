/* A receive's places in the lines of its partitions (node/queue/leader/line.h). A take puts it into
 * a line, and this module takes it out again. A receive that is repeated keeps the same places. */
#ifndef SERVICE_QUEUES_CONSUME_WAITS_H
#define SERVICE_QUEUES_CONSUME_WAITS_H

#include "node/service/queues/consume/lease_client.h"

enum wait_state { WAIT_NONE, WAIT_IN_LINE, WAIT_OFFERED };

struct waits {
    struct lease_client *client; /* Read-only. */
    uint64_t id;                 /* Read-only. The `holder` of the frames. */
    struct lease_poll *poll;     /* Public: polls_offered gets it. */
    struct bytes states;         /* Private. */
};

struct waits *waits_create(struct lease_client *c);
/* Leaves all lines, which declines the offers. */
void waits_withdraw(struct waits *w);
void waits_destroy(struct waits *w); /* Also withdraws. Accepts NULL. */

enum wait_state waits_state(const struct waits *w, const struct lease_partition *p);
/* Must precede each take. `may_wait` is true if that can leave the receive in the line. */
void waits_note_take(struct waits *w, struct lease_partition *p, bool may_wait);
void waits_note_result(struct waits *w, struct lease_partition *p, const Flotilla__QueueResult *result);

/* Must precede the takes of a new connection. */
void waits_connected(struct lease_partition *p);
void waits_disconnected(struct lease_partition *p);

#endif
