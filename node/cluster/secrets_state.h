/* The state and the background work behind secrets.h. */
#ifndef CLUSTER_SECRETS_STATE_H
#define CLUSTER_SECRETS_STATE_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/common/view.h"
#include "node/security/secret_keys.h"

/* The secrets in one version of the metadata. */
struct secret_tally {
    uint64_t version, taken_ms;
    size_t clear;
    size_t outdated; /* Encrypted with another of this node's keys than the cluster's. */
    size_t
        unreadable; /* Encrypted with a key that this node lacks. The next two fields describe the first. */
    uint32_t missing_key_id;
    char example[128];
};

struct cluster_secrets {
    struct secret_keys keys;
    struct secret_tally tally;
    bool is_proposing, is_rolling;
    struct proposal roll;
    int64_t erased_below; /* The secrets_meta.erase_below that this node has carried out. */
};

static inline struct cluster_secrets *secrets_state_of(const struct cluster *c)
{
    return cluster_parts(c)->secrets_state;
}

/* Reads the keys. The node also starts without them. */
void secrets_start(struct cluster *c);
void secrets_step(struct cluster *c);
void secrets_check(struct cluster *c, struct problem_list *list);

#endif
