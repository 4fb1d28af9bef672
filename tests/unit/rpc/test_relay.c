/* Tests of links that lead through a third node. test_security.c has those with TLS. */
#include "node/env/env_ops.h"
#include "proto/util/units.h"
#include "tests/unit/rpc/helper_nodes.h"
#include <string.h>

enum { SWITCH_MS = 1100, RETURN_MS = 6000 };

/* The numbered messages from node 1 to node 2. */
static struct {
    uint64_t sent, last, received;
    uint64_t last_ns, longest_pause_ns;
} flow;

static void on_message(void *data, uint32_t from, const struct frame *frame)
{
    uint64_t now_ns = sim_now_ns(((struct nodes *)data)->sim);
    assert_int_equal(from, 1);
    assert_true(frame->head.correlation > flow.last);
    for (size_t i = 0; i < frame->payload.size; i += 997)
        assert_int_equal(frame->payload.data[i], frame->head.correlation & 0xff);
    flow.last = frame->head.correlation;
    flow.received++;
    if (now_ns - flow.last_ns > flow.longest_pause_ns)
        flow.longest_pause_ns = now_ns - flow.last_ns;
    flow.last_ns = now_ns;
}

static void start_flow(struct nodes *s)
{
    flow.last = flow.received = flow.sent;
    flow.last_ns = sim_now_ns(s->sim);
    flow.longest_pause_ns = 0;
}

static int set_up(void **state)
{
    nodes_set_up(state);
    struct nodes *s = *state;
    rpc_set_message_handler(s->node[2].rpc, FRAME_PEER_RAFT, on_message, s);
    start_flow(s);
    return 0;
}

TEST_FIXTURE(set_up, nodes_tear_down);

static void send_message(struct nodes *s, size_t size)
{
    const struct slice payload = filled_slice(size, (int)(++flow.sent & 0xff));
    (void)rpc_send(s->node[1].rpc, 2,
                   &(struct rpc_message){.type = FRAME_PEER_RAFT,
                                         .correlation = flow.sent,
                                         .body = {.payload = &payload, .payload_count = 1}});
}

static void send_for(struct nodes *s, uint64_t ms)
{
    for (uint64_t i = 0; i < 5 * ms; i++) {
        send_message(s, 10);
        sim_run_for(s->sim, NS_PER_MS / 5);
    }
}

static void cut(struct sim_host *a, struct sim_host *b)
{
    sim_link_cut(a, b);
    sim_link_cut(b, a);
}

static void assert_route(struct nodes *s, uint32_t relay)
{
    for (uint32_t id = 1; id <= 2; id++) {
        assert_true(rpc_peer_is_up(s->node[id].rpc, 3 - id));
        assert_int_equal(rpc_peer_relay(s->node[id].rpc, 3 - id), relay);
    }
}

static void relay_through_3(struct nodes *s)
{
    cut(s->node[1].host, s->node[2].host);
    run_ms(s, SWITCH_MS);
    assert_route(s, 3);
}

/* Adds the nodes from 4 to `last`, and stores their hosts by id. They are peers of nodes 1 and 2 only. */
static void add_nodes(struct nodes *s, uint32_t last, struct sim_host **hosts)
{
    hosts[3] = s->node[3].host;
    rpc_remove_observer(&s->node[1].observer); /* It counts the events of three nodes only. */
    rpc_remove_observer(&s->node[2].observer);
    for (uint32_t id = 4; id <= last; id++) {
        char name[16];
        snprintf(name, sizeof name, "n%u", id);
        hosts[id] = sim_host_create(s->sim, name);
        struct rpc *rpc = rpc_create(&(struct rpc_options){
            .env = sim_host_env(hosts[id]), .logger = s->logger, .cluster_id = "test", .node_id = id});
        assert_int_equal(rpc_listen(rpc, name, PORT), 0);
        for (uint32_t peer = 1; peer <= 2; peer++) {
            rpc_set_peer(rpc, peer, sim_host_name(s->node[peer].host), PORT, 0);
            rpc_set_peer(s->node[peer].rpc, id, name, PORT, 0);
        }
    }
    run_ms(s, 100);
}

/* ---- leaving the direct path ---- */

