/* The logs that a reader of a queue follows: those of its partitions, and the inbox of an attached queue.
 * Logs are only added, and each keeps its index. Clients see the inbox as a part of partition 0. */
#ifndef SERVICE_QUEUE_ROUTER_QUEUE_LOGS_H
#define SERVICE_QUEUE_ROUTER_QUEUE_LOGS_H

#include "node/cluster/metadata/queues/metadata_queues.h"

struct queue_log_ref {
    uint64_t id;
    uint32_t partition;
    int64_t first_offset; /* The offset under which clients see the log's first record. */
};

/* A zeroed struct follows all partitions. */
struct queue_logs {
    bool has_partition; /* The reader follows only `partition`. */
    uint32_t partition;
    uint32_t count; /* This field and the following ones are read-only. */
    bool has_inbox;
    uint32_t inbox_index;
};

/* Adds the next log of the queue, at the index `count`. Returns false if none is missing. */
bool queue_logs_add(struct queue_logs *logs, const struct metadata *m, const struct queue_meta *q,
                    struct queue_log_ref *added);
/* Finds the index of the log that has the message. Returns false if the reader does not follow that log. */
bool queue_logs_find(const struct queue_logs *logs, uint32_t partition, int64_t offset, uint32_t *index);

#endif
