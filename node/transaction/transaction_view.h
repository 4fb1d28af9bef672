/* The state of a transactional id, as tools see it (KIP-664). Frontends may include this header. */
#ifndef TRANSACTION_TRANSACTION_VIEW_H
#define TRANSACTION_TRANSACTION_VIEW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { TRANSACTIONAL_ID_MAX = 1024 }; /* Limit on the length of a transactional id, in bytes. */

/* Returns false if the id is NULL, empty or too long. */
bool transactional_id_is_valid(const char *id);
/* The ids with this prefix belong to the nodes (decision 37). No client may write with one. */
#define OWN_TRANSACTIONAL_ID_PREFIX "__queues-"
bool transactional_id_is_own(const char *id); /* Accepts NULL. */

/* These numbers are stored and sent. */
enum transaction_state {
    TRANSACTION_EMPTY = 0, /* The producer has not begun a transaction. */
    TRANSACTION_ONGOING = 1,
    TRANSACTION_PREPARE_COMMIT = 2, /* The outcome is decided, and the markers are being written. */
    TRANSACTION_PREPARE_ABORT = 3,
    TRANSACTION_COMPLETE_COMMIT = 4,
    TRANSACTION_COMPLETE_ABORT = 5,
    TRANSACTION_STATES
};

/* Returns Kafka's name for the state, such as "PrepareCommit". */
const char *transaction_state_name(enum transaction_state state);

struct transaction_view {
    const char *transactional_id;
    enum transaction_state state;
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t timeout_ms;
    int64_t start_time_ms; /* Start of the current or last transaction, or -1. */
    /* The Raft group ids of the partitions in the transaction; none once it is complete. */
    const uint64_t *partitions;
    size_t partition_count;
};

#endif
