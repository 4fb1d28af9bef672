/* Checks the transaction state of the replicas, and delivers delayed markers to them. The invariants are:
 * - The last stable offset of a partition's ready leader never decreases.
 * - A partition commits a marker only after the coordinator has committed the decision.
 * - After the faults, no replica has an open transaction, and all list the same aborted transactions. */
#ifndef SIM_TRANSACTIONS_REPLICAS_H
#define SIM_TRANSACTIONS_REPLICAS_H

#include "tests/sim/cluster.h"
#include "tests/sim/transactions/transaction_history.h"

struct txn_replicas {
    struct sim_cluster *cluster;
    struct history *history;
    struct txn_leader_view {
        uint64_t raft_group_id; /* 0 until a node knows the topic. */
        uint64_t term;          /* Of the newest ready leader so far. */
        int64_t stable_offset;
        int64_t high_watermark;
    } partitions[TXN_PARTITIONS];
};

/* Checks every node that has run since the last call. Call it after each cluster_step. */
void txn_replicas_step(struct txn_replicas *r);
/* Gives a marker to the partition's leaders again, as if a coordinator's request had been delayed. */
void txn_replicas_repeat_marker(struct txn_replicas *r, unsigned partition, const struct marker *marker);
/* Returns a running node whose coordinator is sending markers, or NULL. */
struct sim_node *txn_replicas_marker_sender(struct sim_cluster *cluster);
/* Returns true if no replica of any topic has an open transaction. Otherwise `why` describes one. */
bool txn_replicas_are_stable(struct txn_replicas *r, char *why, size_t why_size);
/* Compares the aborted transactions of the replicas. Call it once checks_converged has returned true. */
void txn_replicas_compare(struct txn_replicas *r);

#endif
