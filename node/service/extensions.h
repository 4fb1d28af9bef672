/* The only calls from the service up into a frontend (decision 42). A frontend sets its extension before the
 * node's first loop iteration, whether or not it has a listener. An extension is NULL if its protocol is not
 * built. */
#ifndef SERVICE_EXTENSIONS_H
#define SERVICE_EXTENSIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct bytes;
struct record;
struct queue_meta;
struct service;
struct subscription;

/* Delivers messages by subject, without the log. Without a bus, no subject has a subscriber. */
struct subject_bus {
    /* Sends a queue's advisory to the subscribers of its subject, at most once. Keeps no pointer. */
    void (*advise)(struct service *s, const char *subject, const unsigned char *body, size_t size);
    /* Reports a change of the definitions of queues, some of which deliver to a subject. */
    void (*queues_changed)(struct service *s);
};

/* What becomes of a notification for one subscription. */
enum notification_result {
    NOTIFICATION_ROUTED,
    NOTIFICATION_FILTERED,
    NOTIFICATION_REDRIVEN,
    NOTIFICATION_DROPPED,
    NOTIFICATION_RESULTS
};

enum { NOTIFIER_ID_BYTES = 64 };

/* Gives the messages of a notification exchange the form that its subscribers expect. Without a notifier, a
 * node rejects such an exchange and its messages with ERR_UNSUPPORTED, and sends none to an HTTP endpoint. */
struct notifier {
    /* Returns the size of the body in the subscription's envelope, in bytes. `is_first` is false if the
     * previous call had the same message, whose part of the envelope is then reused. */
    size_t (*measure)(struct notifier *n, const struct record *message, const struct subscription *s,
                      bool is_first);
    /* Returns the message that was measured last in that envelope. It is valid until the next call. */
    const struct record *(*wrap)(struct notifier *n, const struct record *message,
                                 const struct subscription *s);
    /* Returns a subscription's copy with the ids that it has in the queue. They add at most the size of its
     * key and NOTIFIER_ID_BYTES. It is valid until the next call. */
    const struct record *(*identify)(struct notifier *n, const struct record *copy,
                                     const struct queue_meta *q);
    /* Returns a FIFO topic's message with the id and the sequence number that follow from its offset in the
     * queue `originals`. It has the same size, and is valid until the next call. */
    const struct record *(*number)(struct notifier *n, const struct record *message,
                                   const struct queue_meta *originals, int64_t offset);
    /* Describes a stored message to the subscription's endpoint with webhook_put_header. `id` is for a
     * message that has none. */
    void (*write_http_headers)(const struct record *message, const struct subscription *s, const char *id,
                               struct bytes *out);
    /* Returns true if the message asks an endpoint to confirm its subscription. */
    bool (*is_confirmation)(const struct record *message);

    uint64_t totals[NOTIFICATION_RESULTS]; /* The service counts them, and the frontend exports them. */
};
#define NOTIFIER_MISSING                                                                                     \
    "this node was built without the protocol of that type of exchange; use a complete build"

struct service_extensions {
    struct subject_bus *subjects;
    struct notifier *notifier;
};

#endif
