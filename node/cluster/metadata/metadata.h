/* The cluster metadata: nodes, topics, partitions and topic configuration. Users, ACLs and quotas are
 * declared in metadata_access.h, and queues and exchanges in metadata_queues.h.
 *
 * `struct metadata` is a deterministic state machine that is driven by the commands in the metadata log.
 * Nodes that apply the same commands have identical metadata. This module therefore uses no I/O, clock or
 * randomness; the controller chooses ids and placements and records them in the commands. */
#ifndef CLUSTER_METADATA_METADATA_H
#define CLUSTER_METADATA_METADATA_H

#include "node/base/feature_level.h"
#include "node/base/node_set.h"
#include "node/cluster/metadata/defaults.h"
#include "node/config/listener.h"
#include "node/security/secret_keys.h"
#include "proto/bytes.h"
#include "proto/management.h"
#include "proto/node_id.h"
#include "proto/schema/metadata.pb-c.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    TOPIC_ID_SIZE = 16,
    TOPIC_NAME_MAX = 249,
    PARTITION_REPLICAS_MAX = 7, /* The largest replication factor. */
    INTERNAL_REPLICAS = 3,      /* That of the internal topics, if there are enough nodes. */
    /* The most nodes that a partition names during a move: its target and its current members. */
    PARTITION_NODES_MAX = PARTITION_REPLICAS_MAX + NODE_SET_MAX,
    CLUSTER_HOSTS_MAX = 128,
    CLUSTER_NODES_MAX = 2048, /* The cores of all hosts together (proto/node_id.h). */
    TOPIC_PARTITIONS_MAX = 10000,
    CLUSTER_PARTITIONS_MAX = 100000,
    METADATA_GROUP_ID = 0, /* The Raft group id of the metadata log. */
};

#define TRANSACTIONS_TOPIC   "__transaction_state"
#define OFFSETS_TOPIC        "__consumer_offsets"
#define EVENTS_TOPIC         "__events"
#define AUDIT_TOPIC          "__audit"
#define PRIVATE_TOPIC_PREFIX "__queue." /* The name of a private topic is this prefix and the queue's id. */

/* The values are stored in the metadata log. */
enum move_reason {
    MOVE_CLEANUP = 0, /* The members return to an unchanged target, for example after a cancellation. */
    MOVE_REQUESTED = 1,
    MOVE_REPLICATION_FACTOR = 2,
    MOVE_NODE_LEAVING = 3,
    MOVE_NODE_LOST = 4, /* The node is retired, or has been down for too long. */
    MOVE_RACK_SPREAD = 5,
    MOVE_DISK_USAGE = 6,
    MOVE_BALANCE = 7,
    MOVE_CORES = 8, /* Between two cores of one host. */
    MOVE_REASONS
};

/* The state of a partition whose members differ from its target (docs/internals/membership.md). The
 * partition's own log decides who the members are; the metadata has a copy, which its leader reports. */
struct partition_move {
    struct node_set target; /* The wanted voters, with the preferred leader first. */
    struct node_set origin; /* The target before the move. Cancelling returns to it. */
    bool origin_is_pinned;
    uint8_t origin_own_factor, origin_declared_factor;
    struct node_set voters;
    struct node_set learners;
    enum move_reason reason;
    int64_t started_ms; /* Wall-clock time at which the target was set; 0 if unknown. */
};

