/* Simulated machines that run hosts with several cores. Machine i has the name "n<i>". */
#ifndef TESTS_UNIT_APP_CORES_MACHINES_H
#define TESTS_UNIT_APP_CORES_MACHINES_H

#include "node/app/host.h"
#include "node/app/join.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { MACHINES = 12, CORES = 8, PEER_PORT = 9292, PENDING = 1, PATIENCE_S = 60, STEP_MS = 10 };

struct machine {
    struct sim_host *sim;
    struct node_config config;
    struct node_join *join;
    struct host *host;
    struct node *cores[CORES];
    int status; /* PENDING during a join, and afterwards the error of the join or of the host. */
};

struct world {
    struct sim *sim;
    struct machine at[MACHINES + 1]; /* Entry 0 is unused. */
};

#define RUN_UNTIL(w, condition)                                                                              \
    for (unsigned ms_ = 0; !(condition); ms_ += STEP_MS) {                                                   \
        assert_true(ms_ < PATIENCE_S * 1000);                                                                \
        run_ms(w, STEP_MS);                                                                                  \
    }

/* ---- processes ---- */

static inline struct env *env_of(struct machine *m)
{
    return sim_host_env(m->sim) != NULL ? sim_host_env(m->sim) : sim_host_restart(m->sim);
}

static inline struct env *open_loop(void *data, uint32_t core)
{
    (void)core;
    return sim_host_add_loop(((struct machine *)data)->sim);
}

static inline void on_node_started(void *data, uint32_t core, struct node *n)
{
    ((struct machine *)data)->cores[core] = n;
}

static inline void on_node_stopping(void *data, uint32_t core, struct node *n)
{
    (void)n;
    on_node_started(data, core, NULL);
}

static inline void on_result(void *data, int status, const char *message)
{
    struct machine *m = data;
    m->join = NULL;
    m->status = status;
    if (status != 0 && status != (m->config.file_limit != 0 ? ERR_INVALID_CONFIG : ERR_NODE_RETIRED))
        fail_msg("%s", message);
}

static inline void start(struct machine *m, uint32_t cores)
{
    static const struct host_callbacks callbacks = {.open_loop = open_loop,
                                                    .node_started = on_node_started,
                                                    .node_stopping = on_node_stopping,
                                                    .fatal = on_result};
    struct error error;
    struct env *env = env_of(m);
    m->config.cores = cores;
    m->status = node_must_join(env, &m->config) ? PENDING : 0;
    if (m->status == PENDING ? node_join_start(env, &m->config, &m->join, on_result, m, &error)
                             : host_start(env, &m->config, &callbacks, m, &m->host, &error))
        fail_msg("%s", error.message);
}

static inline void crash(struct machine *m)
{
    sim_host_crash(m->sim);
    for (unsigned core = 0; core < CORES; core++)
        assert_unregister_logger(m->cores[core] != NULL ? node_logger(m->cores[core]) : NULL);
    memset(m->cores, 0, sizeof m->cores);
    m->host = NULL;
}

static inline void restart(struct machine *m, uint32_t cores)
{
    crash(m);
    start(m, cores);
}

static inline void run_ms(struct world *w, uint64_t ms)
{
    bool was_joining[MACHINES + 1];
    for (unsigned i = 1; i <= MACHINES; i++)
        was_joining[i] = w->at[i].join != NULL;
    sim_run_for(w->sim, ms * NS_PER_MS);
    for (unsigned i = 1; i <= MACHINES; i++)
        if (was_joining[i] && w->at[i].status == 0)
            start(&w->at[i], w->at[i].config.cores);
}

/* ---- the cluster ---- */

static inline struct cluster *cluster_of(struct world *w, unsigned i, unsigned core)
{
    return w->at[i].cores[core]->cluster;
}

/* Returns true if the node is ready, knows and reaches exactly the wanted cores, and only hosts vote. */
static inline bool is_settled_at(struct world *w, struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    char reason[400];
    unsigned members;
    if (!cluster_ready(c, reason, sizeof reason) || metadata_move_count(m) > 0 ||
        cluster_peer_count(c) != metadata_node_count(m))
        return false;
    (void)raft_group_replicas(c->metadata_log.group, &members);
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        const Flotilla__NodeRecord *node = metadata_node(m, cluster_peer_at(c, i).id);
        if (node == NULL || node->state != NODE_ACTIVE || !cluster_node_alive(c, node->id))
            return false;
        assert_false(core_of_node(node->id) != 0 && cluster_node_votes(c, node->id));
    }
    for (unsigned i = 1; i <= MACHINES; i++)
        if (w->at[i].host != NULL &&
            metadata_core_count(m, cluster_self(cluster_of(w, i, 0))) != w->at[i].config.cores)
            return false;
    return members == metadata_node_count(m);
}

