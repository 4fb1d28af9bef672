/* The private data structures behind metadata.h. This folder has the nodes and the topics. Each subfolder
 * adds further tables, and depends only on those before it:
 *
 *   schemas/, queues/, access/, shares/, recovery/, archive/, log/
 *
 * log/ has the state machine that owns them all. */
#ifndef CLUSTER_METADATA_METADATA_TABLES_H
#define CLUSTER_METADATA_METADATA_TABLES_H

#include "node/base/hash.h"
#include "node/base/id_set.h"
#include "node/base/sorted_set.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/management_record.h"
#include "node/cluster/metadata/metadata.h"
#include "node/cluster/metadata/record.h"

enum { DEFINITIONS_FILES_KEPT = 16 };

enum {
    NODE_TEXT_MAX = 255,
    PRODUCER_ID_BLOCK_MAX = 1000000,
    DELETED_TOPICS_MAX = 256,
};

struct topic_entry {
    struct topic_meta meta;
    Flotilla__Management *management; /* Holds the strings of meta.management. May be NULL. */
    uint64_t change_number;           /* The position in the order of all changes of topics. */
    struct sorted_set queues;         /* The queues that read the topic, by id. */
    UT_hash_handle by_id;
};

struct group_entry {
    uint64_t raft_group_id;
    struct topic_entry *topic;
    uint32_t partition;
    UT_hash_handle by_group;
};

/* Recently deleted topics. A new topic with the same name takes its inherited_producer_ids from here. A hash
 * collision or a full list can only make that value too high, which relaxes the sequence check and never
 * rejects a producer. */
struct deleted_topics {
    struct deleted_topic {
        uint32_t name_hash;
        int64_t next_producer_id;
    } list[DELETED_TOPICS_MAX]; /* Sorted from oldest to newest. */
    size_t count;
    /* The value for names that are not in the list. It comes from the last entry that was evicted. */
    int64_t inherited_producer_ids;
};

#define SKIPPED_GROUP_IDS (UINT64_C(1) << 32) /* The size of each skipped range. */

/* The results of all recoveries and restores. */
struct recovery_tables {
    uint64_t *skipped_group_ids; /* The first id of each skipped range. */
    size_t count;
    uint32_t first_node_id;       /* Lower ids are not assigned any more. */
    int64_t first_producer_id;    /* See metadata_recovered_producer_id. */
    int64_t restored_producer_id; /* See metadata_restored_producer_id. */
    int64_t offset_floor;         /* That of new logs. */
    int64_t offset_jump;          /* Likewise. */
    int64_t loss_ms;              /* The time of the loss that has set it. */
};

/* See loss_table.h. */
struct loss_table {
    Flotilla__KnownLoss **items; /* Sorted by id. */
    size_t count;
    uint64_t last_id;
    size_t stopping; /* The number of open losses with LOSS_STOPS_WRITES. Every write checks it. */
};

/* See changes.h. */
struct change_list {
    struct listed_change {
        uint64_t id;
        bool is_group;
    } * ring;
    uint64_t first, end; /* The cursors from which it is complete, and that follow its last change. */
};

void tables_list_change(struct change_list *list, struct listed_change change);

struct metadata {
    uint64_t version;
    uint64_t version_without_queues;
    uint32_t feature_level;
    uint32_t max_feature_level;    /* The highest that this node supports. It is not replicated. */
    struct env *env;               /* Supplies the values of the limits. May be NULL. */
    bool ignores_hosts;            /* See metadata_ignore_hosts. */
    bool reuses_producer_ids;      /* See restored_reuse_producer_ids. */
    struct logger *removal_logger; /* NULL unless the command that is being applied is new to this host. */
    /* The metadata version of the last topic deletion. Restoring a snapshot counts as a deletion. */
    uint64_t deleted;
    uint64_t next_group_id; /* Greater than every Raft group id that was ever assigned. */
    int64_t next_producer_id;
    struct deleted_topics deleted_topics;
    Flotilla__NodeRecord **nodes; /* Sorted by id. */
    size_t node_count;
    struct id_set retired; /* The ids of the retired nodes. */
    size_t move_count;
    struct recovery_tables recovery;
    struct loss_table losses;
    Flotilla__ClusterRecord *cluster;
    struct topic_entry **topics; /* Sorted by name, without the private topics. */
    size_t topic_count;
    struct sorted_set stored_topics; /* All topics, by change_number. */
    uint64_t last_change_number;
    size_t partition_count;
    struct topic_entry *topics_by_id;
    struct group_entry *groups;
    struct defaults defaults;
    size_t private_partitions; /* Of the queues' own topics and inboxes. */
    struct secrets_meta secrets;
    /* These five are never NULL. Each has its own allocation, so metadata_swap moves the pointers. */
    struct change_list *changes;
    struct schema_tables *schemas;
    struct queue_tables *queues;
    struct access_tables *access;
    struct archive_meta *archive;
    Flotilla__CloneJob *clone; /* NULL if there has been none. */
};

/* Initializes and frees the fields of a zeroed `m`, except for the tables of the subfolders. */
void tables_init(struct metadata *m);
void tables_close(struct metadata *m);

/* Replaces m->cluster with a copy of `record`, which may point into it. */
void tables_put_cluster(struct metadata *m, const Flotilla__ClusterRecord *record);

