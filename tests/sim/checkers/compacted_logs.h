/* Makes the replicas of a compacted partition comparable. Below the target offset, replicas merge segments
 * and form gaps at different times, so only their decoded records are equal, and only after equal passes. */
#ifndef SIM_CHECKERS_COMPACTED_LOGS_H
#define SIM_CHECKERS_COMPACTED_LOGS_H

#include "node/partition/partition.h"
#include "node/storage/log/log.h"

/* A zeroed range stands for a log that is not compacted. */
struct compacted_range {
    int64_t target_offset;
    /* The records from this offset to the target are compared. Those below may be deleted, or be waiting for
     * a pass. */
    int64_t start_offset;
    /* The markers below this offset are not compared. A marker stays as long as a batch of its transaction
     * does, and replicas delete the batches below the log start offset at different times. */
    int64_t marker_offset;
    /* A replica of a stream, or NULL. The records that it has removed are not compared, because each replica
     * frees them at its own time. */
    const struct partition *stream;
};

/* Returns true if the replica has completed the passes for its target and its horizon. */
bool compacted_log_is_current(const struct partition *p);
/* Extends the range to cover one more replica. `p` may be NULL. */
void compacted_range_add(struct compacted_range *range, const struct partition *p);
struct sim_cluster;
/* Returns the offset below which an erasure may have dropped the records of a replica's log, or -1. */
int64_t erased_end_offset(const struct sim_cluster *cluster, const struct partition *p,
                          const struct log *log);
/* Extends the range by the records below that offset. */
void compacted_range_add_erased(struct compacted_range *range, const struct sim_cluster *cluster,
                                const struct partition *p, struct log *log);
/* Computes the checksum of an entry's bytes or, below the target, of its records. Returns false if the entry
 * has nothing that every replica must have. */
bool compacted_range_digest(const struct compacted_range *range, const struct log_entry *entry,
                            uint32_t *crc);

#endif
