/* Decides whether this node is ready to serve its replicas. */
#ifndef CLUSTER_READINESS_H
#define CLUSTER_READINESS_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/problems.h"
#include <stddef.h>
#include <stdint.h>

struct readiness {
    bool was_ready;
    bool had_controller;
    bool metadata_caught_up;
    uint64_t lost_ns; /* Time at which the controller was lost, or 0 if there is a controller. */
};

static inline struct readiness *readiness_of(const struct cluster *c)
{
    return cluster_parts(c)->readiness;
}

struct problem_cache {
    struct problem_list list; /* The last result of cluster_problems. */
    uint64_t until_ms;        /* The end of its validity. */
};

static inline struct problem_cache *problem_cache_of(const struct cluster *c)
{
    return cluster_parts(c)->problem_cache;
}

/* Adds the problems that make this node not ready. */
void readiness_check(struct cluster *c, struct problem_list *list);
/* Records the time at which this node lost contact with the controller. */
void readiness_step(struct cluster *c);
/* Returns true if a slow disk keeps this node from following the metadata. */
bool readiness_disk_is_stalled(const struct cluster *c);
/* Returns the number of local replicas that have failed or could not start. */
unsigned readiness_failed(const struct cluster *c);
/* Returns the number of local replicas that cannot write because the disk is full. */
unsigned readiness_disk_full(const struct cluster *c);
/* Returns the number of local replicas, including the metadata replica, that are stopped because their
 * committed entries conflict with a leader's. */
unsigned readiness_contradicted(const struct cluster *c);
/* Returns true while this node has no data and may not bootstrap a cluster. In that case, writes a
 * description of the peers that it waits for to `peers`. */
bool readiness_awaits_bootstrap(const struct cluster *c, char *peers, size_t peers_size);

#endif
