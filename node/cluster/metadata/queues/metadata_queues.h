/* The part of the cluster metadata that defines virtual hosts, queues, exchanges and bindings. Like the rest
 * of `struct metadata`, it changes only by applying commands. A returned pointer is valid until the next
 * apply or restore. Names are any bytes except zero, at most QUEUE_NAME_MAX. */
#ifndef CLUSTER_METADATA_QUEUES_METADATA_QUEUES_H
#define CLUSTER_METADATA_QUEUES_METADATA_QUEUES_H

#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"
#include "proto/queue/exchange_type.h"
#include "proto/queue/settings.h"

/* Limits on the tables. Together they keep the definitions and the private topics in a snapshot below 22 MiB.
 * Applying a command checks them, so a different value changes the format. */
enum {
    TOPIC_QUEUES_MAX = 8192, /* The value of LIMIT_TOPIC_QUEUES, for the size of an array. */
    BINDING_ARGUMENTS_MAX = 256,
    QUEUE_BATCH_CHANGES_MAX = 512, /* Limit on the changes in one command. */
};

struct definition_counts {
    size_t vhosts, queues, exchanges, bindings, bytes;
};
struct definition_counts metadata_definition_counts(const struct metadata *m);
/* Returns the results of the last batch of changes from the process with this rpc_session, or NULL. */
const Flotilla__QueueReceipt *metadata_queue_receipt(const struct metadata *m, uint64_t sender);

/* Returns a number that increases when a definition changes, when the topic of a queue gains partitions, and
 * when a topic is deleted or a snapshot is restored. */
uint64_t metadata_queues_version(const struct metadata *m);

/* ---- virtual hosts ---- */

bool metadata_has_vhost(const struct metadata *m, const char *vhost); /* VHOST_DEFAULT always exists. */
const Flotilla__VhostRecord *metadata_vhost(const struct metadata *m,
                                            const char *name); /* NULL if unknown. */
void metadata_each_vhost(const struct metadata *m, void (*each)(void *data, const char *vhost), void *data);

/* ---- queues ---- */

/* The values are stored in the metadata log and must not change. */
enum queue_storage {
    QUEUE_OWN_TOPIC = 1, /* A private topic, which is created and deleted with the queue. */
    QUEUE_ATTACHED,      /* An ordinary topic. Deleting the topic deletes the queue. */
    QUEUE_TRANSIENT,     /* The memory of the owner's process. */
    /* An ordinary topic of one partition, which the queue engine does not read; see `is_stream` in struct
     * queue_settings. queue_declare creates it from the setting stream=true, which amqp_plan_queue derives
     * from x-queue-type=stream. The topic's name may differ from the stream's, so find it by `topic_id`.
     * Deleting the topic deletes the stream. */
    QUEUE_STREAM,
};

/* A process, and optionally one of its connections. */
struct queue_owner {
    uint32_t node_id;
    uint64_t boot;       /* The process's rpc_session. */
    uint64_t session_id; /* Not 0 if the queue is exclusive to that connection. */
};

/* A frontend's canonical encoding of the flags and arguments with which a queue or an exchange was first
 * declared. It is only compared, and is empty if the native protocol created the definition. */
struct declaration {
    const unsigned char *data;
    size_t size;
};

/* The parts of a queue's definition that have an author. The values are stored in the metadata log. */
enum authored_part { AUTHORED_TOPIC = 1, AUTHORED_WEBHOOK = 2, AUTHORED_DEAD_LETTERS = 4 };
/* Points these parts of the record to `author`, which may be NULL. */
void queue_record_set_author(Flotilla__QueueRecord *record, uint32_t parts, Flotilla__Author *author);

