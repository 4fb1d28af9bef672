/* Tests of connecting, the handshake, failure detection and the events that observers receive. */
#include "tests/unit/rpc/helper_nodes.h"

TEST_FIXTURE(nodes_set_up, nodes_tear_down);

TEST(test_link_is_up_in_both_directions_after_start)
{
    struct nodes *s = *state;
    for (uint32_t from = 1; from <= NODES; from++) {
        for (uint32_t to = 1; to <= NODES; to++) {
            assert_int_equal(rpc_peer_is_up(s->node[from].rpc, to), from != to);
            assert_int_equal(s->node[from].ups[to], from != to);
        }
    }
    assert_false(rpc_peer_is_up(s->node[1].rpc, 9));
}

TEST(test_killed_peer_is_reported_dead_immediately)
{
    struct nodes *s = *state;
    sim_host_kill(s->node[2].host);
    run_ms(s, 5);
    assert_false(rpc_peer_is_up(s->node[1].rpc, 2));
    assert_int_equal(s->node[1].downs[2], 1);
    assert_int_equal(s->node[1].deaths[2], 1);
    run_ms(s, 5000);
    assert_int_equal(s->node[1].deaths[2], 1);
}

TEST(test_session_has_ended_only_if_it_is_dead_or_replaced)
{
    struct nodes *s = *state;
    const struct rpc *rpc = s->node[1].rpc;
    uint64_t first = rpc_session(s->node[2].rpc);
    assert_false(rpc_session_has_ended(rpc, 1, rpc_session(rpc)));
    assert_true(rpc_session_has_ended(rpc, 1, rpc_session(rpc) + 1));
    assert_false(rpc_session_has_ended(rpc, 2, first));
    node_restart(s, &s->node[2]);
    run_ms(s, 1000);
    uint64_t second = rpc_session(s->node[2].rpc);
    assert_true(rpc_session_has_ended(rpc, 2, first));
    assert_false(rpc_session_has_ended(rpc, 2, second));
    sim_host_kill(s->node[2].host);
    run_ms(s, 5);
    assert_true(rpc_session_has_ended(rpc, 2, second));
    assert_false(rpc_session_has_ended(rpc, 2, second + 1));
}

TEST(test_session_has_not_ended_if_link_to_its_predecessor_is_still_up)
{
    struct nodes *s = *state;
    uint64_t first = rpc_session(s->node[2].rpc);
    sim_host_isolate(s->node[2].host);
    node_restart(s, &s->node[2]);
    run_ms(s, 100);
    assert_true(rpc_peer_is_up(s->node[1].rpc, 2));
    assert_int_equal(rpc_peer_session(s->node[1].rpc, 2), first);
    assert_false(rpc_session_has_ended(s->node[1].rpc, 2, rpc_session(s->node[2].rpc)));
    sim_host_rejoin(s->node[2].host);
    run_ms(s, 10000);
    assert_true(rpc_session_has_ended(s->node[1].rpc, 2, first));
}

TEST(test_frozen_peer_times_out_but_is_not_reported_dead)
{
    struct nodes *s = *state;
    sim_host_freeze(s->node[2].host);
    run_ms(s, 2000);
    assert_true(rpc_peer_is_up(s->node[1].rpc, 2));
    run_ms(s, 2000);
    assert_false(rpc_peer_is_up(s->node[1].rpc, 2));
    assert_int_equal(s->node[1].deaths[2], 0);
}

TEST(test_reconnect_is_reported_as_restart_only_if_peer_process_is_new)
{
    struct nodes *s = *state;
    unsigned restarts = s->node[1].restarts[2];
    sim_link_reset(s->node[1].host, s->node[2].host);
    run_ms(s, 1000);
    assert_int_equal(s->node[1].ups[2], 2);
    assert_int_equal(s->node[1].restarts[2], restarts);
    node_restart(s, &s->node[2]);
    run_ms(s, 1000);
    assert_int_equal(s->node[1].restarts[2], restarts + 1);
}

static bool node_1_reaches_2(void *data)
{
    return rpc_peer_is_up(((struct nodes *)data)->node[1].rpc, 2);
}

/* Each attempt costs both nodes a handshake and log lines, so the reconnect rate must be limited. */
TEST(test_reconnects_back_off_if_link_breaks_after_each_handshake)
{
    struct nodes *s = *state;
    uint64_t end_ns = sim_now_ns(s->sim) + UINT64_C(10000000000);
    /* Keep node 2 from connecting to node 1. Otherwise node 1 would reconnect immediately whenever that
     * inbound connection breaks. */
    rpc_set_peer(s->node[2].rpc, 1, "spare", PORT, 0);
    while (sim_now_ns(s->sim) < end_ns) {
        assert_true(sim_run_until(s->sim, UINT64_C(1000000000), node_1_reaches_2, s));
        sim_link_reset(s->node[1].host, s->node[2].host);
        run_ms(s, 1);
    }
    assert_in_range(s->node[1].ups[2], 20, 150);
}

