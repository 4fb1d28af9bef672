/* Charges the cost of testing a binding to the user who created it, so that no user's bindings can use up the
 * time for another's (decision 39). Costs are estimated nanoseconds. A creator is a user_tag, or 0 for the
 * administrators and for a cluster without access control.
 *
 * For one message, a user has ROUTING_COST_MAX for filters, and half of that for keys. The first millisecond
 * of each is guaranteed. For the messages of another user, what costly filters take beyond that comes from a
 * token bucket, which limits it to a quarter of the elapsed time. Each sender has its own bucket, because one
 * sender's large messages must not cost a subscriber those of another. Cheap filters need no tokens, so the
 * rate of messages has no effect on them. */
#ifndef CLUSTER_METADATA_QUEUES_ROUTING_BUDGET_H
#define CLUSTER_METADATA_QUEUES_ROUTING_BUDGET_H

#include "node/base/id_map.h"
#include <stdbool.h>

enum routing_work { ROUTING_FILTERS, ROUTING_KEYS, ROUTING_WORK_KINDS };

/* It starts out zeroed, and its fields are private. */
struct routing_budget {
    uint64_t sender, now_ns;
    uint64_t total;         /* What all users have spent on the present message. */
    struct id_map accounts; /* By creator. */
    struct routing_bucket *buckets;
};

/* Begins a message. The arguments are those of struct routing_input. */
void routing_budget_begin(struct routing_budget *b, uint64_t sender, uint64_t now_ns);
/* Returns the highest cost that the user's next test may have. */
uint64_t routing_budget_left(const struct routing_budget *b, uint64_t creator, enum routing_work work);
void routing_budget_charge(struct routing_budget *b, uint64_t creator, enum routing_work work, uint64_t cost);
void routing_budget_close(struct routing_budget *b);

#endif
