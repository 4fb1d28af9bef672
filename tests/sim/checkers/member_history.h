/* Follows the configurations of one Raft group, and checks the rules of docs/internals/membership.md:
 *
 * - The first entry has the same voters on every replica.
 * - An intact replica uses the newest configuration of its log, also after a restart or a snapshot.
 * - Successive configurations differ by one voter at most, and at most one is uncommitted.
 * - A leader changes the members only after it has committed an entry of its term, and only while the cluster
 *   metadata has its previous configuration. The removal of one of two voters on a host need not wait.
 * - The members in the metadata are a committed configuration.
 * - No voter of the committed configuration erases its replica.
 * - An erased replica keeps its term and its vote, so it cannot vote twice after it is added again. */
#ifndef SIM_CHECKERS_MEMBER_HISTORY_H
#define SIM_CHECKERS_MEMBER_HISTORY_H

#include "tests/sim/checkers/configuration_probe.h"
#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* All fields except the first three must be zeroed at first. */
struct member_history {
    struct history *history;
    uint64_t raft_group_id;
    const char *name;
    uint32_t founders;                      /* The voters of the first entry, or 0 until it is seen. */
    struct probed_configuration *committed; /* The committed configurations that were seen, oldest first. */
    size_t count;
    uint64_t change_term, change_index; /* The last change that was checked on its leader. */
    uint64_t reported_index;            /* The newest members_index of the metadata that was checked. */
    struct replica_history {
        bool has_files; /* The replica has had durable entries, and has not been seen erased since. */
        bool was_erased;
        unsigned incarnation, wipe_count, stop_count; /* Of its node at the last check. */
        uint64_t term; /* The newest term and vote that were seen to be durable. */
        uint32_t vote;
    } replicas[CLUSTER_MAX_NODES];
};

/* Checks a replica whose log is open. Call it after every step in which the node has run. */
void member_history_check(struct member_history *h, const struct sim_node *n, const struct raft_group *g);
/* Checks a running node that has no open replica of the Raft group, which must not be deleted. */
void member_history_check_absent(struct member_history *h, const struct sim_node *n, bool disk_is_faulty);
/* Returns the voters of the newest committed configuration, or 0 if none is known. */
uint32_t member_history_voters(const struct member_history *h);
/* Deletes the history of a Raft group that restarts empty. */
void member_history_reset(struct member_history *h);

#endif
