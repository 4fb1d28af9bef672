/* Reads committed records from any number of partitions into one result, and waits for records if there are
 * too few (long polling).
 *
 *   wait for a leader, if no partition has one
 *        |
 *        v
 *   pass over the partitions in order --> enough bytes, an error, or the deadline --> callback
 *        ^                     |
 *        +-- watch them all <--+
 *
 * Invariants: records are never copied; they remain slices of the tail cache or of a disk read. A waiting
 * fetch holds no records. Only the first batch of a result may exceed the caller's size limits (KIP-74). A
 * result has no records that were read after the session lost the right to read them. */
#ifndef SERVICE_DATA_FETCH_H
#define SERVICE_DATA_FETCH_H

#include "node/base/buf.h"
#include "node/env/async.h"
#include "node/partition/transactions/isolation.h"
#include "node/service/data/read_replica.h"
#include "node/service/partition_call.h"

enum {
    /* Size limit for one result. Larger results are slower, because they do not stay in the CPU caches on the
     * node or the client. */
    FETCH_MAX_BYTES = 4 * 1024 * 1024,
};

struct fetch_partition {
    /* Set by the caller. */
    struct partition_id id;
    int32_t expected_epoch; /* A negative value accepts any leader epoch. */
    int64_t offset;
    size_t max_bytes;    /* Must be at least 1. */
    int64_t stop_offset; /* If not 0, the read that reaches this offset is the last one. */

    /* Results. A partition with records has no error. */
    /* 0, an error from partition_call.h, ERR_OFFSET_OUT_OF_RANGE, ERR_REMOTE_UNAVAILABLE, or a disk error. A
     * follower returns ERR_OFFSET_NOT_AVAILABLE for an offset that it has stored but not applied. */
    int status;
    int64_t missed; /* With ERR_OFFSET_OUT_OF_RANGE: the deleted records from `offset` on. */
    struct route route;
    uint32_t read_replica; /* If not 0, there are no records, and the client should read from this node. */
    /* These four offsets are -1 if this node does not serve the partition. */
    int64_t high_watermark;
    int64_t last_stable_offset;
    int64_t readable_end; /* One of the two above, depending on the isolation. */
    int64_t log_start_offset;
    int64_t next_offset; /* With a filter, it passes the hidden batches. */
    size_t size_bytes;
    /* With read_committed and no filter: the aborted transactions that overlap the records, sorted by first
     * offset. The array is valid only during the callback. */
    const struct aborted_transaction *aborted;
    size_t aborted_count;
};

/* The caller's memory limits. They change with the load, so the fetch queries them whenever it needs them. */
struct fetch_limits {
    /* These callbacks return how many of `wanted_bytes` fit into memory now. result_bytes limits the entire
     * result, and read_bytes limits one disk read. */
    size_t (*result_bytes)(void *data, size_t wanted_bytes);
    size_t (*read_bytes)(void *data, size_t wanted_bytes);
    bool (*may_wait)(void *data);
    /* Called before the first read of a pass. If it returns false, the fetch reads nothing until
     * service_fetch_resume, even after its deadline. */
    bool (*acquire_memory)(void *data);
    /* Releases the memory, or ends the wait for it. */
    void (*release_memory)(void *data);
    bool has_no_connection; /* See fetch_no_limits. */
};
/* For a caller that limits the number and the size of its fetches. It has no connection to delay, so while
 * its quota is overdrawn, a partition with records fails with ERR_OVERLOADED instead of returning none. For
 * the same reason, an empty fetch waits for the bucket even beyond `max_wait_ms`, up to BUCKET_WAIT_MS. */
extern const struct fetch_limits fetch_no_limits;

struct fetch_op;

/* The caller owns this, and keeps it and `partitions` valid until the callback. */
struct fetch_call {
    /* `data` is also passed to the callbacks in `limits`. A canceled fetch fails without records. */
    ASYNC_HEADER;

    /* Set by the caller. */
    const struct fetch_limits *limits;
    struct fetch_partition *partitions;
    unsigned partition_count;
    size_t max_bytes; /* Must be at least 1. */
    size_t min_bytes;
    uint64_t max_wait_ms;
    struct isolation isolation;
    bool is_kafka_client; /* Such a client receives the records of __consumer_offsets in Kafka's format. */
    /* A partition's result never consists of batches without records. Only `next_offset` passes them. */
    bool omits_empty_batches;
    struct client_rack rack; /* See read_replica.h. The name must stay valid until the callback. */

    /* Results. */
    /* The batches of all partitions, in order. The callback takes ownership of the references, but not of the
     * array. */
    struct slice *chunks;
    unsigned chunk_count;
    uint32_t throttle_ms; /* Time for which the fetch quota forbids another fetch on this connection. */
    /* A limit of the node on size or time, not one of the caller, left a partition without its records. */
    bool is_cut;

    /* Private. */
    struct fetch_op *op;
    void (*cb)(struct fetch_call *call, int status);
};

/* Starts a fetch. Its status is 0, with
 * errors reported per partition, or ERR_CANCELED. The session must remain valid until the callback or
 * async_cancel. */
void service_fetch(const struct session *session, struct fetch_call *call,
                   void (*cb)(struct fetch_call *call, int status));
/* Ends the wait for records as if `max_wait_ms` had passed. May be called only before the callback. */
void service_fetch_expire(struct fetch_call *call);
/* Ends the wait that acquire_memory began. Without memory, the fetch completes with no records. */
void service_fetch_resume(struct fetch_call *call, bool has_memory);
/* Returns the memory that a fetch allocates, apart from records. */
size_t service_fetch_state_bytes(unsigned partition_count);

#endif
