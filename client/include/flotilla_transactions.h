/* Transactions in libflotilla: atomic writes to several partitions, together with a consumer's offsets. The
 * conventions of flotilla.h apply. docs/how-to/transactions.md describes the guarantees and their limits. */
#ifndef FLOTILLA_TRANSACTIONS_H
#define FLOTILLA_TRANSACTIONS_H

#include "flotilla.h"

#ifdef __cplusplus
extern "C" {
#endif

/* clang-format off */
/* ---- producing in transactions ----
 *
 * These options make a producer transactional. It needs acks=all and idempotence, which are the defaults.
 *
 *     transactional.id        (none)  0..255 chars   Identifies the producer across restarts. A new producer
 *                                                    fences the earlier ones with the same id, and aborts
 *                                                    their open transaction.
 *     transaction.timeout.ms  60000   100..3600000   The cluster aborts a transaction that is still open this
 *                                                    long after its first write.
 *
 * A transactional producer accepts records only between flotilla_transaction_begin and the commit or abort.
 * A delivery report shows that a record was stored; only the commit makes it visible. A record that
 * flotilla_produce rejects is not part of the transaction. If an accepted record fails, so does the
 * transaction, and flotilla_produce then returns FLOTILLA_ERR_TRANSACTION_FAILED.
 *
 * The loop for exactly-once processing (client/examples/exactly_once.c) is:
 *
 *     flotilla_transaction_begin(producer, consumer, ...);
 *     poll, process, produce and release any number of batches;
 *     if (flotilla_transaction_commit(producer, ...) == FLOTILLA_ERR_TRANSACTION_FAILED)
 *         flotilla_transaction_abort(producer, ...);
 *
 * The three functions retry after node failures until timeout_ms. Their result determines the next step:
 *
 *     FLOTILLA_ERR_TIMED_OUT            Call the same function again. A commit may already have taken effect,
 *                                       and the repetition reports that.
 *     FLOTILLA_ERR_TRANSACTION_FAILED   The transaction has not committed and never will. Call
 *                                       flotilla_transaction_abort. Then stop if there is a
 *                                       flotilla_transaction_permanent_error, or else back off and begin again.
 *     FLOTILLA_ERR_FENCED_PRODUCER      Another producer has taken the id. Destroy this one, and do not
 *                                       create it again, which would fence the other.
 *     any other error                   A right is missing, or an option or the order of the calls is wrong.
 *                                       The call can be repeated once the cause is removed.
 *
 * Only one of these functions may run at a time for a producer. flotilla_producer_destroy aborts an open
 * transaction, waiting a few seconds at most, and rewinds its consumer. If the transaction may have
 * committed, the consumer instead waits for the outcome and continues from the group's committed offsets. */
/* clang-format on */

/* Begins a transaction. The first call registers the transactional id; later ones need no request.
 *
 * `consumer` is NULL, or the source of the transaction's input. It must belong to the same client and have
 * the options `group` and processing=exactly-once, with which it commits offsets only through transactions.
 * It can be in only one transaction at a time. Begin before the first poll: until the id is registered, the
 * consumer may have to wait for a transaction that an earlier producer has left open. */
int flotilla_transaction_begin(struct flotilla_producer *producer, struct flotilla_consumer *consumer,
                               int timeout_ms, char *error, size_t error_size);

/* Delivers the buffered records, and commits them atomically with the offsets of the records that the
 * consumer has processed. Release all batches first. A transaction without records and offsets needs no
 * request.
 *
 * A revoked partition stays with the consumer until the transaction that has read from it ends. The
 * transaction fails if such a partition is lost, unsubscribed or repositioned, because its records will be
 * processed again. It also fails if a batch has unread records although a later batch of its partition was
 * processed. */
int flotilla_transaction_commit(struct flotilla_producer *producer, int timeout_ms, char *error,
                                size_t error_size);

/* Aborts the transaction, and rewinds the consumer to its committed offsets, so that it returns the same
 * records again. Release all batches first. Undelivered records are reported as failed. Returns
 * FLOTILLA_ERR_INVALID_TRANSACTION_STATE if a commit has timed out and may have taken effect. */
int flotilla_transaction_abort(struct flotilla_producer *producer, int timeout_ms, char *error,
                               size_t error_size);

/* Tells a permanent cause of FLOTILLA_ERR_TRANSACTION_FAILED from a transient one. Returns the error with
 * which the cluster has rejected a record or the offsets, if it would reject them again: for example an
 * invalid or too large record, a missing right, or a deleted topic. Returns 0 if the transaction has not
 * failed, or if a repetition can succeed, as after a timeout, an outage or a rebalance. The result stays the
 * same until the next transaction begins. Like the functions above, this one must not be called from a
 * callback. */
int flotilla_transaction_permanent_error(struct flotilla_producer *producer, char *error, size_t error_size);

#ifdef __cplusplus
}
#endif

#endif
