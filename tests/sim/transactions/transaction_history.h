/* Records what the transactional clients request and receive, and verifies it without access to the nodes.
 *
 * Each record's value, and the metadata of each committed offset, names its transaction. The invariants are:
 * - A read_committed reader receives a record only if its producer has requested the commit.
 * - All records and offsets of a transaction have the same outcome for all readers, also if the producer
 *   never learned that outcome. An acknowledged commit is read completely.
 * - A record is stored at one offset at most, which is the acknowledged one.
 * - A stable offset fetch returns the offsets of one transaction, and none older than a known commit.
 * - An attached queue delivers every committed input, and no other record.
 * - The processor emits exactly one committed output for each committed input.
 *
 * In version 1 of the protocol, a delayed EndTxn can end a later transaction of the same epoch (KAFKA-17754).
 * No broker can prevent that, so such a transaction may also have the outcome of that request, in part.
 *
 * Memory is never freed. */
#ifndef SIM_TRANSACTIONS_TRANSACTION_HISTORY_H
#define SIM_TRANSACTIONS_TRANSACTION_HISTORY_H

#include "proto/bytes.h"
#include "proto/marker.h"
#include "tests/sim/checkers/history.h"

#define TXN_GROUP "gtxn" /* The consumer group of the processor. */

enum { TXN_INPUT_TOPIC, TXN_OUTPUT_TOPIC, TXN_TOPICS };
/* The partitions of all topics are numbered consecutively, starting with the inputs. */
enum { TXN_INPUTS = 2, TXN_OUTPUT = TXN_INPUTS, TXN_PARTITIONS };
enum { TXN_RECORDS_MAX = 16, TXN_VALUE_MAX = 4096 };

struct txn_partition {
    unsigned topic;
    int32_t index;
};
extern const struct txn_partition txn_partitions[TXN_PARTITIONS];
extern const char *const txn_topic_names[TXN_TOPICS + 1]; /* Ends with NULL. */

/* The bits of a set of outcomes. */
enum txn_outcome { TXN_ABORTED = 1, TXN_COMMITTED = 2 };

struct txn_record {
    struct txn *txn;
    unsigned partition;
    size_t size;               /* Of the value. */
    int64_t offset;            /* -1 until the record is acknowledged or read. */
    unsigned outcomes;         /* As seen by read_committed readers. */
    bool is_queued;            /* The attached queue has delivered it. */
    struct txn_record *input;  /* The record from which the processor has derived this one, or NULL. */
    struct txn_record *output; /* The committed record that was derived from this one, or NULL. */
};

struct txn {
    uint32_t number;
    unsigned record_count;
    struct txn_record records[TXN_RECORDS_MAX];
    bool has_offsets;
    int64_t offsets[TXN_INPUTS];
    /* The producer sets the next two fields. */
    bool is_commit_requested;
    unsigned delayed_outcomes; /* Of the earlier EndTxn requests that may still end this transaction. */
    unsigned outcomes;         /* As acknowledged, or seen by any reader. */
};

struct txn_history {
    struct history *history; /* Receives the violations. */
    struct txn **txns;       /* Indexed by number. */
    uint32_t count;
    int64_t
        offsets_floor; /* Number of the last transaction with offsets that is known as committed, or -1. */
    int64_t restored_producer_id; /* A restore has fenced the producers with lower ids. */
    /* The last marker that a reader has received from each partition. Its producer id is -1 at first. */
    struct marker markers[TXN_PARTITIONS];
};

void txn_history_init(struct txn_history *h, struct history *history);
/* Follows history_roll_back, and takes back all outcomes. The last reader of the run finds them again. */
void txn_history_roll_back(struct txn_history *h);

/* ---- producers ---- */

struct txn *txn_history_begin(struct txn_history *h);
/* Adds a record whose value has `padding` more bytes than the minimum. */
struct txn_record *txn_add_record(struct txn *t, unsigned partition, size_t padding);
/* Writes the `r->size` bytes of the record's value. */
void txn_record_value(const struct txn_record *r, unsigned char out[TXN_VALUE_MAX]);
/* Checks the offset at which a record was acknowledged or read. */
void txn_history_stored(struct txn_history *h, struct txn_record *r, int64_t offset);
/* Checks an acknowledged EndTxn. */
void txn_history_ended(struct txn_history *h, struct txn *t, enum txn_outcome outcome);

/* ---- readers ---- */

/* Checks and returns a fetched record. Returns NULL after a violation. */
struct txn_record *txn_history_fetched(struct txn_history *h, unsigned partition,
                                       const struct record *record);
/* Checks that a read_committed reader has delivered the record, or has skipped it as aborted. */
void txn_history_read(struct txn_history *h, struct txn_record *r, enum txn_outcome outcome);
/* Checks a record that the attached queue has delivered. */
void txn_history_queued(struct txn_history *h, unsigned partition, const struct record *record);
/* Checks the result of a stable offset fetch. `numbers` are the transactions that the offsets name, or -1.
 * `floor` is `offsets_floor` at the time of the request. */
void txn_history_offsets_fetched(struct txn_history *h, const int64_t offsets[TXN_INPUTS],
                                 const int64_t numbers[TXN_INPUTS], int64_t floor);

/* ---- the end of a run ---- */

/* Returns a committed input that has no committed output yet, or NULL. */
const struct txn_record *txn_history_unprocessed(const struct txn_history *h);
/* Returns a committed input that the attached queue has not delivered yet, or NULL. */
const struct txn_record *txn_history_unqueued(const struct txn_history *h);
/* Verifies that no committed record is missing. Call it after a read_committed reader has read all
 * partitions to their ends. */
void txn_history_check_complete(struct txn_history *h);

#endif