struct queue_meta {
    uint64_t id; /* Assigned in increasing order from 1, and never reused. */
    const char *vhost;
    const char *name;
    enum queue_storage storage;
    uint8_t topic_id[TOPIC_ID_SIZE]; /* Unused for a transient queue. */
    /* The private topic, of one partition, for the messages that are sent to an attached queue. It is NULL
     * until the first one, and for other queues. */
    const struct topic_meta *inbox;
    struct queue_owner owner; /* Only for a transient queue. */
    const char *user;         /* The user whose storage quota applies to the queue's own storage, or NULL. */
    struct queue_settings settings;
    const struct queue_setting *set; /* The explicit settings and the labels, in name order. */
    size_t set_count;
    uint64_t chosen; /* This field and the next are those of struct policy_subject. */
    bool has_default_deadline;
    struct management management;
    struct declaration declaration;
    /* The compiled access-policy and redrive-allow-policy (node/security/access_policy.h). Each may be NULL.
     */
    struct policy_rules *access_rules, *redrive_rules;
    uint64_t charged_to; /* See queues/holdings.h. */
    uint64_t changed;    /* The metadata_queues_version in which the queue last changed. */
    /* The cluster's time at the creation and at the last change of a setting or a label. */
    int64_t created_ms, changed_ms;
    /* If not 0, so many partitions begin as after queue_unsubscribe, and later ones at their first record. */
    uint32_t unsubscribed_partitions;
    const Flotilla__MoveTaskRecord *const *move_tasks; /* Newest first; see move_tasks.h. */
    size_t move_task_count;
    /* The policies whose values `settings` includes, or NULL; see proto/queue/policy.h. */
    const struct policy *policy, *operator_policy;
    bool has_policy_conflict; /* A value of theirs is not in effect, because the queue cannot have it. */
    /* See node/session/author.h. Each may be NULL. */
    const Flotilla__Author *topic_author, *webhook_author, *dead_letter_author;
    size_t binding_count; /* Without the subscriptions of notification exchanges, like the next field. */
    uint64_t bound; /* The metadata_queues_version in which a binding was last added, or got a new author. */
};

const struct queue_meta *metadata_queue(const struct metadata *m, const char *vhost, const char *name);
const struct queue_meta *metadata_queue_by_id(const struct metadata *m, uint64_t id);
/* Returns true if the queue existed and has been deleted. An id that is merely unknown may be a newer one. */
bool metadata_queue_was_deleted(const struct metadata *m, uint64_t id);
uint64_t metadata_last_queue_id(const struct metadata *m);
/* Counts the queues of this node's last snapshot and all later ones. The ids cannot, because they skip ahead
 * after a loss. */
uint64_t metadata_added_queues(const struct metadata *m);
/* Calls `each` for every queue, in id order. */
void metadata_each_queue(const struct metadata *m, void (*each)(void *data, const struct queue_meta *q),
                         void *data);
void metadata_each_attached_queue(const struct metadata *m,
                                  void (*each)(void *data, const struct queue_meta *q), void *data);
/* Returns the sum of the partitions and inboxes of all replicated queues, without streams. */
size_t metadata_queue_partitions(const struct metadata *m);
/* Visits those that background jobs watch: with a webhook, a secret, require-encryption or a move task. */
void metadata_each_queue_with_job(const struct metadata *m,
                                  void (*each)(void *data, const struct queue_meta *q), void *data);
/* Visits the exclusive queues of a session. */
void metadata_each_queue_of_session(const struct metadata *m, struct queue_owner session,
                                    void (*each)(void *data, const struct queue_meta *q), void *data);
/* Calls `each` for the queues of the virtual host, in name order. */
void metadata_each_queue_of_vhost(const struct metadata *m, const char *vhost,
                                  void (*each)(void *data, const struct queue_meta *q), void *data);
void metadata_each_queue_with_prefix(const struct metadata *m, const char *vhost, const char *prefix,
                                     void (*each)(void *data, const struct queue_meta *q), void *data);
/* Calls `each` for every process that owns a transient queue. */
void metadata_each_queue_process(const struct metadata *m,
                                 void (*each)(void *data, const struct queue_owner *process), void *data);
/* Calls `each` for the queues that read the topic, in id order. */
void metadata_each_queue_of_topic(const struct metadata *m, const uint8_t topic_id[TOPIC_ID_SIZE],
                                  void (*each)(void *data, const struct queue_meta *q), void *data);

/* Writes the name of the queue that receives all dead letters of `q`. Returns false if they are dropped, or
 * if routing decides. */
bool queue_dead_letter_target(const struct queue_meta *q, char name[QUEUE_NAME_MAX + 1]);
/* Visits the queues that have this target, by name. */
void metadata_each_dead_letter_source(const struct metadata *m, const char *vhost, const char *target,
                                      void (*each)(void *data, const struct queue_meta *q), void *data);

/* Returns the stream whose deletion deletes the topic, or NULL. */
const struct queue_meta *metadata_stream_of_topic(const struct metadata *m,
                                                  const uint8_t topic_id[TOPIC_ID_SIZE]);
/* Returns 0, or ERR_INVALID_CONFIG if one of the topic's streams rules out this number of partitions or these
 * settings. */
int metadata_streams_permit(const struct metadata *m, const struct topic_meta *topic, size_t partitions,
                            const struct settings *settings, struct error *error);

/* Each partition of a queue is stored in a queue log (node/queue/log/queue_log.h). The id of that log is the
 * partition's Raft group id, or for a transient queue its id with this bit set. */
