/* Gives tiny values to a random subset of the rows of node/env/limit_table.h, as FoundationDB does with its
 * knobs. A limit that passes by itself is tiny throughout the run. A *lasting* one, which needs an operator,
 * is tiny from the start of the load until every request has its answer. The workloads can then finish, so
 * that all their checks apply. */
#ifndef SIM_FAULTS_TINY_LIMITS_H
#define SIM_FAULTS_TINY_LIMITS_H

#include "node/env/limit_table.h"
#include "tests/sim/cluster.h"

struct tiny_limits *tiny_limits_draw(struct sim *sim, bool verbose);
/* Applies the current values to an event loop. */
void tiny_limits_apply(const struct tiny_limits *t, struct env *env);
/* Lowers or restores the lasting limits on all nodes. Has no effect on a cluster without tiny limits. */
void tiny_limits_set_lasting(struct sim_cluster *c, bool is_tiny);
/* Returns true if the run has drawn this row, so that its error is no violation. `c` may be NULL. */
bool tiny_limits_has(const struct sim_cluster *c, enum limit_id id);
/* Returns true if a running node has met a limit of the cluster metadata. Those cannot be lifted. */
bool tiny_limits_has_full_metadata(const struct sim_cluster *c);
/* Adds the hits of each row to the counter "limit NAME". */
void tiny_limits_count(const struct env *env, struct counters *counters);
/* Appends the names of the rows that have hits to the text of a violation. */
void tiny_limits_append_reached(const struct counters *counters, char *text, size_t size);
/* Prints the rows that have a tiny range but no hit. */
void tiny_limits_print_unreached(const struct counters *counters);

#endif
