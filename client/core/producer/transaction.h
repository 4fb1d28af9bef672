/* Connects a transactional producer to its transactions, which core_transaction_step (core.h) drives. This
 * header is private to client/core/producer. */
#ifndef CLIENT_CORE_PRODUCER_TRANSACTION_H
#define CLIENT_CORE_PRODUCER_TRANSACTION_H

#include "client/core/producer/producer.h"

/* Sets `producer->transaction`, and makes the accumulator reject records until a transaction begins. */
void core_transaction_create(struct core_producer *producer);
/* Cancels the step in progress, without a request to the coordinator. Accepts any producer. */
void core_transaction_destroy(struct core_producer *producer);
/* Returns true while a commit waits for the buffered records. Accepts NULL. */
bool core_transaction_is_flushing(const struct core_transaction *t);
/* Records the result of a batch. A failure makes the transaction abort-only. */
void core_transaction_on_batch(struct core_transaction *t, int status, const char *message);
/* Returns true if `status` means that the producer's epoch has ended. */
bool core_transaction_rejects_epoch(int status);

#endif
