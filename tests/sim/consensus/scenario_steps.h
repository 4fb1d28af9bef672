/* The building blocks of the fault scenarios. Nodes are identified by their index. */
#ifndef SIM_CONSENSUS_SCENARIO_STEPS_H
#define SIM_CONSENSUS_SCENARIO_STEPS_H

#include "tests/sim/consensus/one_group.h"

enum { SETTLE_MS = 5000 };

typedef bool condition(struct one_group *r, unsigned node, uint64_t value);

/* The nodes of a settled Raft group: the leader, and two followers in random order. */
struct roles {
    unsigned leader, second, third;
    uint64_t term;
};

/* Runs until the first event after which the condition holds. Returns false on a timeout or a violation. */
bool await(struct one_group *r, uint64_t at_most_ms, condition *holds, unsigned node, uint64_t value);
void wait_ms(struct one_group *r, uint64_t ms);
const struct test_group *group_on(const struct one_group *r, unsigned i);
bool leads_after(struct one_group *r, unsigned node, uint64_t term);
bool other_leads_after(struct one_group *r, unsigned except, uint64_t term);
bool is_ready(struct one_group *r, unsigned node, uint64_t unused);
bool is_settled(struct one_group *r, unsigned node, uint64_t unused);
bool is_stored(struct one_group *r, unsigned node, uint64_t index);
bool has_term(struct one_group *r, unsigned node, uint64_t term);
bool is_candidate(struct one_group *r, unsigned node, uint64_t after_term);
bool has_snapshot(struct one_group *r, unsigned node, uint64_t after);
bool assign_roles(struct one_group *r, struct roles *roles);
uint64_t last_index(const struct one_group *r, unsigned i);
void slow_disk(struct one_group *r, unsigned i, uint64_t ms);
void reset_links(struct one_group *r, unsigned a);

/* ---- member_scenarios.c; see enum raft_scenario ---- */

const char *scenario_rolled_back(struct one_group *r);
const char *scenario_deposed(struct one_group *r);
const char *scenario_dead_voter(struct one_group *r);
const char *scenario_learner_read(struct one_group *r);
const char *scenario_removed_voter(struct one_group *r);
const char *scenario_missed_promotion(struct one_group *r);

#endif
