/* Tests Pulsar's subscriptions with messages that a delay or a priority takes out of order. */
#include "node/env/limit_usage.h"
#include "proto/queue/message.h"
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

enum { DELAY_MS = 10000 };

static void publish_keyed(int64_t delay_ms, unsigned count)
{
    char text[24];
    int size = snprintf(text, sizeof text, "%lld", (long long)(env_wall_ms(cluster->env) + delay_ms));
    struct record_header due = {HEADER_DUE, strlen(HEADER_DUE), (unsigned char *)text, (size_t)size};
    const struct record record = {
        .key = (const unsigned char *)"k", .key_size = 1, .headers = &due, .header_count = delay_ms > 0};
    while (count-- > 0)
        test_publish_one(&publisher,
                         (struct publication){.routing_key = "", .topic = {.name = "t"}, .record = record});
    test_publisher_confirm(&publisher);
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_delay_follows_the_current_consumer_and_blocks_no_key)
{
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish_keyed(0, 1);
    publish_keyed(DELAY_MS, 2);
    publish_keyed(0, 1);
    EXPECT(a, 0, 1, 2, 3);
    assert_true(acknowledge(a, 2, false));
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 10);
    publish_keyed(DELAY_MS, 1);
    publish_keyed(0, 1);
    EXPECT(a, 0, 3, 5);
    sim_run_for(cluster->sim, DELAY_MS * NS_PER_MS);
    EXPECT(a, 1, 4);
}

TEST(test_ordered_consumer_gets_waiting_messages_by_offset_and_only_once)
{
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish_keyed(DELAY_MS, 1);
    EXPECT(a, 0);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(SHARED), 2);
    publish_keyed(DELAY_MS, 1);
    publish_keyed(0, 2);
    publish_keyed(DELAY_MS / 2, 1);
    publish_keyed(500, 1);
    publish_keyed(0, 1);
    publish_keyed(100, 1);
    publish_keyed(0, 1);
    EXPECT(a, 2, 3);
    assert_true(acknowledge(a, 2, false));
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(FAILOVER), 10);
    EXPECT(a, 0, 1, 3, 4, 5, 6, 7, 8);
    assert_true(acknowledge(a, 8, true));
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(SHARED), 10);
    publish_keyed(DELAY_MS, 1);
    sim_run_for(cluster->sim, DELAY_MS * NS_PER_MS);
    EXPECT(a, 9);
}

TEST(test_long_delayed_backlog_stays_in_order_across_an_election)
{
    enum { COUNT = 2500 };
    subscribe(a, SUBSCRIPTION(SHARED), 1);
    publish_keyed(1000 * DELAY_MS, COUNT);
    publish_keyed(0, 1);
    EXPECT(a, COUNT);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 1);
    EXPECT(a, 0);
    local_nodes_kill_node(cluster, leader);
    flow(a, 2 * COUNT);
    for (unsigned i = 1; i <= COUNT; i++)
        expect_delivery(a, i);
    expect_silence(a);
}

TEST(test_overdue_message_keeps_its_position)
{
    for (unsigned i = 0; i < 3; i++) {
        publish_keyed(0, 1);
        publish_keyed(2000, 1);
        publish_keyed(1000, 1);
        publish_keyed(DELAY_MS, 1);
    }
    sim_run_for(cluster->sim, 2 * NS_PER_S);
    subscribe(a, SUBSCRIPTION(SHARED), 5);
    EXPECT(a, 0, 1, 2, 4, 5);
    flow(a, 100);
    EXPECT(a, 6, 8, 9, 10);
    sim_run_for(cluster->sim, DELAY_MS * NS_PER_MS);
    EXPECT(a, 3, 7, 11);
}

TEST(test_backlog_does_not_overtake_many_due_messages)
{
    enum { COUNT = 1500 };
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    publish_keyed(DELAY_MS, COUNT);
    publish_keyed(0, 1);
    sim_run_for(cluster->sim, 2 * DELAY_MS * NS_PER_MS);
    flow(a, 2 * COUNT);
    for (unsigned i = 0; i <= COUNT; i++)
        expect_delivery(a, i);
}

static void publish_large(unsigned count)
{
    publisher.padding = 900000;
    while (count-- > 0)
        publish(1);
}

