/* A model of a transactional Kafka producer, for both versions of the protocol (KIP-98, KIP-890). It executes
 * one planned transaction at a time.
 *
 * Like the real libraries, it retries after retriable errors, aborts after a failed batch, then gets a new
 * epoch (KIP-360), and stops after a fatal error of the coordinator. Each of the following fails the run:
 * - an abortable or fatal error that no other instance, timeout or delayed request can have caused
 * - a coordinator that accepts a request although a newer instance had been initialized before */
#ifndef SIM_TRANSACTIONS_PRODUCER_H
#define SIM_TRANSACTIONS_PRODUCER_H

#include "tests/sim/transactions/coordinator_link.h"
#include "tests/sim/transactions/transaction_history.h"

/* A transactional id, with the knowledge that the checks share between its instances. Zero it, and set the
 * first two fields. */
struct txn_identity {
    char name[16];
    int32_t timeout_ms;
    /* The InitProducerId requests of new instances. An open one has no response, and may yet be executed. */
    unsigned inits_open, inits_done;
    /* The highest id and epoch that a new instance has received. Only a restore changes the id. */
    int64_t newest_id;
    int16_t newest_epoch;
    uint64_t newest_ns; /* The time at which it received them. */
};

/* A request that the network delivers after the end of its transaction. */
enum txn_delay {
    TXN_DELAY_NOTHING,
    TXN_DELAY_BATCH,      /* The last batch times out, which aborts the transaction. */
    TXN_DELAY_BATCH_COPY, /* The last batch is acknowledged in a retry. */
    TXN_DELAY_END_COPY,   /* EndTxn is acknowledged in a retry. */
    TXN_DELAYS
};

struct txn_plan {
    struct txn *txn; /* Consecutive records for one partition form a batch, up to `batch_records`. */
    unsigned batch_records;
    bool commits;
    uint64_t last_batch_pause_ms; /* The application's pauses before its last batch and before EndTxn. */
    uint64_t end_pause_ms;
    enum txn_delay delay;
    /* If true, a producer of version 1 gets a new epoch afterwards if one of its requests may still arrive.
     * The next transaction is then safe from KAFKA-17754. */
    bool fences_delayed;
};

enum txn_producer_state {
    TXN_PRODUCER_INITIALIZING,
    TXN_PRODUCER_READY,
    TXN_PRODUCER_WRITING,
    TXN_PRODUCER_ADDING_GROUP,
    TXN_PRODUCER_SENDING_OFFSETS,
    TXN_PRODUCER_ENDING,
    TXN_PRODUCER_FAILED, /* The application must create a new instance. */
};

struct txn_producer;

/* Changes a copy of the Java client's profile to version 2 of the protocol. */
void txn_profile_use_version_2(struct model_profile *profile);

/* Creates an instance, which fences the earlier ones. `group` is used for transactions with offsets. */
struct txn_producer *txn_producer_create(struct model_client *client, struct txn_history *history,
                                         struct txn_identity *identity, struct coordinator_link *group);
/* Closes the connection to the coordinator, without ending the transaction. */
void txn_producer_close(struct txn_producer *p);
enum txn_producer_state txn_producer_state(const struct txn_producer *p);
/* Returns true if the commit of the last transaction was acknowledged. */
bool txn_producer_has_committed(const struct txn_producer *p);
/* Starts a transaction. The producer must be ready. */
void txn_producer_execute(struct txn_producer *p, const struct txn_plan *plan);
/* Sends the requests that are due. Call it from the client's `poll`. */
void txn_producer_poll(struct txn_producer *p);

#endif
