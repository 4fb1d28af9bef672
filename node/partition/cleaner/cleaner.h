/* The cleaner compacts this node's replicas of topics with cleanup.policy=compact. It has two jobs, which one
 * timer drives. Where the node leads, it decides how far a partition is compacted (leader.h). On every
 * replica, it rewrites the log accordingly (pass.h). See docs/internals/compaction.md.
 *
 * One pass runs at a time, so the memory limit applies to the whole node. Replicas are served round-robin,
 * one pass each. */
#ifndef PARTITION_CLEANER_CLEANER_H
#define PARTITION_CLEANER_CLEANER_H

#include "node/partition/cleaner/cleaner_view.h"
#include "node/partition/partition.h"

struct cleaner;

struct cleaner_options {
    struct broker *broker; /* Its cluster must be set. */
    struct rpc *rpc;
    uint64_t check_ms;     /* Interval between checks. */
    uint64_t memory_bytes; /* Limit of the key map. */
};

struct cleaner *cleaner_create(const struct cleaner_options *options);
/* Starts no further checks or passes. A running pass ends when its partition closes. */
void cleaner_stop(struct cleaner *c);
/* Call it after cleaner_stop, when the broker and the RPC layer have closed. */
void cleaner_destroy(struct cleaner *c);

/* Returns the committed offset from which no replica has compacted the log. */
int64_t cleaner_target_offset(const struct partition *p);
/* Returns true if the leader has begun a step of retention or compaction that may delete the record, whatever
 * the queues hold from now on. */
bool cleaner_may_delete(const struct partition *p, int64_t offset);
/* Describes a running replica. Returns false if its topic is not compacted. */
bool cleaner_describe(const struct partition *p, struct cleaner_view *view);

#endif
