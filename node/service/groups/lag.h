/* Measures how far a committed offset is behind its partition. partition_call.h has the rules and errors.
 *
 * The result is for display. It is not confirmed with a quorum, which would wake idle partitions, so a
 * deposed leader may report old values. */
#ifndef SERVICE_GROUPS_LAG_H
#define SERVICE_GROUPS_LAG_H

#include "node/env/async.h"
#include "node/service/partition_call.h"

struct offset_set;

/* Defines the lag for the operations, the metrics, the alerts and the history. A group has a lag in each
 * partition in which it has a committed offset or a subscriber. `start` and `end` are the log start offset
 * and the high watermark of the partition's leader. Before the first commit, consumer_lag_initial_offset
 * takes the place of `committed`. A group with neither (-1), or whose next records were deleted, reads from
 * `start`. Returns the number of unread offsets that are not in `skips`, or -1 if `end` is unknown
 * (negative). */
int64_t lag_offsets(const struct offset_set *skips, int64_t committed, int64_t start, int64_t end);

/* Returns true if the cluster stores the counts of the records that its groups have missed. */
bool groups_count_missed(const struct service *s);

struct lag_call {
    ASYNC_HEADER;

    /* Set by the caller. */
    struct partition_call partition;
    int64_t committed_offset; /* As for lag_offsets. */
    bool may_read;            /* False if `lag_ms` is not worth reading a batch. */

    /* Results. */
    int64_t start_offset, end_offset, lag;
    uint64_t size_bytes;
    /* The age of the batch that holds the oldest unread record, even one of an open transaction. It is 0 only
     * if there is none, and -1 if it is unknown. */
    int64_t lag_ms;
    bool has_record;       /* True if an unread record was found, even one without a usable time. */
    int64_t record_offset; /* The offsets from the first unread one to before this one have no record. */
    /* The producer whose open transaction stops a read_committed consumer at that record, or -1. */
    int64_t blocking_producer_id;

    void (*cb)(struct lag_call *call, int status); /* Private. */
};

/* Needs the right to describe the topic. */
void service_measure_lag(const struct session *session, struct lag_call *call,
                         void (*cb)(struct lag_call *call, int status));

#endif
