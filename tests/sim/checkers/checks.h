/* Checks the internal state of the nodes between simulator events.
 *
 * `struct checks` holds one record per Raft group with everything observed so far. It verifies these
 * invariants and reports a violation to the history:
 * - Each term has at most one leader, and a corrupt replica never leads.
 * - The high watermark and the log start offset of a ready leader never decrease.
 * - All replicas apply the same entry at each index, and their logs are identical at the end of the run.
 * - A restart loses no durable entry (durability.h).
 * - The members of a Raft group change safely (member_history.h).
 * - A snapshot never covers entries that are not durable.
 * - Nodes respect their memory limits, and retention deletes no record too early. */
#ifndef SIM_CHECKERS_CHECKS_H
#define SIM_CHECKERS_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct checked_group;

enum { CHECKS_RECENT = 64 };

struct checks {
    struct sim_cluster *cluster;
    struct history *history;
    /* The bytes by which queues may exceed a memory limit, with a large batch and their state entries. */
    size_t queue_bytes;
    bool has_remote_logs;          /* If true, remote/replicas.h checks the size limit instead. */
    const struct sim_node *faulty; /* The argument of the current checks_step. */
    struct checked_group *groups;
    uint64_t visits;         /* The number of checks of any node so far. */
    uint64_t metadata_index; /* The highest index that any node has applied. */
    /* Lookup cache for `groups`, indexed by Raft group id. */
    struct checked_group *recent[CHECKS_RECENT];
};

void checks_init(struct checks *c, struct sim_cluster *cluster, struct history *history);
/* Checks every node that has run since the last call. Call it after each cluster_step. `faulty` is the node
 * whose disk may lose data, or NULL. */
void checks_step(struct checks *c, const struct sim_node *faulty);
/* Returns false if the replicas have applied a different entry at this one's index. */
bool checks_has_applied(const struct checks *c, uint64_t raft_group_id, const struct log_entry *entry);
/* Allows the replicas to apply other entries than before from `first_index` to before `end_index`. */
void checks_forget_entries(struct checks *c, uint64_t raft_group_id, uint64_t first_index,
                           uint64_t end_index);
/* Returns true if all nodes are running, every Raft group has one ready leader, and all its replicas have
 * stored and applied the same last index. Retired and lost nodes do not count. Otherwise `why` describes the
 * unmet condition. */
bool checks_converged(struct checks *c, char *why, size_t why_size);
/* Verifies that the replicas of each Raft group have identical entries, or identical records where they are
 * compacted. Call it once checks_converged has returned true. `corrupt_node` is the node whose disk may have
 * undetected corruption, or NULL. */
void checks_compare_replicas(struct checks *c, const struct sim_node *corrupt_node);

#endif
