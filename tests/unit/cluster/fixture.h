/* A test fixture with three cluster objects on the in-memory consensus (fake_consensus.h). Its replicas only
 * record the calls that they receive. */
#ifndef TESTS_UNIT_CLUSTER_FIXTURE_H
#define TESTS_UNIT_CLUSTER_FIXTURE_H

#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/cluster/queue_changes.h"
#include "tests/unit/cluster/fake_consensus.h"

enum { NODES = 3, OFFSETS_PARTITIONS = 4, STEPS_MAX = 200000 };

struct running {
    uint64_t raft_group_id;
    struct raft_group *group;
    int64_t retention_ms;
};

struct test_node {
    struct fixture *fixture;
    uint32_t id;
    struct cluster *cluster;
    struct error start_error;
    bool is_started;
    bool is_closed;
    struct running running[FAKE_GROUPS_MAX];
    unsigned running_count;
    bool hold_starts;
    uint64_t held[FAKE_GROUPS_MAX];
    unsigned held_count;
    int fail_starts; /* Number of upcoming replica starts that fail. */
    uint64_t erased[FAKE_GROUPS_MAX];
    unsigned erased_count;
    uint64_t queues_version; /* The version at the last call of queues_changed. */
};

struct fixture {
    struct fake_world world;
    struct test_node nodes[NODES];
};

#define RUN_UNTIL(f, condition)                                                                              \
    do {                                                                                                     \
        unsigned run_until_steps_ = 0;                                                                       \
        while (!(condition)) {                                                                               \
            assert_true(run_until_steps_ < STEPS_MAX);                                                       \
            run_until_steps_++;                                                                              \
            fake_world_step(&(f)->world);                                                                    \
        }                                                                                                    \
    } while (0)

/* Returns the node's running replica of the Raft group, or NULL if there is none. */
struct running *find_running(struct test_node *n, uint64_t raft_group_id);
bool was_erased(const struct test_node *n, uint64_t raft_group_id);

void start_node_with(struct fixture *f, uint32_t id, const struct cluster_peer *peers, unsigned peer_count);
void start_node(struct fixture *f, uint32_t id);
void close_node(struct fixture *f, uint32_t id);
bool all_ready(struct fixture *f);

/* The cmocka setup and teardown functions. fixture_open starts three nodes, makes node 2 the controller, and
 * waits until all are ready. */
int fixture_open(void **state);
int fixture_begin(void **state); /* Like fixture_open, but returns while the metadata is still empty. */
int fixture_close(void **state);

/* ---- operations ---- */

struct operation {
    struct cluster_op op;
    bool is_done;
    struct error error;
};

void on_done(struct cluster_op *op);
/* Waits for the operation and returns its status. `o` can then be used again. */
int await_operation(struct fixture *f, struct operation *o);
struct cluster *cluster_of(struct fixture *f, uint32_t id);
/* Creates a topic through node `id`, waits for the operation to finish, and returns its status. */
int create_on(struct fixture *f, uint32_t id, const char *name, uint32_t partitions, uint32_t replicas);
const struct topic_meta *topic_on(struct fixture *f, uint32_t id, const char *name);
bool everywhere(struct fixture *f, const char *name);

#endif
