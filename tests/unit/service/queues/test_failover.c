/* Tests that the queue router hides elections and lost connections from its clients. */
#include "node/queue/engine.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 11 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0], *const second = &f.receivers[1];

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

enum { RANDOM_SEEDS = 4 };

/* Publishes for about `ms`, so that a fault finds batches, leases and settlements in flight. */
static void keep_publishing(unsigned ms)
{
    for (unsigned i = 0; i < 4 * ms; i++) {
        test_publish(p, "q", 1);
        sim_run_for(cluster->sim, 250000);
    }
}

static void expect_exactly_once(void)
{
    test_publisher_confirm(p);
    test_receiver_expect_in_order(r, p->sent);
    test_receiver_flush(r);
    struct queue_stats stats = visitor_describe(&f.at[f.follower], f.queue_id);
    assert_true(stats.acknowledged == p->sent && stats.in_flight == 0 && r->lost == 0);
}

static void start_traffic(void)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 20);
    r->acknowledges = true;
    keep_publishing(20);
}

TEST(test_leader_killed_loses_and_repeats_nothing)
{
    start_traffic();
    local_nodes_kill_node(cluster, f.leader);
    keep_publishing(100);
    expect_exactly_once();
    assert_true(local_nodes_metric(cluster, f.follower, "flotilla_queue_publish_resends_total") > 0);
}

TEST(test_leader_stopped_and_restarted_loses_and_repeats_nothing)
{
    start_traffic();
    local_nodes_stop_node(cluster, f.leader, true);
    keep_publishing(20);
    local_nodes_start_node(cluster, f.leader);
    for (unsigned i = 0; i < 100; i++) { /* The preferred replica takes the leadership back. */
        keep_publishing(2);
        router_fixture_run(&f, 200);
    }
    expect_exactly_once();
}

TEST(test_leases_outlive_the_leader)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_publish(p, "q", 5);
    test_receiver_expect(r, 5);
    test_consume(second, &f.at[f.other_follower], f.queue_id, 0);
    local_nodes_kill_node(cluster, f.leader);
    router_fixture_run(&f, 3 * HOLDER_GRACE_MS);
    test_settle(r, 5, OUTCOME_DONE);
    expect_exactly_once();
    assert_int_equal(second->count, 0);
}

TEST(test_node_death_returns_its_leases)
{
    router_fixture_declare(&f, "");
    test_consume(second, &f.at[f.other_follower], f.queue_id, 0);
    test_publish(p, "q", 5);
    test_receiver_expect(second, 5);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    local_nodes_kill_node(cluster, f.other_follower);
    second->receiver = NULL;
    test_receiver_expect(r, 5);
    assert_true(r->messages[0].ref.delivery == 2 && r->messages[0].failures == 1);
}

TEST(test_long_isolation_is_reported_as_lost_leases)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 3);
    test_publish(p, "q", 3);
    test_receiver_expect(r, 3);
    test_consume(second, &f.at[f.other_follower], f.queue_id, 0);
    sim_host_isolate(cluster->hosts[f.follower]);
    test_receiver_expect(second, 3);
    sim_heal_all(cluster->sim);
    AWAIT(r->lost == 3);
    assert_int_equal(r->lost_cause, ERR_LEASE_LOST);
    test_settle(r, 3, OUTCOME_RETRY);
    test_receiver_flush(r);
    assert_int_equal(visitor_describe(&f.at[f.follower], f.queue_id).in_flight, 3);
}

static void restart_with_seed(uint64_t seed)
{
    print_message("seed %u\n", (unsigned)seed);
    router_fixture_close(&f);
    router_fixture_open(&f, seed, false);
}

/* An excess lease would keep its message from other consumers for as long as this one is busy. */
TEST(test_resent_lease_counts_against_the_prefetch)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.other_follower], f.queue_id, 1);
    router_fixture_run(&f, 100);
    sim_host_isolate(cluster->hosts[f.other_follower]);
    p->padding = 500000; /* The delivery then arrives well after the result of the attachment. */
    test_publish(p, "q", 3);
    test_publisher_confirm(p);
    router_fixture_run(&f, 20);
    local_nodes_kill_node(cluster, f.leader);
    sim_heal_all(cluster->sim);
    test_receiver_expect(r, 1);
    router_fixture_run(&f, 1000);
    assert_int_equal(visitor_describe(&f.at[f.follower], f.queue_id).in_flight, 1);
}

