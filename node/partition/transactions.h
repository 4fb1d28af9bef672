/* A partition's part in transactions (KIP-98, KIP-890).
 *
 * A transaction is open in a partition from its first batch to its marker. Before the leader proposes the
 * first batch, it asks the transaction's coordinator whether the partition belongs to the transaction. A
 * batch that arrives late therefore cannot open a transaction that no coordinator would end.
 *
 * Invariants:
 * - The open transactions are derived from the committed log and are part of the snapshot. A producer with an
 *   open transaction never expires.
 * - The last stable offset never decreases, and every transaction that begins below it is decided.
 * - A marker that is delivered twice, however late, ends only the transaction that it was written for. */
#ifndef PARTITION_TRANSACTIONS_H
#define PARTITION_TRANSACTIONS_H

#include "node/partition/partition.h"
#include "node/partition/transactions/claim.h"
#include "node/partition/transactions/producer_view.h"
#include "proto/marker.h"

/* Returns the first offset of the oldest open transaction, or the high watermark if there is none. If that
 * transaction's first records have been deleted, it returns the log start offset. */
int64_t partition_last_stable_offset(const struct partition *p);
/* Returns the id of the producer whose transaction begins there, or -1 if none is open. */
int64_t partition_oldest_open_producer(const struct partition *p);
/* Returns true if a transaction has ever ended in the partition. */
bool partition_has_had_markers(const struct partition *p);
/* Returns a few runs of offsets in which this replica has applied or read only markers and aborted batches.
 * The set changes with the next batch or read. */
const struct offset_set *partition_known_hidden(const struct partition *p);
/* Calls `each` for every producer that has a committed batch or marker. */
void partition_each_producer(const struct partition *p,
                             void (*each)(void *data, const struct producer_view *producer), void *data);

/* ---- verification ---- */

/* The partition's question to the coordinator. It stays in place until the verifier has called `done`. */
struct transaction_question {
    struct transaction_claim claim;
    uint64_t raft_group_id;
    /* `status` is 0, ERR_INVALID_TRANSACTION_STATE, ERR_FENCED_PRODUCER, ERR_UNKNOWN_PRODUCER,
     * ERR_TOO_LARGE (too many partitions), ERR_TOO_MANY_TRANSACTIONS, or ERR_TRANSACTION_UNVERIFIED if no
     * coordinator gave a result. */
    void (*done)(struct transaction_question *question, int status);
};

/* Sets the function that asks the coordinator. It must call `done` exactly once, within a few seconds, before
 * the broker is destroyed, and never from inside the call. Without a verifier, no transaction is accepted. */
void broker_set_verifier(struct broker *b, void (*verify)(void *data, struct transaction_question *question),
                         void *data);

struct transaction_join_req {
    void *data;
    struct transaction_claim claim; /* Set by the caller, and valid until the callback. */
    const char *user;               /* Set by the caller: the user whose shares the producer uses, or NULL. */
    const char *message;            /* Result: NULL, or a limit_message. */

    void (*cb)(struct transaction_join_req *req, int status); /* private from here */
    struct list node;
    struct env_task task;
    struct partition *partition;
    uint64_t term;
};
/* Verifies a claim ahead of its batch; partition_produce does this by itself where necessary. `cb` receives
 * 0, an error of the question or of partition_check_leader, or ERR_LIMIT_REACHED.
 *
 * The batch, which has `is_joined` set, is then ordered like a batch without a transaction. The confirmation
 * lasts only for the callback, so a later batch fails with ERR_TRANSACTION_UNVERIFIED unless the transaction
 * is open in the partition. */
void partition_join_transaction(struct partition *p, struct transaction_join_req *req,
                                void (*cb)(struct transaction_join_req *req, int status));

/* ---- markers ---- */

struct marker_req {
    void *data;
    uint64_t creator; /* Set by the caller: 0, or the user_tag for which a new producer counts. */

    void (*cb)(struct marker_req *req, int status); /* private from here */
    struct list node;
    struct env_task task;
    int status;
};
/* Appends a marker after the producer's proposed batches. The partition sets `first_offset` and
 * `timestamp_ms`. Markers may use the disk's reserve, and are exempt from min.insync.replicas. The marker of
 * an open transaction is also exempt from the limit on producers.
 *
 * `cb` receives 0 once this marker, or an earlier copy of it, is committed and applied. It also receives 0 if
 * the marker is obsolete, because the partition has seen a later epoch or decision of the producer. A forced
 * abort (decision -1) fails with ERR_INVALID_TRANSACTION_STATE if the producer has no open transaction, and
 * with ERR_FENCED_PRODUCER if that has another epoch. Its marker has the next epoch, which fences the
 * producer in this partition. After any other error the caller must retry. */
void partition_write_marker(struct partition *p, struct marker_req *req, const struct marker *marker,
                            void (*cb)(struct marker_req *req, int status));

#endif
