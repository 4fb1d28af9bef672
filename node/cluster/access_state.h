/* Seeds the initial users, and decides when this node may rely on its users, ACLs and quotas. */
#ifndef CLUSTER_ACCESS_STATE_H
#define CLUSTER_ACCESS_STATE_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/common/parts.h"
#include "node/cluster/session_key.h"

struct access_state {
    struct cluster *cluster;
    bool is_ready;   /* The value that cluster_access_ready returns. */
    bool has_seeded; /* This node has applied its own seed_users change. */
    bool is_seeding;
    struct cluster_op seeding;
    uint64_t not_before_ns; /* Earliest time for the next attempt to seed. */
    bool has_session_key;   /* The two keys below have been generated. */
    uint8_t private_key[SESSION_KEY_SIZE], public_key[SESSION_KEY_SIZE];
    /* The state at the last call of access_changed. */
    uint64_t reported_version;
    bool reported_ready;
};

static inline struct access_state *access_state_of(const struct cluster *c)
{
    return cluster_parts(c)->access_state;
}

void access_state_step(struct cluster *c);
/* Updates the result of cluster_access_ready. */
void access_state_check_ready(struct cluster *c);

#endif
