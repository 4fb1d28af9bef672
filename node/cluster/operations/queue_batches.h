/* Sends this node's changes of definitions to the controller in batches. */
#ifndef CLUSTER_OPERATIONS_QUEUE_BATCHES_H
#define CLUSTER_OPERATIONS_QUEUE_BATCHES_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/common/parts.h"
#include "node/security/fair_pool.h"

struct queue_batches {
    struct cluster *cluster;
    struct list waiting; /* The changes that are not in a batch yet. */
    struct fair_pool waiting_bytes;
    struct list rejected; /* The changes that only await their callback. */
    struct env_timer rejection_timer;
    struct list refreshing;         /* The committed changes of policies whose virtual host is still stale. */
    struct env_timer refresh_timer; /* Runs between two slices of the refresh. */
    struct queue_batch *batch;      /* The batch in flight, or NULL. */
    uint64_t sequence;              /* The number of batches so far. */
    struct cluster_op cleanup;      /* Deletes the transient queues of one process. */
    bool is_cleaning;
    uint64_t reported_version;  /* The metadata_queues_version at the last call of queues_changed. */
    uint64_t announced_version; /* The metadata_version at the last call of metadata_changed. */
    uint64_t changed_version;   /* The metadata version at that time. */
};

static inline struct queue_batches *batches_of(const struct cluster *c)
{
    return cluster_parts(c)->batches;
}

void queue_batches_init(struct cluster *c);
/* Copies the change, and calls `cb` later. */
void queue_batches_add(struct cluster *c, struct cluster_op *op, const Flotilla__MetadataCommand *record,
                       void (*cb)(struct cluster_op *op));
void queue_batches_step(struct cluster *c);
/* It must follow requests_close. */
void queue_batches_close(struct cluster *c);

#endif
