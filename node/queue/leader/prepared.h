/* The acknowledgements and rejections of queue transactions (decision 37). A prepared lease belongs to its
 * transaction: it has no deadline, and survives its holder. The transaction's marker settles it, or ends that
 * state. */
#ifndef QUEUE_LEADER_PREPARED_H
#define QUEUE_LEADER_PREPARED_H

#include "node/queue/leader/served_queue.h"

bool prepared_exist(const struct queue_state *state);
/* Executes a QueuePrepare. Returns 0, or without a change ERR_INVALID_ARGUMENT, ERR_LEASE_LOST, or
 * ERR_QUEUE_LOADING while the marker of an earlier transaction is missing. */
int prepared_add(struct served_queue *q, const struct recipient *from, const Flotilla__QueuePrepare *request);
bool prepared_await(const struct queue_state *state, const struct marker *marker);
void prepared_decide(struct served_queue *q, const struct marker *marker);
/* Releases the leases whose marker was lost with a majority, or in a stale cut. Each pass calls it. */
void prepared_release_orphans(struct served_queue *q);

#endif
