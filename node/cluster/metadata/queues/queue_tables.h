/* The private data structures behind metadata_queues.h. They are shared by queue_tables.c (storage),
 * metadata_queues.c (lookups), queue_routing.c, queue_apply.c (the commands) and
 * queue_snapshot.c.
 *
 *     vhost ---> exchanges ---> bindings, sorted by routing key
 *       |           ^              |
 *       v           +--------------+ destination; it lists the binding in `inbound`
 *     queues <---------------------+
 *
 * Each entry owns a copy of its protobuf record. The public struct points into the record, and a snapshot
 * consists of the records. */
#ifndef CLUSTER_METADATA_QUEUES_QUEUE_TABLES_H
#define CLUSTER_METADATA_QUEUES_QUEUE_TABLES_H

#include "node/base/list.h"
#include "node/base/sorted_set.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/record.h"
#include "proto/queue/policy.h"

/* The number of senders whose last batch is remembered. Each core is a sender, and the oldest is evicted. */
enum { RECEIPTS_MAX = CLUSTER_NODES_MAX };

struct vhost_entry {
    Flotilla__VhostRecord *record;
    struct sorted_set queues, exchanges; /* By name. */
    struct sorted_set policies;          /* The policies and then the operator policies, by precedence. */
    size_t declared_exchanges;           /* The number of exchanges that are not predefined. */
    uint64_t queue_name_bytes;           /* The sum of the lengths of its queues' names. */
    uint64_t bindings_cost;              /* The sum of binding_cost. */

    struct sorted_set dead_letter_sources; /* Queues, by queue_dead_letter_target and name. */

    struct sorted_set streams; /* Those that own their topic, by name. */
    uint64_t stream_name_bytes;
    uint64_t patterns_cost; /* The sum of the pattern_steps of its policies. */
    /* These fields track the stale queues and exchanges (policies.h), and are local to the node. */
    uint64_t generation;          /* The number of changes of its policies. */
    uint64_t streams_generation;  /* The generation that all `streams` have. */
    size_t current_count;         /* The objects that have `generation`, unless that is 0. */
    size_t next_object;           /* Counts through the exchanges and then the queues. */
    struct policy_entry *retired; /* The replaced and deleted policies, while stale objects may have them. */
    char name[];
};

/* The settings of a stream that its topic has too: max-age, max-bytes and segment-bytes. */
enum { STREAM_LIMITS = 3 };

struct queue_entry {
    struct queue_meta meta;
    Flotilla__QueueRecord *record;
    uint64_t generation;    /* That of its virtual host when it was last matched. */
    bool is_in_conflict[2]; /* With its policy, and with its operator policy. */
    bool is_only_compacted; /* For a stream that owns its topic: cleanup.policy lacks delete. */
    struct vhost_entry *vhost;
    struct list inbound;
    char *dead_letter_target; /* Its key in `dead_letter_sources`, or NULL. */
    int64_t *stream_limits;   /* For a stream that owns its topic, the values that it last gave to it. */
};

struct exchange_entry {
    struct exchange_meta meta;
    Flotilla__ExchangeRecord *record; /* NULL for a predefined exchange. */
    uint64_t generation;              /* That of its virtual host when it was last matched. */
    const char *alternate;            /* Its own one, that of its policy, or NULL. */
    struct vhost_entry *vhost;
    struct sorted_set bindings;
    struct list inbound;
    struct list doomed; /* Link in the list of exchanges that are about to be deleted. */
};

struct binding_entry {
    struct binding_meta meta; /* Its arguments are sorted. */
    Flotilla__BindingRecord *record;
    struct selector *selector;         /* NULL unless the source has the type x-jms-topic. */
    struct subscription *subscription; /* Only if it has the type x-sns. Both destinations are then NULL. */
    uint32_t weight, seed;             /* Only if it has the type x-consistent-hash. */
    struct exchange_entry *source;
    struct queue_entry *queue; /* The destination is either a queue or an exchange. */
    struct exchange_entry *exchange;
    struct list inbound;
};