/* No fault lasts as long as HOLDER_GRACE_MS, and the client's node keeps running. */
static void inject_fault(void)
{
    struct sim *sim = cluster->sim;
    struct sim_host *victim = cluster->hosts[sim_random(sim, 2) == 0 ? f.leader : f.other_follower];
    switch (sim_random(sim, 4)) {
    case 0:
        sim_link_reset(victim, cluster->hosts[f.follower]);
        return;
    case 1:
        sim_link_cut(victim, cluster->hosts[f.follower]);
        keep_publishing(3);
        sim_link_reset(victim, cluster->hosts[f.follower]);
        break;
    case 2:
        sim_host_isolate(victim);
        keep_publishing(3);
        router_fixture_run(&f, sim_random(sim, 2000));
        break;
    default:
        sim_host_freeze(victim);
        keep_publishing(3);
        router_fixture_run(&f, sim_random(sim, 2000));
        sim_host_thaw(victim);
    }
    sim_heal_all(sim);
}

TEST(test_random_faults_lose_and_repeat_nothing)
{
    for (uint64_t seed = 1; seed <= RANDOM_SEEDS; seed++) {
        restart_with_seed(seed);
        start_traffic();
        for (unsigned i = 0; i < 30; i++) {
            inject_fault();
            keep_publishing(5);
            AWAIT(r->count == p->sent);
            keep_publishing(5);
        }
        expect_exactly_once();
    }
}

/* ---- clients that come and go ---- */

static bool is_acknowledged[RECORDED_MAX];
static unsigned acknowledged;

static void open_at_random(struct test_receiver *receiver, struct prefetch_pool *pool)
{
    struct receiver_options options = {.queue_id = f.queue_id, .is_consumer = true, .lease = LEASE_FIXED};
    options.prefetch = (uint32_t)sim_random(cluster->sim, 8);
    options.pool = sim_random(cluster->sim, 2) == 0 ? pool : NULL;
    test_receiver_open(receiver, &f.at[f.follower], options);
}

static void settle_next(struct test_receiver *receiver, enum message_outcome outcome)
{
    unsigned number = receiver->messages[receiver->settled].number;
    assert_false(is_acknowledged[number]);
    is_acknowledged[number] = outcome == OUTCOME_DONE;
    acknowledged += outcome == OUTCOME_DONE;
    test_settle(receiver, 1, outcome);
}

static void act_at_random(struct prefetch_pool *pool)
{
    static const enum message_outcome outcomes[] = {OUTCOME_DONE, OUTCOME_DONE, OUTCOME_RETRY,
                                                    OUTCOME_RELEASE};
    struct sim *sim = cluster->sim;
    struct test_receiver *receiver = &f.receivers[sim_random(sim, FIXTURE_RECEIVERS)];
    uint64_t action = sim_random(sim, 100);
    if (action < 1) {
        inject_fault();
    } else if (action < 3) {
        assert_int_equal(receiver->lost, 0);
        receiver_close(receiver->receiver, NULL, NULL);
        open_at_random(receiver, pool);
    } else if (action < 7) {
        prefetch_pool_set_limit(pool, (uint32_t)sim_random(sim, 4));
    } else if (action < 15) {
        source_pause(receiver_source(receiver->receiver), sim_random(sim, 3) == 0);
    } else if (action < 40) {
        test_publish(p, "q", 1);
    } else if (receiver->settled < receiver->count) {
        settle_next(receiver, outcomes[sim_random(sim, 4)]);
    }
    sim_run_for(sim, sim_random(sim, 500000));
}

static bool drain_step(void)
{
    for (struct test_receiver *receiver = f.receivers; receiver < f.receivers + FIXTURE_RECEIVERS;
         receiver++) {
        source_pause(receiver_source(receiver->receiver), false);
        while (receiver->settled < receiver->count)
            settle_next(receiver, OUTCOME_DONE);
    }
    return acknowledged == p->sent;
}

