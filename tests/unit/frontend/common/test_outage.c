/* Tests that a node which cannot serve queues sends their clients to the other nodes. The clients are on node
 * 1, and the clock is simulated. */
#include "node/app/node_internal.h"
#include "node/cluster/routing/routing_lease.h"
#include "node/frontend/native/dispatch.h"
#include "proto/util/units.h"
#include "tests/built_protocols.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/amqp_node.h"
#include "tests/unit/support/protocols/nats_client.h"

#include "tests/runner/c_test.h"

enum { SHORT_MS = 6000, LONG_MS = 16000, HUNG_MS = 90000 };

static struct amqp_node node;
static struct local_nodes *const cluster = &node.cluster;
static struct amqp_client *const consumer = &node.client, *const publisher = &node.other;
#if HAS_NATS
static struct nats_client nats;
#endif
static struct client admin, receiver, sender;

static void post(struct client *c, uint16_t type, const char *fields, const struct bytes *payload)
{
    static const struct text_variable none[1];
    struct arena arena;
    arena_init(&arena, 1024 * 1024);
    client_send(c, type, native_message_from_text(&arena, dispatch_request_descriptor(type), fields, none),
                payload->data, payload->size);
    arena_close(&arena);
}

static void start(unsigned count)
{
    struct bytes batch = {0};
    amqp_node_open(&node, count, local_nodes_enable_protocols);
    amqp_client_declare(consumer, "idle", "");
    amqp_client_consume(consumer, "idle", "tag");
#if HAS_NATS
    nats_client_open(&nats, cluster, 0, NULL);
#endif
    local_nodes_connect(cluster, 0, &admin);
    local_nodes_connect(cluster, 0, &receiver);
    local_nodes_connect(cluster, 0, &sender);
    make_batch(&batch, "m", 1, 0);
    post(&sender, FRAME_QUEUE_SEND, "vhost=/ routes.routing_key=q routes.count=1", &batch);
    bytes_close(&batch);
    run_loop_for(cluster->env, 1000);
}

static int tear_down(void **)
{
#if HAS_NATS
    nats_client_close(&nats);
#endif
    client_close(&admin);
    client_close(&receiver);
    client_close(&sender);
    amqp_node_close(&node);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

static void expect_connected_after(uint64_t ms)
{
    run_loop_for(cluster->env, ms);
    assert_false(consumer->wire.ended || publisher->wire.ended);
#if HAS_NATS
    assert_false(nats.wire.ended);
#endif
    assert_false(sender.wire.ended);
}

static void expect_forced(struct amqp_client *c, const char *cause)
{
    assert_true(c->wire.ended);
    assert_int_equal(amqp_client_result(c), 320);
    assert_non_null(strstr(c->error, cause));
}

static void expect_dismissed(const char *cause, uint64_t within_ms)
{
    run_loop_for(cluster->env, within_ms);
    expect_forced(consumer, cause);
    expect_forced(publisher, cause);
    assert_true(sender.wire.ended);
#if HAS_NATS
    assert_true(nats.wire.ended);
    assert_string_equal(nats_client_receive(&nats), ""); /* After -ERR, a client would not reconnect. */
#endif

    assert_false(receiver.wire.ended);
    post(&receiver, FRAME_QUEUE_RECEIVE, "vhost=/ queue=idle receiver=1 prefetch=1", &(struct bytes){0});
    run_loop_for(cluster->env, 1000);
    assert_true(receiver.wire.ended);

    amqp_client_close(publisher);
    amqp_client_connect(publisher, cluster->env, amqp_node_port(&node), NULL);
    run_loop_for(cluster->env, 100);
    assert_true(publisher->wire.ended);

    assert_false(admin.wire.ended);
    client_close(&admin);
    local_nodes_connect(cluster, 0, &admin);
}

static void expect_recovery(void)
{
    run_loop_for(cluster->env, LONG_MS);
    amqp_node_reconnect(&node, consumer, NULL);
    amqp_client_consume(consumer, "idle", "tag");
#if HAS_NATS
    nats_client_close(&nats);
    nats_client_open(&nats, cluster, 0, NULL);
#endif
}

TEST(test_isolated_node_dismisses_clients_until_it_rejoins)
{
    start(3);
    sim_host_isolate(cluster->hosts[0]);
    expect_connected_after(SHORT_MS);
    amqp_client_publish(publisher, "", "q", "waits");
#if HAS_NATS
    nats_client_publish(&nats, "$JS.API.STREAM.LIST", "inbox", NULL, "");
#endif
    expect_dismissed("cut off", 3500);
    sim_heal_all(cluster->sim);
    expect_recovery();
}

TEST(test_deposed_controller_with_hung_disk_keeps_its_clients)
{
    start(3);
    /* A follower applies the metadata from memory, but a controller cannot replace a write that hangs. */
    for (uint32_t id; (id = cluster_controller(cluster->nodes[0]->cluster)) != 1;) {
        local_nodes_stop_node(cluster, id - 1, true);
        local_nodes_start_node(cluster, id - 1);
        run_loop_for(cluster->env, 3000);
    }
    sim_disk_latency(cluster->hosts[0], HUNG_MS * NS_PER_MS, HUNG_MS * NS_PER_MS);
    for (int i = 0; i < 20; i++) {
        expect_connected_after(1000);
        uint64_t began_ms = env_now_ms(cluster->env);
        assert_int_equal(
            client_run(&admin, NULL, i % 2 == 0 ? "putQueue" : "deleteQueue", "{'queue': 'new'}"), 0);
        assert_in_range(env_now_ms(cluster->env) - began_ms, 0, SHORT_MS);
    }
    assert_true(cluster_may_route(cluster->nodes[0]->cluster));
    sim_disk_latency(cluster->hosts[0], NS_PER_MS, NS_PER_MS);
    run_loop_for(cluster->env, HUNG_MS);
}

/* The node learns of new voters only from its own log, and gets no routing lease without them. */
TEST(test_node_with_stalled_disk_dismisses_clients_until_it_recovers)
{
    start(5);
    sim_disk_latency(cluster->hosts[0], HUNG_MS * NS_PER_MS, HUNG_MS * NS_PER_MS);
    expect_connected_after(SHORT_MS);
    assert_int_equal(client_run(&admin, NULL, "decommissionNode", "{'node': 5}"), 0);
    for (int i = 0; i < 60 && !consumer->wire.ended; i++)
        run_loop_for(cluster->env, 1000);
    expect_dismissed("disk is stalled", 0);
    assert_int_equal(client_run(&admin, NULL, "putQueue", "{'queue': 'new'}"), 0);
    sim_disk_latency(cluster->hosts[0], NS_PER_MS, NS_PER_MS);
    run_loop_for(cluster->env, HUNG_MS);
    expect_recovery();
}

TEST(test_clients_stay_if_the_other_nodes_have_exited)
{
    start(3);
    local_nodes_stop_node(cluster, 1, false);
    local_nodes_stop_node(cluster, 2, false);
    expect_connected_after(2 * LONG_MS);
}

TEST(test_clients_stay_if_the_other_node_is_no_majority)
{
    start(2);
    sim_host_isolate(cluster->hosts[0]);
    expect_connected_after(2 * LONG_MS);
    sim_heal_all(cluster->sim);
}
