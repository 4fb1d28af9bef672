/* Tests of the liveness probes that node 1 runs. */
#include "tests/unit/rpc/helper_nodes.h"

struct probe {
    struct rpc_probe probe;
    struct rpc *rpc;
    unsigned completions;
    bool saw_2_up;
};

static void on_probed(struct rpc_probe *probe)
{
    struct probe *p = container_of(probe, struct probe, probe);
    p->completions++;
    p->saw_2_up = rpc_peer_is_up(p->rpc, 2);
}

static void start(struct nodes *s, struct probe *p)
{
    *p = (struct probe){.rpc = s->node[1].rpc};
    rpc_probe_start(p->rpc, &p->probe, on_probed);
    assert_int_equal(p->completions, 0);
}

TEST_FIXTURE(nodes_set_up, nodes_tear_down);

TEST(test_probe_of_running_peers_completes_after_round_trip)
{
    struct probe p;
    start(*state, &p);
    run_ms(*state, 2);
    assert_int_equal(p.completions, 1);
    assert_true(p.saw_2_up);
}

TEST(test_probe_finds_link_down_after_peer_is_killed)
{
    struct nodes *s = *state;
    struct probe p;
    sim_host_kill(s->node[2].host);
    assert_true(rpc_peer_is_up(s->node[1].rpc, 2));
    start(s, &p);
    run_ms(s, 2);
    assert_int_equal(p.completions, 1);
    assert_false(p.saw_2_up);
}

/* Node 3 is frozen, so each round of probes lasts until its 50 ms timeout. */
TEST(test_probe_waits_for_next_round_if_one_is_in_progress)
{
    struct nodes *s = *state;
    struct probe first, second;
    sim_host_freeze(s->node[3].host);
    start(s, &first);
    run_ms(s, 40);
    assert_int_equal(first.completions, 0);
    start(s, &second);
    run_ms(s, 20);
    assert_int_equal(first.completions, 1);
    assert_int_equal(second.completions, 0);
    run_ms(s, 50);
    assert_int_equal(second.completions, 1);
}

TEST(test_rpc_can_close_after_running_probe_is_canceled)
{
    struct nodes *s = *state;
    struct probe p;
    sim_host_freeze(s->node[3].host);
    start(s, &p);
    run_ms(s, 10);
    rpc_probe_stop(&p.probe);
    node_close(s, &s->node[1]);
    assert_int_equal(p.completions, 0);
}

static void probe_again(struct rpc_probe *probe)
{
    struct probe *p = container_of(probe, struct probe, probe);
    p->completions++;
    rpc_probe_start(p->rpc, probe, probe_again);
}

TEST(test_probes_are_rate_limited_in_a_large_cluster)
{
    enum { PEERS = 40, PINGS_PER_S = 4000 };
    struct nodes *s = *state;
    struct probe p = {.rpc = s->node[1].rpc};
    rpc_remove_observer(&s->node[1].observer); /* It counts the events of three nodes only. */
    for (uint32_t id = NODES + 1; id <= PEERS + 1; id++) {
        struct rpc *rpc = rpc_create(&(struct rpc_options){
            .env = sim_host_env(s->node[0].host), .logger = s->logger, .cluster_id = "test", .node_id = id});
        assert_int_equal(rpc_listen(rpc, "spare", (uint16_t)(PORT + id)), 0);
        rpc_set_peer(rpc, 1, "n1", PORT, 0);
        rpc_set_peer(p.rpc, id, "spare", (uint16_t)(PORT + id), 0);
    }
    run_ms(s, 1000);
    rpc_probe_start(p.rpc, &p.probe, probe_again);
    run_ms(s, 1000);
    assert_in_range(p.completions, PINGS_PER_S / PEERS * 9 / 10, PINGS_PER_S / PEERS + 1);
}