TEST(test_link_cut_in_any_direction_is_relayed_and_returns_without_loss)
{
    struct nodes *s = *state;
    for (unsigned directions = 1; directions <= 3; directions++) {
        start_flow(s);
        if (directions & 1)
            sim_link_cut(s->node[1].host, s->node[2].host);
        if (directions & 2)
            sim_link_cut(s->node[2].host, s->node[1].host);
        send_for(s, 2000);
        assert_route(s, 3);
        assert_in_range(flow.longest_pause_ns, 0, SWITCH_MS * NS_PER_MS);
        assert_int_equal(count_log_lines(s, "another node relays it"), 2 * directions);

        run_ms(s, 10);
        start_flow(s);
        sim_heal_all(s->sim);
        send_for(s, RETURN_MS);
        assert_route(s, 0);
        assert_in_range(flow.longest_pause_ns, 0, 5 * NS_PER_MS);
        run_ms(s, 70000);
        assert_int_equal(flow.received, flow.sent);
        assert_int_equal(s->node[1].downs[2], directions);
        assert_true(list_empty(&s->node[1].rpc->tunnels) && list_empty(&s->node[2].rpc->tunnels));
    }
    assert_int_equal(s->node[1].deaths[2] + s->node[1].downs[3], 0);
}

TEST(test_sabotaged_link_stays_down)
{
    struct nodes *s = *state;
    sim_host_env(s->node[1].host)->sabotage = SABOTAGE_LINK_NOT_BYPASSED;
    cut(s->node[1].host, s->node[2].host);
    run_ms(s, 10000);
    assert_false(rpc_peer_is_up(s->node[1].rpc, 2));
}

TEST(test_link_that_is_cut_when_a_node_starts_is_relayed)
{
    struct nodes *s = *state;
    for (unsigned i = 0; i < 2; i++) {
        cut(s->node[1].host, s->node[2].host);
        node_restart(s, &s->node[2]);
        run_ms(s, 1700);
        assert_route(s, 3);
        assert_int_equal(rpc_peer_session(s->node[1].rpc, 2), rpc_session(s->node[2].rpc));
    }
}

TEST(test_peer_behind_rejecting_firewall_is_relayed_and_not_dead)
{
    struct nodes *s = *state;
    sim_link_reject(s->node[1].host, s->node[2].host);
    sim_link_reset(s->node[1].host, s->node[2].host);
    run_ms(s, 200);
    assert_int_equal(rpc_peer_relay(s->node[1].rpc, 2), 3);
    assert_true(rpc_peer_is_up(s->node[2].rpc, 1));
    assert_int_equal(rpc_peer_relay(s->node[2].rpc, 1), 0);
    sim_host_kill(s->node[3].host); /* The refusals still prove nothing. */
    run_ms(s, 10000);
    assert_int_equal(s->node[1].deaths[2], 0);
    assert_false(rpc_session_has_ended(s->node[1].rpc, 2, rpc_session(s->node[2].rpc)));
    assert_int_equal(s->node[1].deaths[3], 1);
}

TEST(test_killed_peer_is_reported_dead_although_the_third_node_is_frozen)
{
    struct nodes *s = *state;
    sim_host_freeze(s->node[3].host);
    sim_host_kill(s->node[2].host);
    run_ms(s, 1100);
    assert_int_equal(s->node[1].deaths[2], 1);
}

TEST(test_blocked_peer_is_not_relayed)
{
    struct nodes *s = *state;
    rpc_block_peers(s->node[2].rpc, (uint32_t[]){1}, 1);
    uint64_t received = flow.received;
    send_for(s, 5000);
    assert_int_equal(flow.received, received);
    assert_int_equal(s->node[3].rpc->counts.relayed_bytes, 0);
}

TEST(test_frozen_or_restarting_peer_causes_no_tunnel)
{
    struct nodes *s = *state;
    for (uint64_t ms = 100; ms < 8000; ms += 370) {
        sim_host_freeze(s->node[2].host);
        run_ms(s, ms);
        sim_host_thaw(s->node[2].host);
        run_ms(s, 1000);
        sim_host_kill(s->node[2].host);
        run_ms(s, ms);
        sim_host_restart(s->node[2].host);
        node_start(s, &s->node[2], 2, "test");
        run_ms(s, 1000);
    }
    assert_route(s, 0);
    assert_int_equal(s->node[3].rpc->counts.relayed_bytes, 0);
}

static bool has_candidate(void *data)
{
    return peer_find(((struct nodes *)data)->node[1].rpc, 2)->route.candidate != 0;
}

