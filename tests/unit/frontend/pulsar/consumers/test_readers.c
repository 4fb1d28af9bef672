/* Tests Pulsar's readers. */
#include "tests/unit/frontend/pulsar/consumers/fixture.h"
#include "tests/unit/support/transaction_producer.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_reader_continues_across_an_election_and_redelivers)
{
    publish(3);
    Pulsar__MessageId start = id_of(1);
    subscribe(a, reader_at(&start), 100);
    EXPECT(a, 1, 2);
    local_nodes_kill_node(cluster, leader);
    publish(2);
    EXPECT(a, 3, 4);
    assert_true(acknowledge(a, 1, true) && acknowledge(a, 3, false));
    redeliver(a, -1, 0);
    EXPECT(a, 2, 4);
    assert_false(has_queue("pulsar:t:s"));
}

TEST(test_reader_keeps_its_seek_on_another_node)
{
    publish(3);
    Pulsar__MessageId latest = id_of(INT64_MAX);
    subscribe(a, reader_at(&latest), 100);
    assert_true(last_id(a)->last->entry == ENTRY(2) && last_id(a)->acknowledged->entry == ENTRY(2));
    seek(a, NULL, 0);
    subscribe(b, reader_at(&latest), 100);
    EXPECT(b, 0, 1, 2);
}

TEST(test_last_id_skips_markers_and_aborted_records)
{
    struct test_producer producer;
    subscribe(a, reader_at(NULL), 0);
    assert_int_equal(last_id(a)->last->entry, -1);
    publish(1);
    test_producer_open(&producer, cluster, "x", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    assert_int_equal(last_id(a)->last->entry, ENTRY(0));
    assert_int_equal(test_producer_end(&producer, false), 0);
    AWAIT(partition_outcome(cluster, "t", 0).last_stable_offset == 3);
    assert_int_equal(last_id(a)->last->entry, ENTRY(0));
    flow(a, 10);
    EXPECT(a, 0);
    Pulsar__MessageId latest = id_of(INT64_MAX);
    subscribe(b, reader_at(&latest), 0);
    assert_int_equal(last_id(b)->acknowledged->entry, ENTRY(0));
}

TEST(test_empty_value_in_a_compacted_topic_is_a_tombstone)
{
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &admin);
    create_configured_topic(&admin, "table", 1, 3, "'cleanup.policy': 'compact'", id);
    client_close(&admin);
    for (unsigned i = 0; i < 2; i++) {
        Pulsar__Subscribe s = reader_at(NULL);
        s.topic = PULSAR_TEXT(i == 0 ? "table" : "t");
        open_producer(&clients[i], s.topic);
        send_empty(&clients[i], 1);
        subscribe(&clients[i], s, 1);
        expect_delivery(&clients[i], 0);
        assert_int_equal(clients[i].frame.metadata->value_is_null, i == 0);
    }
}

static void reconnect(struct pulsar_client *c)
{
    pulsar_client_close(c);
    pulsar_client_open(c, cluster, leader);
}

TEST(test_seek_lasts_until_the_reader_shows_progress)
{
    publish(3);
    Pulsar__MessageId latest = id_of(INT64_MAX), later = id_of(2);
    Pulsar__Subscribe s = reader_at(&latest);
    subscribe(a, s, 0);
    seek(a, NULL, 0);
    for (unsigned us = 100; us < 100000; us *= 2) { /* The subscribe is at another stage each time. */
        pulsar_client_send(b, TYPE(SUBSCRIBE), &s);
        sim_run_for(cluster->sim, us * 1000);
        reconnect(b);
    }
    subscribe(a, s, 10);
    EXPECT(a, 0, 1, 2);
    seek(a, NULL, 0);
    subscribe(a, s, 10);
    EXPECT(a, 0, 1, 2);
    subscribe(b, reader_at(&later), 10);
    EXPECT(b, 2);

    seek(b, NULL, 0);
    subscribe(b, s, 10);
    EXPECT(b, 0, 1, 2);
    assert_true(acknowledge(b, 2, true));
    expect_silence(b);
    reconnect(b);
    subscribe(b, s, 10);
    expect_silence(b);
}

TEST(test_seek_of_an_idle_reader_survives_its_node)
{
    Pulsar__MessageId latest = id_of(INT64_MAX);
    publish(1);
    subscribe(b, reader_at(&latest), 0);
    seek(b, NULL, INT64_MAX);
    subscribe(b, reader_at(&latest), 10);
    pulsar_client_close(b);
    local_nodes_kill_node(cluster, (leader + 2) % 3);
    sim_run_for(cluster->sim, 180 * NS_PER_S);
    publish(2);
    reconnect(b);
    subscribe(b, reader_at(&latest), 10);
    EXPECT(b, 1, 2);
}

