/* The operator creates the exchanges, queues and bindings of the plan. During the faults it changes bindings
 * and settings, and purges, redrives and deletes queues, and edits dead letters. Apart from the edits and the
 * policies, it has one request in flight.
 */
#ifndef SIM_QUEUES_OPERATOR_H
#define SIM_QUEUES_OPERATOR_H

#include "tests/sim/clients/workload.h"
#include "tests/sim/queues/plan.h"
#include "tests/sim/queues/verifier.h"

struct queue_operator {
    struct queue_verifier *verifier;
    struct plan *plan;
    struct workload *workload;
    unsigned setup_steps;  /* The number of confirmed steps that precede the queues. */
    unsigned bindings_due; /* The number of bindings to add before the next other change. */
    bool has_dedup_topic;
    bool has_faults; /* False until the first fault may have been injected. */
    uint64_t next_ns, next_edit_ns, next_policy_ns;
    unsigned redrives; /* The id of the last redrive, which reads `redriven`. */
    char redriven[QUEUE_NAME_MAX + 1];

    /* The request in flight. */
    bool is_busy;
    const char *counter;
    void (*on_success)(struct queue_operator *o);
    struct slot *slot;
    const struct route *route;
    /* A declaration of a transient queue ends with this process. */
    const struct sim_node *node;
    unsigned incarnation;
};

/* Continues to create the plan. Returns true if it is complete. */
bool operator_set_up(struct queue_operator *o);
/* Completes the plan, or makes a random change if one is due. */
void operator_step(struct queue_operator *o);
/* Deletes a queue, unless a request is in flight. */
void operator_delete(struct queue_operator *o, const char *queue);
/* Resumes a queue and removes its rate limit, unless a request is in flight. */
void operator_release(struct queue_operator *o, const char *queue);
/* Follows the advice for dead letters that wait for a route: takes the next step towards a binding of their
 * exchange, unless `m` has one or a request is in flight. */
void operator_route_dead_letters(struct queue_operator *o, const struct metadata *m);

#endif
