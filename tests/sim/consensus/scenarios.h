/* Fault scenarios. Each one repeatedly creates a situation that random faults rarely produce. They test those
 * workarounds for libraft ("guards") that matter only in a particular order of events, or that affect only
 * latency. */
#ifndef SIM_CONSENSUS_SCENARIOS_H
#define SIM_CONSENSUS_SCENARIOS_H

#include "tests/sim/consensus/one_group.h"

enum raft_scenario {
    RAFT_SCENARIO_STEADY_LOAD,  /* Under continuous load, every proposal must commit promptly. */
    RAFT_SCENARIO_FIRST_COMMIT, /* A leader is killed under load. Its successor must become ready promptly. */
    /* An old leader returns with entries that no other node has. Its log must match again promptly. */
    RAFT_SCENARIO_LONG_SUFFIX,
    /* The leader starts a transfer to a frozen follower, and then one to the other follower. */
    RAFT_SCENARIO_CROSSED_TRANSFERS,
    /* The replica with the longest log was down for several terms, and must still be elected. */
    RAFT_SCENARIO_OLD_TERM,
    RAFT_SCENARIO_ONE_REPLICA, /* The only replica of a Raft group loses power. */
    RAFT_SCENARIO_LATE_VOTE,   /* A node votes in a term that it already knew, and then loses power. */
    RAFT_SCENARIO_ROLLED_BACK, /* A configuration is rolled back after the previous one was compacted. */
    /* A follower's response is lost, and the follower compacts the entries before they are resent. */
    RAFT_SCENARIO_LOST_RESPONSE,
    RAFT_SCENARIO_DEPOSED,    /* A leader learns of its successor from a message that rolls back its
                                 configuration. */
    RAFT_SCENARIO_DEAD_VOTER, /* A dead voter is replaced, and a live one must not be removed before that. */
    RAFT_SCENARIO_LEARNER_READ,  /* A deposed leader can reach only a learner, and must not confirm a read. */
    RAFT_SCENARIO_REMOVED_VOTER, /* A removed voter starts an early election, and must depose nobody. */
    RAFT_SCENARIO_MISSED_PROMOTION, /* A learner must vote although it has not received its promotion. */
    RAFT_SCENARIO_LONE_CANDIDATE,   /* A candidate is cut off, and must not start further terms. */
    RAFT_SCENARIOS
};

unsigned raft_scenario_nodes(enum raft_scenario scenario);
unsigned raft_scenario_founders(enum raft_scenario scenario); /* Returns 0 if all nodes are voters. */
/* Runs the scenario. Returns NULL, or a description of the failure. */
const char *raft_scenario_run(struct one_group *r, enum raft_scenario scenario);

#endif