TEST(test_seek_survives_a_timed_out_subscribe_but_not_a_restart_of_the_application)
{
    Pulsar__Subscribe s = reader_at(NULL);
    publish(1);
    subscribe(a, s, 0);
    seek(a, NULL, INT64_MAX);
    subscribe(a, s, 0);
    close_consumer(a);
    subscribe(a, s, 10);
    expect_silence(a);
    s.request_id--;
    subscribe(b, s, 10);
    EXPECT(b, 0);
}

/* The client has given up on its seek through `a`, and reads through `b`. */
TEST(test_late_seek_does_not_move_a_reader_that_has_read_on)
{
    Pulsar__MessageId next = id_of(1);
    publish(3);
    subscribe(a, reader_at(NULL), 0);
    subscribe(b, reader_at(NULL), 1);
    seek(a, NULL, INT64_MAX);
    EXPECT(b, 0);
    assert_true(acknowledge(b, 0, true));
    expect_silence(b);
    subscribe(a, reader_at(&next), 10);
    EXPECT(a, 1, 2);
}

TEST(test_start_at_the_end_survives_the_node_and_a_late_subscribe)
{
    Pulsar__MessageId latest = id_of(INT64_MAX);
    Pulsar__Subscribe s = reader_at(&latest), given_up = s;
    publish(1);
    s.request_id++;
    subscribe(b, s, 10);
    pulsar_client_close(b);
    local_nodes_kill_node(cluster, (leader + 2) % 3);
    publish(2);
    subscribe(a, given_up, 0);
    reconnect(b);
    s.request_id++;
    subscribe(b, s, 10);
    EXPECT(b, 1, 2);
}

TEST(test_restarted_application_starts_at_the_new_end)
{
    Pulsar__MessageId latest = id_of(INT64_MAX);
    Pulsar__Subscribe s = reader_at(&latest);
    for (unsigned i = 0; i < 2; i++) {
        subscribe(a, s, 10);
        expect_silence(a);
        reconnect(a);
        publish(1);
        expect_silence(a);
    }
    s.request_id++;
    subscribe(a, s, 10);
    EXPECT(a, 1);
}

static void check_last_id_behind_abort(bool has_later_commit)
{
    enum { RECORDS = 150, RECORD_BYTES = 30000, TOTAL_BYTES = RECORDS * RECORD_BYTES, COMMITTED = 10 };
    static const unsigned char padding[RECORD_BYTES];
    struct test_producer producer;
    test_producer_open(&producer, cluster, "x", TRANSACTION_V1);
    producer.header =
        &(struct record_header){.key = "h", .key_size = 1, .value = padding, .value_size = sizeof padding};
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    for (unsigned i = 0; i < RECORDS; i++) {
        if (i == COMMITTED)
            publish(1);
        assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    }
    if (has_later_commit) {
        struct test_producer other;
        test_producer_open(&other, cluster, "y", TRANSACTION_V1);
        assert_int_equal(test_producer_init(&other, 60000), 0);
        assert_int_equal(test_producer_add(&other, "t", 0), 0);
        assert_int_equal(test_producer_end(&other, true), 0);
        AWAIT(partition_outcome(cluster, "t", 0).high_watermark == RECORDS + 2);
    }
    const int64_t next = RECORDS + 2 + has_later_commit;
    assert_int_equal(test_producer_end(&producer, false), 0);
    AWAIT(partition_outcome(cluster, "t", 0).last_stable_offset == next);
    Pulsar__MessageId latest = id_of(INT64_MAX);
    subscribe(a, reader_at(&latest), 0);
    for (unsigned i = 0; i < 2; i++) {
        const uint64_t before = settled_read_bytes();
        assert_int_equal(last_id(a)->last->entry, ENTRY(COMMITTED));
        assert_in_range(settled_read_bytes() - before, 1,
                        i == 0 && has_later_commit ? 2 * TOTAL_BYTES : TOTAL_BYTES / 2);
    }
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    assert_int_equal(last_id(a)->last->entry, ENTRY(COMMITTED));
    assert_int_equal(test_producer_end(&producer, true), 0);
    AWAIT(partition_outcome(cluster, "t", 0).last_stable_offset == next + 2);
    assert_int_equal(last_id(a)->last->entry, ENTRY(next));
}

TEST_WITH(test_last_id_does_not_read_a_trailing_aborted_transaction, set_up_with_small_caches, tear_down)
{
    check_last_id_behind_abort(false);
}

TEST_WITH(test_last_id_reads_an_abort_around_a_commit_only_on_the_first_call, set_up_with_small_caches,
          tear_down)
{
    check_last_id_behind_abort(true);
}

TEST(test_last_id_of_a_topic_with_only_aborted_records_is_none)
{
    struct test_producer producer;
    test_producer_open(&producer, cluster, "x", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    assert_int_equal(test_producer_end(&producer, false), 0);
    AWAIT(partition_outcome(cluster, "t", 0).last_stable_offset == 2);
    subscribe(a, reader_at(NULL), 0);
    for (unsigned i = 0; i < 2; i++)
        assert_int_equal(last_id(a)->last->entry, -1);
}
