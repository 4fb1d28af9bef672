/* Checks the cluster metadata of all nodes between events:
 *
 * - Replicas that have applied the same index have identical metadata, whatever binary they run.
 * - The feature level is never above the maximum of a running node.
 * - No metadata log is trimmed before the level allows it. */
#ifndef SIM_CHECKERS_METADATA_CHECKS_H
#define SIM_CHECKERS_METADATA_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct metadata_checks {
    struct sim_cluster *cluster;
    struct history *history;
    uint32_t feature_level; /* the highest that any node has applied */
    struct metadata_digest {
        uint32_t node_id; /* the first that was seen at the index; 0: none */
        uint32_t crc;     /* of its snapshot */
    } * digests;          /* by index */
    uint64_t digest_count;
    uint64_t checked_index[CLUSTER_MAX_NODES];
};

void metadata_checks_init(struct metadata_checks *c, struct sim_cluster *cluster, struct history *history);
void metadata_checks_step(struct metadata_checks *c);
/* Returns true if every node gives clients of its "outside" listeners the outside addresses of all nodes;
 * otherwise `why` says what is missing. Call after the faults have ended and the upgrade is complete. */
bool metadata_checks_listeners_published(const struct metadata_checks *c, char *why, size_t why_size);

#endif
