/* The cluster module manages this node's view of the cluster and the replicas that run on it.
 *
 * `struct cluster` owns four parts:
 * - The metadata log is the Raft group that replicates the cluster metadata (nodes, topics, partitions).
 * - The controller validates and proposes metadata changes. It runs on the leader of the metadata log.
 * - The reconciler starts, reconfigures and stops local replicas so that they match the metadata.
 * - The leadership policy moves leadership to the preferred replica once that replica is in sync, and away
 *   from a node that is draining or about to stop.
 *
 * Invariants: the metadata changes only by applying committed commands, and a replica's files are erased only
 * if the metadata records its deletion or its move to another node. All functions must be called on the event
 * loop. */
#ifndef CLUSTER_CLUSTER_H
#define CLUSTER_CLUSTER_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/commands.h"
#include "node/config/config.h"
#include "node/consensus/raft_group.h"
#include "node/rpc/rpc.h"

struct address_book;
struct cluster;

/* Options for starting a replica. This node runs one replica for each partition that the metadata assigns to
 * it. */
struct replica_start {
    bool campaign_immediately; /* The replica is new and is the preferred leader. */
    bool joins;                /* See struct raft_group_options. */
};

struct cluster_replica_callbacks {
    /* Opens a replica. The implementation must call cluster_replica_started exactly once, either before it
     * returns or later. */
    void (*start)(void *data, const struct topic_meta *topic, const struct partition_meta *partition,
                  struct replica_start start);
    /* Applies a change of the topic's configuration or of the partition's start offset. */
    void (*configure)(void *data, const struct topic_meta *topic, const struct partition_meta *partition);
    /* Closes a replica and, if `erase` is true, removes its files, but not its state in the journal. The
     * implementation must call cluster_replica_stopped exactly once. */
    void (*stop)(void *data, uint64_t raft_group_id, bool erase);
    /* Returns the Raft group of a running replica, or NULL if the replica is not running. */
    struct raft_group *(*group)(void *data, uint64_t raft_group_id);
};

struct cluster_peer {
    uint32_t id;
    const char *host;
    uint16_t port;
};

struct disk_probe;

struct cluster_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct rpc *rpc;
    struct consensus *consensus;
    struct data_dir *data_dir;
    const struct disk_reserve *reserve; /* For health reports. May be NULL. */
    struct disk_probe *disk_probe;      /* May be NULL. */
    struct journal *journal;
    const char *cluster_id;
    const Flotilla__NodeRecord *self; /* The record that this node publishes in the metadata. */
    /* The founders, or only this node if it is none. This node's entry gives its current peer address. A core
     * other than 0 ignores the list and `joins`, and has the address in `self`. */
    const struct cluster_peer *peers;
    unsigned peer_count;
    /* The data directory's address book, which overrides `peers`. NULL if there is none, and empty if it is
     * corrupt. It is only used during cluster_start. */
    const struct address_book *addresses;
    bool resets_time;             /* The time in `addresses` is ignored. */
    bool joins;                   /* This node must not found a cluster. An address book implies that. */
    bool accepts_plaintext_joins; /* A node may join without credentials if peer-security lets it connect. */
    uint32_t default_partitions;
    uint32_t default_replicas;        /* Default replication factor, capped at the number of nodes. */
    uint32_t offsets_partitions;      /* Number of partitions of __consumer_offsets. */
    uint32_t balancer_moves_per_node; /* 0 disables the balancer. */
    uint64_t replica_refill_delay_ms; /* 0 disables the refill of nodes that are down. */
    uint64_t voter_replace_delay_ms; /* Downtime that costs a node its vote on the metadata; 0 means never. */
    uint64_t leader_return_delay_ms; /* The time that clients need to find a node that has returned. */
    int64_t offset_jump;             /* The setting unsafe-offset-jump. */
    const struct cluster_replica_callbacks *replicas;
    void *replicas_data; /* The `data` argument of the replica callbacks. */
    enum access_control access_control;
    const char *secrets_key_file; /* The setting, or NULL. It is only used during cluster_start. */
    /* Users that are created unless their names were seeded before. The array must outlive the cluster. */
    Flotilla__UserRecord *const *initial_users;
    size_t initial_user_count;
    /* Called after a user, an ACL or a quota has changed, and when cluster_access_ready becomes true. It is
     * never called while a command is being applied. May be NULL. */
    void (*access_changed)(void *data);
    /* Called after metadata_queues_version has changed, before the callback of the operation that changed it.
     * It is never called while a command is being applied. May be NULL. */
    void (*queues_changed)(void *data);
    void (*metadata_changed)(void *data); /* Likewise, for metadata_version. */
    /* Called several times per second while cluster_dismisses_clients is true. `reason` is a text for the
     * clients. May be NULL. */
    void (*dismiss_clients)(void *data, const char *reason);
    /* Appends to a problem's message what uses the disk. May be NULL. */
    void (*describe_space)(void *data, char *text, size_t size);
    /* Called once if this node must stop for good: with ERR_NODE_RETIRED after that has been recorded in the
     * data directory, or with ERR_NODE_MISMATCH if another process runs as this node. May be NULL. */
    void (*expelled)(void *data, int status, const char *reason);
    /* Called on core 0 with the number of cores that the host must run: first when the metadata is current
     * and has this process's registration, and then after each change. May be NULL. */
    void (*cores_changed)(void *data, uint32_t count);
    void *data;
};

