/* The one routing function. It follows the bindings for a publish, a dead letter or a redrive, and decides
 * for each queue which log gets the message, when that is due, and whether the queue's settings admit it. It
 * changes nothing, and the caller reacts: a publisher reports a rejection, and the mover keeps the message.
 *
 * A new setting that limits what a queue takes is a row of ROUTE_RULE_TABLE, and then holds for every origin
 * (docs/decisions/0039-subscribers-decline.md). All functions run on the event loop. */
#ifndef QUEUE_ROUTING_ROUTE_H
#define QUEUE_ROUTING_ROUTE_H

#include "node/base/buf.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/queue/dedup/id_check.h"
#include "proto/error.h"
#include "proto/queue/obstacle.h"

struct env;

/* The values are bits. */
enum route_origin {
    FROM_PUBLISHER = 1,
    FROM_DEAD_LETTER_EXCHANGE = 2, /* A dead letter that passes an exchange other than the default one. */
    FROM_DEAD_LETTER = 4,          /* A dead letter whose source names the queue. */
    FROM_REDRIVE = 8,
    FROM_DECLINE = 16, /* A published copy that has become a dead letter, because its queue declines it. */
    FROM_NAMING_SOURCE = FROM_DEAD_LETTER | FROM_REDRIVE,
    FROM_ANY_SOURCE = FROM_DEAD_LETTER_EXCHANGE | FROM_NAMING_SOURCE,
};

/* X(NAME, the error of a publish, the obstacle of a move, the origins that are exempt). */
#define ROUTE_RULE_TABLE(X)                                                                                  \
    X(DECIDED, ERR_TOO_LARGE, ROUTE_TOO_COSTLY, 0)                                                           \
    X(POLICY, ERR_QUEUE_DENIED, TARGET_DENIES, 0)                                                            \
    X(INBOX, ERR_LIMIT_REACHED, TARGET_MISSING, 0)                                                           \
    X(INBOX_ORDER, ERR_INVALID_ARGUMENT, TARGET_ORDERS_KEYS, 0)                                              \
    X(INTERNAL_TOPIC, ERR_INVALID_TOPIC, TARGET_DENIES, 0)                                                   \
    X(COMPACTION_KEY, ERR_INVALID_ARGUMENT, TARGET_NEEDS_KEY, 0)                                             \
    /* The scan of a redrive checks this, because the message could not lose its delay by waiting. */        \
    X(NO_DELAY, ERR_INVALID_ARGUMENT, TARGET_TAKES_NO_DELAY, FROM_REDRIVE)                                   \
    /* A queue that is named for failed messages is there to keep them, as in SQS. */                        \
    X(BODY_BYTES, ERR_TOO_LARGE, TARGET_TOO_SMALL, FROM_NAMING_SOURCE | FROM_DECLINE)                        \
    X(BATCH_BYTES, ERR_TOO_LARGE, TARGET_TOO_SMALL, FROM_NAMING_SOURCE)                                      \
    X(QUEUE_DELAY, 0, NONE, FROM_NAMING_SOURCE | FROM_DECLINE)                                               \
    /* The stream's leader answers a publisher. A move that it rejected would block those behind it. */      \
    X(RETENTION_BYTES, ERR_TOO_LARGE, TARGET_TOO_SMALL, FROM_PUBLISHER)                                      \
    /* The check needs a worker. Rejecting all dead letters instead would break each loop of retries. */     \
    X(CONTRACT, ERR_CONTRACT_VIOLATED, NONE, FROM_DEAD_LETTER_EXCHANGE | FROM_DEAD_LETTER | FROM_DECLINE)    \
    /* A move is exactly once, and a message that returns for a retry is no duplicate of itself. */          \
    X(DEDUP, ERR_UNSUPPORTED, NONE, FROM_ANY_SOURCE)

#define X(name, ...) ROUTE_##name,
enum route_rule { ROUTE_NO_RULE, ROUTE_RULE_TABLE(X) ROUTE_RULES };
#undef X

struct route_rule_row {
    int error;
    enum queue_obstacle obstacle;
    unsigned exempt_origins;
};
extern const struct route_rule_row route_rules[ROUTE_RULES];

struct route_request {
    struct env *env;
    const struct metadata *metadata;
    enum route_origin origin;
    /* Returns false if the queue's policies keep the origin out. NULL if the caller has checked them. */
    bool (*permits)(void *data, const struct queue_meta *q);
    /* Returns any number, which selects the partition of a message without a key. */
    uint32_t (*spread)(void *data);
    void *data;

    const struct queue_meta *queue; /* The only target, or NULL to follow `input`. */
    struct routing_input input;     /* Its record is the message as its origin has sent it. */
    const struct record *record;    /* The message as it will be stored. */
    size_t size;                    /* Its batch_record_size_bound. */
    int64_t time_ms;                /* Its timestamp as a cluster time, or 0 if they are equal. */
    bool has_delay;                 /* The sender has chosen a delay, even if that is 0. */
    bool needs_dedup;               /* A queue without a window must check the id too. */
    bool has_idempotency_key;       /* As in struct publication. */
    enum key_scope key_scope;       /* Likewise. */
};

enum route_verdict {
    ROUTE_ACCEPT,
    ROUTE_WAIT, /* The queue takes the message once the caller has had its inbox created. */
    ROUTE_REJECT,
};

struct route_target {
    const struct queue_meta *queue;
    enum route_verdict verdict;
    enum route_rule rule; /* The reason, unless the queue accepts. */
    uint64_t log_id;      /* 0 while the queue lacks its inbox. */
    uint32_t partition;
    int64_t delay_ms;        /* If not 0, the copy is due so long after the record's timestamp. */
    bool is_exchange_delay;  /* That delay is an exchange's, so the copy needs exchange_delay_mark. */
    int64_t dedup_window_ms; /* 0 unless the log must check the message's id. */
    enum id_check id_check;
    bool checks_contract; /* If the queue has a contract, the message must pass that too. */
};

/* The result, and the memory that routing reuses. Start with a zeroed struct. */
struct route_result {
    struct route_target *targets; /* Each queue occurs once. */
    size_t count;
    /* The caller sets its guard, pays its cost, and passes the queues of its subscriptions to route_to_queue,
     * in the form that each subscription gives the message. */
    struct routing walk;

    struct bytes memory, headers, types; /* The remaining fields are private. */
    struct death *deaths;
};

/* Returns 0, possibly without a target, or an error of metadata_route. */
int route_message(struct route_result *route, const struct route_request *request);
void route_close(struct route_result *route);

/* Returns true if a message that enters such an exchange may be declined by all its queues. The other types
 * distribute work, which one queue must take. */
bool route_is_publish_subscribe(enum exchange_type type);

/* The steps of route_message, for a destination that the caller has found. A topic's target has no queue. */
struct route_target route_to_queue(const struct route_request *request, const struct queue_meta *q,
                                   int64_t exchange_delay_ms);
struct route_target route_to_topic(const struct route_request *request, const struct topic_meta *topic);

/* Returns the error for a publisher, which explains why the target does not accept the message. `topic` is
 * that of route_to_topic, or NULL. */
int route_explain(const struct route_request *request, const struct route_target *target,
                  const struct topic_meta *topic, struct error *error);

#endif