TEST(test_random_consumers_acknowledge_each_message_once)
{
    for (uint64_t seed = 1; seed <= RANDOM_SEEDS; seed++) {
        restart_with_seed(seed);
        memset(is_acknowledged, 0, sizeof is_acknowledged);
        acknowledged = 0;
        router_fixture_declare(&f, seed % 2 == 0 ? "max-attempts=none" : "max-attempts=none partitions=3");
        struct prefetch_pool *pool = prefetch_pool_create(f.at[f.follower].session.service);
        for (unsigned i = 0; i < FIXTURE_RECEIVERS; i++)
            open_at_random(&f.receivers[i], pool);
        for (unsigned i = 0; i < 2000; i++)
            act_at_random(pool);
        test_publisher_confirm(p);
        AWAIT(drain_step());
        for (unsigned i = 0; i < FIXTURE_RECEIVERS; i++)
            test_receiver_close(&f.receivers[i]);
        prefetch_pool_destroy(pool);
        assert_int_equal(visitor_describe(&f.at[f.follower], f.queue_id).acknowledged, p->sent);
    }
}

static void poll_for(unsigned seconds)
{
    for (unsigned i = 0; i < 2 * seconds; i++) {
        test_poll(r, 1);
        router_fixture_run(&f, 500);
    }
}

TEST(test_expired_queue_that_is_used_again_is_not_deleted_by_a_retry)
{
    router_fixture_declare(&f, "replicas=1 expires=2s");
    sim_host_isolate(cluster->hosts[f.leader]);
    router_fixture_run(&f, 3000);
    test_receiver_open(r, &f.at[f.leader], (struct receiver_options){.queue_id = f.queue_id});
    poll_for(60);
    sim_heal_all(cluster->sim);
    poll_for(10);
    assert_int_equal(r->end_status, 0);
}

/* A consumer at the leader fails a message while that node is cut off from the metadata. */
static void fail_on_cut_off_leader(const char *settings)
{
    router_fixture_declare(&f, settings);
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    test_consume(r, &f.at[f.leader], f.queue_id, 0);
    test_receiver_expect(r, 1);
    sim_host_isolate(cluster->hosts[f.leader]);
    router_fixture_run(&f, 3000);
    test_settle(r, 1, OUTCOME_RETRY);
    test_receiver_close(r);
    router_fixture_run(&f, 15000);
    assert_int_equal(visitor_describe(&f.at[f.leader], f.queue_id).moving, 1);
}

TEST(test_dead_letter_without_route_on_cut_off_leader_waits_until_shutdown)
{
    fail_on_cut_off_leader("replicas=1 max-attempts=1 dead-letter-exchange=amq.fanout");
    local_nodes_stop_node(cluster, f.leader, true);
    sim_heal_all(cluster->sim);
}

TEST(test_cut_off_leader_drops_a_message_once_its_settings_are_confirmed)
{
    fail_on_cut_off_leader("replicas=1 max-attempts=1 dead-letter=drop");
    sim_heal_all(cluster->sim);
    router_fixture_run(&f, 5000);
    assert_int_equal(visitor_describe(&f.at[f.leader], f.queue_id).dropped, 1);
}

static void on_altered(struct definition_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

TEST(test_cut_off_leader_keeps_a_message_whose_limit_was_raised)
{
    static const struct queue_setting raised = {"max-attempts", "2"};
    struct call_outcome outcome = {0};
    struct definition_req req = {.data = &outcome};
    fail_on_cut_off_leader("replicas=1 max-attempts=1 dead-letter=drop");
    queue_alter(&f.at[f.follower].session, &req, VHOST_DEFAULT, "q", &raised, 1, on_altered);
    assert_int_equal(await_call(cluster, &outcome), 0);
    sim_heal_all(cluster->sim);
    router_fixture_run(&f, 5000);
    assert_int_equal(visitor_describe(&f.at[f.leader], f.queue_id).ready, 1);
}
