/* Connects the queue checkers to the engines. A tap stands between an engine and its log, and between the
 * engines and the queue link. It passes every call on, and reports it to the model of the log.
 *
 * The taps also verify that all replicas have the same state at the same index, whether they have replayed
 * the log or restored a snapshot, and that the plan of a leader at rest equals that state. */
#ifndef SIM_QUEUES_TAPS_H
#define SIM_QUEUES_TAPS_H

#include "tests/sim/queues/verifier.h"

/* Taps the present and future engines of a node that has just started. */
void taps_install(struct queue_verifier *v, struct sim_node *n);
/* Checks the state of a running node's engines between events. */
void taps_check_node(const struct sim_node *n);

#endif
