/* Sets up and steps the three-node cluster that the simulator's unit tests use. */
#include "tests/unit/sim/cluster_fixture.h"
#include <string.h>

#include "tests/runner/c_test.h"

void fixture_step(struct cluster_fixture *g)
{
    sim_run_for(g->sim, FIXTURE_MS);
    cluster_step(&g->cluster);
    workload_step(&g->workload);
    votes_step(&g->votes, NULL);
    if (g->with_nemesis)
        nemesis_step(&g->nemesis);
}

bool fixture_run_until(struct cluster_fixture *g, uint64_t ms, bool (*done)(struct cluster_fixture *g))
{
    for (; ms > 0; ms--) {
        if (done(g))
            return true;
        fixture_step(g);
    }
    return false;
}

static bool never(struct cluster_fixture *g)
{
    (void)g;
    return false;
}

void fixture_run(struct cluster_fixture *g, uint64_t ms)
{
    fixture_run_until(g, ms, never);
}

static bool has_topics(struct cluster_fixture *g)
{
    return workload_has_topics(&g->workload);
}

void fixture_start(struct cluster_fixture *g, uint64_t seed, enum sabotage sabotage, unsigned guards_off)
{
    const struct sim_cluster_options options = {.count = FIXTURE_NODES,
                                                .heartbeat_ms = 20,
                                                .election_timeout_ms = 100,
                                                .entry_memory_bytes = 16 * 1024,
                                                .cache_bytes = 64 * 1024,
                                                .inflight_bytes = 256 * 1024,
                                                .storage = {.wal_bytes = 1024 * 1024},
                                                .log_level = LOG_ERROR + 1,
                                                .guards_off = guards_off,
                                                .sabotage = sabotage};
    memset(g, 0, sizeof(*g));
    g->sim = sim_create(seed);
    history_init(&g->history, &g->counters);
    cluster_init(&g->cluster, g->sim, &options, &g->counters);
    votes_init(&g->votes, &g->cluster, &g->history);
    workload_init(&g->workload, g->sim, &g->history, FIXTURE_NODES, false);
    assert_true(fixture_run_until(g, 20000, has_topics));
}

void fixture_start_scenario(struct cluster_fixture *g, uint64_t faults, enum scenario_kind scenario)
{
    nemesis_init(&g->nemesis, &g->cluster, &g->workload, faults, 1, scenario);
    g->nemesis.next_ns = UINT64_MAX;
    g->with_nemesis = true;
}

static bool has_controller(struct cluster_fixture *g)
{
    return cluster_controller_node(&g->cluster) != NULL;
}

struct sim_node *fixture_controller(struct cluster_fixture *g)
{
    assert_true(fixture_run_until(g, 10000, has_controller));
    return cluster_controller_node(&g->cluster);
}

void fixture_isolate_from_nodes(struct cluster_fixture *g, struct sim_node *n)
{
    for (unsigned i = 0; i < FIXTURE_NODES; i++) {
        if (&g->cluster.nodes[i] == n)
            continue;
        sim_link_cut(n->host, g->cluster.nodes[i].host);
        sim_link_cut(g->cluster.nodes[i].host, n->host);
    }
}
