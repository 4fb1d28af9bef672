/* The destinations of JMS and STOMP, and their meaning in terms of queues and exchanges (decision 44).
 *
 * The caller owns each request, which starts out zeroed, and keeps it in place until the callback. The
 * arguments are copied. The callback runs exactly once unless the request is stopped, and never from inside
 * the submitting call. Each call checks the session's rights. */
#ifndef FRONTEND_COMMON_DESTINATIONS_DESTINATION_H
#define FRONTEND_COMMON_DESTINATIONS_DESTINATION_H

#include "node/service/queues/publish/publisher.h"
#include "proto/error.h"

enum destination_kind {
    DESTINATION_QUEUE,
    DESTINATION_TOPIC,
    DESTINATION_TEMPORARY_QUEUE,
    DESTINATION_TEMPORARY_TOPIC,
    DESTINATION_EXCHANGE,
};

enum { DESTINATION_TEXT_SIZE = 6 * QUEUE_NAME_MAX + 32 };

struct destination {
    enum destination_kind kind;
    bool must_exist; /* True for the forms of address for which a missing queue is an error. */
    char name[QUEUE_NAME_MAX + 1];
    /* For DESTINATION_EXCHANGE. For a queue, it is empty or the topic to which the queue subscribes. */
    char routing_key[QUEUE_NAME_MAX + 1];
};

/* Parses ActiveMQ's, Artemis's and RabbitMQ's forms of address. A name without a prefix has `plain_kind`,
 * unless it is that of a temporary destination. Returns 0, ERR_INVALID_ARGUMENT or ERR_UNSUPPORTED. */
int destination_parse(const char *text, size_t size, enum destination_kind plain_kind, struct destination *d,
                      struct error *error);
/* Writes the form that the header reply-to stores. It is the plain name for a queue. */
void destination_format(const struct destination *d, char text[DESTINATION_TEXT_SIZE]);
/* Sets the exchange, the routing key and `is_mandatory`. They point into `d`. */
void destination_route(const struct destination *d, struct publication *publication);
/* Returns true for a topic with a wildcard, to which nothing can be sent. */
bool destination_is_pattern(const struct destination *d);
/* Returns the destination to which a message from the queue was sent. */
void destination_of_message(const struct record *record, const char *queue, struct destination *d);

/* The destinations of one connection: its client id, temporary destinations and subscriptions. The session
 * must remain valid until destinations_close, which stops the pending requests and releases all of them. */
struct destinations *destinations_open(const struct session *session, const char *vhost);
void destinations_close(struct destinations *all);

struct destination_req {
    void *data;
    /* Results. */
    struct destination destination;                /* Of destination_create_temporary. */
    struct destination_subscription *subscription; /* Of subscription_open. */
    const struct error *error;                     /* Explains a failure. Valid only during the callback. */

    struct destination_op *op; /* Private. */
};
typedef void (*destination_cb)(struct destination_req *req, int status);
void destination_req_stop(struct destination_req *req); /* Has no effect on an idle request. */

/* Sets the client id, which names durable subscriptions. If `is_unique`, it fails with ERR_IN_USE while
 * another connection of the cluster has it. */
void destinations_set_client_id(struct destinations *all, struct destination_req *req, const char *client_id,
                                bool is_unique, destination_cb cb);

/* ---- sending ---- */

/* Returns true if a message can be sent without destination_prepare. It is cheap enough for each message. */
bool destination_is_ready(const struct destinations *all, const struct destination *d);
/* Checks the right to send, and creates a missing queue. Errors are those of queue_declare and queue_find. */
void destination_prepare(struct destinations *all, struct destination_req *req, const struct destination *d,
                         destination_cb cb);
/* Returns a header that a message for a topic must have, so that no-local subscriptions can skip it, or NULL.
 */
const struct record_header *destination_origin(const struct destinations *all, const struct destination *d);

/* ---- temporary destinations ---- */

/* Any connection can send to the result, and only this one can receive from it. */
void destination_create_temporary(struct destinations *all, struct destination_req *req,
                                  enum destination_kind kind, destination_cb cb);
void destination_delete_temporary(struct destinations *all, const struct destination *d);

/* ---- receiving ---- */

struct subscription_options {
    const struct destination *destination; /* NULL finds an existing durable subscription by its name. */
    const char *selector;                  /* In the syntax of JMS. May be NULL. */
    bool reads_streams;                    /* The caller can use a stream reader instead of a receiver. */
    /* The remaining fields apply only to topics and exchanges. */
    const char *name; /* Needed if the subscription is durable or shared. */
    bool is_durable, is_shared;
    bool is_global; /* The client id is not part of the name. */
    bool is_no_local;
    bool never_replaces; /* Another topic or selector fails with ERR_DEFINITION_DIFFERS. */
};

/* Tells the frontend how to open its receiver. All fields are read-only. */
struct destination_subscription {
    uint64_t queue_id;
    char queue[QUEUE_NAME_MAX + 1];
    const char *selector; /* The part that the receiver must apply, or NULL. */
    bool is_exclusive;
    struct destination destination;
};

/* Finds or creates the queue from which a consumer receives. A durable subscription whose topic or selector
 * differs is replaced, unless it has a consumer (ERR_IN_USE). Other errors: ERR_INVALID_SELECTOR,
 * ERR_UNSUPPORTED for a stream without `reads_streams`, and those of queue_declare and binding_add. */
void subscription_open(struct destinations *all, struct destination_req *req,
                       const struct subscription_options *options, destination_cb cb);
/* Frees the subscription, after the call of receiver_close. One that is not durable ends with its last
 * consumer. destinations_close frees the remaining ones. */
void subscription_release(struct destination_subscription *s);
/* Deletes a durable subscription with its messages. Fails with ERR_UNKNOWN_QUEUE, or with ERR_IN_USE while it
 * has a consumer. The flags are those of struct subscription_options. */
void subscription_delete(struct destinations *all, struct destination_req *req, const char *name,
                         bool is_global, bool is_shared, destination_cb cb);

#endif