struct partition_meta {
    uint32_t index;
    bool is_pinned; /* The operator chose the nodes, so the balancer only replaces leaving and lost ones. */
    /* If not 0, the operator gave this partition alone that many replicas. It then grows back to this number
     * instead of the topic's `wanted_replicas`. */
    uint8_t own_factor;
    /* The number of replicas that a client last asked for, or 0. It only decides what is reported. */
    uint8_t declared_factor;
    uint64_t raft_group_id;
    /* The ids of all nodes that run a replica: the target, followed during a move by the other members. The
     * first is the preferred leader. A retired node stays listed until it is replaced. */
    uint32_t replicas[PARTITION_NODES_MAX];
    unsigned replica_count;
    struct partition_move *move; /* NULL if the members are the target. */
    /* The term of the leader that last reported the members, and the index of their configuration entry. Both
     * are 0 before the first report. */
    uint64_t members_term;
    uint64_t members_index;
    /* Records below this offset were deleted by DeleteRecords. Only the recovery from a lost majority lowers
     * it. */
    int64_t start_offset;
    int64_t offset_floor, offset_jump; /* As in struct topic_meta, after a loss that spared other logs. */
    int64_t added_ms; /* The cluster time at which the topic has grown by this partition, or 0. */
    uint64_t changed; /* The metadata version of the last change that concerned only this partition, or 0. */
};

/* Returns true if `replicas` lists the node. */
bool partition_has_replica(const struct partition_meta *p, uint32_t node_id);
/* Returns true if two replicas were declared, and the target has a *spare* third one (decision 19). */
bool partition_has_spare(const struct partition_meta *p);
unsigned partition_declared_factor(const struct partition_meta *p);
/* These three work with and without a move. The size of the target is the replication factor. */
struct node_set partition_target(const struct partition_meta *p);
struct node_set partition_voters(const struct partition_meta *p);
struct node_set partition_learners(const struct partition_meta *p);
struct node_set partition_removing(const struct partition_meta *p); /* The replicas outside the target. */

/* A target may name retired nodes that are not members, as after a recovery. They only reserve places for the
 * balancer to fill, so these three functions ignore them. */
struct metadata;
/* Returns true if a move has steps left. */
bool partition_is_moving(const struct metadata *m, const struct partition_meta *p);
/* Returns the nodes of the target that are not voters yet. */
struct node_set partition_awaited(const struct metadata *m, const struct partition_meta *p);
/* Returns those nodes and the voters that the move has added, or no nodes unless the partition is moving. */
struct node_set partition_adding(const struct metadata *m, const struct partition_meta *p);

/* Topics do not keep their protobuf records, as nodes and queues do. Each step of a move changes one
 * partition, and copying the record of a topic with 10,000 partitions takes 9 ms. */
struct topic_meta {
    char name[TOPIC_NAME_MAX + 1];
    uint8_t id[TOPIC_ID_SIZE];
    bool internal;
    uint64_t queue_id; /* If not 0, this is the private topic of that queue, and clients cannot see it. */
    char *owner; /* The user whose storage quota applies, or NULL. A private topic has that of its queue. */
    struct partition_meta *partitions;
    uint32_t partition_count;
    /* If not 0, the cluster was too small for this replication factor, at the topic's creation or after a
     * decommission. The topic grows to it as nodes join. */
    uint32_t wanted_replicas;
    uint64_t lifted_fence; /* See queues/removals.h. */
    struct topic_config config;
    struct settings settings; /* The settings that were set for this topic, and its labels. */
    struct management management;
    /* Those of TOPIC_SUBJECTS and TOPIC_REPUBLISH (node/session/author.h). Each may be NULL. */
    Flotilla__Author *subjects_author, *republish_author;
    /* Producers with an id below this may have written to a deleted topic of the same name. Kafka clients
     * continue their sequences in the new topic, so these producers need not start at sequence 0. */
    int64_t inherited_producer_ids;
    /* Lost records may have had any lower offset, so no new record gets one (recovery/loss.h). */
    int64_t offset_floor;
    int64_t offset_jump; /* If not 0, the operator has chosen to skip only this many offsets instead. */
    /* The metadata version in which the topic last changed. Restoring a snapshot counts as a change. */
    uint64_t changed;
    uint64_t changed_entirely; /* The same, without the changes that concern only single partitions. */
};

/* The values are stored in the metadata log. A retired node has no record; see metadata_node_is_retired. */
enum node_state {
    NODE_ACTIVE = 0,
    /* The node has not caught up with the metadata log yet, and must receive no replicas: it would take them
     * for the contents of a lost disk. */
    NODE_JOINING = 1,
    NODE_LEAVING = 2, /* Its replicas move to other nodes, and then it is retired. */
    NODE_STATES
};

