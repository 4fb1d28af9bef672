/* Raising the cluster's feature level (base/feature_level.h, decision 65).
 *
 * An upgrade has two phases. First every node *prepares*: it stops accepting peers that do not support the
 * new level, and records the level in its data directory, which older binaries then cannot open. Once all
 * nodes have prepared, the command that raises the level is proposed to the metadata log. Any node can
 * coordinate an upgrade; an interrupted one is simply run again. Preparing cannot be undone, so it starts
 * only after every node has responded to a probe.
 *
 * Invariant: every data directory is prepared for at least the cluster's level. The exceptions are the
 * directories of a new cluster, and one that was replaced after the upgrade. Such a node prepares when it
 * loads the metadata; until then, its peers reject it if its binary is too old. */
#ifndef CLUSTER_UPGRADE_H
#define CLUSTER_UPGRADE_H

#include "node/base/list.h"
#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"
#include "node/storage/directory/data_dir.h"

/* The level that this node has prepared for, or is preparing for. */
struct prepared_level {
    struct cluster *cluster;
    /* The level being prepared. Peers that do not support it are rejected immediately, even before the level
     * is written to the data directory. */
    uint32_t wanted;
    struct data_dir_level_req write;
    bool is_writing;
    int error;                /* Result of the last write to the data directory. */
    struct env_timer backoff; /* Delays the next write after a failed one. */
    bool is_backing_off;
};

static inline struct prepared_level *prepared_of(const struct cluster *c)
{
    return cluster_parts(c)->prepared;
}

/* ---- prepared_level.c ---- */

void prepared_level_start(struct cluster *c);
/* Prepares for the metadata's feature level, unless the node has already done so. */
void prepared_level_step(struct cluster *c);
/* Stops retrying. A write may still be in flight afterwards; its completion calls cluster_wake. */
void prepared_level_stop(struct cluster *c);
/* Begins or continues to prepare for `level`; the caller polls. Returns 0 once the level is durable,
 * ERR_INTERRUPTED while it is being written, ERR_UNSUPPORTED_VERSION if this binary does not support it, or
 * the error of the last write. */
int prepared_level_raise(struct cluster *c, uint32_t level);

/* ---- upgrade.c ---- */

struct upgrades {
    struct list running; /* The upgrades that this node coordinates. */
    bool is_automatic;   /* cluster_upgrade_automatically has started one, which is in flight. */
};

static inline struct upgrades *upgrades_of(const struct cluster *c)
{
    return cluster_parts(c)->upgrades;
}

/* Handles RPC_REQUEST_PREPARE_LEVEL. `data` is the cluster. */
void upgrade_handle_prepare(void *data, struct rpc_call *call, const struct rpc_received *received);
/* Returns true if this node has begun to prepare for a level that the cluster has not reached. */
bool upgrade_is_incomplete(const struct cluster *c);
/* Fails the upgrades that are in their first phase. */
void upgrades_close(struct cluster *c);

#endif
