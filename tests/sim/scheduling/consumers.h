/* The consumers of a trial. They call the service of a node as the frontends do, each in one of the ways in
 * which a protocol can wait for messages, and always wait while their budget has room. */
#ifndef SIM_SCHEDULING_CONSUMERS_H
#define SIM_SCHEDULING_CONSUMERS_H

#include "node/service/queues/consume/leases.h"
#include "tests/sim/cluster.h"

enum wait_style {
    WAITS_BY_PREFETCH, /* AMQP 0-9-1, STOMP and the native protocol. */
    WAITS_BY_CREDIT,   /* AMQP 1.0 and Pulsar. */
    WAITS_BY_SHARED,   /* The prefetch of a channel, as Celery has it. */
    WAITS_BY_POLL,     /* HTTP, SQS and the pulls of JetStream. It has no priority and no selector. */
    WAIT_STYLES
};

/* The owner sets the first group of fields, and zeroes the others. */
struct trial_consumer {
    enum wait_style style;
    struct sim_node *node;
    uint64_t queue_id;
    int32_t priority;
    const char *selector;       /* May be NULL. */
    uint32_t room;              /* For WAITS_BY_SHARED, that is the limit of `pool`. */
    struct prefetch_pool *pool; /* Only for WAITS_BY_SHARED. */
    bool is_sqs;                /* The leases of a poll are visibility timeouts. */
    bool is_pull;               /* A poll keeps its place in line, as a pull of JetStream does. */
    void *owner;
    void (*delivered)(struct trial_consumer *c, const struct delivery *d);

    /* Read-only. */
    bool is_open;
    int status; /* The error that has ended it, or 0. */

    struct session session;
    struct receiver *receiver;
    struct lease_receive poll;
    bool is_polling;
};

/* The node must be up for all of these. */
void trial_consumer_open(struct trial_consumer *c);
void trial_consumer_settle(struct trial_consumer *c, struct message_ref ref, enum message_outcome outcome);
/* The leases of a poll stay. */
void trial_consumer_close(struct trial_consumer *c);

#endif