/* Stores a copy of the record, and frees the former one. Returns 0 or ERR_INVALID_ARGUMENT. */
int tables_put_node(struct metadata *m, const Flotilla__NodeRecord *record);
void tables_remove_node(struct metadata *m, uint32_t id);
/* Returns the node's index in m->nodes, or the index at which to insert it. */
size_t tables_node_position(const struct metadata *m, uint32_t id);
Flotilla__NodeRecord *tables_node(const struct metadata *m, uint32_t id);
struct topic_entry *tables_topic_by_id(const struct metadata *m, const void *id, size_t size);

/* Validates a new topic and adds it. The caller must check that its Raft group ids are unused. On an error,
 * nothing is changed. */
int tables_add_topic(struct metadata *m, const Flotilla__TopicRecord *record);
/* Checks that the records have unused Raft group ids, and stores the id that follows them. */
int tables_check_new_group_ids(const struct metadata *m, Flotilla__PartitionRecord *const *records,
                               size_t count, uint64_t *next);
/* Works like tables_add_topic, and also checks and claims the Raft group ids. */
int tables_create_topic(struct metadata *m, const Flotilla__TopicRecord *record);
/* Replaces `*stored` with a copy of `author`. Either may be NULL. */
void tables_set_author(Flotilla__Author **stored, const Flotilla__Author *author);
/* Stores a copy. `management` may point into the present one. */
void tables_set_management(struct topic_entry *topic, const struct management *management);
/* Returns the inherited_producer_ids of a new topic with this name. */
int64_t tables_inherited_producer_ids(const struct metadata *m, const char *name);
/* Deletes a public topic that has no queues. The caller raises the version of the queues. */
void tables_delete_topic(struct metadata *m, struct topic_entry *topic);
/* No queue may read the topic. */
void tables_remove_topic(struct metadata *m, struct topic_entry *topic);
/* Validates new partitions: their indexes must be consecutive from `first_index`, their replicas must be
 * distinct current or retired nodes, and all partition and replica limits must hold. Returns 0 or an error.
 */
int tables_check_partitions(const struct metadata *m, Flotilla__PartitionRecord *const *records, size_t count,
                            size_t first_index);
void tables_note_change(struct metadata *m, struct topic_entry *topic);
void tables_note_partition_change(struct metadata *m, struct topic_entry *topic, struct partition_meta *p);
void tables_add_partitions(struct metadata *m, struct topic_entry *topic,
                           Flotilla__PartitionRecord *const *records, size_t count);
bool tables_has_group(const struct metadata *m, uint64_t raft_group_id);
/* Returns the partition, or NULL. Stores its topic in `topic` unless that is NULL. */
struct partition_meta *tables_partition(const struct metadata *m, uint64_t raft_group_id,
                                        struct topic_entry **topic);

/* Validates topic settings and adds them to `settings`. Returns 0, or ERR_INVALID_CONFIG with some of them
 * added. A key that this version does not know is stored unchecked. */
int tables_put_settings(struct settings *settings, Flotilla__TopicConfigRecord *const *records, size_t count);

/* ---- host_tables.c ---- */

/* Derives the records of all further cores from those of their hosts. Call it after any change of a node. */
void hosts_derive_cores(struct metadata *m);
/* Lists a core of a current host again, because a partition names it. Returns false if there is no space. */
bool hosts_restore_core(struct metadata *m, uint32_t node_id);
/* Returns true if each further core's record follows that of the core before it. */
bool hosts_are_valid(const struct metadata *m);

/* ---- membership_tables.c ---- */

/* Retires all cores of the node's host. */
void tables_retire_node(struct metadata *m, uint32_t id);
/* Frees the partition's move, if it has one. */
void tables_end_move(struct metadata *m, struct partition_meta *p);
/* Adds the partition's members to its snapshot record. The caller frees `record->move`. */
void membership_encode_partition(struct partition_meta *p, Flotilla__PartitionRecord *record);
/* Restores the members of a partition that has just been added. Returns 0 or ERR_CORRUPT. */
int membership_decode_partition(struct metadata *m, const Flotilla__PartitionRecord *record);

/* ---- clone_record.c ---- */

bool clone_reserves_group(const struct metadata *m, uint64_t raft_group_id);
bool clone_reserves_queue(const struct metadata *m, uint64_t queue_id);
/* Ends the running job with a message. */
__attribute__((format(printf, 2, 3))) void clone_fail(struct metadata *m, const char *format, ...);
/* Fails a running job that has a replica on the node. */
void clone_note_retired(struct metadata *m, uint32_t node_id);

/* ---- loss_table.c ---- */

int losses_decode(struct metadata *m, const Flotilla__MetadataSnapshot *snapshot); /* 0 or ERR_CORRUPT */
/* Removes the losses of the partitions that no longer exist. */
void losses_drop_deleted(struct metadata *m);
/* Removes the losses that a replica has yet to carry out. */
void losses_drop_unfinished(struct loss_table *t);
/* Applies the report like the command REPORT_LOSS, unless the table is full. */
void losses_add(struct metadata *m, const Flotilla__KnownLoss *report);
void losses_close(struct loss_table *t);
/* Returns true if the command REPORT_LOSS would change the table. */
bool losses_need_report(const struct metadata *m, const Flotilla__KnownLoss *report);

/* ---- the functions in the table of log/commands.c ---- */

/* host_tables.c */
command_apply_fn command_remove_core;

/* loss_table.c */
command_check_fn command_check_report_loss, command_check_accept_loss;
command_apply_fn command_accept_loss, command_end_loss;

/* membership_tables.c */
command_apply_fn command_add_node, command_readmit_node, command_set_node_state, command_retire_nodes,
    command_set_targets, command_report_members, command_pause_balancer;

#endif