bool node_has_registered(const Flotilla__NodeRecord *node);
/* Returns true if the node has a listener at this address to which clients are redirected. */
bool node_advertises(const Flotilla__NodeRecord *node, const char *host, uint32_t port);
bool node_has_secret_key(const Flotilla__NodeRecord *node, uint32_t key_id);
/* Returns a shallow copy of `sent` with those fields of `former` that the controller sets. */
Flotilla__NodeRecord node_after_registration(const Flotilla__NodeRecord *former,
                                             const Flotilla__NodeRecord *sent);

struct secrets_meta {
    uint32_t key_id;    /* The key that all nodes had most recently, or 0. */
    bool needs_erasure; /* The log may hold a secret in clear text or under a former key, after `erase_below`.
                         */
    int64_t erase_below; /* Every replica deletes its metadata log below this offset. */
};

struct metadata;

/* Sets the highest feature level that commands and snapshots may have. The default is FEATURE_LEVEL_MAX. */
void metadata_set_max_feature_level(struct metadata *m, uint32_t level);
/* Accepts new partitions with two replicas on one host. Only for a sabotage. */
void metadata_ignore_hosts(struct metadata *m);

/* Returns a counter that increases with every applied change. Compare it to detect changes cheaply. */
uint64_t metadata_version(const struct metadata *m);
/* Works like metadata_version, but ignores the commands that change only queues, exchanges, bindings,
 * producer ids or cuts, which can be frequent. Caches of topics, nodes and ACLs use it. It may differ between
 * nodes. */
uint64_t metadata_version_without_queues(const struct metadata *m);
/* Returns the cluster's feature level (base/feature_level.h), which never decreases. */
uint32_t metadata_feature_level(const struct metadata *m);
uint64_t metadata_next_group_id(const struct metadata *m);
int64_t metadata_next_producer_id(const struct metadata *m);

/* These lookups return NULL if there is no match. A returned pointer is valid until the next apply or
 * restore. The first two do not find private topics, so they are the ones for clients' requests. */
const struct topic_meta *metadata_topic(const struct metadata *m, const char *name);
const struct topic_meta *metadata_public_topic_by_id(const struct metadata *m,
                                                     const uint8_t id[TOPIC_ID_SIZE]);
const struct topic_meta *metadata_topic_by_id(const struct metadata *m, const uint8_t id[TOPIC_ID_SIZE]);
const struct topic_meta *metadata_topic_by_group(const struct metadata *m, uint64_t raft_group_id,
                                                 const struct partition_meta **partition);
/* Returns true if the Raft group existed and has been deleted. Ids are assigned in increasing order and never
 * reused, so an id that is below the next id and missing from the metadata is deleted permanently. */
bool metadata_group_was_deleted(const struct metadata *m, uint64_t raft_group_id);
/* Returns true if a recovery from a lost majority has skipped the id. It counts as deleted, but a directory
 * with that id may be the last copy of a partition whose creation the metadata log has lost. */
bool metadata_group_was_skipped(const struct metadata *m, uint64_t raft_group_id);
/* Returns the first producer id that was assigned after the last such recovery, or 0 if there was none. */
int64_t metadata_recovered_producer_id(const struct metadata *m);
const Flotilla__NodeRecord *metadata_node(const struct metadata *m, uint32_t id);
/* Returns the record of the host's core 0. Returns NULL for the id of any other core. */
const Flotilla__NodeRecord *metadata_host(const struct metadata *m, uint32_t host_id);
/* Returns the number of the host's cores that have a record, or 0 for an unknown host. They are always the
 * cores from 0 up. The number exceeds the host's `cores` while surplus ones are leaving, and is lower only if
 * the cluster has CLUSTER_NODES_MAX nodes. */
