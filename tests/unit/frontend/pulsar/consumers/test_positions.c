/* Tests how a seek, an unsubscribe and a new ledger move Pulsar's subscriptions. */
#include "node/cluster/cluster.h"
#include "node/cluster/recovery/recovery.h"
#include "node/partition/internal.h"
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

static const Pulsar__Command *unsubscribe(struct pulsar_client *c, uint64_t consumer_id)
{
    Pulsar__Unsubscribe command = PULSAR__UNSUBSCRIBE__INIT;
    command.consumer_id = consumer_id;
    return call(c, TYPE(UNSUBSCRIBE), &command);
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_seek_disconnects_all_consumers)
{
    publish(2);
    sim_run_for(cluster->sim, NS_PER_S);
    int64_t between_ms = env_wall_ms(cluster->env);
    sim_run_for(cluster->sim, NS_PER_S);
    publish(2);
    subscribe(b, SUBSCRIPTION(SHARED), 3);
    EXPECT(b, 0, 1, 2);
    assert_true(acknowledge(b, 2, false));
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    seek(a, NULL, between_ms);
    assert_non_null(receive(b)->close_consumer);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    EXPECT(b, 2, 3);
    Pulsar__MessageId id = id_of(1);
    seek(b, &id, 0);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    EXPECT(b, 1, 2, 3);
    unsigned node = (leader + 2) % 3;
    assert_int_equal(local_nodes_metric(cluster, node, "flotilla_pulsar_seeks_total"), 1);
    assert_int_equal(local_nodes_metric(cluster, node, "flotilla_pulsar_consumer_disconnects_total"), 2);
}

/* With `resets`, the node repeats the acknowledgement on a new link. Otherwise the old link delivers it. */
static void acknowledge_across_a_seek(bool resets)
{
    publish(2);
    subscribe(a, SUBSCRIPTION(SHARED), 2);
    EXPECT(a, 0, 1);
    subscribe(b, SUBSCRIPTION(SHARED), 0);
    struct sim_host *absent = cluster->hosts[(leader + 1) % 3];
    sim_link_cut(absent, cluster->hosts[leader]);
    sim_link_cut(cluster->hosts[leader], absent);
    if (resets)
        sim_link_reset(absent, cluster->hosts[leader]);
    Pulsar__MessageId id = id_of(0);
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&id};
    pulsar_client_send(a, TYPE(ACK), &ack);
    seek(b, &id, 0);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    expect_delivery(b, 0);
    expect_delivery(b, 1);
    sim_heal_all(cluster->sim);
    sim_run_for(cluster->sim, 10 * NS_PER_S);
    redeliver(b, -1, 0);
    expect_delivery(b, 0);
    expect_delivery(b, 1);
    assert_non_null(receive(a)->close_consumer);
}

TEST(test_acknowledgement_repeated_after_a_seek_has_no_effect)
{
    acknowledge_across_a_seek(true);
}

TEST(test_empty_consumer_that_missed_a_seek_is_closed)
{
    publish(2);
    subscribe(a, SUBSCRIPTION(FAILOVER), 100);
    EXPECT(a, 0, 1);
    assert_true(acknowledge(a, 1, true));
    subscribe(b, SUBSCRIPTION(FAILOVER), 0);
    struct sim_host *absent = cluster->hosts[(leader + 1) % 3];
    sim_link_cut(absent, cluster->hosts[leader]);
    sim_link_cut(cluster->hosts[leader], absent);
    sim_link_reset(absent, cluster->hosts[leader]);
    Pulsar__MessageId id = id_of(0);
    seek(b, &id, 0);
    sim_heal_all(cluster->sim);
    assert_non_null(receive(a)->close_consumer);
    subscribe(a, SUBSCRIPTION(FAILOVER), 100);
    EXPECT(a, 0, 1);
    assert_true(acknowledge(a, 1, true));
    local_nodes_kill_node(cluster, leader); /* An election alone closes no consumer. */
    sim_run_for(cluster->sim, 10 * NS_PER_S);
    expect_silence(a);
}

