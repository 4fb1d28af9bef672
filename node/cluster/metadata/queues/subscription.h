/* A subscription is a binding of a notification exchange, which is its *topic* (decision 45).
 * Unlike other bindings, it names its queue without depending on it, and a topic has only one for each queue:
 * adding another replaces it. Applying a command depends on which subscriptions are valid, so that is part of
 * the format. */
#ifndef CLUSTER_METADATA_QUEUES_SUBSCRIPTION_H
#define CLUSTER_METADATA_QUEUES_SUBSCRIPTION_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/error.h"
#include "proto/queue/notification.h"

enum { SUBSCRIPTION_ID_SIZE = 37 };

/* The arguments that the binding may have. */
enum subscription_argument {
    /* These are the attributes of SNS. */
    SUBSCRIPTION_RAW,
    SUBSCRIPTION_FILTER,
    SUBSCRIPTION_FILTER_SCOPE,
    SUBSCRIPTION_REDRIVE,
    SUBSCRIPTION_DELIVERY,
    SUBSCRIPTION_ATTRIBUTES,

    SUBSCRIPTION_PROTOCOL = SUBSCRIPTION_ATTRIBUTES,
    SUBSCRIPTION_PENDING,
    SUBSCRIPTION_TOKEN_DIGEST,
    SUBSCRIPTION_REGION,   /* For the ARNs in its messages. */
    SUBSCRIPTION_BASE_URL, /* For the URLs in them. */
    SUBSCRIPTION_ARGUMENTS
};
const char *subscription_argument_name(enum subscription_argument argument);

/* All fields are read-only. */
struct subscription {
    const char *vhost, *topic, *queue;
    char id[SUBSCRIPTION_ID_SIZE];
    const Flotilla__Author *author;          /* NULL if the client had not logged in. */
    char *arguments[SUBSCRIPTION_ARGUMENTS]; /* UTF-8, or NULL. */
    const char *protocol;                    /* "sqs", "http" or "https". */
    bool is_http, is_raw, is_pending;
    char *dead_letter_queue;      /* May be NULL. */
    struct filter_policy *filter; /* NULL without a filter policy. */
};

/* Returns NULL and sets `error` if the binding is not a valid subscription. The result points to `vhost` and
 * to the binding's names. */
struct subscription *subscription_compile(const char *vhost, const struct binding_meta *binding,
                                          struct error *error);
void subscription_destroy(struct subscription *s); /* Accepts NULL. */
/* Writes a UUID that depends only on the two names, so it survives an export. */
void subscription_id(const char *topic, const char *queue, char id[SUBSCRIPTION_ID_SIZE]);
/* Writes the arguments that the subscription has after the changes, in which a NULL value removes one.
 * Returns their number. `merged` needs room for SUBSCRIPTION_ARGUMENTS more than `count`. */
size_t subscription_merge(const struct subscription *s, const struct record_header *changes, size_t count,
                          struct record_header *merged);

/* Returns true for ASCII letters, digits, hyphens and underscores, which ".fifo" may follow. */
bool notification_topic_name_is_valid(const char *name);

/* The result is valid until the next apply or restore, or is NULL. */
const struct subscription *metadata_subscription(const struct metadata *m, const char *vhost,
                                                 const char *topic, const char *queue);
/* Calls `each` in the order of the queues' names. */
void metadata_each_subscription(const struct exchange_meta *topic,
                                void (*each)(void *data, const struct subscription *s), void *data);

#endif
