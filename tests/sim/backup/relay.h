/* A dependency between two Raft groups that only a client knows. A sender publishes to one queue. A worker
 * publishes each of those messages to a second queue, and acknowledges it after the confirmation. At the end,
 * every message that the sender had confirmed must be in the second queue.
 *
 * All functions accept NULL, which stands for a run without this workload. */
#ifndef SIM_BACKUP_RELAY_H
#define SIM_BACKUP_RELAY_H

#include "tests/sim/clients/workload.h"

struct relay_workload;

/* Starts the clients. The checkers of a queue workload would not accept their queues. */
struct relay_workload *relay_workload_create(struct workload *workload);
/* Stops the sender, and begins to read the second queue. */
void relay_workload_end(struct relay_workload *w);
/* Returns true if every confirmed message has arrived. Otherwise `why` names one that has not. */
bool relay_workload_is_settled(const struct relay_workload *w, char *why, size_t why_size);
/* Gives up the messages that were confirmed from a restore point's instant on. The worker keeps its receipt.
 */
void relay_workload_roll_back(struct relay_workload *w, uint64_t instant_ns);

#endif