uint32_t metadata_core_count(const struct metadata *m, uint32_t host_id);
/* Returns true if the host and all of its cores that are not surplus have registered. */
bool metadata_host_is_complete(const struct metadata *m, uint32_t host_id);
/* A retired node has left the cluster for good, and its id is never used again. All cores of a host are
 * retired together. A surplus core that was removed is not retired. */
bool metadata_node_is_retired(const struct metadata *m, uint32_t id);
const uint32_t *metadata_retired_nodes(const struct metadata *m, size_t *count); /* In id order. */
/* Returns true if the node is leaving and no partition names it or, given a host id, any core of that host.
 * This may visit every partition. */
bool metadata_node_is_vacated(const struct metadata *m, uint32_t id);
/* Returns an id above that of every current and retired host. */
uint32_t metadata_next_node_id(const struct metadata *m);
size_t metadata_move_count(const struct metadata *m); /* The number of partitions that have a move. */
const Flotilla__ClusterRecord *metadata_cluster(const struct metadata *m); /* Never NULL. */
/* Calls `each` for every topic that is not private, in name order. metadata_each_node visits the nodes in id
 * order. */
void metadata_each_topic(const struct metadata *m, void (*each)(void *data, const struct topic_meta *t),
                         void *data);
/* Calls `each` for every topic, including the private ones. */
void metadata_each_stored_topic(const struct metadata *m,
                                void (*each)(void *data, const struct topic_meta *t), void *data);
/* Calls `each` for those of them that were created or changed after version `since`, in the order of the
 * changes. metadata_has_deleted_topics returns true if a topic may have been deleted after that version. */
void metadata_each_changed_topic(const struct metadata *m, uint64_t since,
                                 void (*each)(void *data, const struct topic_meta *t), void *data);
bool metadata_has_deleted_topics(const struct metadata *m, uint64_t since);
void metadata_each_node(const struct metadata *m, void (*each)(void *data, const Flotilla__NodeRecord *n),
                        void *data);
/* Visits core 0 of each host, in id order. */
void metadata_each_host(const struct metadata *m, void (*each)(void *data, const Flotilla__NodeRecord *n),
                        void *data);
size_t metadata_host_count(const struct metadata *m);
size_t metadata_topic_count(const struct metadata *m); /* Without the private topics. */
size_t metadata_node_count(const struct metadata *m);
size_t metadata_partition_count(const struct metadata *m); /* With those of the private topics. */

/* Returns the random number that tells this cluster from others with its cluster id (rpc/founding.h), or 0
 * while it is being founded. It is the first 8 bytes, big-endian, of the id of OFFSETS_TOPIC, which every
 * cluster creates before it serves. A restore replaces that topic, and records the number instead. */
uint64_t metadata_founding_id(const struct metadata *m);

/* Returns the value that was set for the topic, or NULL if the default applies. */
const char *topic_setting(const struct topic_meta *topic, const char *name);
/* Returns the cluster-wide default that applies to the topic if it has no value of its own, or NULL. A NULL
 * `topic` stands for a new one. */
const char *topic_cluster_default(const struct metadata *m, const struct topic_meta *topic,
                                  const struct topic_config_key *key);
/* Returns the configuration that the topic would have with these settings and defaults. */
struct topic_config topic_effective_config(const struct topic_meta *topic, const struct settings *settings,
                                           const struct defaults *defaults);
const struct defaults *metadata_defaults(const struct metadata *m);
int topic_name_check(const char *name); /* Returns 0 or ERR_INVALID_TOPIC. */
/* Returns true for the names of the topics that only the cluster creates and writes. */
bool topic_name_is_internal(const char *name);
/* Returns true for the internal topics EVENTS_TOPIC and AUDIT_TOPIC. Unlike the others they have no state
 * machine: they have a retention, and queues can read them. */
bool topic_holds_events(const struct topic_meta *topic);
/* Returns true if `name` is EVENTS_TOPIC, and its first use must create it. */
bool metadata_lacks_events_topic(const struct metadata *m, const char *name);

#endif
