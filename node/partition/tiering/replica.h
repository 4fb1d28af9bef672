/* The state of tiering in one replica. It is private to the partition module. */
#ifndef PARTITION_TIERING_REPLICA_H
#define PARTITION_TIERING_REPLICA_H

#include "node/remote/remote_log.h"

/* All zeros is a partition that has never had a remote log. */
struct tiering {
    struct remote_log log;
    int64_t evicted_offset; /* That of the last applied EVICT command. */
    /* What is not replicated. NULL until the partition needs it, because most partitions never do. */
    struct tiering_work *work;
};

#endif