/* Opens the metadata log and calls `started`. In the background, the cluster then registers this node,
 * creates __consumer_offsets if it is missing, and starts the local replicas.
 *
 * An invalid peer list is reported through `started`, with a message. The caller must call cluster_close even
 * if `started` reports an error. A nonzero return value means that there is nothing to close. */
int cluster_start(const struct cluster_options *options, struct cluster **cluster,
                  void (*started)(void *data, int status, const char *message));
/* Prepares a planned stop: transfers all leaderships to other nodes and waits until the new leaders are
 * ready, for at most `timeout_ms`. Then calls `cb` with the number of Raft groups that this node still leads.
 * The replicas keep running. */
void cluster_transfer_leaderships(struct cluster *c, uint64_t timeout_ms,
                                  void (*cb)(void *data, unsigned still_leads), void *data);
/* Stops the reconciler, closes all replicas through the callbacks, closes the metadata log, frees the
 * cluster, and then calls `closed`. */
void cluster_close(struct cluster *c, bool clean, void (*closed)(void *data), void *data);

/* These two functions report the results of the `start` and `stop` replica callbacks. */
void cluster_replica_started(struct cluster *c, uint64_t raft_group_id, int status);
void cluster_replica_stopped(struct cluster *c, uint64_t raft_group_id);
/* Reports, before cluster_replica_stopped, that the replica's files are gone. Removes its state from the
 * journal. */
void cluster_replica_erased(struct cluster *c, uint64_t raft_group_id);
/* Reports that a running replica has failed with an error that reopening can fix. The reconciler closes the
 * replica and reopens it after a backoff. */
void cluster_replica_failed(struct cluster *c, uint64_t raft_group_id);
/* Reports that a running replica's members have changed (raft_group_callbacks.members_changed). */
void cluster_replica_members_changed(struct cluster *c, uint64_t raft_group_id);
/* Returns true if current metadata shows that the partition has no replica on the node, and none can be
 * expected to start there. */
bool cluster_replica_has_moved_away(const struct cluster *c, uint64_t raft_group_id, uint32_t node_id);
/* Reports a leader change. The owner of the consensus layer must forward its leader_changed callback here. */
void cluster_leader_changed(struct cluster *c, uint64_t raft_group_id, uint32_t node_id, uint64_t term);

const struct metadata *cluster_metadata(const struct cluster *c);
/* Returns true if a user who is not an administrator may add this much to the metadata. */
bool cluster_metadata_has_room(struct cluster *c, size_t bytes);
const char *cluster_id(const struct cluster *c);
uint32_t cluster_self(const struct cluster *c);
/* Returns this node's description from its configuration. Its record in the metadata may be older. */
const Flotilla__NodeRecord *cluster_self_node(const struct cluster *c);
/* Returns the id of the controller (the leader of the metadata log), or 0 if none is known. */
uint32_t cluster_controller(const struct cluster *c);
/* Returns the id of the Raft group's leader as known to this node, or 0 if none is known. Stores the leader
 * epoch in `leader_epoch` unless it is NULL. */
