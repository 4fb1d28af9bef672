/* Records the changes that the administrator makes to some users, the targets, and decides which states a
 * node may legitimately believe.
 *
 * A target has five attributes. For each, `struct access_history` keeps the list of changes, which the
 * administrator makes one at a time. It also keeps each node's floor: a metadata version that the node has
 * applied, or that was acknowledged before the node started. A node may believe the value of
 * - the last change that is known to be included in its floor,
 * - any later change, including one that is still in flight, and
 * - any change of which an attempt got no response, because that attempt may arrive at any time. */
#ifndef SIM_SECURITY_ACCESS_HISTORY_H
#define SIM_SECURITY_ACCESS_HISTORY_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* The topic that the rights of the targets apply to. */
#define TARGET_TOPIC "guarded"
/* The only access key. It belongs to a target whose user is never deleted. */
#define TARGET_KEY_ID     "FLOTSIMULATEDKEYAAAA"
#define TARGET_KEY_SECRET "simulatedsecretaaaaaaaaaaaaaaaaaaaaaaaaa"

enum { TARGETS_MAX = 64, ATTRIBUTE_CHANGES_MAX = 32, QUOTA_STEP_BYTES_PER_S = 1024 };

/* The values are below 32, and 0 is the initial one. */
enum attribute {
    ATTRIBUTE_PASSWORD, /* The number of the password (accounts.h), or 0 if the user does not exist. */
    ATTRIBUTE_WRITE,    /* 1 if the right is granted. */
    ATTRIBUTE_READ,
    ATTRIBUTE_QUOTA, /* The produce quota in units of QUOTA_STEP_BYTES_PER_S, or 0 for none. */
    ATTRIBUTE_KEY,   /* 1 if the user has the access key. */
    ATTRIBUTES
};

struct access_change {
    unsigned value;
    uint64_t version; /* A metadata version that includes the change; UINT64_MAX if none is known. */
    bool may_recur;   /* True if an attempt may still take effect. */
};

struct target {
    char name[16];
    struct attribute_history {
        struct access_change changes[ATTRIBUTE_CHANGES_MAX]; /* The first one is the initial value. */
        unsigned count;
    } attributes[ATTRIBUTES];
};

struct access_history {
    struct sim_cluster *cluster;
    struct history *history;
    struct target targets[TARGETS_MAX];
    unsigned target_count;
    uint64_t acknowledged;              /* The highest version of an acknowledged change. */
    uint64_t floors[CLUSTER_MAX_NODES]; /* Indexed by slot. */
    unsigned incarnations[CLUSTER_MAX_NODES];
};

void access_history_init(struct access_history *h, struct sim_cluster *cluster, struct history *history);
/* Updates the floors. Call it after each cluster_step, before any further event. */
void access_history_step(struct access_history *h);
/* Returns true if every node runs and has applied all acknowledged changes. */
bool access_history_is_applied(const struct access_history *h);
/* Adds a target whose user exists if `password` is not 0. Returns NULL at TARGETS_MAX. */
struct target *access_history_add_target(struct access_history *h, unsigned password);
/* Checks that the users, ACLs and quotas of every node match the history. */
void access_history_check_nodes(const struct access_history *h);

/* Records that a change is about to be sent. Returns NULL at ATTRIBUTE_CHANGES_MAX. */
struct access_change *target_change(struct target *t, enum attribute attribute, unsigned value);
/* Returns the value of the last change. */
unsigned target_latest(const struct target *t, enum attribute attribute);
/* Returns the values that a node with this floor may believe, as the bits `1 << value`. */
uint32_t target_values(const struct target *t, enum attribute attribute, uint64_t floor);

static inline bool target_may_have(const struct target *t, enum attribute attribute, unsigned value,
                                   uint64_t floor)
{
    return (target_values(t, attribute, floor) >> value & 1) != 0;
}

static inline bool target_must_have(const struct target *t, enum attribute attribute, unsigned value,
                                    uint64_t floor)
{
    return target_values(t, attribute, floor) == UINT32_C(1) << value;
}

#endif