TEST(test_unreachable_peer_is_logged_at_limited_rate)
{
    struct nodes *s = *state;
    s->node[1].rpc->options.direct_only = true;
    rpc_set_peer(s->node[1].rpc, 2, "n2", PORT + 1, 0);
    run_ms(s, 3000);
    assert_int_equal(count_log_lines(s, "peer is unreachable"), 0);
    run_ms(s, 57000);
    assert_int_equal(count_log_lines(s, "peer is unreachable"), 2);
    assert_int_equal(count_log_lines(s, error_text(ERR_CONNECTION_REFUSED)), 2);
    rpc_set_peer(s->node[1].rpc, 2, "n2", PORT, 0);
    run_ms(s, 60000);
    assert_int_equal(count_log_lines(s, "peer is unreachable"), 2);
}

TEST(test_handshake_from_other_cluster_is_rejected)
{
    struct nodes *s = *state;
    node_close(s, &s->node[1]);
    node_start(s, &s->node[1], 1, "other");
    run_ms(s, 2000);
    assert_int_equal(s->node[1].ups[2], 0);
    assert_false(rpc_peer_is_up(s->node[2].rpc, 1));
    assert_true(count_log_lines(s, "node 1 belongs to cluster other") > 0);
}

/* An operator has copied node 1's settings, including its id, to another host. */
TEST(test_process_at_configured_address_wins_if_node_id_is_duplicated)
{
    struct nodes *s = *state;
    struct test_node *copy = &s->node[0];
    node_close(s, &s->node[1]);
    node_start(s, copy, 1, "test");
    run_ms(s, 100);
    assert_true(rpc_peer_is_up(copy->rpc, 2));
    node_start(s, &s->node[1], 1, "test");
    run_ms(s, 2000);
    assert_true(rpc_peer_is_up(s->node[1].rpc, 2) && rpc_peer_is_up(s->node[2].rpc, 1));
    assert_false(rpc_peer_is_up(copy->rpc, 2));
    unsigned copy_ups = copy->ups[2], downs = s->node[1].downs[2];
    run_ms(s, 10000);
    assert_int_equal(copy->ups[2], copy_ups);
    assert_int_equal(s->node[1].downs[2], downs);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    (void)data;
    (void)stream;
    assert_int_equal(status, 0);
}

TEST(test_connections_without_handshake_are_limited_and_time_out)
{
    struct nodes *s = *state;
    struct rpc *rpc = s->node[1].rpc;
    struct env_stream *stream;
    rpc->options.handshakes_max = 4;
    for (unsigned i = 0; i < 10; i++)
        env_connect(sim_host_env(s->node[0].host), "n1", PORT, UINT64_C(1000000000), &stream, on_connected,
                    NULL);
    run_ms(s, 100);
    assert_int_equal(rpc->handshakes, 4);
    run_ms(s, 5000);
    assert_int_equal(rpc->handshakes, 0);
    assert_int_equal(s->node[2].downs[1], 0);
}

static struct rpc_node_status full_disk(void *data)
{
    (void)data;
    return (struct rpc_node_status){.disk_is_full = true};
}

TEST(test_ping_carries_status)
{
    struct nodes *s = *state;
    rpc_set_status_source(s->node[2].rpc, full_disk, NULL);
    run_ms(s, 600);
    assert_true(rpc_peer_status(s->node[1].rpc, 2).disk_is_full);
    assert_false(rpc_peer_status(s->node[1].rpc, 3).disk_is_full);
}

TEST(test_peer_is_disconnected_and_rejected_if_it_lacks_feature_level)
{
    struct nodes *s = *state;
    rpc_set_feature_levels(s->node[2].rpc, (struct feature_range){1, 1});
    rpc_set_feature_levels(s->node[3].rpc, (struct feature_range){1, 2});
    sim_link_reset(s->node[1].host, s->node[2].host);
    sim_link_reset(s->node[1].host, s->node[3].host);
    run_ms(s, 1000);
    assert_int_equal(rpc_peer_max_feature_level(s->node[1].rpc, 2), 1);
    assert_int_equal(rpc_peer_max_feature_level(s->node[1].rpc, 3), 2);

    rpc_set_feature_levels(s->node[1].rpc, (struct feature_range){2, 2});
    run_ms(s, 3000);
    assert_false(rpc_peer_is_up(s->node[1].rpc, 2));
    assert_false(rpc_peer_is_up(s->node[2].rpc, 1));
    assert_true(rpc_peer_is_up(s->node[1].rpc, 3));
    assert_int_not_equal(count_log_lines(s, "needs feature level 2, but node 2 supports only level 1"), 0);
    assert_int_equal(rpc_peer_max_feature_level(s->node[1].rpc, 2), 1);

    sim_host_kill(s->node[2].host);
    run_ms(s, 1000);
    assert_int_equal(rpc_peer_max_feature_level(s->node[1].rpc, 2), 0);
}
