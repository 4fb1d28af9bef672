/* Tests how the set of peers changes: addresses, guests, retired nodes and duplicate ids. */
#include "tests/unit/rpc/helper_nodes.h"

/* The events of one process. */
struct events {
    struct rpc_observer observer;
    char host[32]; /* The next three describe the last address_changed. */
    uint32_t node_id;
    uint64_t version;
    unsigned removals;
    int expulsion;
};

static void on_address_changed(void *data, uint32_t node_id, const char *host, uint16_t port,
                               uint64_t version)
{
    struct events *e = data;
    assert_int_equal(port, PORT);
    snprintf(e->host, sizeof e->host, "%s", host);
    e->node_id = node_id;
    e->version = version;
}

static void on_removed(void *data, uint32_t node_id)
{
    (void)node_id;
    ((struct events *)data)->removals++;
}

static void on_expelled(void *data, int status, const char *reason)
{
    (void)reason;
    ((struct events *)data)->expulsion = status;
}

static void observe(struct test_node *n, struct events *e)
{
    *e = (struct events){.observer = {.data = e,
                                      .address_changed = on_address_changed,
                                      .peer_removed = on_removed,
                                      .expelled = on_expelled}};
    rpc_add_observer(n->rpc, &e->observer);
}

static int set_up(void **state)
{
    nodes_set_up(state);
    struct nodes *s = *state;
    for (uint32_t id = 1; id <= NODES; id++) {
        rpc_set_generation(s->node[id].rpc, (struct generation){.directory_id = id, .count = 1});
        rpc_set_peer(s->node[id].rpc, id, sim_host_name(s->node[id].host), PORT, 0);
    }
    return 0;
}

TEST_FIXTURE(set_up, nodes_tear_down);

/* Starts a process on the spare host. It has no generation, as with an empty disk. */
static struct rpc *start_on_spare(struct nodes *s, uint32_t id, uint64_t version, struct events *e)
{
    node_start(s, &s->node[0], id, "test");
    rpc_set_peer(s->node[0].rpc, id, "spare", PORT, version);
    observe(&s->node[0], e);
    return s->node[0].rpc;
}

TEST(test_moved_node_is_reached_at_the_address_in_its_handshake)
{
    struct nodes *s = *state;
    struct events moved, other;
    observe(&s->node[2], &other);
    sim_host_kill(s->node[1].host);
    start_on_spare(s, 1, 1, &moved);
    run_ms(s, 2000);
    assert_true(rpc_peer_is_up(s->node[2].rpc, 1));
    assert_string_equal(other.host, "spare");
    assert_int_equal(other.version, 1);
    /* An older address, as lagging metadata has it, changes nothing. */
    rpc_set_peer(s->node[2].rpc, 1, "n1", PORT, 0);
    assert_true(rpc_peer_is_up(s->node[2].rpc, 1));
}

TEST(test_moved_node_raises_its_version_if_it_has_lost_the_counter)
{
    struct nodes *s = *state;
    struct events moved, other;
    rpc_set_peer(s->node[2].rpc, 1, "n1", PORT, 5);
    observe(&s->node[2], &other);
    sim_host_kill(s->node[1].host);
    start_on_spare(s, 1, 0, &moved);
    run_ms(s, 2000);
    assert_int_equal(moved.node_id, 1);
    assert_int_equal(moved.version, 6);
    assert_string_equal(other.host, "spare");
    assert_int_equal(other.version, 6);
}

/* Node 1 moves and does not know node 2, whose connections with the previous process are half-open. */
static void move_without_knowing_node_2(struct nodes *s, struct events *moved)
{
    rpc_remove_peer(start_on_spare(s, 1, 1, moved), 2);
    run_ms(s, 10000);
    assert_int_equal(rpc_peer_session(s->node[2].rpc, 1), rpc_session(s->node[0].rpc));
}

TEST(test_gossip_is_kept_while_the_link_to_the_old_address_seems_up)
{
    struct nodes *s = *state;
    struct events moved;
    sim_link_mute(s->node[1].host, s->node[2].host);
    sim_host_kill(s->node[1].host);
    move_without_knowing_node_2(s, &moved);
}

