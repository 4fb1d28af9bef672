/* The state of tiering in one replica and in the broker. It is private to the partition module. */
#ifndef PARTITION_TIERING_REPLICA_H
#define PARTITION_TIERING_REPLICA_H

#include "node/base/list.h"
#include "node/remote/remote_log.h"

struct partition;

/* All zeros is a partition that has never had a remote log. */
struct tiering {
    struct remote_log log;
    int64_t evicted_offset; /* That of the last applied EVICT command. */
    /* The state that is not replicated. It is NULL until the partition needs it, because most partitions
     * never do. */
    struct tiering_work *work;
};

/* The uploads of one broker, which share a budget of memory. */
struct uploads {
    struct list waiting;
    unsigned running;
    size_t bytes;
};

/* Returns true if the topic's settings make the leader upload. */
bool tiering_is_on(const struct partition *p);
/* Returns true if the partition uploads, or has a remote log. */
bool tiering_is_involved(const struct partition *p);
/* Returns true if the bucket may have records of the partition, even if this replica knows of none yet. */
bool tiering_may_have_records(const struct partition *p);
/* Returns the offset below which this replica knows the records to be gone, committed or not. */
int64_t tiering_kept_offset(const struct partition *p);
/* Returns the size of the records from the start offset on. Those that are in both places count once. The
 * remote log must not be empty. */
uint64_t tiering_retained_bytes(const struct partition *p);
/* These two lower the topic's setting so far that deleting entire segments meets the local retention. */
uint64_t tiering_segment_bytes(const struct partition *p);
uint64_t tiering_segment_ms(const struct partition *p);

/* Works like log_retention_offset for a leader whose remote log is not empty. Only the age stops at
 * `held_offset`. If the bucket may allow a higher result, this starts a search, after which it calls
 * retention_check. */
int64_t tiering_retention_offset(struct partition *p, int64_t max_bytes, int64_t oldest_ms,
                                 int64_t held_offset);
/* Works like tiering_retention_offset for limits below the topic's, but without a search. */
int64_t tiering_endangered_end(const struct partition *p, int64_t max_bytes, int64_t oldest_ms,
                               int64_t held_offset);

/* ---- events ---- */

void tiering_apply_batch(struct partition *p, size_t size);
/* Returns 0 or ERR_UNSUPPORTED_VERSION. Every replica ignores a change that does not fit. */
int tiering_apply_entry(struct partition *p, const void *entry, size_t size);
void tiering_apply_evict(struct partition *p, int64_t offset);
/* Makes the leader evict the records below `offset` now, because only the bucket has some of them. */
void tiering_evict_below(struct partition *p, int64_t offset);
void tiering_note_start(struct partition *p);
void tiering_note_restore(struct partition *p);
/* Reports that the role or the settings may have changed, or that the partition is closing. */
void tiering_note_change(struct partition *p);
void tiering_check(struct partition *p); /* Runs with each periodic retention check. */
void tiering_close(struct partition *p);

#endif
