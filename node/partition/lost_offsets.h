/* The offsets of a partition that the table of losses names (cluster/recovery/known_losses.h). They follow
 * this node's metadata, so a leader may decide by them, but applying an entry must not depend on them. */
#ifndef PARTITION_LOST_OFFSETS_H
#define PARTITION_LOST_OFFSETS_H

#include "node/partition/removal/offset_set.h"

struct partition;

struct lost_offsets {
    struct offset_set unreadable; /* No replica can read them, and no operator has accepted that yet. */
    struct offset_set given_up;   /* They also join the skipped offsets (skips.h). */
    int64_t replaced_end;         /* The log may have a gap below it, whose records the bucket supplies. */
    int64_t reported_ms;          /* The cluster time at which the last accepted loss was found, or 0. */
};

/* The result stays in place as long as the partition. */
const struct lost_offsets *partition_lost_offsets(const struct partition *p);
/* Returns the offsets of the first hole in a running replica's log that ends after `offset`, whether or not
 * a peer can fill it. Both fields are INT64_MAX if there is none. */
struct offset_run partition_hole_from(const struct partition *p, int64_t offset);
/* Translates the error of a read at `offset`, or of a search if that is -1, into the one that the client
 * receives. Only the records of an open loss yield ERR_CORRUPT. Any other hole may still be patched, and any
 * other failure of the disk stops this replica, so both become the retriable ERR_REPLICA_FAILED. */
int partition_read_error(const struct partition *p, int64_t offset, int status);

#endif
