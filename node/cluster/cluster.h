/* The cluster as one node sees it: group 0 and its tables, the controller's operations (on the node that
 * leads group 0), and the reconciler, which compares the tables with what runs here and starts, changes or
 * stops partition replicas.
 *
 * Leadership policy stands here too: leaders go back to the preferred replica when it is in sync, away from a
 * draining node, and away from this one before it stops. */
#ifndef CLUSTER_CLUSTER_H
#define CLUSTER_CLUSTER_H

#include "node/cluster/metadata/metadata.h"
#include "node/consensus/raft_group.h"
#include "node/rpc/rpc.h"

struct cluster;

/* How the room above runs a replica: one for each partition that the tables place on this node. */
struct replica_start {
    bool campaign_at_once; /* a new replica whose node is to lead first */
    bool is_blank;         /* its directory has just been made, and is empty */
};

struct cluster_replica_callbacks {
    /* Opens the replica; calls cluster_replica_started(cluster, raft_group_id, status) exactly once, later or
     * from inside. */
    void (*start)(void *data, const struct topic_meta *topic, const struct partition_meta *partition,
                  struct replica_start start);
    /* The topic's configuration or the partition's start offset changed. */
    void (*configure)(void *data, const struct topic_meta *topic, const struct partition_meta *partition);
    /* Closes the replica and, when `erase`, removes its files; calls cluster_replica_stopped once. */
    void (*stop)(void *data, uint64_t raft_group_id, bool erase);
    /* The Raft group of a running replica (for leadership policy), or NULL. */
    struct raft_group *(*group)(void *data, uint64_t raft_group_id);
};

struct cluster_peer {
    uint32_t id;
    const char *host;
    uint16_t port;
};

struct cluster_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct rpc *rpc;
    struct consensus *consensus;
    struct data_dir *data_dir;
    struct journal *journal;
    const char *cluster_id;
    const struct node_meta *self;     /* what this node tells the others of itself */
    const struct cluster_peer *peers; /* the static list, this node included */
    unsigned peer_count;
    uint32_t default_partitions;
    uint32_t default_replicas;   /* capped by the number of nodes */
    uint32_t offsets_partitions; /* of __consumer_offsets */
    uint32_t open_replicas_max;  /* further replicas of this node wait; 0: unlimited */
    const struct cluster_replica_callbacks *replicas;
    void *replicas_data; /* of these callbacks */
    void *data;
};

/* Opens group 0 and goes on by itself: registers this node, creates __consumer_offsets once, reconciles. A
 * list of peers that cannot be used is reported through `started`, with the reason; after an error there the
 * cluster must still be closed. A nonzero return: there is nothing to close. */
int cluster_start(const struct cluster_options *options, struct cluster **cluster,
                  void (*started)(void *data, int status, const char *message));
/* Planned stop: hands over every leadership (bounded by `timeout_ms`), waits until the new leaders serve,
 * then calls `cb`. Replicas keep running. */
void cluster_hand_over(struct cluster *c, uint64_t timeout_ms, void (*cb)(void *data, unsigned still_leads),
                       void *data);
/* Stops the reconciler, closes all replicas through the callbacks, then group 0. */
void cluster_close(struct cluster *c, bool clean, void (*closed)(void *data), void *data);

void cluster_replica_started(struct cluster *c, uint64_t raft_group_id, int status);
void cluster_replica_stopped(struct cluster *c, uint64_t raft_group_id);
/* A running replica has stopped by itself, and opening it again helps: it is closed, and opened soon. */
void cluster_replica_failed(struct cluster *c, uint64_t raft_group_id);
/* Forwarded by the owner of the consensus options. */
void cluster_leader_changed(struct cluster *c, uint64_t raft_group_id, uint32_t node_id, uint64_t term);

const struct metadata *cluster_metadata(const struct cluster *c);
const char *cluster_id(const struct cluster *c);
uint32_t cluster_self(const struct cluster *c);
/* Returns this node as it is configured, which its record in the metadata may not reflect yet. */
const struct node_meta *cluster_self_node(const struct cluster *c);
/* The node that leads group 0; 0: nobody at the moment. */
uint32_t cluster_controller(const struct cluster *c);
/* The leader of a partition and its epoch, as far as this node knows; 0: nobody. */
uint32_t cluster_leader(const struct cluster *c, uint64_t raft_group_id, int32_t *leader_epoch);
bool cluster_node_alive(const struct cluster *c, uint32_t node_id); /* itself, or its link is up */
/* Returns true if the node is known to have been down for at least `for_ns`. A node that is cut off from the
 * controller cannot know this, and neither can one whose peers still reach the node. */
bool cluster_node_down_for(struct cluster *c, uint32_t node_id, uint64_t for_ns);
/* Writes the node ids of the partition's in-sync replicas, in replica order, and returns their number: the
 * replicas that the leader reports as caught up and that this node reaches. 0 while there is no leader. */
unsigned cluster_in_sync(const struct cluster *c, const struct partition_meta *partition,
                         uint32_t ids[PARTITION_REPLICAS_MAX]);
