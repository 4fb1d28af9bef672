/* The leader's decision how far a partition is compacted, and when its tombstones are removed. The functions
 * are pure. See docs/internals/compaction.md. */
#ifndef PARTITION_CLEANER_POLICY_H
#define PARTITION_CLEANER_POLICY_H

#include "node/cluster/metadata/topic_config.h"
#include "node/partition/compaction.h"
#include "node/partition/skips.h"
#include "node/storage/log/log_cleaning.h"

struct policy_input {
    const struct topic_config *config;
    const struct compaction *state;
    const struct log_segment_summary *segments; /* Oldest first. The last one is the active segment. */
    size_t segment_count;
    /* Cluster time, or -1 if the clock is not trusted. Nothing then counts as old. */
    int64_t now_ms;
    int64_t wall_ms;      /* This node's clock, which dated the creation of the segments. It may be wrong. */
    int64_t limit_offset; /* Records from this offset on must stay as they are. */
    /* Offset below which every replica has just reported its log as cleaned; 0 if a report is missing. */
    int64_t cleaned_by_all;
    const struct offset_set *skips;
    int64_t erasure_offset; /* The erasure deadline requires the target to reach this offset. */
};

/* Fills in the next command. Returns true if it would change the state. */
bool policy_decide(const struct policy_input *in, struct batch_compact *command);
/* Estimates the size of the records in [from_offset, to_offset). */
uint64_t policy_bytes_between(const struct log_segment_summary *segments, size_t count,
                              const struct offset_set *skips, int64_t from_offset, int64_t to_offset);

#endif
