/* Checks the replicas of the partitions that have remote storage, and the bucket, between simulator events:
 * - The bucket holds every object of the newest remote log intact, without a hole or an overlap.
 * - That log has every offset that a replica lacks, from the log start offset on.
 * - The log start offset moves only as far as retention, DeleteRecords or turning remote storage off allow.
 * - After the faults, uploads, eviction and retention catch up on every replica, new ones included. */
#ifndef SIM_REMOTE_REPLICAS_H
#define SIM_REMOTE_REPLICAS_H

#include "tests/sim/cluster.h"
#include "tests/sim/remote/objects.h"

enum { TIERED_PARTITIONS_MAX = 48 };

struct tiered_partition {
    uint64_t raft_group_id;
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint32_t index;
    int history_topic; /* See history_topic_index. */
    char name[40];
    bool is_retained;      /* It belongs to the topic with a size limit. */
    bool is_compacted;     /* Its topic was compacted, and its own workload deletes records. */
    struct remote_log log; /* The newest that any replica has applied. */
    bool is_due;           /* An object has been deleted or replaced since the last visit. */
    int64_t start_offset;  /* The highest that any replica has applied. */
    int64_t evicted_offset;
    /* DeleteRecords has asked for this start offset, or a replica was allowed to move there by itself. */
    int64_t released_offset;
    int64_t end_offsets[CLUSTER_MAX_NODES]; /* Of each replica at the last check. */
};

struct tiered_replicas {
    struct sim_cluster *cluster;
    struct history *history;
    struct remote_objects objects;
    bool has_queues; /* Their state entries count against a size limit only until they are uploaded. */
    /* A request to turn remote storage off may be in flight. Another one can undo it between two checks. */
    bool may_turn_off;
    struct tiered_partition partitions[TIERED_PARTITIONS_MAX];
    unsigned count;
};

/* Begins to observe the requests that the buckets receive. */
void tiered_replicas_init(struct tiered_replicas *t, struct sim_cluster *cluster, struct history *history);
/* Adds those partitions of the topic that are new. */
void tiered_replicas_add(struct tiered_replicas *t, const struct topic_meta *topic);
void tiered_replicas_step(struct tiered_replicas *t);
/* Returns the replica if the node is up and runs it, and NULL otherwise. */
struct partition *tiered_replica_on(const struct tiered_partition *k, const struct sim_node *n);
/* Returns true if all replicas obey their limits. Otherwise `why`
 * describes a replica that does not. */
bool tiered_replicas_are_settled(struct tiered_replicas *t, char *why, size_t why_size);
/* Verifies that the cluster's own bucket has all objects, so that it needs no inherited archive. */
void tiered_replicas_check_independent(struct tiered_replicas *t);

#endif
