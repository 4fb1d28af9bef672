/* The client of the API workload that sends messages with idempotency keys, to a queue with two partitions
 * and to a topic that grows. It repeats each key with the same or another content, and judges the results by
 * what it has sent: a repetition is stored once, another message is never its duplicate unless the key is a
 * job's, no other message id counts, and the queue's totals have the duplicates. */
#ifndef SIM_API_KEY_CLIENT_H
#define SIM_API_KEY_CLIENT_H

#include "tests/sim/api/caller.h"
#include "tests/sim/clients/workload.h"

/* The queue workload leaves this queue alone. */
#define KEY_QUEUE "keyed"

/* Becomes the owner of the caller. The workload still cancels its calls. */
struct key_client *key_client_create(struct caller *caller, struct history *history, unsigned replicas);
/* Starts a call if one is due. */
void key_client_step(struct key_client *k);
/* Gives up all keys that it has used, because a restore may have lost their messages. */
void key_client_roll_back(struct key_client *k);

#endif
