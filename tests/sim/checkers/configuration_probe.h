/* Gives the checkers access to the configurations of a Raft group, as libraft has them (see probe.h). Sets of
 * nodes are masks of 1 << slot. */
#ifndef SIM_CHECKERS_CONFIGURATION_PROBE_H
#define SIM_CHECKERS_CONFIGURATION_PROBE_H

#include "node/consensus/raft_group.h"

struct probed_configuration {
    uint64_t index; /* Index of the configuration entry. */
    uint32_t voters;
    uint32_t learners; /* All other members. */
};

/* Gets the configuration that is in force, committed or not. Returns false if libraft is not running. */
bool probe_configuration(const struct raft_group *g, struct probed_configuration *c);
/* Gets the configuration in the entry at `index`. Returns false if libraft has no such entry in memory. */
bool probe_configuration_at(const struct raft_group *g, uint64_t index, struct probed_configuration *c);
/* Returns the number of configuration entries with an index above `after` and below `before`, or -1 if some
 * of those entries are not in memory. */
int probe_count_configurations(const struct raft_group *g, uint64_t after, uint64_t before);

#endif
