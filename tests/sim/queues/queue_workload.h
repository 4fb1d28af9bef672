/* The queue workload of a run: the operator, the publishers and the workers, with their checkers
 * (verifier.h). Its clients share the machines of the topic workload, and therefore their faults. */
#ifndef SIM_QUEUES_QUEUE_WORKLOAD_H
#define SIM_QUEUES_QUEUE_WORKLOAD_H

#include "tests/sim/clients/workload.h"

struct log;
struct queue_workload;

/* Call it before the nodes have run. All other functions accept NULL, which stands for a run without queues.
 */
struct queue_workload *queue_workload_create(struct sim_cluster *cluster, struct workload *workload,
                                             bool has_transactions);
/* Continues to create the queues before the faults. Returns true once they exist. */
bool queue_workload_set_up(struct queue_workload *q);
/* Starts the clients. If the queues do not exist yet, the operator creates them as soon as it can. */
void queue_workload_start(struct queue_workload *q);
/* Call it between events, after workload_step. */
void queue_workload_step(struct queue_workload *q);
/* Ends the publishes and the operator's changes, and lets the workers drain all queues. */
void queue_workload_end(struct queue_workload *q);
/* Returns true if all publishes have a result and all queues are drained. Otherwise `why` describes one that
 * is not. */
bool queue_workload_is_drained(struct queue_workload *q, char *why, size_t why_size);
/* Returns the longest back-off that the settings have allowed a message so far. It can be minutes in a
 * dead-letter queue that the cluster has created, which has the default settings. */
uint64_t queue_workload_longest_backoff_ms(const struct queue_workload *q);
/* Shows the checkers the entries of a replica up to `index` that no replica has applied yet. The caller knows
 * that they will be committed. */
void queue_workload_replay(struct queue_workload *q, uint64_t log_id, struct log *log, uint64_t index);
/* Ends the checks, before a fault that loses committed entries. */
void queue_workload_stop_checks(struct queue_workload *q);

#endif