/* All replicas that the tables place here run and have caught up; for /readyz. `reason` says what is
 * missing. Leaders that move don't change it. */
bool cluster_ready(struct cluster *c, char *reason, size_t reason_size);
/* Returns true once this node's metadata has been current since the node started, and has the addresses of
 * the running nodes; it then stays true. Before that, the metadata is the last snapshot, which is empty or
 * arbitrarily old and must not be shown to clients. */
bool cluster_metadata_loaded(const struct cluster *c);
/* Returns true if the partition was created after this node loaded its metadata. */
bool cluster_partition_is_new(const struct cluster *c, const struct partition_meta *partition);
/* Whether what is missing in this node's tables is missing in the cluster, as far as anybody can tell: not
 * after a start or in a minority, before a controller has been heard of and what it announced is applied. */
bool cluster_tables_current(const struct cluster *c);
/* Worse, and not over in a moment: this node's replica of them has failed, and the others go on without it.
 */
bool cluster_tables_left_behind(const struct cluster *c);

/* ---- feature levels (base/feature_level.h); the current one is metadata_feature_level ---- */

/* Returns the highest level that the node's running binary supports, or 0 if this node does not reach it. */
uint32_t cluster_node_max_feature_level(const struct cluster *c, uint32_t node_id);
/* Returns the level that cluster_upgrade would reach now: the current one while a node is down or too old. */
uint32_t cluster_available_feature_level(const struct cluster *c);

/* ---- wall-clock time ---- */

/* Returns the wall-clock time of the majority of nodes, in milliseconds since the epoch; without a majority,
 * the best estimate. Use it instead of env_wall_ms for every time that is stored or compared with a stored or
 * client-supplied one. It may jump. */
int64_t cluster_time_ms(const struct cluster *c);
/* Returns true if a majority of nodes confirms this node's wall clock. While it is false, nothing may be
 * deleted or expired because of its age, and no record may be rejected because of its timestamp. */
bool cluster_clock_trusted(const struct cluster *c);
/* Returns true if this node's wall clock is known to be wrong or contested, which an operator must fix. A
 * clock that is only unconfirmed (after a start, or in a minority) is neither trusted nor skewed. */
bool cluster_clock_skewed(const struct cluster *c);
/* Returns how far this node's wall clock is ahead of the other nodes (negative: behind); 0 if unknown. If a
 * majority of the clocks has stepped together, returns the size of the step. */
int64_t cluster_clock_offset_ms(const struct cluster *c);

/* ---- operations ----
 *
 * Each calls back exactly once, never from inside, and is forwarded to the controller when this node is not
 * it. After success the change stands in this node's tables too. None may begin after cluster_close. */

struct cluster_op {
    void *data;
    bool
        only_check; /* of create, alter and upgrade: nothing is changed, the results are what they would be */
    int status;     /* results, filled before cb */
    char message[256];
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint32_t partitions;
    uint32_t replicas;
    int64_t producer_id;
    uint32_t still_leads;
    uint32_t previous_feature_level;
    uint32_t feature_level;
    void (*cb)(struct cluster_op *op); /* private from here */
    void *private_;
};
/* A timeout of 0 stands for 15 s. Messages say what failed and why, also beside a status of 0 when there is
 * something to know.
 *
 * Done once every partition has a ready leader, or with ERR_TIMED_OUT while the topic exists and is still on
 * its way. */
void cluster_create_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                          uint32_t replicas, const struct topic_config_entry *config, size_t config_count,
                          uint64_t timeout_ms, void (*cb)(struct cluster_op *op));
void cluster_delete_topic(struct cluster *c, struct cluster_op *op, const char *name, uint64_t timeout_ms,
                          void (*cb)(struct cluster_op *op));
void cluster_alter_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                         const struct topic_config_entry *config, size_t config_count, uint64_t timeout_ms,
                         void (*cb)(struct cluster_op *op));
struct cluster_partition_start {
    uint32_t index;
    int64_t offset;
};
/* Records below the offsets, which must be committed ones, are served no more by whatever replica leads;
 * their files go with the segments. */
void cluster_delete_records(struct cluster *c, struct cluster_op *op, const uint8_t topic_id[TOPIC_ID_SIZE],
                            const struct cluster_partition_start *starts, size_t count, uint64_t timeout_ms,
                            void (*cb)(struct cluster_op *op));
void cluster_drain_node(struct cluster *c, struct cluster_op *op, uint32_t node_id, bool drain,
                        uint64_t timeout_ms, void (*cb)(struct cluster_op *op));
/* Raises the feature level to the highest that all nodes support; succeeds without a change if no node
 * supports a higher one. Fails with ERR_UPGRADE_BLOCKED, having changed nothing, if a node is down or too
 * old; the message names them. After any other error some nodes may already exclude older binaries
 * (upgrade.h). */
void cluster_upgrade(struct cluster *c, struct cluster_op *op, uint64_t timeout_ms,
                     void (*cb)(struct cluster_op *op));
/* A producer id that no other producer has; taken from a range reserved for this node. */
void cluster_new_producer_id(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));

#endif
