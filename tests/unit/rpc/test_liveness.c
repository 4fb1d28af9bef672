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

static void test_probe_of_running_peers_completes_after_round_trip(void **state)
{
    struct probe p;
    start(*state, &p);
    run_ms(*state, 2);
    assert_int_equal(p.completions, 1);
    assert_true(p.saw_2_up);
}

static void test_probe_finds_link_down_after_peer_is_killed(void **state)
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
static void test_probe_waits_for_next_round_if_one_is_in_progress(void **state)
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

static void test_rpc_can_close_after_running_probe_is_canceled(void **state)
{
    struct nodes *s = *state;
    struct probe p;
    sim_host_freeze(s->node[3].host);
    start(s, &p);
    run_ms(s, 10);
    rpc_probe_cancel(&p.probe);
    node_close(s, &s->node[1]);
    assert_int_equal(p.completions, 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, nodes_set_up, nodes_tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_probe_of_running_peers_completes_after_round_trip),
        TEST(test_probe_finds_link_down_after_peer_is_killed),
        TEST(test_probe_waits_for_next_round_if_one_is_in_progress),
        TEST(test_rpc_can_close_after_running_probe_is_canceled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
