/* Checks between events that the metadata replicas that have applied the same index are identical. */
#ifndef SIM_CHECKERS_METADATA_CHECKS_H
#define SIM_CHECKERS_METADATA_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct metadata_checks {
    struct sim_cluster *cluster;
    struct history *history;
    struct metadata_digest {
        uint32_t node_id; /* First node that was seen at this index, or 0. */
        uint32_t crc;     /* Checksum of that node's metadata snapshot. */
    } * digests;          /* Indexed by log index. */
    uint64_t digest_count;
    uint64_t checked_index[CLUSTER_MAX_NODES];
};

void metadata_checks_init(struct metadata_checks *c, struct sim_cluster *cluster, struct history *history);
void metadata_checks_step(struct metadata_checks *c);
/* Returns true if every node gives clients of its "outside" listeners the outside addresses of all nodes.
 * Otherwise `why` names a missing address. Call it after the faults have ended. */
bool metadata_checks_listeners_published(const struct metadata_checks *c, char *why, size_t why_size);

#endif
