/* Deals the ready messages along the line (line.h), as leases or offers, and builds the deliveries. */
#ifndef QUEUE_LEADER_DISPATCH_H
#define QUEUE_LEADER_DISPATCH_H

#include "node/queue/leader/backlog.h"
#include "node/queue/leader/holders.h"

void dispatch_messages(struct served_queue *q);
/* Responds to the polls that can get nothing more. `is_waiting` is true if this pass may have missed
 * messages. With `is_stalled`, a poll with room waits for an offer instead. */
void dispatch_finish_polls(struct served_queue *q, bool is_waiting, bool is_stalled);
/* Returns the number of messages that the waiters would take now, besides those set aside for them. */
uint64_t dispatch_demand(const struct served_queue *q);

/* ---- the steps of a lease, for holders and takes ---- */

struct lease_terms {
    struct holder_id holder;
    bool has_deadline;
    int64_t duration_ms;
    bool is_visibility;
    uint64_t worker; /* 0 unless a take names it. */
    const struct queue_client *client;
};

/* Returns false, and schedules another pass, if too many messages are in transit to add one for the node. */
bool dispatch_has_capacity(struct served_queue *q, uint32_t node_id);
/* Works like backlog_find, but returns false unless the queue may lease that message to a take now. */
bool dispatch_find(struct served_queue *q, const struct range *after, bool is_visibility, struct run *run);
/* Returns false, and ends the claim and its wait, if the run is below the claim's `min_rank`. */
bool dispatch_check_rank(struct served_queue *q, struct line_waiter *w, struct credit *credit,
                         const struct run *run);
/* Returns true if max-in-flight allows another lease. */
bool dispatch_may_add_lease(const struct served_queue *q);
/* Leases 1 to `limit` messages of the run, charges the credit, and adds them to `delivery`. Returns the
 * lease. */
struct range dispatch_lease(struct served_queue *q, const struct lease_terms *terms, struct credit *credit,
                            struct output *delivery, struct run *run, uint64_t limit);

#endif
