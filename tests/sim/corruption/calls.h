/* Blocking calls to the nodes of a run whose other faults have ended. Each advances the run until it has a
 * result, and fails without effect once the run has a violation. */
#ifndef SIM_CORRUPTION_CALLS_H
#define SIM_CORRUPTION_CALLS_H

#include "tests/sim/run_internal.h"
#include <jansson.h>

/* Runs the body after each step, until it breaks, the time is over or the run has a violation. */
#define FOR_STEPS(r, duration_ms)                                                                            \
    for (uint64_t steps_end_ms = run_now_ms(r) + (duration_ms); run_now_ms(r) < steps_end_ms && run_step(r);)

/* A call to the service layer of a node. Its callback sets the last two fields. */
struct node_call {
    struct sim_node *node;
    unsigned incarnation;
    struct session session;
    bool is_done;
    int status;
};

/* Prepares a call to `n`, or to a random node if that is NULL. Returns false if the node serves no clients.
 */
bool calls_begin(struct run *r, struct node_call *c, struct sim_node *n);
/* Returns the status, or ERR_OUTCOME_UNKNOWN if the node has stopped. A call that hangs is a violation. */
int calls_await(struct run *r, struct node_call *c);
/* Runs an operation of the API, and repeats it while the cluster is unavailable. Takes over `arguments`.
 * Returns the HTTP status, or 0. `*body` receives a reference to the result or the problem, or NULL. */
unsigned calls_run(struct run *r, const char *operation, json_t *arguments, json_t **body);
/* Requires that an alert begins or ceases to fire. `n` is its node, or NULL for any subject. */
void calls_await_alert(struct run *r, const char *code, const struct sim_node *n, bool fires);

#endif
