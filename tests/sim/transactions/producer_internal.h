/* The state of a model transactional producer. producer.c sends the requests to the coordinators, and
 * batches.c those to the partitions. */
#ifndef SIM_TRANSACTIONS_PRODUCER_INTERNAL_H
#define SIM_TRANSACTIONS_PRODUCER_INTERNAL_H

#include "tests/sim/transactions/producer.h"

struct txn_epoch {
    int64_t producer_id; /* -1 until the first InitProducerId has succeeded. */
    int16_t epoch;
};

struct txn_batch {
    struct txn_producer *producer;
    struct txn_record *records;
    int32_t count;
    unsigned partition;
    int32_t sequence;
    uint64_t due_ms;
    enum { BATCH_QUEUED, BATCH_IN_FLIGHT, BATCH_DONE } state;
    bool was_sent;
    bool is_pipelined; /* True if an earlier batch of the partition had no result at the last attempt. */
};

/* A request that arrives after its transaction has ended. */
struct delayed_request {
    enum txn_delay kind;
    uint64_t due_ms;
    struct txn_epoch epoch;
    struct txn_batch batch;
    bool commits;
};

struct txn_producer {
    struct model_client *client;
    struct txn_history *history;
    struct txn_identity *identity;
    struct coordinator_link coordinator, *group;
    enum txn_producer_state state;
    bool in_flight;       /* True while a request to a coordinator awaits its response. */
    bool was_fenced;      /* True if a newer instance existed when that request was sent. */
    unsigned known_inits; /* The value of `inits_done` if no other instance has been initialized. */
    struct delayed_request delayed;

    /* The epoch. */
    struct txn_epoch epoch;
    int32_t sequences[TXN_PARTITIONS];
    bool has_lost_request;     /* True if a request without a response may still arrive. */
    unsigned delayed_outcomes; /* The outcomes of the EndTxn requests among them. */

    /* The transaction. */
    struct txn_plan plan;
    uint64_t start_ns;
    uint64_t end_due_ms;
    unsigned added, adding; /* Bit masks of partitions. */
    bool has_failed;        /* True after an abortable error. */
    bool has_committed;
    unsigned batch_count;
    struct txn_batch batches[TXN_RECORDS_MAX];
};

bool txn_producer_is_version_2(const struct txn_producer *p);
/* Fails the run unless the producer's circumstances explain this abortable or fatal error. */
void txn_producer_check_cause(struct txn_producer *p, int16_t api_key, int16_t error);

/* Divides the plan's records into batches. */
void txn_batches_prepare(struct txn_producer *p);
/* Returns the bit mask of the partitions for which a batch is due. */
unsigned txn_batches_due(const struct txn_producer *p);
/* Sends the batches that are due. Returns true once the transaction can end. */
bool txn_batches_send(struct txn_producer *p);
/* Sends one batch. Returns false if its leader is not connected. */
bool txn_batch_send(const struct txn_batch *b, struct txn_epoch epoch, model_response_cb cb, void *data);

#endif
