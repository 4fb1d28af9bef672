/* Tests how Pulsar's subscriptions share, redeliver and acknowledge messages. */
#include "proto/queue/message.h"
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_exclusive_consumer_gets_its_permits_and_its_successor_the_rest)
{
    publish(6);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 5);
    EXPECT(a, 0, 1, 2, 3, 4);
    assert_int_equal(rejection_of(b, SUBSCRIPTION(EXCLUSIVE)), PULSAR__CODE__CONSUMER_BUSY);
    assert_true(acknowledge(a, 1, true) && acknowledge(a, 3, false));
    assert_true(pulsar_entry_of(last_id(a)->acknowledged).end == 2 && last_id(a)->last->entry == ENTRY(5));
    close_consumer(a);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    EXPECT(b, 2, 4, 5);
    assert_false(acknowledge(b, 4, true));
    assert_int_equal(rejection_of(a, SUBSCRIPTION(FAILOVER)), PULSAR__CODE__CONSUMER_BUSY);
    assert_int_equal(rejection_of(a, SUBSCRIPTION(KEY_SHARED)), PULSAR__CODE__CONSUMER_BUSY);
}

TEST(test_standby_continues_in_order_after_an_election)
{
    subscribe(a, SUBSCRIPTION(FAILOVER), 3);
    subscribe(b, SUBSCRIPTION(FAILOVER), 10);
    publish(5);
    EXPECT(a, 0, 1, 2);
    local_nodes_kill_node(cluster, leader);
    assert_true(acknowledge(a, 0, false));
    expect_silence(b);
    pulsar_client_close(a);
    assert_true(pulsar_client_receive(b)->active_change->is_active ||
                pulsar_client_receive(b)->active_change->is_active);
    EXPECT(b, 1, 2, 3, 4);
}

TEST(test_redelivery_keeps_the_order_and_takes_the_new_epoch)
{
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 100);
    publish(3);
    EXPECT(a, 0, 1, 2);
    assert_true(acknowledge(a, 1, false));
    for (unsigned epoch = 1; epoch < 12; epoch++) { /* The new message is at another stage each time. */
        test_publish_to_topic(&publisher, "t", 1);
        sim_run_for(cluster->sim, epoch * epoch * 50000);
        redeliver(a, -1, epoch);
        const Pulsar__Delivery *first;
        while ((first = receive(a)->delivery)->epoch != epoch)
            continue;
        assert_int_equal(first->id->entry, ENTRY(0));
        for (unsigned entry = 2; entry < publisher.sent; entry++)
            assert_int_equal(expect_delivery(a, entry)->epoch, epoch);
        flow(a, 20);
    }
    expect_silence(a);
}

TEST(test_redelivery_count_ends_with_the_last_consumer)
{
    publish(1);
    for (unsigned round = 0; round < 3; round++) {
        subscribe(a, SUBSCRIPTION(SHARED), 100);
        EXPECT(a, 0);
        redeliver(a, 0, 0);
        assert_int_equal(expect_delivery(a, 0)->redelivery_count, 1);
        close_consumer(a);
        if (round == 1)
            local_nodes_kill_node(cluster, leader);
    }
}

TEST(test_only_negative_acknowledgements_count_as_redeliveries)
{
    publish(2);
    subscribe(a, SUBSCRIPTION(SHARED), 100);
    EXPECT(a, 0, 1);
    for (unsigned count = 1; count < 15; count++) {
        redeliver(a, 1, 0);
        assert_int_equal(expect_delivery(a, 1)->redelivery_count, count);
    }
    subscribe(b, SUBSCRIPTION(SHARED), 100);
    pulsar_client_close(a);
    assert_int_equal(expect_delivery(b, 0)->redelivery_count, 0);
    assert_int_equal(expect_delivery(b, 1)->redelivery_count, 14);
    assert_int_equal(
        local_nodes_metric(cluster, (leader + 1) % 3, "flotilla_pulsar_redelivery_requests_total"), 14);
}

TEST(test_lower_priority_level_gets_only_what_the_best_one_has_no_permits_for)
{
    Pulsar__Subscribe low = SUBSCRIPTION(SHARED);
    low.has_priority_level = true;
    low.priority_level = 1;
    subscribe(a, low, 10);
    subscribe(b, SUBSCRIPTION(SHARED), 3);
    expect_silence(b);
    publish(5);
    EXPECT(b, 0, 1, 2);
    EXPECT(a, 3, 4);
}

