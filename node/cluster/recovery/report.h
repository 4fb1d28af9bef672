/* The result of a recovery from a lost majority (recovery.h): the logs that may have lost records, which
 * are those whose offsets jump, and their survivors. All node ids in it are those of hosts. */
#ifndef CLUSTER_RECOVERY_REPORT_H
#define CLUSTER_RECOVERY_REPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct recovered_replica {
    uint32_t node_id;
    bool is_intact;
    int64_t end_offset; /* -1 if it is unknown. */
};

struct recovered_log {
    uint64_t raft_group_id;
    /* The partition's topic or, for a queue's own log, its queue. The other strings are empty, and all three
     * are empty for the metadata log. */
    char *topic, *vhost, *queue;
    uint32_t partition;
    struct recovered_replica *survivors; /* Only replicas that hold something. */
    unsigned survivor_count;
    uint32_t chosen; /* The node that continues the log; 0 if that is not known yet. */
};

/* Start with a zeroed struct. The logs are sorted by their Raft group ids. */
struct recovery_report {
    struct recovered_log *logs;
    size_t count;
    int64_t offset_jump; /* The setting unsafe-offset-jump if all survivors have the same; otherwise 0. */
};

void recovery_report_clear(struct recovery_report *report);

#endif