#define QUEUE_LOG_TRANSIENT (UINT64_C(1) << 63)
uint32_t queue_partition_count(const struct metadata *m, const struct queue_meta *q);
uint64_t queue_log_id(const struct metadata *m, const struct queue_meta *q, uint32_t partition);
/* Returns the log for the messages that are sent to a partition of the queue: for an attached queue its
 * inbox, or 0 if it has none yet. */
uint64_t queue_input_log_id(const struct metadata *m, const struct queue_meta *q, uint32_t partition);
/* Returns true if the message would go to an inbox, although the queue promises an order for its key. An
 * inbox has no order with the topic, so no such message may enter it. */
struct record;
bool queue_inbox_breaks_order(const struct queue_meta *q, const struct record *message);
bool metadata_queue_log_was_deleted(const struct metadata *m, uint64_t log_id);

/* ---- the settings of share groups, which the metadata stores and does not interpret ---- */

/* Returns the value, or NULL if it is not set. */
const char *metadata_group_setting(const struct metadata *m, const char *group, const char *name);
bool metadata_group_has_settings(const struct metadata *m, const char *group);
/* Calls `each` for the groups that have a setting, in name order. */
void metadata_each_configured_group(const struct metadata *m, void (*each)(void *data, const char *group),
                                    void *data);

/* ---- exchanges and bindings ---- */

/* Every virtual host also has the default exchange, whose name is empty and which has no exchange_meta, and
 * the predefined exchanges amq.direct, amq.fanout, amq.topic, amq.headers and amq.match. */
struct exchange_meta {
    const char *vhost;
    const char *name;
    enum exchange_type type;
    bool is_internal;      /* Clients may not publish to it. */
    bool auto_delete;      /* It is deleted with the last binding of which it is the source. */
    const char *alternate; /* The exchange that routes the messages that match no binding, or NULL. */
    struct declaration declaration;
    /* What an x-consistent-hash exchange hashes instead of the routing key. At most one is not NULL. */
    const char *hash_header;
    const char *hash_property;   /* correlation_id, message_id or timestamp. */
    const struct policy *policy; /* May be NULL. Its alternate exchange applies if `alternate` is NULL. */
    /* The settings (exchange_setting_check) and the labels, in name order. */
    const struct queue_setting *set;
    size_t set_count;
    struct management management;
    bool is_delayed; /* It delays the messages that have x-delay (proto/queue/exchange_delay.h). */
    struct policy_rules *access_rules; /* The compiled access-policy of a stored exchange, or NULL. */
};
/* Returns the reason why `hash_header` or `hash_property` is invalid, or NULL. */
const char *exchange_check_hash(const struct exchange_meta *e);

struct binding_meta {
    const char *source; /* The name of an exchange. */
    const char *destination;
    bool to_exchange;
    const char *routing_key;
    /* The conditions for a headers exchange, including x-match. A value is compared with the header's bytes,
     * and a NULL value requires only that the header exists. Arguments are part of any binding's identity. */
    const struct record_header *arguments;
    size_t argument_count;
};

const struct exchange_meta *metadata_exchange(const struct metadata *m, const char *vhost, const char *name);
void metadata_each_exchange(const struct metadata *m, const char *vhost,
                            void (*each)(void *data, const struct exchange_meta *e), void *data);
/* The order of the binding's arguments does not matter. */
bool metadata_has_binding(const struct metadata *m, const char *vhost, const struct binding_meta *binding);
/* Returns NULL if the binding is missing or has no author. */
const Flotilla__Author *metadata_binding_author(const struct metadata *m, const char *vhost,
                                                const struct binding_meta *binding);
/* Returns the first of the queue's `binding_count` bindings that `matches`, or NULL. */
const struct binding_meta *queue_find_binding(const struct queue_meta *q,
                                              bool (*matches)(void *data, const struct binding_meta *b,
                                                              const Flotilla__Author *author),
                                              void *data);

/* A temporary topic is a routing key of this exchange with this prefix. */
#define TEMPORARY_TOPIC_EXCHANGE "amq.direct"
#define TEMPORARY_TOPIC_PREFIX   "amq.temp-topic."
bool route_is_temporary_topic(const char *exchange, const char *routing_key);

/* Returns true if the binding has no x-match argument, or one of all, any, all-with-x and any-with-x. */
bool binding_has_valid_match(const struct binding_meta *binding);
enum { BINDING_WEIGHT_MAX = 1000000 };
/* Returns the weight that the routing key gives a binding of an x-consistent-hash exchange, or 0 if it is
 * invalid. */
