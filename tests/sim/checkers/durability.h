/* Checks that each replica keeps its durable entries across a restart. The checks of the clients' history
 * find such a loss only if a majority suffers it at the same time.
 *
 * - A replica has every committed entry that it had reported as durable, or knows that it is corrupt.
 * - On an intact disk, neither a kill nor a power loss makes a replica corrupt, unless the disk stays too
 * full to open its log (node/consensus/recovery_deleted_range.h). */
#ifndef SIM_CHECKERS_DURABILITY_H
#define SIM_CHECKERS_DURABILITY_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* The state of one replica at its previous check. It must be zeroed at first. */
struct durability {
    bool was_intact;
    bool was_empty; /* It had no durable and committed entry, or only the initial configuration. */
    uint64_t index; /* The entries up to it were durable and committed, so no truncation removes them. */
    uint64_t checked_ns;
    unsigned incarnation, wipe_count, stop_count; /* Of its node. */
};

/* Checks a replica whose log is open. Call it after every step in which the node has run. `disk_is_faulty` is
 * true if the node's disk may have lost or corrupted data. */
void durability_check(struct durability *d, struct history *history, const char *name,
                      const struct sim_node *n, const struct raft_group *g, bool disk_is_faulty);

#endif
