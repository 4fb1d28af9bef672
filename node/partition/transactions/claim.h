/* Identifies the transaction that a write belongs to. Frontends may include this header. */
#ifndef PARTITION_TRANSACTIONS_CLAIM_H
#define PARTITION_TRANSACTIONS_CLAIM_H

#include <stdbool.h>
#include <stdint.h>

/* A producer's claim that the partition is part of its current transaction. */
struct transaction_claim {
    const char *transactional_id;
    int64_t producer_id;
    int16_t producer_epoch;
    /* Version 2 of the protocol: the coordinator adds the partition, which may begin a transaction. */
    bool adds_partition;
};

#endif
