/* The conditions of a deletion. Each holds in all partitions at the instant of the deletion (removal.h). */
#ifndef SERVICE_REMOVAL_CONDITIONS_H
#define SERVICE_REMOVAL_CONDITIONS_H

enum deletion_condition {
    /* These two fail with ERR_QUEUE_NOT_EMPTY. */
    IF_EMPTY = 1,        /* The queue has no message in any state, or the topic has no record. */
    IF_QUEUES_EMPTY = 2, /* The queues that are deleted together with a topic or a stream are empty. */
    /* These three fail with ERR_IN_USE. */
    IF_UNUSED = 4,       /* The queue has no consumer and no detached lease, or the topic has no queue. */
    IF_UNSUBSCRIBED = 8, /* queue_unsubscribe has marked every partition. */
    IF_INACTIVE = 16,    /* `auto-delete` or `expires` has come into effect. */
    /* Modifies IF_UNUSED for a queue that belongs to the requesting client. An unreachable consumer is that
     * client's former connection, so the deletion waits out its grace period and then ignores it. */
    IGNORING_LOST_CONSUMERS = 32,
};

#endif