static inline bool is_settled(struct world *w)
{
    for (struct machine *m = w->at + 1; m <= w->at + MACHINES; m++) {
        for (unsigned core = 0; m->host != NULL && core < CORES; core++)
            if ((m->cores[core] != NULL) != (core < m->config.cores) ||
                (m->cores[core] != NULL && !is_settled_at(w, m->cores[core]->cluster)))
                return false;
        if (m->status == PENDING)
            return false;
    }
    return true;
}

static inline void found(struct world *w, unsigned count, uint32_t cores)
{
    for (unsigned i = 1; i <= count; i++) {
        struct node_config *c = &w->at[i].config;
        c->node_id = i;
        for (c->peer_count = 0; count > 1 && c->peer_count < count; c->peer_count++) {
            c->peers[c->peer_count] = (struct config_peer){.id = c->peer_count + 1, .port = PEER_PORT};
            sprintf(c->peers[c->peer_count].host, "n%u", c->peer_count + 1);
        }
        start(&w->at[i], cores);
    }
    RUN_UNTIL(w, is_settled(w));
}

static inline void join(struct world *w, unsigned i, uint32_t cores)
{
    struct node_config *c = &w->at[i].config;
    c->join[0] = (struct address){"n1", PEER_PORT};
    c->join_count = 1;
    start(&w->at[i], cores);
    RUN_UNTIL(w, is_settled(w));
}

static inline void on_done(struct cluster_op *op)
{
    op->data = op;
}

#define EXPECT_OP(w, expected, function, ...)                                                                \
    do {                                                                                                     \
        struct cluster_op op_ = {0};                                                                         \
        function(cluster_of(w, 1, 0), &op_, __VA_ARGS__, on_done);                                           \
        RUN_UNTIL(w, op_.data != NULL);                                                                      \
        assert_int_equal(op_.status, expected);                                                              \
    } while (0)

static inline void create_orders(struct world *w, uint32_t replicas)
{
    EXPECT_OP(w, 0, cluster_create_topic, "orders", 9, replicas, NULL, 0);
    RUN_UNTIL(w, is_settled(w));
}

/* Returns the number of the topic's partitions that the nodes `id`, or without a core all of a host, lead. */
static inline unsigned count_led(struct cluster *c, uint32_t id)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(c), "orders");
    unsigned count = 0;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        uint32_t leader = cluster_leader(c, topic->partitions[i].raft_group_id, NULL);
        count += leader == id || host_of_node(leader) == id;
    }
    return count;
}

static inline int set_up(void **state)
{
    struct world *w = *state = calloc(1, sizeof *w);
    w->sim = sim_create(getenv("SEED") != NULL ? strtoull(getenv("SEED"), NULL, 10) : 1);
    for (unsigned i = 1; i <= MACHINES; i++) {
        struct node_config *c = &w->at[i].config;
        config_defaults(c, &built_protocols);
        c->leader_return_delay_ms = 0;
        c->http_off = c->security.insecure = true;
        c->log_level = getenv("LOCAL_NODES_LOG") != NULL ? LOG_INFO : LOG_ERROR;
        c->memory_bytes = UINT64_C(4) << 30;
        c->offsets_partitions = 1;
        c->disk_reserve_bytes = 256 * 1024;
        c->peer_port = PEER_PORT;
        strcpy(c->data_dir, "/data");
        sprintf(c->listen_host, "n%u", i);
        w->at[i].sim = sim_host_create(w->sim, c->listen_host);
    }
    return 0;
}

static inline int tear_down(void **state)
{
    struct world *w = *state;
    for (unsigned i = 1; i <= MACHINES; i++)
        if (w->at[i].host != NULL)
            crash(&w->at[i]);
    sim_destroy(w->sim);
    free(w);
    return 0;
}

#endif
