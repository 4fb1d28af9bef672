/* The applications of the transaction workload. Each instance is one model Kafka client.
 * - A writer sends transactions to several partitions. It aborts some, and stalls in some beyond the timeout.
 * - The processor reads the committed inputs, and writes one output for each. It commits its offsets in the
 *   same transaction, and returns to the committed offsets after an abort.
 * - A reader reads all partitions from their beginning. */
#ifndef SIM_TRANSACTIONS_APPLICATION_H
#define SIM_TRANSACTIONS_APPLICATION_H

#include "tests/sim/transactions/producer.h"

enum txn_role { TXN_WRITER, TXN_PROCESSOR, TXN_COMMITTED_READER, TXN_UNCOMMITTED_READER };

struct txn_application_options {
    enum txn_role role;
    struct txn_history *history;
    struct txn_identity *identity; /* Readers do not use it. */
    size_t padding_max;            /* Of a writer's values. */
    /* Once this is true, writers begin no transaction, and the processor neither aborts nor stalls. */
    const bool *is_draining;
};

struct txn_application;

/* Starts an instance with a random client library. Its memory is never freed. */
struct txn_application *txn_application_create(const struct model_options *client_options,
                                               const struct txn_application_options *options);
/* Makes the instance exit when it next runs, without ending its transaction. */
void txn_application_crash(struct txn_application *a);
/* Returns true after a crash or a fatal error. */
bool txn_application_has_exited(const struct txn_application *a);
/* Returns true while the instance is initializing its producer or has a transaction in progress. */
bool txn_application_is_busy(const struct txn_application *a);
/* Returns the next offset that a reader fetches. */
int64_t txn_application_position(const struct txn_application *a, unsigned partition);

#endif