/* Node 1 stalls just after an echo has shown that node 2 is back, with a direct attempt in flight. */
TEST(test_stall_of_this_node_does_not_use_up_the_time_of_the_direct_attempt)
{
    struct nodes *s = *state;
    sim_host_isolate(s->node[2].host);
    run_ms(s, 4000);
    sim_link_heal(s->node[2].host, s->node[3].host);
    sim_link_heal(s->node[3].host, s->node[2].host);
    assert_true(sim_run_until(s->sim, 5 * NS_PER_S, has_candidate, s));
    sim_host_freeze(s->node[1].host);
    run_ms(s, 200);
    sim_host_thaw(s->node[1].host);
    run_ms(s, 1);
    assert_true(has_candidate(s));
    run_ms(s, 200);
    assert_int_equal(rpc_peer_relay(s->node[1].rpc, 2), 3);
}

/* With this latency, the socket buffers carry far less than node 1 sends, so pings wait for over a second. */
TEST(test_congested_link_is_not_relayed)
{
    struct nodes *s = *state;
    sim_network_latency(s->sim, 20 * NS_PER_MS, 20 * NS_PER_MS);
    while (peer_find(s->node[1].rpc, 2)->output.queued_bytes < (size_t)10 << 20)
        send_message(s, 100000);
    run_ms(s, 1500);
    assert_true(flow.received < flow.sent);
    run_ms(s, 3000);
    assert_int_equal(flow.received, flow.sent);
    assert_int_equal(s->node[3].rpc->counts.relayed_bytes, 0);
}

/* ---- relays that fail ---- */

TEST(test_link_finds_the_only_node_that_reaches_both_ends)
{
    struct nodes *s = *state;
    struct sim_host *hosts[9];
    add_nodes(s, 8, hosts);
    cut(s->node[1].host, s->node[2].host);
    for (uint32_t id = 3; id < 8; id++)
        cut(s->node[1 + id % 2].host, hosts[id]);
    run_ms(s, 2000);
    assert_route(s, 8);
}

TEST(test_link_changes_its_relay_if_that_dies_or_freezes)
{
    struct nodes *s = *state;
    struct sim_host *hosts[6];
    add_nodes(s, 5, hosts);
    cut(s->node[1].host, s->node[2].host);
    run_ms(s, SWITCH_MS);
    void (*const faults[])(struct sim_host *) = {sim_host_kill, sim_host_freeze};
    for (size_t i = 0; i < 2; i++) {
        uint32_t relay = rpc_peer_relay(s->node[1].rpc, 2);
        assert_int_not_equal(relay, 0);
        faults[i](hosts[relay]);
        start_flow(s);
        send_for(s, 2000);
        assert_int_not_equal(rpc_peer_relay(s->node[1].rpc, 2), relay);
        assert_true(flow.sent - flow.last < 10);
        assert_in_range(flow.longest_pause_ns, 0, SWITCH_MS * NS_PER_MS);
    }
}

TEST(test_healed_link_returns_early_if_its_relay_fails)
{
    struct nodes *s = *state;
    relay_through_3(s);
    sim_heal_all(s->sim);
    run_ms(s, 100);
    cut(s->node[1].host, s->node[3].host);
    run_ms(s, 1500);
    assert_route(s, 0);
}

TEST(test_link_that_fails_again_soon_returns_later)
{
    struct nodes *s = *state;
    for (unsigned i = 0; i < 20; i++) {
        relay_through_3(s);
        run_ms(s, 3000);
        sim_heal_all(s->sim);
        run_ms(s, RETURN_MS);
    }
    assert_in_range(s->node[1].downs[2], 2, 3);
    run_ms(s, 60000);
    assert_route(s, 0);
}

static bool is_probing(void *data)
{
    return peer_find(((struct nodes *)data)->node[1].rpc, 2)->route.probe != NULL;
}

/* Each probe loses its first packet, and succeeds with the retransmission. */
TEST(test_link_that_works_too_slowly_stays_relayed)
{
    struct nodes *s = *state;
    relay_through_3(s);
    for (unsigned i = 0; i < 10; i++) {
        assert_true(sim_run_until(s->sim, 2 * NS_PER_S, is_probing, s));
        cut(s->node[1].host, s->node[2].host);
        run_ms(s, 500);
        sim_heal_all(s->sim);
        run_ms(s, 600);
        assert_int_equal(rpc_peer_relay(s->node[1].rpc, 2), 3);
    }
    run_ms(s, RETURN_MS);
    assert_route(s, 0);
}

/* Every ping takes longer than the silence that starts the search, also that of the relay. */
TEST(test_link_between_distant_nodes_is_relayed_and_returns)
{
    struct nodes *s = *state;
    sim_network_latency(s->sim, 200 * NS_PER_MS, 220 * NS_PER_MS);
    run_ms(s, 2000);
    cut(s->node[1].host, s->node[2].host);
    run_ms(s, 10000);
    assert_route(s, 3);
    sim_heal_all(s->sim);
    run_ms(s, 15000);
    assert_route(s, 0);
    assert_int_equal(s->node[1].downs[2], 1);
}

