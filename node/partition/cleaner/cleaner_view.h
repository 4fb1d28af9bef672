/* The progress of one replica's compaction, for status reports. */
#ifndef PARTITION_CLEANER_CLEANER_VIEW_H
#define PARTITION_CLEANER_CLEANER_VIEW_H

#include <stdbool.h>
#include <stdint.h>

struct cleaner_view {
    int64_t target_offset;  /* The leader has ordered compaction below this offset. */
    int64_t cleaned_offset; /* The replica has at most one record per key below this offset. */
    int64_t horizon_offset; /* The replica has removed the tombstones below this offset. */
    uint64_t dirty_bytes;   /* Estimated size of the records from cleaned_offset on. */
    bool is_cleaning;       /* A pass is running. */
    int status;             /* The error of the last pass, or 0. */
    uint32_t held_by;       /* On a leader that has reached the target: a follower that has not, or 0. */
};

#endif
