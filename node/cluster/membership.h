/* Registers this node in the metadata, and decides when the metadata counts as loaded. */
#ifndef CLUSTER_MEMBERSHIP_H
#define CLUSTER_MEMBERSHIP_H

#include "node/cluster/common/parts.h"
#include <stdbool.h>
#include <stdint.h>

struct membership {
    bool is_registering;
    uint64_t version;       /* The metadata version that contains this node's last registration. */
    uint64_t not_before_ns; /* Earliest time for the next registration after a failed one. */
};

static inline struct membership *membership_of(const struct cluster *c)
{
    return cluster_parts(c)->membership;
}

void membership_step(struct cluster *c);
void membership_check_loaded(struct cluster *c);

#endif
