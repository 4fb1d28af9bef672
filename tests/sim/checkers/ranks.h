/* A log skips far ahead after a loss (node/partition/skips.h). The rank of an offset is the number of
 * earlier offsets that were not skipped, so checkers index their arrays by rank, and expect consecutive
 * ranks.
 *
 * The skips are read from the replicas. One that hides a record still fails the run, because two records then
 * have one rank. */
#ifndef SIM_CHECKERS_RANKS_H
#define SIM_CHECKERS_RANKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct history;

/* A zeroed struct knows no skips. */
struct ranks {
    struct sim_cluster *cluster; /* May be NULL. */
    struct known_skip *skips;    /* Private. Those of one partition ascend. */
    size_t count;
};

/* Reads the skips that the running replicas have applied. */
void ranks_update(struct ranks *r);

/* Returns the rank of `offset`. A skipped offset has the rank of the next record, and a negative one is
 * returned unchanged. If no skip explains a huge offset, the run fails and the result is 0. */
int64_t rank_of(struct history *h, const char *topic, unsigned partition, int64_t offset);
/* Returns the offset of the record that has this rank. */
int64_t rank_to_offset(const struct history *h, const char *topic, unsigned partition, int64_t rank);

/* These two serve the checkers of clients that are ahead of a restored cluster (history_roll_back). */
/* Returns how many of the partition's first `count` records the restore has kept. */
int64_t rank_count_kept(const struct history *h, const char *topic, unsigned partition, int64_t count);
/* Returns true if there was such a restore, and the lost site may have issued the offset. */
bool rank_predates_loss(const struct history *h, int64_t offset);

#endif
