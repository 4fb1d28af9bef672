/* The client of the API workload that sends batches with idempotency keys to a queue without dedup-window,
 * and repeats them. It checks that each key is stored once, and that no other message id counts. */
#ifndef SIM_API_KEY_CLIENT_H
#define SIM_API_KEY_CLIENT_H

#include "tests/sim/api/caller.h"
#include "tests/sim/clients/workload.h"

/* The queue workload leaves this queue alone. */
#define KEY_QUEUE "keyed"

/* Becomes the owner of the caller. The workload still cancels its calls. */
struct key_client *key_client_create(struct caller *caller, struct history *history);
/* Starts a call if one is due. */
void key_client_step(struct key_client *k);
/* Gives up all keys that it has used, because a restore may have lost their messages. */
void key_client_roll_back(struct key_client *k);

#endif
