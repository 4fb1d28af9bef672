/* Finds positions in a partition's log: by timestamp, and by leader epoch. See partition_call.h for the rules
 * and errors that these calls share. */
#ifndef SERVICE_DATA_POSITIONS_H
#define SERVICE_DATA_POSITIONS_H

#include "node/env/async.h"
#include "node/partition/skips.h"
#include "node/partition/transactions/isolation.h"
#include "node/service/partition_call.h"

/* Special values of `target_ms`. They equal the values of both client protocols. */
enum {
    POSITION_END = -1,
    POSITION_START = -2,
    POSITION_MAX_TIMESTAMP = -3,
    POSITION_LOCAL_START = -4, /* The first offset on the leader's disk. */
    POSITION_LAST_REMOTE = -5, /* The last offset in the bucket, if there is one. */
};

/* The `bucket_wait_ms` for a request's remaining partitions once the bucket has failed, so that the delays do
 * not add up. It suffices for what is cached. */
enum { POSITION_SHORT_WAIT_MS = 10 };

struct list_offset_call {
    ASYNC_HEADER;

    /* Set by the caller. */
    struct partition_call partition;
    int64_t target_ms;
    /* With POSITION_END, the result lies this many offsets earlier. Skipped ones do not count. */
    int64_t rewind;
    struct isolation isolation;
    uint32_t bucket_wait_ms; /* Limits a search of the bucket. 0 selects the default. */

    /* Results. */
    int64_t offset; /* -1 if there is no such record. */
    int64_t timestamp_ms;
    int64_t end_offset; /* The high watermark or last stable offset that the result is based on. */
    int32_t leader_epoch;

    void (*cb)(struct list_offset_call *call, int status); /* Private. */
};

/* Finds the first committed record at or after `target_ms`, or a special position. The result is
 * linearizable. Any other negative target fails with ERR_INVALID_ARGUMENT. */
void service_list_offset(const struct session *session, struct list_offset_call *call,
                         void (*cb)(struct list_offset_call *call, int status));

struct epoch_end_call {
    ASYNC_HEADER;

    /* Set by the caller. */
    struct partition_call partition;
    int32_t wanted_epoch;
    uint32_t bucket_wait_ms; /* Limits each read from the bucket. 0 selects the default. */

    /* Results; both are -1 if `wanted_epoch` is negative or later than the leader's. */
    int32_t epoch;      /* The highest epoch that is at most `wanted_epoch`. */
    int64_t end_offset; /* The first offset of a later epoch, or the high watermark. */

    void (*cb)(struct epoch_end_call *call, int status); /* Private. */
};

/* Finds the offset at which a leader epoch ends. A consumer uses it to detect truncation (KIP-320). */
void service_find_epoch_end(const struct session *session, struct epoch_end_call *call,
                            void (*cb)(struct epoch_end_call *call, int status));

#endif
