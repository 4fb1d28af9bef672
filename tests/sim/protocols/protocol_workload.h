/* Applications that use the same exchange and the same topic through AMQP, JetStream, SQS, SNS and the HTTP
 * API. message_history.h lists what is checked. A NULL workload stands for a run without them. */
#ifndef SIM_PROTOCOLS_PROTOCOL_WORKLOAD_H
#define SIM_PROTOCOLS_PROTOCOL_WORKLOAD_H

#include "tests/sim/clients/workload.h"

/* Call this before heap_begin, because OpenSSL makes permanent allocations for SQS's first checksum. */
void protocol_workload_prepare(void);
/* The cluster needs the option `has_protocols`. */
struct protocol_workload *protocol_workload_create(struct sim_cluster *cluster,
                                                   const struct workload *workload);
/* Returns true once the definitions exist. The applications then start. */
bool protocol_workload_set_up(struct protocol_workload *w);
void protocol_workload_step(struct protocol_workload *w);
void protocol_workload_end(struct protocol_workload *w);
/* Returns true if every confirmed message is accounted for. Otherwise `why` describes one. */
bool protocol_workload_is_settled(struct protocol_workload *w, char *why, size_t why_size);

/* Returns the history for further clients. `w` must not be NULL. */
struct message_history *protocol_workload_history(struct protocol_workload *w);
/* Follows history_roll_back. The clients keep their positions, ids and receipts. They must have handled all
 * input from the lost site. */
void protocol_workload_roll_back(struct protocol_workload *w, uint64_t instant_ms);

#endif