struct policy_entry {
    struct policy meta;
    Flotilla__PolicyRecord *record;
    struct pattern *pattern;
    char *upgraded_text; /* From rabbitmq_policy_upgrade. */
    uint64_t generation; /* The one that its virtual host began with this policy. */
    bool is_retired;
    struct policy_entry *next_retired;
    struct queue_setting settings[];
};

struct queue_tables {
    struct change_list *changes; /* That of the metadata. */
    uint64_t version;            /* See metadata_queues_version. It is local to the node. */
    uint64_t last_queue_id;
    uint64_t added_queues;           /* See metadata_added_queues. */
    struct sorted_set vhosts;        /* By name. */
    struct sorted_set queues;        /* By id. */
    struct sorted_set with_jobs;     /* By id; see metadata_each_queue_with_job. */
    struct sorted_set attached;      /* By id. */
    struct sorted_set transient;     /* The transient queues, by owner and id. */
    struct sorted_set groups;        /* Flotilla__GroupSettingsRecord, by name. */
    struct sorted_set saved_cursors; /* Flotilla__SavedCursor; see saved_cursors.h. */
    uint8_t *deleted_names;          /* NULL before the first one; see deleted_names.h. */
    size_t exchange_count, binding_count;
    size_t policy_count, policy_conflicts; /* The second one counts queues. */
    bool has_new_policy;                   /* The command that is being applied has changed a policy. */
    bool may_have_stale;                   /* False if no virtual host has stale objects. */
    size_t next_vhost;                     /* The index at which the next refresh begins. */
    bool hides_deletions;                  /* Only for SABOTAGE_DELETION_UNNOTICED. */
    bool reuses_positions;                 /* Only for SABOTAGE_POSITIONS_REUSED. */
    bool skips_existing_queues;            /* Only for SABOTAGE_POLICY_ONLY_FOR_NEW. */
    size_t bytes;                          /* The total size of the records. */
    struct sorted_set holdings;            /* Only queues/holdings.c changes this field and the previous. */
    Flotilla__QueueReceipt *receipts[RECEIPTS_MAX]; /* From oldest to newest. */
    size_t receipt_count;
};

/* ---- queue_tables.c. The functions that add an entry copy the record, and check it, but not the limits on
 * the tables. They return 0, or an error without having changed anything. ---- */

void queue_tables_init(struct queue_tables *t, struct change_list *changes);
void queue_tables_close(struct queue_tables *t);
/* Sets the version, and marks every queue as changed in it. */
void queue_tables_set_version(struct queue_tables *t, uint64_t version);

struct vhost_entry *tables_vhost(const struct queue_tables *t, const char *name);
int tables_add_vhost(struct queue_tables *t, const char *name);
int tables_update_vhost(struct queue_tables *t, const Flotilla__VhostRecord *record);
void tables_remove_vhost(struct queue_tables *t, struct vhost_entry *vhost); /* It must be empty. */

/* The lookups by name accept a NULL virtual host. */
struct queue_entry *tables_queue(const struct vhost_entry *vhost, const char *name);
struct queue_entry *tables_queue_by_id(const struct queue_tables *t, uint64_t id);
/* Returns the number of transient queues whose owner sorts before `owner` or equals it. */
size_t tables_transient_through(const struct queue_tables *t, struct queue_owner owner);
/* Checks everything but the record's id and topic id. `settings` points into the record. */
int tables_check_queue(const struct queue_tables *t, const Flotilla__QueueRecord *record,
                       struct queue_settings *settings);
/* The id must be above those of all other queues, and the queue's topic must exist. */
int tables_add_queue(struct metadata *m, const Flotilla__QueueRecord *record);
/* Replaces the queue's record with one that differs only in settings that are not fixed, or in
 * having an inbox. */
int tables_update_queue(struct metadata *m, struct queue_entry *queue, const Flotilla__QueueRecord *record);
/* Must follow every change of a queue's record, effective settings or partitions. */
void tables_note_queue_change(struct queue_tables *t, struct queue_entry *queue);
/* Also removes the bindings, and the private topic or the inbox. `cleanup` may be NULL. */
void tables_remove_queue(struct metadata *m, struct queue_entry *queue, const Flotilla__Cleanup *cleanup);