uint32_t binding_weight(const char *routing_key);
/* The argument that every binding of an x-jms-topic exchange needs. */
#define BINDING_SELECTOR "rjms_erlang_selector"
struct selector;
/* Compiles that argument. The results are those of selector_compile_term. */
int binding_compile_selector(const struct binding_meta *binding, struct selector **selector,
                             struct error *error);
/* Calls `each` for the bindings of which the queue is the destination, in the same order on every node. */
void metadata_each_binding_to(const struct metadata *m, const char *vhost, const char *queue,
                              void (*each)(void *data, const struct binding_meta *b), void *data);
/* Calls `each` for the bindings of which the exchange is the source. */
void metadata_each_binding(const struct metadata *m, const struct exchange_meta *source,
                           void (*each)(void *data, const struct binding_meta *b), void *data);

/* ---- routing ---- */

/* Limit in estimated nanoseconds on the filters of one user for one message (routing_budget.h). */
enum { ROUTING_COST_MAX = 40 * 1000 * 1000 };
/* Returns what a binding may add to the routing of an ordinary message whose key does not select it.
 * `selector` is NULL except in an x-jms-topic exchange. */
uint64_t binding_cost(enum exchange_type source, const struct binding_meta *binding,
                      const struct selector *selector);
uint64_t metadata_bindings_cost(const struct metadata *m, const char *vhost);
/* Returns the part of that sum that a user has created. It visits the virtual host's bindings. */
uint64_t metadata_created_bindings_cost(const struct metadata *m, const char *vhost, const char *user);

struct routing_input {
    const char *vhost;
    const char *exchange;            /* Empty for the default exchange, which routes by queue name. */
    const char *const *routing_keys; /* The routing key, followed by those of CC and BCC. */
    size_t routing_key_count;
    const struct record *record; /* Headers and x-jms-topic exchanges match its headers. */
    uint64_t sender;             /* The publisher, in the form of a binding's creator. */
    uint64_t now_ns;             /* Monotonic. With 0, the cost of earlier messages has no effect. */
};

struct subscription;

/* Returns the author of a stored policy, or NULL. Accepts NULL. */
const Flotilla__Author *policy_author(const struct policy *policy);

/* A step on which a definition passes a message on. Each end is either a queue or an exchange. */
struct forwarding {
    const Flotilla__Author *author;
    const char *vhost;
    const struct queue_meta *from_queue, *to_queue;
    const char *from_exchange, *to_exchange;
};
/* Lets the service layer stop such a step (node/service/forwarding.h). */
struct forwarding_guard {
    bool (*stops)(void *data, const struct forwarding *step); /* NULL unless access control is enforced. */
    void *data;
};
static inline bool guard_stops(struct forwarding_guard guard, const struct forwarding *step)
{
    return step->author != NULL && guard.stops != NULL && guard.stops(guard.data, step);
}

/* The result of routing, and the memory that routing needs. Start with a zeroed struct, and reuse it. */
struct routing {
    struct forwarding_guard guard;    /* Set by the caller. */
    const struct queue_meta **queues; /* In id order, each one once. */
    size_t count;
    /* So many further queues follow in `queues`. It is unknown whether their bindings select the message,
     * because the users who created those have exceeded their budgets. */
    size_t undecided_count;
    uint64_t cost; /* Estimated nanoseconds. */
    /* The subscriptions that select the message. Their queues are not among `queues`. */
    const struct subscription **subscriptions;
    size_t subscription_count;
    size_t undecided_subscriptions; /* So many of them, at the end, are undecided instead. */
    size_t filtered_count;          /* The subscriptions whose filter policies have rejected the message. */
    int64_t delay_ms; /* The message's exchange_delay_of if it has reached a delayed exchange, or else 0. */
    struct routing_scratch *scratch; /* Private. */
};
/* Follows bindings and alternate exchanges, through cycles too. Returns 0, possibly without a queue;
 * ERR_UNKNOWN_EXCHANGE; or ERR_TOO_LARGE without a queue, if matching the routing keys with the sender's own
 * bindings costs too much. */
int metadata_route(const struct metadata *m, const struct routing_input *input, struct routing *routing);
/* Return the delay for the queue or the subscription with this index: `delay_ms` if every way to it passes a
 * delayed exchange, and otherwise 0. Several such exchanges delay a message once. */
int64_t routing_queue_delay_ms(const struct routing *routing, size_t index);
int64_t routing_subscription_delay_ms(const struct routing *routing, size_t index);
void routing_close(struct routing *routing);

#endif
