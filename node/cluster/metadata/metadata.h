/* The cluster's tables: nodes, topics, partitions, configuration. Fed by group 0's log through a pure
 * function, so every node that applies the same commands has the same tables. No I/O, no clock, no randomness
 * here: what needs them (ids, placement) is decided by the controller and stands in the command. */
#ifndef CLUSTER_METADATA_METADATA_H
#define CLUSTER_METADATA_METADATA_H

#include "node/base/feature_level.h"
#include "node/cluster/metadata/topic_config.h"
#include "node/config/listener.h"
#include "proto/bytes.h"
#include "proto/metadata.pb-c.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    TOPIC_ID_SIZE = 16,
    TOPIC_NAME_MAX = 249,
    PARTITION_REPLICAS_MAX = 7,
    TOPIC_PARTITIONS_MAX = 10000,
    CLUSTER_PARTITIONS_MAX = 100000,
    METADATA_GROUP_ID = 0, /* group 0 itself */
};

#define OFFSETS_TOPIC "__consumer_offsets"

struct partition_meta {
    uint32_t index;
    uint64_t raft_group_id;
    uint32_t replicas[PARTITION_REPLICAS_MAX]; /* the first is the preferred leader */
    unsigned replica_count;
    int64_t start_offset; /* records below it were deleted on request; never goes back */
};

struct topic_meta {
    char name[TOPIC_NAME_MAX + 1];
    uint8_t id[TOPIC_ID_SIZE];
    bool internal;
    struct partition_meta *partitions;
    uint32_t partition_count;
    struct topic_config config;
    char **config_names; /* only what differs from the defaults, in name order */
    char **config_values;
    size_t config_count;
    /* Producers with lower ids may have written to a deleted topic of this name. Kafka clients continue their
     * sequences in such a case, so these producers need not begin at 0. */
    int64_t inherited_producer_ids;
    uint64_t changed; /* the first version of the tables that shows it as it is now, or a later one */
};

struct node_meta {
    uint32_t id;
    char *peer_address;
    /* All listeners. None below FEATURE_LISTENER_LISTS, and until the node has registered at that level. */
    struct endpoint *listeners;
    unsigned listener_count;
    /* The primary listeners, which every feature level can store: the first native listener, and those with
     * the same name and advertised host. A port is 0 if there is no such listener. */
    char *client_host;
    uint16_t client_port;
    uint16_t kafka_port;
    uint16_t http_port;
    char *rack;
    char *software;
    uint32_t replica_capacity; /* replicas that may be placed on it; 0: not reported */
    bool draining;
    struct feature_range feature_levels; /* that it supports; 1 to 1 below FEATURE_NODE_LEVEL_RANGES */
};

struct metadata;

struct metadata *metadata_create(void);
void metadata_destroy(struct metadata *m);

/* Applies a packed MetadataCommand. A command that is no longer valid (the topic exists by now, the id is
 * unknown) changes nothing and returns the same error on every node. Two errors mean instead that this binary
 * cannot interpret the command, and that the caller must not apply any later one: ERR_CORRUPT (it does not
 * parse) and ERR_UNSUPPORTED_VERSION (it is unknown, or raises the feature level above FEATURE_LEVEL_MAX). */
int metadata_apply(struct metadata *m, const void *command, size_t size);
/* Returns the feature level that the cluster needs before `command` may be proposed; 0 if it is unknown. */
uint32_t metadata_command_level(const Flotilla__MetadataCommand *command);
void metadata_snapshot(const struct metadata *m, struct bytes *out);
/* Returns 0, ERR_CORRUPT, or ERR_UNSUPPORTED_VERSION if the snapshot's feature level is above
 * FEATURE_LEVEL_MAX. An error leaves `m` unchanged. */
int metadata_restore(struct metadata *m, const void *data, size_t size);
/* Exchanges all that they hold. */
void metadata_swap(struct metadata *a, struct metadata *b);

/* Counts up with every change: cheap test for "anything new". */
uint64_t metadata_version(const struct metadata *m);
/* Returns the cluster's feature level (base/feature_level.h): 1 at first; it never falls. */
uint32_t metadata_feature_level(const struct metadata *m);
uint64_t metadata_next_group_id(const struct metadata *m);
int64_t metadata_next_producer_id(const struct metadata *m);

/* Returned pointers stay valid until the next apply or restore. */
const struct topic_meta *metadata_topic(const struct metadata *m, const char *name);
const struct topic_meta *metadata_topic_by_id(const struct metadata *m, const uint8_t id[TOPIC_ID_SIZE]);
const struct topic_meta *metadata_topic_by_group(const struct metadata *m, uint64_t raft_group_id,
                                                 const struct partition_meta **partition);
/* Ids of groups only grow in the order of the log: one below the next that is not in the tables was deleted
 * at or before the state that they show, and no later entry can bring it back. */
bool metadata_group_was_deleted(const struct metadata *m, uint64_t raft_group_id);
const struct node_meta *metadata_node(const struct metadata *m, uint32_t id);
/* In name order, in id order. */
void metadata_each_topic(const struct metadata *m, void (*each)(void *data, const struct topic_meta *t),
                         void *data);
/* What differs from an older version of the tables: topics that are new or changed, and whether some may have
 * been deleted. From 0 on: all. */
void metadata_each_changed_topic(const struct metadata *m, uint64_t since,
                                 void (*each)(void *data, const struct topic_meta *t), void *data);
bool metadata_has_deleted_topics(const struct metadata *m, uint64_t since);
void metadata_each_node(const struct metadata *m, void (*each)(void *data, const struct node_meta *n),
                        void *data);
size_t metadata_topic_count(const struct metadata *m);
size_t metadata_node_count(const struct metadata *m);
size_t metadata_partition_count(const struct metadata *m);

/* Returns the value that was set for the topic, or NULL if the default applies. */
const char *topic_setting(const struct topic_meta *topic, const char *name);
int topic_name_check(const char *name); /* 0 or ERR_INVALID_TOPIC */

#endif
