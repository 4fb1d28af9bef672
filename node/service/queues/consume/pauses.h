/* Finds the receivers whose transactions have paused, and reports them to their queues' leaders, which know
 * whether a limit keeps messages from them.
 *
 * A client may acknowledge only just before it commits, so a transaction does not know its receivers. A
 * receiver counts as transactional while its scope has a transaction, and once one has settled a message of
 * it. */
#ifndef SERVICE_QUEUES_CONSUME_PAUSES_H
#define SERVICE_QUEUES_CONSUME_PAUSES_H

#include "node/service/queues/consume/receiver_internal.h"

void pauses_add_receiver(struct receiver *r);
void pauses_remove_receiver(struct receiver *r);
/* Counts a transaction of a channel, or with NULL of the session, until the result is passed to pauses_leave.
 */
struct transaction_scope *pauses_enter(const struct session *session, const void *channel);
void pauses_leave(struct queue_router *router, struct transaction_scope *scope);
/* Reports that the client has received or settled a message, or has planned to settle one. */
void pauses_note_progress(struct receiver *r);
/* Reports a commit that settles a message of the receiver. */
void pauses_note_commit(struct receiver *r);

#endif
