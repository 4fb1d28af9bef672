/* One Raft group on a few simulated nodes, which run the real storage and consensus layers and nothing above
 * them. A seed therefore covers many more elections than in the simulator of a full cluster. Functions
 * identify a node by its index, which is its id minus 1. */
#ifndef SIM_CONSENSUS_ONE_GROUP_H
#define SIM_CONSENSUS_ONE_GROUP_H

#include "helper_cluster.h"
#include "node/env/sabotage.h"
#include "tests/sim/consensus/verifier.h"
#include "tests/sim/env/env_sim.h"

enum { MS = 1000000 };

struct one_group {
    struct sim *sim;
    struct test_cluster cluster;
    struct sim_host *hosts[MAX_NODES];
    /* Restart time of a node that is down; UINT64_MAX disables the automatic restart. */
    uint64_t restart_at_ms[MAX_NODES];
    bool frozen[MAX_NODES];
    uint64_t acked_before;
    unsigned small_thresholds; /* Lowered limits, as a mask of 1 << enum threshold. */
    enum sabotage sabotage; /* The enabled sabotage. */
    struct verifier verifier;
};

/* Creates `nodes` hosts without starting them, so the caller may still change the cluster's settings. */
void one_group_init(struct one_group *r, uint64_t seed, unsigned nodes, unsigned guards);
void one_group_close(struct one_group *r);
uint64_t one_group_now_ms(const struct one_group *r);
/* Advances the simulation by `ns`, restarts the nodes that are due, and runs the verifier. Returns false once
 * there is a violation. */
bool one_group_step(struct one_group *r, uint64_t ns);

void one_group_start(struct one_group *r, unsigned i);
void one_group_start_due(struct one_group *r, bool all);
/* Kills the node's process, or with `power` cuts its power. The node restarts after `down_ms`. */
void one_group_bring_down(struct one_group *r, unsigned i, bool power, uint64_t down_ms);
/* Cuts the power of all hosts at the same moment. */
void one_group_power_loss(struct one_group *r);
void one_group_freeze(struct one_group *r, unsigned i);
/* one_group_heal restores all links and resumes frozen processes. one_group_reset_faults also resets the
 * network and disk latencies. */
void one_group_heal(struct one_group *r);
void one_group_reset_faults(struct one_group *r);
void one_group_cut_both_ways(struct one_group *r, unsigned a, unsigned b);

/* Proposes a record to every ready leader that does not have too much in flight. */
void one_group_propose(struct one_group *r);
bool one_group_propose_to(struct one_group *r, unsigned i, size_t payload);
/* Ends all faults, and waits until the nodes agree and commit again. Returns NULL, or a description of the
 * failure. */
const char *one_group_converge(struct one_group *r);

#endif
