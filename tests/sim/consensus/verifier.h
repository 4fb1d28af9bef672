/* Checks Raft's safety properties for one Raft group, by inspecting the nodes' memory and disks between
 * events. `struct verifier` holds the observations of the earlier steps. The properties are:
 *
 * - A vote that elected a leader survives a power failure of the voter.
 * - A node moves to a newer term, in any role, only after all its entries are durable.
 * - A committed entry is on a majority of the voters' disks, and a leader advances its commit index only to
 * an entry of its own term.
 * - A leader creates at most one entry per index in its term.
 * - No log starts beyond the highest offset that retention was asked to delete.
 *
 * The oracle in helper_cluster.h checks that the applied entries agree, and that each term has one leader. */
#ifndef SIM_CONSENSUS_VERIFIER_H
#define SIM_CONSENSUS_VERIFIER_H

#include "helper_cluster.h"
#include "tests/sim/checkers/probe.h"
#include "tests/sim/consensus/members_verifier.h"

struct verifier {
    int64_t dropped_before; /* The highest offset up to which any node was asked to trim its log. */
    uint64_t counted_term;  /* The newest term whose votes were counted. */
    /* The observed vote of each node, indexed by term; 0 if none was observed. */
    uint8_t *votes[MAX_NODES];
    struct {
        uint64_t term; /* 0 if no vote was counted. */
        /* The last vote of this node that helped elect a leader. The node must never forget it. */
        uint32_t vote;
    } counted[MAX_NODES];
    struct {
        bool is_valid; /* True if the node was inspected since its last start. */
        struct probed_libraft core;
    } seen[MAX_NODES]; /* The state of each node at its last inspection. */
    struct observed_entry {
        uint64_t term; /* 0 if no entry was observed. */
        uint32_t crc;
    } * entries; /* The last observed entry at each index. */
    struct members_verifier members;
    unsigned checked_changes; /* The value of members.changes at the previous step. */
};

/* Stores the description in the cluster's `violation`, unless that has one. */
__attribute__((format(printf, 2, 3))) void verifier_violate(struct test_cluster *c, const char *format, ...);
void verifier_init(struct verifier *v);
void verifier_close(struct verifier *v);
/* Discards the observed state of a node that has just gone down. */
void verifier_reset_node(struct verifier *v, unsigned node);
/* Checks all nodes, and stores the first violation in the cluster's `violation`. */
void verifier_step(struct verifier *v, struct test_cluster *c);

#endif