TEST(test_acknowledgement_overtaken_by_a_seek_has_no_effect)
{
    acknowledge_across_a_seek(false);
}

TEST(test_unsubscribe_needs_all_partitions_and_no_other_consumer)
{
    Pulsar__Subscribe s[] = {SUBSCRIPTION(SHARED), SUBSCRIPTION(SHARED)};
    s[0].topic = PULSAR_TEXT("wide-partition-0");
    s[1].topic = PULSAR_TEXT("wide-partition-1");
    s[1].consumer_id = 1;
    subscribe(a, s[0], 0);
    subscribe(b, s[0], 0);
    assert_int_equal(unsubscribe(a, 0)->error->code, PULSAR__CODE__CONSUMER_BUSY);
    close_consumer(b);
    assert_non_null(unsubscribe(a, 0)->success);
    subscribe(a, s[0], 0);
    close_consumer(a);
    subscribe(b, s[1], 0);
    assert_non_null(unsubscribe(b, 1)->success);
    assert_true(has_queue("pulsar:wide:s"));
    subscribe(a, s[0], 0);
    assert_non_null(unsubscribe(a, 0)->success);
    assert_false(has_queue("pulsar:wide:s"));
    expect_silence(a);
}

static void on_done(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
    op->data = op;
}

TEST(test_ids_of_a_deleted_topic_precede_those_of_its_successor)
{
    uint8_t topic_id[16];
    struct cluster_op op = {0};
    subscribe(a, reader_at(NULL), 10);
    open_producer(b, "t");
    publish(2);
    EXPECT(a, 0, 1);
    Pulsar__MessageId old = id_of(1);
    cluster_delete_topic(visitor.session.service->cluster, &op, "t", on_done);
    AWAIT(op.data != NULL);
    assert_non_null(receive(a)->close_consumer);
    local_nodes_connect(cluster, 0, &admin);
    create_topic(&admin, "t", 1, 3, topic_id);
    find_leader(&admin, "t", 0, 0);
    client_close(&admin);
    publish(3);
    subscribe(a, reader_at(&old), 10);
    EXPECT(a, 0, 1, 2);
    assert_true(ledger > old.ledger && last_id(a)->last->ledger == ledger);
    close_consumer(a);

    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 0, 1, 2);
    assert_false(acknowledge_id(a, old, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0, 1, 2);
    seek(a, &old, 0);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 0, 1, 2);

    struct bytes payload = {0}, frame = {0};
    bytes_put_u32(&payload, 0);
    pulsar_put_send(&frame, 0, 0, 0, &payload);
    pulsar_client_write(b, &frame);
    bytes_close(&payload);
    assert_non_null(receive(b)->close_producer); /* Its receipt would have the old ledger. */
    open_producer(b, "t");
    send_empty(b, 1);
    assert_int_equal(b->frame.command->send_receipt->id->ledger, ledger);
}

TEST(test_id_from_pulsar_is_rejected)
{
    publish(2);
    Pulsar__MessageId foreign = id_of(1);
    foreign.ledger = 7;
    assert_int_equal(rejection_of(b, reader_at(&foreign)), PULSAR__CODE__TOPIC_NOT_FOUND);
    subscribe(a, reader_at(NULL), 10);
    EXPECT(a, 0, 1);
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.id = &foreign;
    assert_non_null(call(a, TYPE(SEEK), &command)->error);
}

/* Makes "t" skip offsets, publishes a message, and connects both clients again. */
static void recover_and_publish(void)
{
    struct recovery_report report = {0};
    struct cluster_op op = {0};
    pulsar_client_close(b);
    pulsar_client_open(b, cluster, (leader + 1) % 3);
    local_nodes_kill_node(cluster, leader);
    local_nodes_kill_node(cluster, (leader + 2) % 3);
    sim_run_for(cluster->sim, NS_PER_S);
    op.timeout_ms = 60000;
    cluster_recover(visitor.session.service->cluster, &op, (uint32_t[]){leader + 1, (leader + 2) % 3 + 1}, 2,
                    &report, on_done);
    AWAIT(op.data != NULL);
    recovery_report_clear(&report);
    publish(1);
    pulsar_client_close(a);
    pulsar_client_open(a, cluster, (leader + 1) % 3);
}

