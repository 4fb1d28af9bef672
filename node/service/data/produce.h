/* Appends record batches to partitions, and allocates the ids of idempotent producers.
 *
 * Invariant: the batches of one partition reach it in the order of the calls, across all protocols, also when
 * some of them wait for a leader or for capacity. */
#ifndef SERVICE_DATA_PRODUCE_H
#define SERVICE_DATA_PRODUCE_H

#include "node/cluster/common/cluster_op.h"
#include "node/env/async.h"
#include "node/partition/produce_req.h"
#include "node/partition/record_check.h"
#include "node/service/partition_call.h"

struct produce_call {
    ASYNC_HEADER;

    /* Set by the caller. */
    struct partition_call partition;
    struct slice batch; /* One complete v2 batch. The caller keeps it valid until the callback. */
    int acks;           /* ACKS_ALL, ACKS_LEADER or ACKS_NONE. */
    /* The producer's earlier unacknowledged batches; all zeros if the frontend does not track them. */
    struct unacked_sequences earlier;
    const char *transactional_id; /* NULL if there is none. Valid until the callback or a cancellation. */
    bool adds_partition;          /* The producer uses version 2 of the transaction protocol (KIP-890). */
    bool is_copy;                 /* The batch belongs to a migration (proto/kafka/migration.h). */
    uint64_t fingerprint;         /* These two are as in struct produce_req. */
    bool has_job_key;
    size_t quota_bytes; /* Bytes to charge to the quota, including protocol overhead. */

    /* Results. */
    int64_t base_offset;
    int64_t log_append_time_ms; /* -1 if the topic uses the producer's timestamps. */
    int64_t log_start_offset;   /* -1 if it is unknown. */
    int durability;             /* The acks level that the write has reached. */
    bool is_duplicate;          /* True if the partition had the batch already. */
    /* If single records have caused the error, the first of them in ascending order. They are valid
     * only during the callback. */
    const struct record_error *record_errors;
    size_t record_error_count;

    /* Private. */
    void (*cb)(struct produce_call *call, int status);
    struct produce_req req;
    char *own_id; /* A copy of `transactional_id`, because the partition needs it after a cancellation. */
    int rejection;
    const char *rejection_message;
};

/* Appends the batch, and calls back when it has the durability that `acks` requests. The batch's header may
 * be rewritten in place. If the node has too many bytes in flight, the call waits for up to CAPACITY_WAIT_MS
 * and then fails with ERR_OVERLOADED. An internal topic fails with ERR_INVALID_TOPIC. For other errors, see
 * partition_call.h, admission.h, schemas/contract.h and partition_produce.
 *
 * Charges `quota_bytes` to the produce quota. Returns the time in milliseconds for which the frontend must
 * not start another produce call for this connection. */
uint32_t service_produce(const struct session *session, struct produce_call *call,
                         void (*cb)(struct produce_call *call, int status));

/* Returns the producer id that stands for an idempotency key of the session's user. A partition stores a
 * batch with this id, epoch 0 and sequence 0 only once in at least 10 minutes. */
int64_t service_producer_id_of_key(const struct session *session, const char *key);

struct producer_id_call {
    ASYNC_HEADER;

    int64_t producer_id; /* The allocated id, whose epoch is 0. */

    /* Private. */
    void (*cb)(struct producer_id_call *call, int status);
    struct cluster_op op;
};

/* Allocates an id that no other producer of the cluster has. Returns ERR_CLUSTER_DENIED or 0. */
int service_new_producer_id(const struct session *session, struct producer_id_call *call,
                            void (*cb)(struct producer_id_call *call, int status));

#endif
