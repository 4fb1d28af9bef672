/* Tests that every node routes by the current definitions, on three simulated nodes. The queue "q" is bound
 * to amq.fanout from the start, and the tests bind "late". */
#include "node/cluster/routing/routing_lease.h"
#include "node/env/env_ops.h"
#include "node/service/metadata_view.h"
#include "proto/util/units.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 12, LEASE_MS = 1500 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static unsigned controller, other, sender; /* `sender` has the publisher. */
static uint64_t late;

static void publish(void)
{
    test_publish_one(p, (struct publication){.exchange = "amq.fanout", .routing_key = ""});
}

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    *state = &f;
    f.queue_id = visitor_declare(&f.at[0], "q", "");
    late = visitor_declare(&f.at[0], "late", "");
    visitor_bind(&f.at[0], "amq.fanout", "q", "");
    router_fixture_run(&f, 2 * LEASE_MS);
    controller = view_controller(f.at[0].session.service) - 1;
    other = (controller + 1) % LOCAL_NODES_MAX;
    sender = (controller + 2) % LOCAL_NODES_MAX;
    test_publisher_open(p, &f.at[sender], (struct publisher_options){0});
    publish();
    test_publisher_confirm(p);
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static uint64_t now_ms(void)
{
    return env_now_ms(local_nodes_env(cluster, other));
}

/* Returns the time that the binding took. */
static uint64_t bind_late(const char *routing_key)
{
    uint64_t start_ms = now_ms();
    visitor_bind(&f.at[other], "amq.fanout", "late", routing_key);
    return now_ms() - start_ms;
}

static uint64_t late_messages(void)
{
    test_publisher_confirm(p);
    return visitor_describe(&f.at[other], late).ready;
}

static uint64_t publish_after_freeze(void)
{
    sim_host_freeze(cluster->hosts[sender]);
    bind_late("");
    sim_host_thaw(cluster->hosts[sender]);
    publish();
    return late_messages();
}

TEST(test_node_that_was_frozen_routes_by_the_new_binding)
{
    assert_int_equal(publish_after_freeze(), 1);
}

TEST(test_node_without_the_check_misses_the_new_binding)
{
    local_nodes_env(cluster, sender)->sabotage = SABOTAGE_ROUTING_UNLEASED;
    assert_int_equal(publish_after_freeze(), 0);
}

TEST(test_node_with_a_slow_disk_holds_its_messages_and_delays_one_change)
{
    sim_disk_latency(cluster->hosts[sender], 3 * NS_PER_S, 3 * NS_PER_S);
    assert_true(bind_late("a") < 1000);
    assert_true(bind_late("b") < 200);
    publish();
    sim_disk_latency(cluster->hosts[sender], 0, NS_PER_MS);
    assert_int_equal(late_messages(), 1);
}

TEST(test_node_without_a_link_to_the_controller_routes_until_a_change)
{
    local_nodes_disable_relays(cluster);
    sim_link_cut(cluster->hosts[controller], cluster->hosts[sender]);
    sim_link_cut(cluster->hosts[sender], cluster->hosts[controller]);
    router_fixture_run(&f, 4 * LEASE_MS);
    assert_true(cluster_may_route(f.at[sender].session.service->cluster));
    visitor_bind(&f.at[controller], "amq.fanout", "late", "");
    publish();
    router_fixture_run(&f, SETTLE_MS);
    sim_heal_all(cluster->sim);
    assert_int_equal(late_messages(), 1);
}

TEST(test_lease_outlasts_the_loss_of_the_controller)
{
    sim_host_freeze(cluster->hosts[controller]);
    for (unsigned ms = 0; ms < 4 * LEASE_MS; ms++) {
        assert_true(cluster_may_route(f.at[sender].session.service->cluster));
        router_fixture_run(&f, 1);
    }
    sim_host_thaw(cluster->hosts[controller]);
}

TEST(test_lease_ends_in_time_on_a_slow_clock)
{
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        sim_host_drift(cluster->hosts[i], i == sender ? -100000 : 100000);
    for (unsigned round = 0; round < 10; round++) { /* Each begins at another time after a renewal. */
        router_fixture_run(&f, 2 * LEASE_MS + 50 * round);
        assert_true(cluster_may_route(f.at[sender].session.service->cluster));
        sim_link_cut(cluster->hosts[controller], cluster->hosts[sender]);
        sim_link_cut(cluster->hosts[other], cluster->hosts[sender]);
        bind_late((char[]){(char)('a' + round), '\0'});
        assert_false(cluster_may_route(f.at[sender].session.service->cluster));
        sim_heal_all(cluster->sim);
    }
}

TEST(test_isolated_node_delays_changes_only_until_its_lease_ends)
{
    assert_true(bind_late("a") < 200);
    sim_host_isolate(cluster->hosts[sender]);
    assert_in_range(bind_late("b"), LEASE_MS, 2 * LEASE_MS);
    assert_false(cluster_may_route(f.at[sender].session.service->cluster));
    router_fixture_run(&f, 2 * LEASE_MS);
    assert_true(bind_late("c") < 200);
    sim_heal_all(cluster->sim);
}

static void on_bound(struct definition_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

/* The second client finds the binding in its node's metadata while the first still waits. */
TEST(test_repeated_binding_waits_like_the_first)
{
    struct call_outcome outcome = {0};
    struct definition_req req = {.data = &outcome};
    const struct binding_meta binding = {.source = "amq.fanout", .destination = "late", .routing_key = ""};
    sim_host_isolate(cluster->hosts[sender]);
    binding_add(&f.at[controller].session, &req, VHOST_DEFAULT, &binding, on_bound);
    router_fixture_run(&f, 100);
    bind_late("");
    publish();
    sim_heal_all(cluster->sim);
    assert_int_equal(await_call(cluster, &outcome), 0);
    assert_int_equal(late_messages(), 1);
}

/* The only voter that was told of the binding and that the sender can reach has forgotten it. */
TEST(test_restarted_voter_grants_no_lease_on_old_definitions)
{
    sim_host_isolate(cluster->hosts[sender]);
    bind_late("");
    local_nodes_stop_node(cluster, other, false);
    sim_link_heal(cluster->hosts[other], cluster->hosts[sender]);
    sim_link_heal(cluster->hosts[sender], cluster->hosts[other]);
    local_nodes_start_node(cluster, other);
    local_nodes_disable_relays(cluster);
    publish();
    router_fixture_run(&f, 4 * LEASE_MS);
    sim_heal_all(cluster->sim);
    visitor_init(&f.at[other], cluster, other, NULL);
    assert_int_equal(late_messages(), 1);
}
