/* Applications that move messages between queues in queue transactions, on the service of one node.
 *
 * - A transaction that was rolled back or has failed stores no message and settles none.
 * - Once any part of a transaction has taken effect, none of its leases ends without its planned outcome, and
 *   all of its messages reach their queues. */
#ifndef SIM_TRANSACTIONS_TRANSACTORS_H
#define SIM_TRANSACTIONS_TRANSACTORS_H

#include "tests/sim/queues/messages.h"
#include "tests/sim/queues/publishers.h"

struct transactor;

/* Returns NULL if the node does not serve clients yet. */
struct transactor *transactors_add(struct publishing *all, struct sim_node *n);
/* Closes the client, which its node requires before it stops. */
void transactors_close(struct transactor *t);
bool transactors_is_committing(const struct transactor *t);

/* The replay reports that a message or an acknowledgement has taken effect, or that a planned lease has ended
 * otherwise. */
void transactors_note_effect(struct queue_verifier *v, struct tracked_transaction *t);
void transactors_note_lost_lease(struct queue_verifier *v, struct tracked_transaction *t,
                                 const struct definition *queue);
/* Checks that no message is missing. All queues must be drained. */
void transactors_check_messages(struct queue_verifier *v);

#endif