uint32_t cluster_leader(const struct cluster *c, uint64_t raft_group_id, int32_t *leader_epoch);
/* Returns true for this node and for connected peers. */
bool cluster_node_alive(const struct cluster *c, uint32_t node_id);
/* Returns true if that holds for any core of the host. */
bool cluster_host_alive(const struct cluster *c, uint32_t host_id);
/* Returns true if this node reaches a majority of the nodes that vote in the metadata log. */
bool cluster_reaches_majority(const struct cluster *c);
/* Returns true if this node has been unable to serve queues for several seconds, while a majority may be
 * working without it. The clients of queues and subjects must then be made to use another node. */
bool cluster_dismisses_clients(const struct cluster *c);
/* Returns true if the node is known to have been down for at least `for_ns`. Returns false if this node is
 * cut off from the controller, or if its peers can still reach that node. */
bool cluster_node_down_for(struct cluster *c, uint32_t node_id, uint64_t for_ns);
/* Works like cluster_node_down_for for a node that is frozen or cut off, whose link may still be up. */
bool cluster_node_silent_for(struct cluster *c, uint32_t node_id, uint64_t for_ns);
/* Writes the node ids of the partition's in-sync replicas to `ids`, in replica order, and returns their
 * number. A replica is in sync if the leader reports it as caught up and this node can reach it. Returns 0
 * while there is no leader. */
unsigned cluster_in_sync(const struct cluster *c, const struct partition_meta *partition,
                         uint32_t ids[PARTITION_NODES_MAX]);
/* Returns true if all replicas assigned to this node are running and have caught up; otherwise writes the
 * cause to `reason`. /readyz reports this result. Leader changes do not affect it. */
bool cluster_ready(struct cluster *c, char *reason, size_t reason_size);
/* Replaces the contents of `list` with the node's current problems. This visits every local replica and
 * queries the free disk space. */
void cluster_problems(struct cluster *c, struct problem_list *list);
/* Returns true once this node has caught up with the metadata and knows the addresses of the running nodes.
 * It then stays true. Until then, the metadata comes from the last snapshot, may be empty or stale, and must
 * not be shown to clients. */
bool cluster_metadata_loaded(const struct cluster *c);
/* Returns true once this process has applied every change that was committed before it started, and the
 * initial users are seeded. With access control off, it is enough to have caught up with a leader. It then
 * stays true, even while the node is cut off from the majority and its users and ACLs become outdated. */
bool cluster_access_ready(const struct cluster *c);
/* Returns true if the partition was created after this node loaded its metadata. */
bool cluster_partition_is_new(const struct cluster *c, const struct partition_meta *partition);
/* Returns true if this node knows the controller and has applied every entry that the controller has
 * announced as committed. Only then can the caller conclude that a topic missing from the local metadata does
 * not exist. Returns false just after startup and on a node that is cut off from the majority. */
bool cluster_metadata_current(const struct cluster *c);
/* Returns true if this node's metadata replica has failed in a multi-node cluster. The other nodes keep
 * changing the metadata, so the local copy stays stale until the replica is repaired. */
bool cluster_metadata_failed(const struct cluster *c);
/* The nodes of the cluster in id order, including this one. Unlike the metadata, the list is available from
 * the start. It can change in each loop iteration. */
unsigned cluster_peer_count(const struct cluster *c);
struct cluster_peer cluster_peer_at(const struct cluster *c, unsigned index);
bool cluster_has_peer(const struct cluster *c, uint32_t node_id);

/* ---- Feature levels (base/feature_level.h). metadata_feature_level returns the current level. ---- */

/* Returns the highest level that the node's running binary supports, or 0 if the node is unreachable. */
uint32_t cluster_node_max_feature_level(const struct cluster *c, uint32_t node_id);
/* Returns the level that cluster_upgrade would reach now. While a node is down or runs an old binary, that is
 * the current level. */
uint32_t cluster_available_feature_level(const struct cluster *c);

/* ---- time (docs/decisions/0166-cluster-time.md) ---- */

/* Returns the cluster time, in milliseconds since the epoch. Use it for every duration and deadline that is
 * stored or reaches another node. Once cluster_clock_trusted is true, no step of any clock makes it step. */
int64_t cluster_time_ms(const struct cluster *c);
/* Returns true once this node has learned the cluster time. Before that, cluster_time_ms is a guess, by which
 * nothing may become due or expire. Loaded metadata, a routing lease and a served queue each imply it. */
bool cluster_clock_trusted(const struct cluster *c);
/* Returns how far the cluster time is ahead of the majority's clocks. It is 0 unless those have stepped, or
 * the length of an outage was in doubt. Only clock/timestamps.h converts with it. */
