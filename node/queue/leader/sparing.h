/* A purge spares the messages that an exchange still delays (proto/queue/exchange_delay.h). The purge
 * first searches for one, where the side index does not rule that out. If there is none, OPERATION_PURGE
 * removes everything at once. Otherwise this module settles the other messages one by one, in steps, as a
 * discarding scan does. The progress is not replicated: the router repeats the request after an election. */
#ifndef QUEUE_LEADER_SPARING_H
#define QUEUE_LEADER_SPARING_H

#include "node/base/state_machine.h"
#include "node/queue/leader/served_queue.h"

enum sparing_state {
    SPARING_STARTING,
    SPARING_SEARCHING,
    SPARING_NEEDLESS, /* Up to the end of the log, there is nothing to spare. A further step searches on. */
    SPARING_REMOVING,
    SPARING_DONE,
    SPARING_STATE_FULL, /* The queue cannot mark more records as skipped. */
};

struct sparing {
    struct state_machine machine;
    uint64_t spared;
    int64_t offset, end; /* These and the next field are private. */
    uint64_t progress_ns;
};

void sparing_init(struct sparing *s);
/* Does limited work, and arranges for another pass if the state needs one. The queue must not relocate
 * messages between the steps. */
void sparing_step(struct served_queue *q, struct sparing *s);

#endif
