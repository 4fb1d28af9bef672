/* The part of a model consumer that reads the transactional topics, from leaders or from the replica in its
 * rack. With read_committed, it applies each response's list of aborted transactions as the Java client's
 * CompletedFetch does. It reports every record to the history.
 *
 * A gap in the offsets, a read_committed batch at or after the last stable offset, and an error that the
 * library would pass on to its application fail the run. */
#ifndef SIM_TRANSACTIONS_FETCHER_H
#define SIM_TRANSACTIONS_FETCHER_H

#include "tests/sim/kafka/client.h"
#include "tests/sim/transactions/transaction_history.h"

struct txn_fetcher_options {
    unsigned partitions; /* A bit mask. */
    bool reads_committed;
    int32_t wait_ms; /* The longest time for which a broker holds a Fetch. */
    void (*on_record)(void *data, struct txn_record *r); /* Receives the delivered records. May be NULL. */
    void *data;
};

struct txn_fetcher {
    /* The next offset of each partition, initially 0. It may be set while no Fetch is in flight. */
    int64_t offsets[TXN_PARTITIONS];
    unsigned in_flight;          /* Read-only. Bit mask of the partitions that are being fetched. */
    struct model_client *client; /* This and the following fields are private. */
    struct txn_history *history;
    struct txn_fetcher_options options;
    char rack[16];
    int32_t partition_max_bytes;
    int32_t read_replicas[TXN_PARTITIONS]; /* The node to which the leader has redirected, or 0. */
    uint64_t retry_ms[TXN_PARTITIONS];
    struct txn_fetch {
        struct txn_fetcher *fetcher;
        unsigned partitions;      /* A bit mask; 0 if no Fetch is in flight. */
    } fetches[CLUSTER_MAX_NODES]; /* Indexed by slot. */
};

void txn_fetcher_init(struct txn_fetcher *f, struct model_client *client, struct txn_history *history,
                      const struct txn_fetcher_options *options);
/* Fetches the partitions that are not in flight. Call it from the client's `poll`. */
void txn_fetcher_poll(struct txn_fetcher *f);

#endif