int64_t cluster_time_lead_ms(const struct cluster *c);
/* Returns the time of the majority's clocks, which may step. Use it for the timestamps that clients see, and
 * to judge a client's own clock, but never for a duration. */
int64_t cluster_wall_ms(const struct cluster *c);
/* Returns true if a majority of the clocks currently confirms cluster_wall_ms. */
bool cluster_time_is_agreed(const struct cluster *c);
/* Returns how far this node's clock is ahead of the cluster time; 0 if unknown. */
int64_t cluster_clock_offset_ms(const struct cluster *c);
/* Returns true if that offset is so large that an operator must act. */
bool cluster_clock_skewed(const struct cluster *c);

/* Administrative operations.
 *
 * Each operation is forwarded to the controller and calls its callback exactly once, never from inside the
 * submitting call. After a success, the change is also visible in this node's metadata. The caller owns the
 * cluster_op and must keep it in place until the callback. No operation may start after cluster_close. */

enum { COMMAND_BYTES_MAX = 1 << 20 };
/* Commits a command that needs no plan, with the guarantees of its kind (metadata/commands.h). The command is
 * copied. Fails with the error of its check or its application, or with ERR_TOO_LARGE if a client's change
 * exceeds COMMAND_BYTES_MAX. A batched command has the limit QUEUE_CHANGE_BYTES_MAX instead, and supports
 * neither `timeout_ms` nor `only_check`. */
void cluster_submit(struct cluster *c, struct cluster_op *op, const Flotilla__MetadataCommand *command,
                    void (*cb)(struct cluster_op *op));

/* Creates a topic. The operation succeeds once every partition has a ready leader. It fails with
 * ERR_TIMED_OUT if the topic was created but some partitions still have no leader at the deadline.
 *
 * For all operations, a timeout of 0 means 15 s. `op->error` describes a failure, and may also carry
 * additional information after a success. */
void cluster_create_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                          uint32_t replicas, const struct topic_config_entry *config, size_t config_count,
                          void (*cb)(struct cluster_op *op));
/* Works like cluster_create_topic for an internal topic that the cluster creates on first use. */
void cluster_create_internal_topic(struct cluster *c, struct cluster_op *op, const char *name,
                                   uint32_t partitions, void (*cb)(struct cluster_op *op));
/* Deletes a topic. Each node then stops its replicas and erases their files. */
void cluster_delete_topic(struct cluster *c, struct cluster_op *op, const char *name,
                          void (*cb)(struct cluster_op *op));
/* Changes a topic's settings and raises its partition count to `partitions`; 0 keeps the count. */
void cluster_alter_topic(struct cluster *c, struct cluster_op *op, const char *name, uint32_t partitions,
                         const struct topic_config_entry *config, size_t config_count,
                         void (*cb)(struct cluster_op *op));
/* Changes cluster-wide defaults (metadata/defaults.h). `replace` resets those that `config` omits. */
void cluster_alter_defaults(struct cluster *c, struct cluster_op *op, const struct topic_config_entry *config,
                            size_t config_count, bool replace, void (*cb)(struct cluster_op *op));
struct cluster_partition_start {
    uint32_t index;
    int64_t offset;
};
/* Raises the log start offsets of the given partitions. The offsets must be committed. Afterwards no leader
 * serves the records below them, and their disk space is freed when their segments are deleted. */
void cluster_delete_records(struct cluster *c, struct cluster_op *op, const uint8_t topic_id[TOPIC_ID_SIZE],
                            const struct cluster_partition_start *starts, size_t count,
                            void (*cb)(struct cluster_op *op));
/* Sets or clears the draining flag of all cores of a host. With `drain`, waits until they have given up every
 * leadership that can be transferred, and stores the number of remaining ones in `op->still_leads`. */
void cluster_drain_node(struct cluster *c, struct cluster_op *op, uint32_t host_id, bool drain,
                        void (*cb)(struct cluster_op *op));
/* Raises the feature level to the highest level that all nodes support. Succeeds without a change if no node
 * supports a higher level. If a node is down or too old, fails with ERR_UPGRADE_BLOCKED, changes nothing, and
 * names those nodes in the message. After any other error, some nodes may already reject older binaries
 * (upgrade.h). */
void cluster_upgrade(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));
/* Allocates a producer id that is unique in the cluster, from a block reserved for this node. */
void cluster_new_producer_id(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));

#endif
