/* Checks that every request gets an answer. It follows the requests that a node reports through
 * node/env/async.h. A signal that blocks a publisher counts as an answer, and so does the end of a long poll.
 */
#ifndef SIM_CHECKERS_ANSWERS_H
#define SIM_CHECKERS_ANSWERS_H

#include "tests/sim/cluster.h"

/* Starts to follow the requests of a new event loop, and drops those of the node's previous one. */
void answers_watch(struct sim_node *n, struct env *env);
/* Returns true if the running nodes have answered all requests that began before `time_ns`. */
bool answers_are_complete(const struct sim_cluster *c, uint64_t time_ns, char *why, size_t why_size);

#endif