TEST(test_acknowledgement_counts_from_any_consumer)
{
    publish(7);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 6);
    EXPECT(a, 0, 1, 2, 3, 4, 5);
    close_consumer(a);
    subscribe(b, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_true(acknowledge(b, 1, true));
    assert_false(acknowledge(b, 7, false));
    close_consumer(b);
    subscribe(a, SUBSCRIPTION(SHARED), 4);
    EXPECT(a, 2, 3, 4, 5);
    subscribe(b, SUBSCRIPTION(SHARED), 0);
    assert_true(acknowledge(b, 2, false) && acknowledge(b, 4, false));
    close_consumer(a);
    flow(b, 10);
    EXPECT(b, 3, 5, 6);
}

TEST(test_failover_successor_gets_what_a_connected_predecessor_holds)
{
    Pulsar__Subscribe s = SUBSCRIPTION(FAILOVER);
    s.has_priority_level = true;
    s.priority_level = 1;
    subscribe(a, s, 10);
    publish(3);
    EXPECT(a, 0, 1, 2);
    assert_true(acknowledge(a, 0, true));
    subscribe(b, SUBSCRIPTION(FAILOVER), 10);
    EXPECT(b, 1, 2);
    expect_silence(a);
}

TEST(test_ordered_consumer_that_loses_a_message_is_disconnected)
{
    visitor_declare(&visitor, "pulsar:t:s", "topic=t start=earliest consumer-timeout=20s");
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish(1);
    EXPECT(a, 0);
    sim_run_for(cluster->sim, 20 * NS_PER_S);
    assert_non_null(receive(a)->close_consumer);
}

TEST(test_deleted_subscription_closes_its_consumer)
{
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    local_nodes_connect(cluster, 0, &admin);
    assert_int_equal(client_run(&admin, NULL, "deleteQueue", "{'queue': 'pulsar:t:s'}"), 0);
    client_close(&admin);
    assert_non_null(receive(a)->close_consumer);
}

TEST(test_option_that_cannot_be_honoured_is_rejected)
{
    Pulsar__Subscribe s[] = {SUBSCRIPTION(KEY_SHARED), SUBSCRIPTION(SHARED), reader_at(NULL),
                             SUBSCRIPTION(SHARED), SUBSCRIPTION(SHARED)};
    Pulsar__KeySharing sticky = PULSAR__KEY_SHARING__INIT;
    sticky.has_fixed_ranges = true;
    s[0].key_sharing = &sticky;
    s[1].has_is_replicated = s[1].is_replicated = true;
    s[2].type = PULSAR__SUBSCRIBE__TYPE__SHARED;
    s[3].subscription = memset((char[300]){0}, 's', 299);
    s[4].subscription = PULSAR_TEXT("taken");
    visitor_declare(&visitor, "pulsar:t:taken", "topic=wide");
    for (size_t i = 0; i < sizeof s / sizeof s[0]; i++)
        assert_int_equal(rejection_of(a, s[i]), PULSAR__CODE__NOT_ALLOWED);
}

/* The sanitizers check this one. */
TEST(test_node_stops_with_pending_requests)
{
    subscribe(a, SUBSCRIPTION(SHARED), 1);
    subscribe(b, reader_at(NULL), 1);
    local_nodes_kill_node(cluster, leader);
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.has_publish_time_ms = true;
    for (unsigned i = 0; i < 2; i++) {
        pulsar_client_send(&clients[i], TYPE(LAST_ID),
                           &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT);
        pulsar_client_send(&clients[i], TYPE(SEEK), &command);
    }
    sim_run_for(cluster->sim, NS_PER_MS);
}

TEST(test_record_too_large_for_clients_fails_the_consumer_with_its_offset)
{
    static unsigned char text[64 * 1024];
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &admin);
    create_configured_topic(&admin, "large", 1, 1, "'max.message.bytes': '20000000'", id);
    find_leader(&admin, "large", 0, 0);
    client_close(&admin);
    Pulsar__Subscribe s = SUBSCRIPTION(EXCLUSIVE);
    s.topic = PULSAR_TEXT("large");
    subscribe(a, s, 10);
    struct record_header header = {"h", 1, memset(text, 'x', sizeof text), sizeof text};
    publisher.padding = MESSAGE_BODY_MAX - 4;
    test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                      .topic = {.name = "large"},
                                                      .record = {.headers = &header, .header_count = 1}});
    test_publisher_confirm(&publisher);
    assert_non_null(receive(a)->close_consumer);
    const Pulsar__Error *error = call(a, TYPE(SUBSCRIBE), &s)->error;
    assert_non_null(error);
    assert_non_null(strstr(error->text, "offset 0"));
}
