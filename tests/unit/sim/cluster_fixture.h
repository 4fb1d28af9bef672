/* A simulated cluster of three complete nodes and a workload, for unit tests of the fault injectors and
 * checkers. Its memory is never freed. */
#ifndef UNIT_SIM_CLUSTER_FIXTURE_H
#define UNIT_SIM_CLUSTER_FIXTURE_H

#include "tests/sim/checkers/votes.h"
#include "tests/sim/faults/nemesis.h"

enum { FIXTURE_NODES = 3, FIXTURE_MS = 1000000 };

struct cluster_fixture {
    struct sim *sim;
    struct counters counters;
    struct history history;
    struct sim_cluster cluster;
    struct workload workload;
    struct nemesis nemesis;
    struct votes votes;
    bool with_nemesis; /* If true, fixture_step also steps the nemesis. */
};

/* Starts the cluster and runs until the initial topics exist. No producer is running yet. */
void fixture_start(struct cluster_fixture *g, uint64_t seed, enum sabotage sabotage, unsigned guards_off);
/* Advances the simulation by 1 ms, and then steps the cluster, the workload and the vote checker. */
void fixture_step(struct cluster_fixture *g);
/* Runs until `done` returns true. Returns false if that takes longer than `ms`. */
bool fixture_run_until(struct cluster_fixture *g, uint64_t ms, bool (*done)(struct cluster_fixture *g));
void fixture_run(struct cluster_fixture *g, uint64_t ms);
/* Starts a nemesis that runs only the given scenario and injects no random faults. */
void fixture_start_scenario(struct cluster_fixture *g, uint64_t faults, enum scenario_kind scenario);

/* Waits until the metadata log has a ready leader, and returns that node. */
struct sim_node *fixture_controller(struct cluster_fixture *g);
void fixture_isolate_from_nodes(struct cluster_fixture *g, struct sim_node *n);

#endif
