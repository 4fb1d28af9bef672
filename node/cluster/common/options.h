/* What the owner of a cluster supplies to cluster_start. */
#ifndef CLUSTER_COMMON_OPTIONS_H
#define CLUSTER_COMMON_OPTIONS_H

#include "node/cluster/metadata/access/metadata_access.h"
#include "node/config/config.h"
#include "node/consensus/raft_group.h"
#include "node/rpc/rpc.h"

struct address_book;
struct disk_probe;

/* Options for starting a replica. This node runs one replica for each partition that the metadata assigns to
 * it. */
struct replica_start {
    bool campaign_immediately; /* The replica is new and is the preferred leader. */
    bool joins;                /* It is added to an existing Raft group, and must not found one. */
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
    /* Called in the same way after metadata_version has changed. May be NULL. */
    void (*metadata_changed)(void *data);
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

#endif
