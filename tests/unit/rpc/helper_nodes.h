/* Three nodes that run only the RPC layer, on simulated hosts. Node ids are 1 to 3. */
#ifndef UNIT_RPC_HELPER_NODES_H
#define UNIT_RPC_HELPER_NODES_H

#include "node/rpc/internal.h"
#include "tests/sim/env/env_sim.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, PORT = 9292 };

struct test_node {
    uint32_t id;
    struct sim_host *host;
    enum peer_security security; /* This field and the next are inputs of node_start. */
    struct keyring *keyring;
    struct rpc *rpc; /* NULL after node_close. */
    struct rpc_observer observer;
    /* Counts of the observer's events, indexed by peer id. */
    unsigned ups[NODES + 1], downs[NODES + 1], restarts[NODES + 1], deaths[NODES + 1];
};

struct nodes {
    struct sim *sim;
    FILE *log; /* The log output of all nodes. */
    struct logger *logger;
    /* Indexed by node id. Element 0 is a spare host on which no node is started. */
    struct test_node node[NODES + 1];
};

/* Starts all nodes and waits for their links. */
int nodes_set_up(void **state);
int nodes_tear_down(void **state);
/* Starts a process with this id and cluster id on the node's host, with all other nodes as its peers. */
void node_start(struct nodes *s, struct test_node *n, uint32_t id, const char *cluster_id);
/* Kills the node's process and starts a new one. */
void node_restart(struct nodes *s, struct test_node *n);
/* Calls rpc_close and waits for its callback. */
void node_close(struct nodes *s, struct test_node *n);
void run_ms(struct nodes *s, uint64_t ms);
/* Returns the number of log lines that contain `text`. */
unsigned count_log_lines(const struct nodes *s, const char *text);
/* Returns a new buffer of `size` bytes, all of them `fill`. */
struct slice filled_slice(size_t size, int fill);

#endif
