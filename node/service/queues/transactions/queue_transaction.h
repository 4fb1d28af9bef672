/* A queue transaction makes one client's sends and settlements take effect together or not at all, across
 * queues and through any failure (decision 37). It serves JMS, STOMP and the class `tx` of AMQP 0-9-1.
 *
 * It only collects them until the commit, so a slow client holds up no queue. The commit then runs one
 * transaction of the transaction coordinator (docs/internals/transactions.md). The parts for transient queues
 * follow its decision, and the result is ERR_OUTCOME_UNKNOWN if one of them fails.
 *
 * Callbacks never run from inside a call to this module. They may call any function of the service. */
#ifndef SERVICE_QUEUES_TRANSACTIONS_QUEUE_TRANSACTION_H
#define SERVICE_QUEUES_TRANSACTIONS_QUEUE_TRANSACTION_H

#include "node/service/queues/consume/receiver.h"
#include "node/service/queues/publish/publisher.h"

struct queue_transaction;

struct queue_transaction_options {
    const char *vhost; /* Copied. */

    void *data;
    /* Reports the end of a commit, after which the transaction is empty and can be used again:
     *   0                     Everything has taken effect, and no failure can undo it.
     *   ERR_OUTCOME_UNKNOWN   Everything or nothing takes effect. The frontend must not report a rollback.
     *   any other error       Nothing has taken effect, as after queue_transaction_rollback. The errors are
     *                         those of struct publish_result, ERR_LEASE_LOST, ERR_EXISTS for a repeated
     *                         duplicate id, ERR_UNSUPPORTED if that could not be detected, and
     *                         ERR_TRANSACTION_FAILED after a timeout.
     * `message` explains an error, is never NULL, and is valid during the call. */
    void (*committed)(void *data, int status, const char *message);
    /* Reports, before a successful `committed`, each mandatory message that has no route. If it is NULL, such
     * a message fails the commit with ERR_NO_ROUTE. */
    void (*returned)(void *data, const struct publication *publication);

    /* Identifies the part of the session whose receivers the transaction can settle. NULL means all of it. */
    const void *channel;
};

/* The session must remain valid until queue_transaction_destroy. An empty transaction costs no replicated
 * state. */
struct queue_transaction *queue_transaction_create(const struct session *session,
                                                   const struct queue_transaction_options *options);
/* Ends the callbacks. A pending commit still takes effect completely or not at all. */
void queue_transaction_destroy(struct queue_transaction *t);

/* A transaction that fails because of the cluster's state, such as a full disk or queue, would fail for every
 * message, so it must not use up their attempts (attempt_may_be_uncounted). `status` is the transaction's
 * error.
 *
 * Returns true if this unsettled delivery must return with OUTCOME_RELEASE instead of a failure. */
bool queue_transaction_excuses(const struct receiver *r, struct message_ref ref, int status);
/* Applies that rule to receiver_close. Call it for each receiver that the error is about to close. */
void queue_transaction_excuse(struct receiver *r, int status);

/* None of the following functions may be called while a commit is pending. */

/* Copies the message, which is routed at the commit. Returns 0, or ERR_TOO_LARGE or ERR_OVERLOADED if it
 * exceeds the memory of one transaction or of the user. The commit then fails too. */
int queue_transaction_send(struct queue_transaction *t, const struct publication *publication);
/* Plans the outcome of a delivery, with the results of receiver_settle. OUTCOME_DONE is atomic, and from
 * FEATURE_LEVEL_1_1 on so is OUTCOME_DEAD. The others follow a successful commit. They return the message to
 * its queue, as a failure would. With an atomic outcome, the commit fails with ERR_LEASE_LOST if the receiver
 * does not hold the message or is closed before it, so a frontend uses receiver_end_deliveries and closes the
 * receiver afterwards.
 *
 * The transaction pays for the frontend's record of the delivery, which should not count against the
 * frontend's own limits. ERR_TOO_LARGE and ERR_OVERLOADED mean that it cannot grow, and fail the commit. The
 * client must get them immediately, because it may be waiting for further messages. */
int queue_transaction_settle(struct queue_transaction *t, struct receiver *r, struct message_ref ref,
                             enum message_outcome outcome);
/* Returns the explanation of one of these two results, and NULL for any other. */
const char *queue_transaction_limit_text(int status);
void queue_transaction_commit(struct queue_transaction *t);
/* Discards the messages and the planned outcomes. The deliveries stay unsettled with their receivers. */
void queue_transaction_rollback(struct queue_transaction *t);

#endif