/* ---- the tunnel ---- */

TEST(test_tunnel_limits_the_bytes_that_wait_at_the_relay)
{
    struct nodes *s = *state;
    size_t limit;
    relay_through_3(s);
    start_flow(s);
    sim_host_freeze(s->node[2].host);
    for (unsigned i = 0; i < 10; i++)
        send_message(s, 3 << 20);
    run_ms(s, 200);
    assert_in_range(rpc_queued_bytes_max(s->node[3].rpc, &limit), 1 << 20, 5 << 20);
    sim_host_thaw(s->node[2].host);
    run_ms(s, 1000);
    assert_int_equal(flow.received, flow.sent);
}

TEST(test_frame_that_the_relay_loses_breaks_the_link)
{
    struct nodes *s = *state;
    relay_through_3(s);
    rpc_block_peers(s->node[3].rpc, (uint32_t[]){1}, 1);
    send_for(s, 2);
    rpc_block_peers(s->node[3].rpc, NULL, 0);
    send_for(s, 5);
    assert_int_equal(s->node[1].downs[2], 2);
    run_ms(s, SWITCH_MS);
    assert_route(s, 3);
}

TEST(test_frame_is_forwarded_only_for_its_source_and_only_to_a_peer)
{
    struct nodes *s = *state;
    const uint32_t ends[][2] = {{2, 2}, {9, 2}, {1, 9}, {1, 1}};
    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
        Flotilla__PeerTunnel header = FLOTILLA__PEER_TUNNEL__INIT;
        const struct slice payload = filled_slice(10, 0);
        header.kind = TUNNEL_OPEN;
        header.source = ends[i][0];
        header.target = ends[i][1];
        rpc_send(s->node[1].rpc, 3,
                 &(struct rpc_message){.type = FRAME_PEER_TUNNEL,
                                       .body = {&header.base, .payload = &payload, .payload_count = 1}});
    }
    run_ms(s, 10);
    assert_int_equal(s->node[3].rpc->counts.relayed_bytes, 0);
}

TEST(test_new_tunnel_of_a_source_replaces_its_previous_one)
{
    struct nodes *s = *state;
    for (uint64_t id = 1; id <= 20; id++)
        tunnel_signal(peer_find(s->node[1].rpc, 3), TUNNEL_OPEN, 2, id);
    run_ms(s, 10);
    assert_int_equal(s->node[2].rpc->handshakes, 1);
}

TEST(test_ends_and_relay_can_close_or_be_removed)
{
    struct nodes *s = *state;
    relay_through_3(s);
    run_ms(s, 1000); /* Probes are in flight. */
    send_message(s, 10 << 20);
    rpc_remove_peer(s->node[2].rpc, 1);
    node_close(s, &s->node[1]);
    rpc_remove_peer(s->node[3].rpc, 2);
    node_close(s, &s->node[2]);
    node_close(s, &s->node[3]);
    run_ms(s, 5000);
}

/* ---- requests ---- */

static void hold_call(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    struct rpc_call **calls = data;
    (void)request;
    calls[calls[0] != NULL] = call;
}

static void store_status(struct rpc_request *req, int status, const struct rpc_received *response)
{
    (void)response;
    *(int *)req->data = status;
}

/* Only the connection that carries the responses breaks, so node 1 sees no event. */
TEST(test_request_fails_early_only_if_its_response_was_lost)
{
    struct nodes *s = *state;
    struct rpc_call *calls[2] = {0};
    int statuses[2] = {1, 1};
    struct rpc_request requests[2] = {{.data = &statuses[0]}, {.data = &statuses[1]}};
    rpc_set_request_handler(s->node[2].rpc, RPC_REQUEST_TRACE, hold_call, calls);
    for (size_t i = 0; i < 2; i++)
        rpc_request_send(s->node[1].rpc, &requests[i], 2, RPC_REQUEST_TRACE, &(struct rpc_body){0}, 30000,
                         store_status);
    run_ms(s, 10);
    sim_link_reject(s->node[2].host, s->node[1].host);
    peer_reconnect(peer_find(s->node[2].rpc, 1));
    rpc_respond(calls[1], 0, NULL);
    run_ms(s, 200);
    assert_int_equal(statuses[0], 1);
    assert_int_equal(statuses[1], ERR_CONNECTION_LOST);
    rpc_respond(calls[0], 0, NULL);
    run_ms(s, 10);
    assert_int_equal(statuses[0], 0);
}
