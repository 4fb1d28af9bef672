/* The state behind role.h, and the functions with which the cluster enforces the role. */
#ifndef CLUSTER_ROLE_ROLE_STATE_H
#define CLUSTER_ROLE_ROLE_STATE_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/role/role.h"

struct role_state {
    /* The last role in the entries that were not applied at startup, until the metadata is current. */
    enum cluster_role logged;
    struct role_finding finding;
    enum cluster_role reported; /* The fields from here are as of the last call of queues_changed. */
    bool was_paused, was_checking;
};

static inline struct role_state *role_state_of(const struct cluster *c)
{
    return cluster_parts(c)->role_state;
}

/* Makes the Raft groups obey the role. The metadata log must be open. */
void role_start(struct cluster *c);
/* Calls queues_changed if the role or the pause has changed. */
void role_step(struct cluster *c);
/* Returns 0 if the controller may propose the entry, ERR_NOT_PRIMARY, or ERR_NOT_LEADER during a check. */
int role_check_entry(const struct cluster *c, const Flotilla__MetadataEntry *entry);
void role_check(const struct cluster *c, struct problem_list *list);

#endif