struct exchange_entry *tables_exchange(const struct vhost_entry *vhost, const char *name);
int tables_add_exchange(struct queue_tables *t, const Flotilla__ExchangeRecord *record);
/* Sets the two fields of a declared exchange's record. Routing does not depend on them. */
void tables_renew_exchange(struct queue_tables *t, struct exchange_entry *exchange, uint64_t version,
                           int64_t time_ms);
/* Replaces the exchange's record with one that differs only in its settings and its management. */
int tables_update_exchange(struct queue_tables *t, struct exchange_entry *exchange,
                           const Flotilla__ExchangeRecord *record);
void tables_remove_exchange(struct queue_tables *t, struct exchange_entry *exchange);

struct binding_entry *tables_binding(const struct vhost_entry *vhost, const struct binding_meta *binding);
struct binding_entry *tables_binding_of(const struct queue_tables *t, const Flotilla__BindingRecord *record);
int tables_add_binding(struct queue_tables *t, const Flotilla__BindingRecord *record);
void tables_set_binding_author(struct queue_tables *t, struct binding_entry *binding,
                               const Flotilla__Author *author);
/* Like the removal of a queue or an exchange, this also removes the auto-delete exchanges that lose their
 * last binding. */
void tables_remove_binding(struct queue_tables *t, struct binding_entry *binding);

const Flotilla__GroupSettingsRecord *tables_group(const struct queue_tables *t, const char *name);
/* Replaces the settings of a group. A record without settings removes the entry. */
int tables_put_group(struct queue_tables *t, const Flotilla__GroupSettingsRecord *record);

/* ---- subscription.c ---- */

enum { SUBSCRIPTION_COST = 200 }; /* The nanoseconds that routing takes for one without a filter policy. */

/* `topic` may be any exchange, or NULL. */
struct binding_entry *tables_subscription(const struct exchange_entry *topic, const char *queue);
uint64_t subscription_cost(const struct binding_meta *binding); /* See binding_cost. */

/* ---- stream_tables.c ---- */

/* Gives a stream's topic the limits that have changed since the last call. It must follow every change of a
 * queue's effective settings, and ignores other queues. */
void tables_sync_stream(struct metadata *m, struct queue_entry *queue);
/* Does the same for the topic's stream, if it has one. It must follow every change of a topic's config. */
void tables_sync_stream_of(struct metadata *m, const struct topic_meta *topic);

/* ---- policy_tables.c ---- */

/* Returns the record of the policy that has the same virtual host, name and kind, or NULL. */
const Flotilla__PolicyRecord *tables_policy_record(const struct metadata *m, const struct policy *named);
/* Adds, replaces or deletes a policy, which makes the objects of its virtual host stale. */
int tables_put_policy(struct metadata *m, const Flotilla__PolicyRecord *record);
/* Refreshes the streams, and a first slice of the other objects. It must end each command that can put a
 * policy. */
void tables_commit_policies(struct metadata *m);
/* Refreshes an exchange if it is stale, and returns the number of steps. */
uint64_t tables_refresh_exchange(struct exchange_entry *exchange);
void tables_free_policies(struct vhost_entry *vhost);
/* These link an object to its policies after it has received a record, and unlink it before its removal. */
void tables_match_queue(struct queue_tables *t, struct queue_entry *queue);
void tables_unmatch_queue(struct queue_tables *t, const struct queue_entry *queue);
void tables_match_exchange(struct exchange_entry *exchange);
void tables_unmatch_exchange(struct exchange_entry *exchange);

/* ---- queue_snapshot.c ---- */

/* Fills `snapshot` with pointers into the tables. queues_pack_close frees its lists. */
void queues_pack_init(Flotilla__QueuesSnapshot *snapshot, const struct queue_tables *t);
void queues_pack_close(Flotilla__QueuesSnapshot *snapshot);
/* Fills empty tables, after the topics have been restored. Returns 0 or ERR_CORRUPT. */
int queue_tables_restore(struct metadata *m, const Flotilla__QueuesSnapshot *snapshot);

#endif