TEST(test_recovery_keeps_earlier_ids_valid)
{
    subscribe(a, reader_at(NULL), 10);
    publish(2);
    EXPECT(a, 0, 1);
    Pulsar__MessageId old = id_of(1);
    recover_and_publish();
    subscribe(a, reader_at(&old), 10);
    assert_int_equal(receive(a)->delivery->id->entry, old.entry);
    const Pulsar__MessageId *next = receive(a)->delivery->id;
    assert_in_range(next->ledger, old.ledger, old.ledger + PULSAR_TOPIC_LEDGERS - 1);
    assert_true(pulsar_entry_of(next).first > UINT32_MAX);
    assert_int_equal(call(a, TYPE(STATS), &(Pulsar__Stats)PULSAR__STATS__INIT)->stats_response->backlog, 2);
}

TEST(test_cumulative_acknowledgement_after_a_reconnect_crosses_a_skip)
{
    publish(2);
    recover_and_publish();
    publish(1);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    expect_delivery(a, 0);
    expect_delivery(a, 1);
    const int64_t first_new = pulsar_entry_of(receive(a)->delivery->id).first;
    EXPECT(a, first_new + 1);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_true(acknowledge(a, first_new, true));
    flow(a, 10);
    EXPECT(a, first_new + 1);
}

static int64_t held_offset_of_wide(void)
{
    const struct topic_meta *topic = view_visible_topic(&visitor.session, "wide", 4);
    sim_run_for(cluster->sim, SETTLE_MS * NS_PER_MS);
    return retention_held_offset(
        broker_partition(visitor.session.service->broker, topic->partitions[0].raft_group_id));
}

TEST(test_unsubscribed_partition_holds_no_records_and_starts_anew)
{
    Pulsar__Subscribe s = SUBSCRIPTION(EXCLUSIVE);
    s.topic = PULSAR_TEXT("wide-partition-1"); /* It keeps the queue. */
    subscribe(a, s, 0);
    close_consumer(a);
    s.topic = PULSAR_TEXT("wide-partition-0");
    open_producer(b, s.topic);
    subscribe(a, s, 10);
    send_empty(b, 2);
    EXPECT(a, 0, 1);
    assert_true(acknowledge(a, 0, false));
    assert_non_null(unsubscribe(a, 0)->success);
    send_empty(b, 1);
    assert_true(held_offset_of_wide() >= 3);
    subscribe(a, s, 10);
    EXPECT(a, 0, 1, 2);
    assert_int_equal(held_offset_of_wide(), 0);
    assert_non_null(unsubscribe(a, 0)->success);
    send_empty(b, 1);
    s.starts_at_earliest = false;
    subscribe(a, s, 10);
    send_empty(b, 1);
    EXPECT(a, 4);
    close_consumer(a);
    subscribe(a, s, 10);
    EXPECT(a, 4);
}

TEST(test_repeated_subscribe_delivers_the_prefetched_messages_again)
{
    publish(2);
    for (unsigned i = 0; i < 2; i++) {
        subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
        subscribe(b, reader_at(NULL), 10);
        EXPECT(a, 0, 1);
        EXPECT(b, 0, 1);
    }
}

TEST_WITH(test_ordered_subscription_and_its_seek_do_not_read_the_backlog, set_up_with_small_caches, tear_down)
{
    enum { BATCHES = 100, BATCH_MESSAGES = 30, BODY_BYTES = 1000 }; /* A short backlog would be indexed. */
    publisher.padding = BODY_BYTES;
    for (unsigned i = 0; i < BATCHES; i++)
        publish(BATCH_MESSAGES);
    const uint64_t before = settled_read_bytes();
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 1);
    EXPECT(a, 0);
    seek(a, NULL, env_wall_ms(cluster->env));
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 1);
    expect_silence(a);
    seek(a, NULL, 0);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 1);
    EXPECT(a, 0);
    assert_in_range(settled_read_bytes() - before, 1, BATCHES * BATCH_MESSAGES * BODY_BYTES / 4);
}