TEST(test_lower_priority_gets_only_what_exceeds_the_permits_of_a_better_one)
{
    Pulsar__Subscribe lower = SUBSCRIPTION(SHARED);
    lower.has_priority_level = true;
    lower.priority_level = 1;
    subscribe(a, SUBSCRIPTION(SHARED), 13);
    publish_large(7);
    EXPECT(a, 0, 1, 2, 3, 4, 5, 6);
    subscribe(b, lower, 100);
    expect_silence(b);
    redeliver(a, -1, 0);
    for (unsigned i = 0; i < 6; i++)
        expect_delivery(a, i);
    expect_delivery(b, 6);
}

TEST(test_better_consumer_that_stops_reading_does_not_stop_the_others)
{
    static struct test_receiver better;
    subscribe(a, SUBSCRIPTION(SHARED), 10);
    uint64_t id = visitor_declare(&visitor, "pulsar:t:s", "topic=t");
    test_receiver_open(&better, &visitor,
                       (struct receiver_options){.queue_id = id, .is_consumer = true, .priority = 1});
    expect_silence(a);
    source_pause(receiver_source(better.receiver), true);
    publish_large(6);
    expect_silence(a);
    assert_non_null(receive(a)->delivery);
    test_receiver_close(&better);
}

TEST(test_ordered_consumer_of_a_queue_with_priorities_is_rejected)
{
    visitor_declare(&visitor, "pulsar:t:s", "topic=t start=earliest priorities=2");
    assert_int_equal(rejection_of(a, SUBSCRIPTION(EXCLUSIVE)), PULSAR__CODE__NOT_ALLOWED);
    subscribe(a, SUBSCRIPTION(SHARED), 10);
}

static void on_canceled(struct source_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = req;
}

TEST(test_cumulative_acknowledgement_skips_what_another_protocol_has_returned)
{
    static struct test_receiver other;
    struct source_req cancellation = {0};
    uint64_t id = visitor_declare(&visitor, "pulsar:t:s", "topic=t start=earliest backoff-on=none");
    test_receiver_open(
        &other, &visitor,
        (struct receiver_options){.queue_id = id, .is_consumer = true, .hands_over_on_cancel = true});
    publish(1);
    test_receiver_expect(&other, 1);
    receiver_end_deliveries(other.receiver, &cancellation, on_canceled);
    AWAIT(cancellation.data != NULL);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish(1);
    EXPECT(a, 1);
    test_receiver_close(&other);
    EXPECT(a, 0);
    assert_true(acknowledge(a, 1, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0);
}

TEST(test_acknowledgement_cancels_a_waiting_message_but_no_future_one)
{
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    publish_keyed(DELAY_MS, 2);
    publish_keyed(0, 3);
    publish_keyed(DELAY_MS, 2);
    for (int64_t i = 0; i < 8; i++) /* A repetition has no effect. */
        assert_true(acknowledge(a, 2 * i % 8, false));
    assert_false(acknowledge(a, 7, false));
    local_nodes_kill_node(cluster, leader);
    flow(a, 10);
    EXPECT(a, 3);
    sim_run_for(cluster->sim, DELAY_MS * NS_PER_MS);
    EXPECT(a, 1, 5);
    open_producer(b, "t");
    send_empty(b, 1);
    EXPECT(a, 7);
}

TEST(test_cumulative_acknowledgement_skips_a_backlog_before_the_close)
{
    subscribe(a, SUBSCRIPTION(SHARED), 1);
    publish_keyed(DELAY_MS, 2);
    publish_keyed(0, 50);
    publish_keyed(DELAY_MS, 3);
    EXPECT(a, 2);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_false(acknowledge(a, 55, true));
    Pulsar__MessageId id = id_of(53), *ids = &id;
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.is_cumulative = true;
    ack.n_ids = 1;
    ack.ids = &ids;
    pulsar_client_send(a, TYPE(ACK), &ack);
    close_consumer(a);
    subscribe(b, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(b, 54);
    sim_run_for(cluster->sim, DELAY_MS * NS_PER_MS);
    expect_silence(b);
}

TEST(test_early_acknowledgement_fails_at_the_limit_on_skipped_ranges)
{
    limit_override(sim_host_env(cluster->hosts[leader]), LIMIT_SKIPPED_RANGES, 1);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    publish(6);
    assert_true(acknowledge(a, 2, false));
    assert_false(acknowledge(a, 4, false));
    assert_true(acknowledge(a, 3, true));
    flow(a, 10);
    EXPECT(a, 4, 5);
}