TEST(test_gossip_is_kept_despite_a_connection_from_the_previous_process)
{
    struct nodes *s = *state;
    struct events moved;
    sim_link_mute(s->node[1].host, s->node[2].host);
    sim_host_kill(s->node[1].host);
    run_ms(s, 5000);
    assert_false(rpc_peer_is_up(s->node[2].rpc, 1));
    move_without_knowing_node_2(s, &moved);
}

TEST(test_outdated_gossip_does_not_replace_the_address_in_a_handshake)
{
    struct nodes *s = *state;
    struct events moved;
    sim_host_kill(s->node[1].host);
    sim_link_cut(s->node[0].host, s->node[3].host);
    rpc_set_peer(s->node[3].rpc, 1, "elsewhere", PORT, 5);
    run_ms(s, 5000);
    start_on_spare(s, 1, 0, &moved);
    for (unsigned i = 0; i < 100; i++) {
        peer_send_addresses(peer_find(s->node[3].rpc, 2));
        run_ms(s, 100);
    }
    assert_int_equal(rpc_peer_session(s->node[2].rpc, 1), rpc_session(s->node[0].rpc));
}

TEST(test_copy_of_running_node_is_expelled_despite_higher_version)
{
    struct nodes *s = *state;
    struct events copy, original, other;
    observe(&s->node[1], &original);
    observe(&s->node[2], &other);
    start_on_spare(s, 1, 1, &copy);
    run_ms(s, 5000);
    assert_int_equal(copy.expulsion, 0);
    run_ms(s, 10000);
    assert_int_equal(copy.expulsion, ERR_NODE_MISMATCH);
    assert_int_equal(original.expulsion, 0);
    assert_int_equal(other.node_id, 0);
    assert_int_equal(s->node[2].downs[1], 0);
}

TEST(test_restarted_peer_keeps_known_address_while_a_copy_runs)
{
    struct nodes *s = *state;
    struct events copy;
    start_on_spare(s, 1, 1, &copy);
    node_restart(s, &s->node[2]);
    run_ms(s, 5000);
    assert_int_equal(rpc_peer_session(s->node[2].rpc, 1), rpc_session(s->node[1].rpc));
}

TEST(test_unknown_node_is_a_guest_until_it_stays_away)
{
    struct nodes *s = *state;
    struct events lagging;
    rpc_remove_peer(s->node[1].rpc, 3);
    observe(&s->node[1], &lagging);
    assert_false(rpc_peer_is_up(s->node[1].rpc, 3));
    run_ms(s, 100000);
    assert_true(rpc_peer_is_up(s->node[1].rpc, 3) && rpc_peer_is_up(s->node[3].rpc, 1));
    sim_host_kill(s->node[2].host);
    sim_host_kill(s->node[3].host);
    run_ms(s, 100000);
    assert_int_equal(lagging.removals, 1);
    assert_null(peer_find(s->node[1].rpc, 3));
    assert_non_null(peer_find(s->node[1].rpc, 2));
}

TEST(test_unknown_node_is_rejected_if_it_has_never_been_a_member)
{
    struct nodes *s = *state;
    struct events stranger;
    struct rpc *rpc = start_on_spare(s, 9, 0, &stranger);
    run_ms(s, 2000);
    assert_false(rpc_peer_is_up(rpc, 1));
    assert_null(peer_find(s->node[1].rpc, 9));
    assert_true(count_log_lines(s, "start with --join") > 0);
}

TEST(test_retired_node_is_disconnected_and_learns_why)
{
    struct nodes *s = *state;
    struct events retired;
    uint64_t session = rpc_session(s->node[3].rpc);
    observe(&s->node[3], &retired);
    rpc_retire_peer(s->node[1].rpc, 3);
    rpc_set_peer(s->node[1].rpc, 3, "n3", PORT, 7);
    run_ms(s, 2000);
    assert_int_equal(retired.expulsion, ERR_NODE_RETIRED);
    assert_false(rpc_peer_is_up(s->node[1].rpc, 3) || rpc_peer_is_up(s->node[3].rpc, 1));
    assert_int_equal(s->node[1].deaths[3], 1);
    assert_true(rpc_session_has_ended(s->node[1].rpc, 3, session));
    node_close(s, &s->node[1]);
}
