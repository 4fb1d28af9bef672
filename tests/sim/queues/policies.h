/* Sets and deletes policies at random, and checks what every node derives from them (invariant 13).
 *
 * The broad policies have only consumer-timeout, in hours. No simulated consumer of these queues depends on
 * it, so the other checkers can keep judging by the settings that they first saw. */
#ifndef SIM_QUEUES_POLICIES_H
#define SIM_QUEUES_POLICIES_H

#include "tests/sim/clients/workload.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/queues/verifier.h"

/* Sends one request, and does not wait for it. */
void policies_change(struct queue_verifier *v, struct sim_client *admin);
/* Works likewise for a policy that selects one queue. `ttl` is "none", or one of the POLICY_TTLS values. */
void policies_set_ttl(struct queue_verifier *v, struct sim_client *admin, const char *queue, const char *ttl);
/* Records that the replayed messages precede each `ttl` that no node has seen yet. */
void policies_note_arrivals(struct queue_model *q);
/* Returns true if a policy's `ttl` can end the message. A late one was delayed or reopened. */
bool policies_let_expire(struct queue_model *q, int64_t offset, bool is_late, int64_t age_ms);
/* Compares each queue with a model that matches from scratch, on the nodes whose definitions have changed. */
void policies_check(struct queue_verifier *v);

#endif
