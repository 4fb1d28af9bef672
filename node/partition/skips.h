/* The offsets that a partition has skipped after losses of records (decision 15). They have no records, so
 * no count may include them. Each replica derives them from the committed skips (proto/batch.h) and the
 * accepted losses (lost_offsets.h), and keeps them in its snapshot, also below the log start offset. */
#ifndef PARTITION_SKIPS_H
#define PARTITION_SKIPS_H

#include "node/partition/removal/offset_set.h"
#include "proto/bytes.h"

struct partition;

/* Returns the skipped offsets. The set stays in place as long as the partition. While this replica is the
 * ready leader, only offsets that are given up can join it, shortly before the replica is opened again. */
const struct offset_set *partition_skips(const struct partition *p);
/* Returns the first offset that a leader with a later epoch has skipped, or INT64_MAX. */
int64_t partition_skip_after_epoch(const struct partition *p, int32_t epoch);

/* Returns the number of offsets from `first` to before `end` that are not skipped. */
int64_t skips_distance(const struct offset_set *skips, int64_t first, int64_t end);
/* Returns the offset at that distance from `offset`, but at least 0. A negative distance leads back. */
int64_t skips_move(const struct offset_set *skips, int64_t offset, int64_t distance);

static inline int64_t partition_count_offsets(const struct partition *p, int64_t first, int64_t end)
{
    return skips_distance(partition_skips(p), first, end);
}

/* Returns true if an index that ends at `end` was built from records that the log has lost since. */
static inline bool skips_invalidate(const struct offset_set *skips, int64_t end)
{
    return offset_set_from(skips, end).first < end;
}

/* Appends the first offset and the end of each run, with 8 bytes each. */
void skips_encode(const struct offset_set *skips, struct bytes *out);
/* Replaces the set. Returns 0 or ERR_CORRUPT. */
int skips_decode(struct offset_set *skips, const void *data, size_t size);

#endif
