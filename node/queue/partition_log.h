/* The queue log (queue_log.h) of a partition's replica. */
#ifndef QUEUE_PARTITION_LOG_H
#define QUEUE_PARTITION_LOG_H

#include "node/queue/log/queue_log.h"

struct broker;

struct partition_log_owner {
    /* Called for every replica of a topic that is not internal, before the replica opens. It must set the
     * log's listener. */
    void (*opened)(void *data, struct queue_log *log);
    /* Called after the listener's last event. It must cancel the pending reads. Appends may complete later.
     */
    void (*closed)(void *data, struct queue_log *log);
    void *data;
    struct stream_indexes *indexes; /* Gives the log of each topic an index. May be NULL. */
};

/* Gives every replica that the broker opens from now on a queue log. `owner` must outlive the broker. */
void partition_logs_register(struct broker *broker, struct partition_log_owner *owner);

#endif
