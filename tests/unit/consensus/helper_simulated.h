/* A test cluster on simulated hosts, with a virtual clock, process kills, power failures and disk corruption.
 * Functions identify a node by its index, which is its id minus 1. */
#ifndef HELPER_SIMULATED_H
#define HELPER_SIMULATED_H

#include "helper_cluster.h"
#include "tests/sim/env/env_sim.h"

enum { MS = 1000000 }; /* Nanoseconds per millisecond. */

struct simulated {
    struct test_cluster cluster;
    struct sim *sim;
    struct sim_host *hosts[MAX_NODES];
};

/* Creates `n` nodes, each with a replica of every Raft group. Settings may be changed before
 * simulated_start. */
void simulated_init(struct simulated *s, unsigned n, unsigned n_groups);
/* Destroys the cluster, and fails the test if the oracle has found a violation. */
void simulated_close(struct simulated *s);
/* Starts all nodes and waits until the cluster has settled. */
void simulated_bring_up(struct simulated *s);
/* A cmocka teardown function that closes the struct simulated in *state. */
int simulated_tear_down(void **state);

/* Starts the node, and restarts its host first if that is down. */
void simulated_start(struct simulated *s, unsigned node);
void simulated_start_all(struct simulated *s);
void simulated_start_all_but(struct simulated *s, unsigned node);
void simulated_kill(struct simulated *s, unsigned node);
void simulated_kill_all(struct simulated *s);
void simulated_crash(struct simulated *s, unsigned node); /* Simulates a power failure. */
/* Flips a bit at `position` in the oldest segment. If entry_memory_bytes is set, it uses the newest segment,
 * because older ones would not be read at startup. */
void simulated_corrupt(struct simulated *s, unsigned node, uint64_t position);
/* Simulates a disk replacement: the node, which must be down, restarts with an empty directory. */
void simulated_wipe(struct simulated *s, unsigned node);

/* Returns the leader of the first Raft group, which must have one. */
unsigned simulated_leader(struct simulated *s);
/* Returns a follower, always the same one for a given leader. */
unsigned simulated_follower(struct simulated *s);

/* The waiting functions below fail the test on a timeout, except simulated_run_until, which returns false. */
void simulated_settle(struct simulated *s);
/* Reads the node's entire log, also while its replica is reopened. Returns the number of holes that remain.
 */
unsigned simulated_scrub(struct simulated *s, unsigned node);
void simulated_await_open(struct simulated *s, unsigned node);
/* Also waits until the cluster has settled. */
void simulated_await_repair(struct simulated *s, unsigned node);
/* Proposes until `count` more records are acknowledged. */
void simulated_propose(struct simulated *s, uint64_t count, size_t payload);
/* Writes enough data to corrupt, and waits until the journals record it as durable. */
void simulated_fill(struct simulated *s);
bool simulated_run_until(struct simulated *s, uint64_t ms, bool (*condition)(void *data), void *data);

/* Returns true if every Raft group has a leader and all running nodes have applied everything. */
bool simulated_is_settled(void *simulated);
bool simulated_has_leader(void *simulated); /* Returns true if the first Raft group has a ready leader. */
/* Returns the corrupt flag in the node's journal. */
bool simulated_is_corrupt(const struct simulated *s, unsigned node);

#endif
