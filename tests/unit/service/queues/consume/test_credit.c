/* Tests consumers whose client grants credit, and their drains, on three simulated nodes. */
#include "proto/queue/attempts.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 11 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0], *const second = &f.receivers[1];

static struct call_outcome outcome;
static struct source_req req = {.data = &outcome};

/* The state is the queue's settings. */
static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    router_fixture_declare(&f, *state);
    test_receiver_open(
        r, &f.at[f.follower],
        (struct receiver_options){.queue_id = f.queue_id, .is_consumer = true, .has_credit = true});
    *state = &f;
    return 0;
}

static void publish(unsigned count)
{
    while (count-- > 0) { /* Separate loop iterations spread them over the partitions. */
        test_publish(p, "q", 1);
        test_publisher_confirm(p);
    }
}

static uint64_t in_flight(void)
{
    return visitor_describe(&f.at[f.follower], f.queue_id).in_flight;
}

static bool is_drained;

static void on_drained(void *data)
{
    (void)data;
    is_drained = true;
}

/* Returns the number of messages that the drain has delivered. */
static unsigned drain(uint32_t credit)
{
    unsigned before = r->count;
    source_set_credit(receiver_source(r->receiver), credit);
    is_drained = false;
    source_drain(receiver_source(r->receiver), on_drained);
    AWAIT(is_drained);
    assert_int_equal(receiver_source(r->receiver)->credit, 0);
    return r->count - before;
}

#define TEST_ON_ONE_AND_THREE_PARTITIONS(name)                                                               \
    TEST_CASE(#name, name, set_up, router_fixture_tear_down, "");                                            \
    TEST_CASE(#name " partitions=3", name, set_up, router_fixture_tear_down, "partitions=3");                \
    TEST_FUNCTION(name)

#define TEST_ON_QUEUE(name, settings)                                                                        \
    TEST_CASE(#name, name, set_up, router_fixture_tear_down, settings);                                      \
    TEST_FUNCTION(name)

TEST_ON_ONE_AND_THREE_PARTITIONS(test_credit_limits_leases_whatever_is_settled)
{
    publish(10);
    test_receiver_expect(r, 0);
    assert_int_equal(in_flight(), 0);
    source_set_credit(receiver_source(r->receiver), 3);
    test_receiver_expect(r, 3);
    test_settle(r, 3, OUTCOME_DONE);
    test_receiver_expect(r, 3);
    assert_int_equal(in_flight(), 0);
    source_set_credit(receiver_source(r->receiver), UINT32_MAX);
    test_receiver_expect(r, 10);
}

TEST_ON_ONE_AND_THREE_PARTITIONS(test_lowered_credit_returns_leases_without_an_attempt)
{
    source_set_credit(receiver_source(r->receiver), 100);
    router_fixture_run(&f, SETTLE_MS);
    source_pause(receiver_source(r->receiver), true);
    publish(10);
    source_set_credit(receiver_source(r->receiver), 2);
    source_pause(receiver_source(r->receiver), false);
    test_receiver_expect(r, 2);
    publish(2);
    assert_int_equal(in_flight(), 2);
    test_consume(second, &f.at[f.leader], f.queue_id, 0);
    test_receiver_expect(second, 10);
    for (unsigned i = 0; i < second->count; i++)
        assert_true(second->messages[i].ref.delivery == 1 && second->messages[i].failures == 0);
}

TEST_ON_ONE_AND_THREE_PARTITIONS(test_drain_finds_each_confirmed_message_and_leaves_no_credit)
{
    for (unsigned i = 0; i < 8; i++) {
        if (i % 2 == 1) { /* The credit is at the leader when the drain begins. */
            source_set_credit(receiver_source(r->receiver), 1);
            router_fixture_run(&f, 10);
        }
        assert_int_equal(drain(1), 0);
        publish(1);
        assert_int_equal(in_flight(), i);
        assert_int_equal(drain(1), 1);
    }
    publish(5);
    assert_int_equal(drain(3), 3);
    assert_int_equal(drain(1000), 2);
}

TEST_ON_ONE_AND_THREE_PARTITIONS(test_drain_beyond_the_window_delivers_everything)
{
    p->padding = 500000;
    publish(20);
    assert_int_equal(drain(1000), 20);
}

TEST_ON_ONE_AND_THREE_PARTITIONS(test_drain_during_an_election_waits_for_the_leader)
{
    publish(6);
    local_nodes_kill_node(cluster, f.leader);
    assert_int_equal(drain(1000), 6);
}

TEST_ON_ONE_AND_THREE_PARTITIONS(test_credit_outlives_the_leader)
{
    source_set_credit(receiver_source(r->receiver), 5);
    publish(2);
    local_nodes_kill_node(cluster, f.leader);
    publish(6);
    test_receiver_expect(r, 5);
    assert_int_equal(in_flight(), 5);
}

/* The resets cover the time from a return until the next delivery. */
enum { RESET_STEPS = 24, RESET_STEP_NS = 125000 };

static void reset_link_at(unsigned step)
{
    sim_run_for(cluster->sim, (uint64_t)step * RESET_STEP_NS);
    sim_link_reset(cluster->hosts[f.leader], cluster->hosts[f.follower]);
}

TEST_ON_QUEUE(test_rewind_keeps_the_order_if_its_result_is_lost, "")
{
    for (unsigned step = 0; step < RESET_STEPS; step++) {
        source_set_credit(receiver_source(r->receiver), 1);
        router_fixture_run(&f, SETTLE_MS);
        source_pause(receiver_source(r->receiver), true);
        publish(2); /* The first is buffered. */
        receiver_rewind(r->receiver);
        source_set_credit(receiver_source(r->receiver), 2);
        source_pause(receiver_source(r->receiver), false);
        reset_link_at(step);
        AWAIT(r->count == p->sent);
        test_receiver_expect_in_order(r, p->sent);
        test_settle(r, 2, OUTCOME_DONE);
    }
}

TEST_ON_QUEUE(test_poll_keeps_the_order_if_the_result_of_a_return_is_lost, "")
{
    test_receiver_open(second, &f.at[f.follower], (struct receiver_options){.queue_id = f.queue_id});
    for (unsigned step = 0; step < RESET_STEPS; step++) {
        publish(2);
        test_poll(second, 1);
        test_settle(second, 1, OUTCOME_UNSENT);
        receiver_poll(second->receiver, &req, 2, on_receiver_done);
        reset_link_at(step);
        assert_int_equal(await_call(cluster, &outcome), 0);
        assert_int_equal(second->messages[second->settled].number, 2 * step);
        assert_int_equal(req.delivered, 2);
        test_settle(second, 2, OUTCOME_DONE);
    }
}

TEST_ON_QUEUE(test_last_attempt_is_not_isolated_in_a_quorum_queue, "max-attempts=2 amqp-type=quorum")
{
    publish(2);
    assert_int_equal(drain(2), 2);
    receiver_settle(r->receiver, r->messages[1].ref, OUTCOME_UNRESPONSIVE, 0, NULL);
    assert_int_equal(drain(1), 1);
    assert_int_equal(r->messages[2].failures, 1);
}
