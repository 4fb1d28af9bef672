/* The transaction workload of a run: the applications (application.h) with their checkers
 * (transaction_history.h, producer.h, replicas.h). It crashes and duplicates their instances, which share the
 * machines of the topic workload and therefore their faults. */
#ifndef SIM_TRANSACTIONS_TRANSACTION_WORKLOAD_H
#define SIM_TRANSACTIONS_TRANSACTION_WORKLOAD_H

#include "tests/sim/faults/nemesis.h"

struct txn_workload;

/* All other functions accept NULL, which stands for a run without transactions. `has_queue` attaches a
 * queue to the inputs, which the checkers of a queue workload would not accept. */
struct txn_workload *txn_workload_create(struct sim_cluster *cluster, struct workload *workload,
                                         bool has_queue);
/* Continues to create the topics before the faults. Returns true once they exist. */
bool txn_workload_set_up(struct txn_workload *w);
void txn_workload_start(struct txn_workload *w);
/* Call it between events, after workload_step. */
void txn_workload_step(struct txn_workload *w);
/* Now and then crashes or isolates a coordinator that is sending markers. Random faults rarely hit that
 * moment. Call it between events, during the faults. */
void txn_workload_interrupt_coordinator(struct txn_workload *w, struct nemesis *nemesis);
/* Expects that a restore has fenced the producers whose ids are below `producer_id`. `instant_ns` is the
 * time of the restore point. */
void txn_workload_restored(struct txn_workload *w, int64_t producer_id, uint64_t instant_ns);
/* Lets the writers finish, and starts a new reader at the beginning of all partitions. */
void txn_workload_end(struct txn_workload *w);
/* Returns true if every transaction has ended, and everything is processed and read. Otherwise `why`
 * describes the unmet condition. Call it only while checks_converged returns true. */
bool txn_workload_is_settled(struct txn_workload *w, char *why, size_t why_size);
/* Runs the final checks once the workload is settled, and stops it before any fault that loses committed
 * entries. */
void txn_workload_finish(struct txn_workload *w);

#endif
