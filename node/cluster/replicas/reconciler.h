/* The reconciler's table of this node's replicas. It has an entry for each replica that runs, or that
 * waits to start or to stop. */
#ifndef CLUSTER_REPLICAS_RECONCILER_H
#define CLUSTER_REPLICAS_RECONCILER_H

#include "node/base/hash.h"
#include "node/base/retry.h"
#include "node/cluster/replicas/leadership_policy.h"

enum replica_state {
    REPLICA_WAITING, /* The replica is queued for starting. */
    REPLICA_STARTING,
    REPLICA_RUNNING,
    REPLICA_FAILED,  /* The replica has failed and will be retried at retry_ns. */
    REPLICA_LEAVING, /* The replica is queued for stopping. */
    REPLICA_STOPPING,
    REPLICA_MARKING, /* The replica has stopped, and waits for the journal before it is erased. */
};

struct replica {
    uint64_t raft_group_id;
    enum replica_state state;
    /* True if the replica counts toward readiness. A replica that existed when this node caught up with the
     * metadata always counts. A newer one counts once it has caught up with its leader. */
    bool is_established;
    bool erase_after_stop; /* The replica's files are erased after it stops. */
    bool will_reopen;      /* The replica is started again after it stops. */
    bool has_caught_up;    /* The replica has caught up since it started (see readiness.c). */
    int failure;           /* The error with which the replica last stopped or failed to start. */
    struct retry retry;
    uint64_t retry_ns;          /* Time of the next start attempt in state REPLICA_FAILED. */
    struct topic_config config; /* The topic configuration that was last passed to the replica. */
    int64_t start_offset;       /* The log start offset that was last passed to the replica. */
    int64_t offset_floor;       /* The offset floor that was last passed to it. */
    struct leader_state led;
    struct list node;            /* Link in the reconciler's `waiting` or `leaving` queue. */
    struct list mover_node;      /* Link in one of the mover's lists. */
    struct journal_wait marking; /* Used in state REPLICA_MARKING. */
    UT_hash_handle hh;
};

struct reconciler {
    struct replica *replicas;
    struct list waiting;
    struct list leaving;
    unsigned starting;
    unsigned stopping;
    uint64_t retry_ns; /* Earliest retry time of any failed replica, or 0 if there is none. */
    uint64_t version;  /* The metadata version that was last reconciled. */
    bool has_run;
    uint64_t change_cursor;      /* The position in metadata_read_changes. */
    size_t deleted_groups;       /* Since the table of leaders was last swept. */
    uint64_t next_loss_check_ns; /* Limits the rate of commands for the losses of only replicas. */
    bool orphans_checked;
    bool has_deferred; /* Some new replicas wait until the metadata has caught up. */
};

static inline struct reconciler *reconciler_of(const struct cluster *c)
{
    return cluster_parts(c)->reconciler;
}

enum { REPLICA_NAME_SIZE = TOPIC_NAME_MAX + 16 };

/* Writes the partition's name, such as "orders/3", to `name` and returns it. */
const char *replica_name(const struct cluster *c, uint64_t raft_group_id, char name[REPLICA_NAME_SIZE]);
/* Returns true if the replica does not vote, because it is being added to its partition. Its progress affects
 * neither readiness nor health. */
bool replica_is_learner(const struct cluster *c, const struct replica *r);

void reconciler_init(struct reconciler *r);
void reconciler_queue_stop(struct reconciler *r, struct replica *replica, bool erase);
/* Compares the metadata with the running replicas, and starts, reconfigures or stops replicas to match. */
void reconciler_run(struct cluster *c);
/* Replaces reconciler_run while the cluster is closing. Stops all replicas, and returns true once none is
 * left. */
bool reconciler_close_step(struct cluster *c);
/* Queues the replica again if it has waited for the record of its loss. */
void reconciler_note_loss_recorded(struct cluster *c, uint64_t raft_group_id);
/* Marks this node's existing replicas as wiped in the journal. Call it on a node whose disk was replaced
 * or superseded, before it opens any, once the metadata lists those that the other disk may have held. */
void reconciler_mark_all_wiped(struct cluster *c);

#endif
