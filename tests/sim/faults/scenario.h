/* Fault scenarios are scripted fault sequences that random injection would rarely produce. A run has at most
 * one kind of scenario and may repeat it. The nemesis injects random faults between the repetitions, but not
 * during one. `struct scenario` holds the current phase.
 * - deposed-leader: A leader is cut off and replaced without learning it, and some clients can reach only
 *   that leader.
 * - lost-acks: A producer's acknowledgements are lost, and all nodes restart from snapshots before it
 *   retries.
 * - voter-crash: The candidates can reach only one voter, which loses power as soon as one of them is
 *   elected.
 * - lost-majority: At the end of the run, a majority of the disks is wiped or rolled back
 *   (lost_majority.h).
 * - upgrade: The cluster gets the next version (rolling_upgrade.h). Random faults continue meanwhile, and a
 *   seed may select it in addition to another scenario. */
#ifndef SIM_FAULTS_SCENARIO_H
#define SIM_FAULTS_SCENARIO_H

#include "tests/sim/clients/workload.h"
#include "tests/sim/cluster.h"

struct nemesis;

enum scenario_kind {
    SCENARIO_OF_SEED,
    NO_SCENARIO,
    SCENARIO_DEPOSED_LEADER,
    SCENARIO_LOST_ACKS,
    SCENARIO_VOTER_CRASH,
    SCENARIO_LOST_MAJORITY,
    SCENARIO_UPGRADE,
    SCENARIOS
};

struct scenario {
    enum scenario_kind kind;
    unsigned phase;         /* 0 while no scenario is in progress. */
    uint64_t next_ns;       /* Start time of the next repetition, or 0 if there is none. */
    uint64_t deadline_ns;   /* Time at which the current phase ends at the latest. */
    struct sim_node *node;  /* The deposed leader, or the voter that will crash. */
    unsigned machine;       /* The client machine whose acknowledgements are lost. */
    unsigned stale_clients; /* Mask of the client machines that can reach only the deposed leader. */
    /* Sum of the terms of all leaders at the previous step. An increase indicates an election. */
    unsigned elections;
    /* For deposed-leader, the end offset of each partition that the node led at the start, or -1 for other
     * partitions. For lost-acks, the last log index of each partition of the producer's topic. */
    int64_t ends[HISTORY_TOPICS][HISTORY_PARTITIONS];
    /* For lost-majority, the hosts that hold the disk copies, or NULL. */
    struct sim_host *backups[CLUSTER_MAX_HOSTS];
};

const char *scenario_name(enum scenario_kind kind);
/* Parses a scenario name. If the name is unknown, it prints all valid names and returns false. */
bool scenario_parse(const char *text, unsigned *kind);
/* Returns the run's scenario: `wanted`, or a random one if that is SCENARIO_OF_SEED. Returns NO_SCENARIO if
 * the scenario needs a fault that is not in the mask `faults`. */
enum scenario_kind scenario_choose(struct sim *sim, uint64_t faults, enum scenario_kind wanted);

/* Schedules the first repetition. nemesis_init calls this. */
void scenario_init(struct nemesis *n, enum scenario_kind kind);
/* Advances the scenario and returns true while it is in progress. Call it between events. */
bool scenario_step(struct nemesis *n);

#endif
