/* Tests Pulsar's readers. */
#include "node/service/admin/admin.h"
#include "tests/unit/frontend/pulsar/consumers/fixture.h"
#include "tests/unit/support/transaction_producer.h"

static void test_reader_continues_across_an_election_and_redelivers(void **state)
{
    (void)state;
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

static void test_reader_keeps_its_seek_and_the_id_of_a_batch(void **state)
{
    (void)state;
    publish(3);
    Pulsar__MessageId latest = id_of(INT64_MAX), id = batch_at(1);
    subscribe(a, reader_at(&latest), 100);
    assert_true(last_id(a)->last->entry == ENTRY(2) && last_id(a)->acknowledged->entry == ENTRY(2));
    seek(a, NULL, 0);
    subscribe(b, reader_at(&latest), 100);
    EXPECT(b, 0, 1, 2);
    seek(b, &id, 0);
    id.has_batch_index = true;
    id.batch_index = 1;
    subscribe(a, reader_at(&id), 100);
    assert_int_equal(expect_batch(a, 1)->ack_set[0], 2);
    assert_int_equal(a->frame.metadata->batch_size, 2);
    assert_int_equal(load_be32((unsigned char *)a->frame.payload + a->frame.payload_size - 4), 2);
    assert_int_equal(last_id(a)->last->batch_index, 1);
}

static void test_last_id_skips_markers_and_aborted_records(void **state)
{
    struct test_producer producer;
    (void)state;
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

static void test_empty_value_in_a_compacted_topic_is_a_tombstone(void **state)
{
    uint8_t id[16];
    (void)state;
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

static void connect_as_go(void)
{
    pulsar_client_close(a);
    pulsar_client_connect(a, local_nodes_env(cluster, leader), PULSAR_TEST_PORT, NULL);
    Pulsar__Connect connect = PULSAR__CONNECT__INIT;
    connect.client_version = PULSAR_TEXT("Pulsar-Go-v0.20.0");
    connect.has_protocol_version = true;
    connect.protocol_version = 20;
    assert_non_null(call(a, TYPE(CONNECT), &connect)->connected);
}

static void test_go_reader_gets_the_batch_at_its_start_as_one_entry(void **state)
{
    (void)state;
    open_producer(b, "t");
    send_empty(b, 3);
    connect_as_go();
    Pulsar__MessageId id = batch_at(0);
    subscribe(a, reader_at(&id), 0);
    pulsar_client_send(a, TYPE(LAST_ID), &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT);
    expect_silence(a);
    flow(a, 1);
    assert_int_equal(receive(a)->last_id_response->last->batch_index, 2);
    assert_int_equal(expect_batch(a, 0)->ack_set[0], 7);
    assert_int_equal(a->frame.metadata->batch_size, 3);
    send_empty(b, 2);
    flow(a, 3); /* The batch has taken two of them in advance. */
    EXPECT(a, 3);
    assert_int_equal(last_id(a)->last->entry, ENTRY(4));

    id.has_batch_index = true;
    id.batch_index = 1;
    seek(a, &id, 0);
    id = batch_at(0);
    subscribe(a, reader_at(&id), 10);
    expect_batch(a, 0);
    EXPECT(a, 3, 4);
    seek(a, NULL, INT64_MAX);
    subscribe(a, reader_at(&id), 10);
    assert_int_equal(last_id(a)->last->entry, ENTRY(4)); /* No delivery will come. */
    send_empty(b, 2);
    EXPECT(a, 5, 6);
    Pulsar__Subscribe other = reader_at(&id);
    other.consumer_name = PULSAR_TEXT("other");
    subscribe(b, other, 10);
    EXPECT(b, 0, 1, 2, 3, 4, 5, 6);
}

static void reconnect(struct pulsar_client *c)
{
    pulsar_client_close(c);
    pulsar_client_open(c, cluster, leader);
}

static void test_seek_lasts_until_the_reader_shows_progress(void **state)
{
    (void)state;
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

static void test_seek_of_an_idle_reader_survives_its_node(void **state)
{
    (void)state;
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

static void test_seek_survives_a_timed_out_subscribe_but_not_a_restart_of_the_application(void **state)
{
    (void)state;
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
static void test_late_seek_does_not_move_a_reader_that_has_read_on(void **state)
{
    (void)state;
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

static void on_trimmed(struct admin_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = req;
}

static void test_go_reader_gets_a_batch_without_its_first_record_as_one_entry(void **state)
{
    uint8_t topic_id[16];
    struct admin_req req = {0};
    (void)state;
    local_nodes_connect(cluster, 0, &admin);
    create_configured_topic(&admin, "table", 1, 3, "'cleanup.policy': 'delete'", topic_id);
    struct visitor at_leader;
    visitor_init(&at_leader, cluster, find_leader(&admin, "table", 0, 0) - 1, NULL);
    client_close(&admin);
    open_producer(b, "table");
    send_empty(b, 4);
    Pulsar__MessageId id = *b->frame.command->send_receipt->id;
    struct record_deletion deletion = {.offset = 1};
    admin_delete_records(&at_leader.session, &req, "table", &deletion, 1, on_trimmed);
    AWAIT(req.data != NULL);
    assert_int_equal(deletion.status, 0);
    connect_as_go();
    Pulsar__Subscribe s = reader_at(&id);
    s.topic = PULSAR_TEXT("table");
    subscribe(a, s, 10);
    assert_int_equal(expect_batch(a, 0)->ack_set[0], 14);
    assert_int_equal(last_id(a)->last->batch_index, 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_reader_continues_across_an_election_and_redelivers),
        TEST(test_reader_keeps_its_seek_and_the_id_of_a_batch),
        TEST(test_last_id_skips_markers_and_aborted_records),
        TEST(test_empty_value_in_a_compacted_topic_is_a_tombstone),
        TEST(test_go_reader_gets_the_batch_at_its_start_as_one_entry),
        TEST(test_seek_of_an_idle_reader_survives_its_node),
        TEST(test_seek_survives_a_timed_out_subscribe_but_not_a_restart_of_the_application),
        TEST(test_late_seek_does_not_move_a_reader_that_has_read_on),
        TEST(test_seek_lasts_until_the_reader_shows_progress),
        TEST(test_go_reader_gets_a_batch_without_its_first_record_as_one_entry),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
