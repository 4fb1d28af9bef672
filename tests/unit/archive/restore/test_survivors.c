/* Tests clients that outlive a restore, and have seen a later state than the restored one. */
#include "node/api/call.h"
#include "node/app/node_internal.h"
#include "node/cluster/archive_changes.h"
#include "node/partition/extension.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/transaction_producer.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, INTERVAL_MS = 500, ARCHIVED_MS = 6 * INTERVAL_MS, TIMEOUT_MS = 600000 };

static const int64_t days_ms = INT64_C(2) * 24 * 3600 * 1000;

static struct local_nodes nodes, *const cluster = &nodes;
static struct sim_bucket *store;
static struct client client;
static struct test_producer producer;
static uint8_t topic_id[16];
static uint64_t seed;

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * NS_PER_MS);
}

static void open_cluster(int64_t later_ms)
{
    local_nodes_start_simulated(cluster, ++seed, NODES);
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_stop_node(cluster, i, false);
        sim_host_step_wall_clock(cluster->hosts[i], later_ms);
        sim_bucket_attach(store, cluster->hosts[i]);
        sim_bucket_configure(&cluster->configs[i].archive);
        cluster->configs[i].archive.interval_ms = INTERVAL_MS;
        cluster->configs[i].balancer_moves_per_node = 0; /* It would move a leader during a request. */
        local_nodes_start_node(cluster, i);
    }
    run_ms(ARCHIVED_MS);
    local_nodes_connect(cluster, 0, &client);
}

static int set_up(void **state)
{
    *state = cluster;
    seed = unit_seed();
    store = sim_bucket_create();
    open_cluster(0);
    create_topic(&client, "t", 2, NODES, topic_id);
    run_ms(ARCHIVED_MS);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&client);
    local_nodes_tear_down(state);
    sim_bucket_destroy(store);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static int64_t await_restore_point(void)
{
    run_ms(ARCHIVED_MS);
    int64_t at_ms = cluster_time_ms(cluster->nodes[0]->cluster);
    run_ms(INTERVAL_MS);
    return at_ms;
}

static bool have_all_switched(void)
{
    for (unsigned i = 0; i < NODES; i++)
        if (cluster->nodes[i]->staging.completed.id == 0 || cluster->nodes[i]->stopping)
            return false;
    return true;
}

static void count_displaced_leaders(void *count, const struct topic_meta *topic)
{
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++)
        *(unsigned *)count +=
            cluster_leader(cluster->nodes[0]->cluster, p->raft_group_id, NULL) != p->replicas[0];
}

static bool leaders_are_preferred(void)
{
    unsigned displaced = 0;
    metadata_each_stored_topic(cluster_metadata(cluster->nodes[0]->cluster), count_displaced_leaders,
                               &displaced);
    return displaced == 0;
}

/* Replaces the cluster with one that is restored two days later. */
static void restore(int64_t at_ms)
{
    client_close(&client);
    local_nodes_close(cluster);
    open_cluster(days_ms);
    assert_int_equal(client_run(&client, NULL, "startRestore", "{'at_ms': %lld}", (long long)at_ms), 0);
    client_close(&client);
    AWAIT(have_all_switched());
    run_ms(ARCHIVED_MS);
    AWAIT(leaders_are_preferred()); /* The tests' Kafka clients do not follow a leadership transfer. */
    local_nodes_connect(cluster, 0, &client);
}

/* ---- transactions ---- */

static void write_both_partitions(void)
{
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(test_producer_add(&producer, "t", i), 0);
        assert_int_equal(test_producer_send(&producer, "t", i), 0);
    }
}

static void begin_transaction(void)
{
    test_producer_open(&producer, cluster, "id", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, TIMEOUT_MS), 0);
    write_both_partitions();
}

static void assert_ended(unsigned aborts)
{
    for (uint32_t i = 0; i < 2; i++) {
        struct partition_outcome outcome = partition_outcome(cluster, "t", i);
        assert_int_equal(outcome.last_stable_offset, outcome.high_watermark);
        assert_int_equal(outcome.aborts, aborts);
    }
}

TEST(test_open_transaction_is_aborted_and_its_producer_fenced)
{
    begin_transaction();
    int64_t at_ms = await_restore_point(), old_id = producer.req.producer_id;
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    restore(at_ms);
    assert_ended(1);
    assert_int_equal(test_producer_send(&producer, "t", 1), ERR_FENCED_PRODUCER);
    assert_int_not_equal(test_producer_end(&producer, true), 0);
    begin_transaction();
    assert_int_not_equal(producer.req.producer_id, old_id);
    assert_int_equal(test_producer_end(&producer, true), 0);
    run_ms(SETTLE_MS);
    assert_ended(1);
}

TEST(test_producer_cannot_continue_transaction_that_began_after_the_restore_point)
{
    begin_transaction();
    assert_int_equal(test_producer_end(&producer, true), 0);
    int64_t at_ms = await_restore_point();
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    restore(at_ms);
    assert_int_equal(test_producer_add(&producer, "t", 1), ERR_FENCED_PRODUCER);
    assert_int_not_equal(test_producer_end(&producer, true), 0);
    assert_ended(0);
}

static void on_set(struct cluster_op *op)
{
    *(struct call_outcome *)op->data = (struct call_outcome){true, op->status};
}

/* Tries to commit just before a demotion, which then holds back the markers. */
static bool leaves_commit_unfinished(uint64_t lead_us)
{
    struct cluster *c = cluster->nodes[0]->cluster;
    struct call_outcome outcome = {0};
    struct cluster_op op = {.data = &outcome};
    struct archive_meta meta = *metadata_archive(cluster_metadata(c));
    meta.role = ROLE_DEMOTED;
    op.timeout_ms = AWAIT_MS;
    cluster_set_archive(c, &op, &meta, on_set);
    sim_run_for(cluster->sim, lead_us * 1000);
    assert_int_equal(test_producer_end(&producer, true), 0);
    assert_int_equal(await_call(cluster, &outcome), 0);
    run_ms(SETTLE_MS);
    for (uint32_t i = 0; i < 2; i++) {
        struct partition_outcome o = partition_outcome(cluster, "t", i);
        if (o.last_stable_offset < o.high_watermark)
            return true;
    }
    assert_int_equal(client_run(&client, NULL, "cancelDemotion", "{}"), 0);
    run_ms(ARCHIVED_MS);
    return false;
}

TEST(test_decided_transaction_commits_everywhere)
{
    begin_transaction();
    for (uint64_t lead_us = 0; !leaves_commit_unfinished(lead_us); lead_us += 100)
        write_both_partitions();
    restore(await_restore_point());
    assert_ended(0);
}

/* Returns the Kafka error. */
static int16_t produce_idempotently(int64_t producer_id, int16_t epoch, int32_t sequence)
{
    const struct batch_options options = {
        .producer_id = producer_id, .producer_epoch = epoch, .base_sequence = sequence};
    unsigned leader = await_partition_leader(cluster, "t", 0);
    struct kafka_produce_response response;
    struct batch_builder builder;
    struct kafka_client c;
    struct bytes batch = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, -1, NULL, 0, "value", 5, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    kafka_client_open(&c, local_nodes_env(cluster, leader), node_kafka_port(cluster->nodes[leader]));
    int16_t error = KAFKA_ERR_NOT_LEADER_OR_FOLLOWER; /* A new leader reports a gap only for a retry. */
    for (unsigned i = 0; i < 2 && error == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER; i++) {
        kafka_client_wait(&c, kafka_client_send_batch(&c, 9, "t", &batch, -1), KAFKA_API_PRODUCE, 9,
                          &response);
        error = response.responses.items[0].partition_responses.items[0].error_code;
    }
    kafka_client_close(&c);
    bytes_close(&batch);
    batch_builder_close(&builder);
    return error;
}

TEST(test_idempotent_producer_learns_of_lost_batch_and_continues)
{
    struct kafka_client c;
    kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
    const struct kafka_init_producer_id_response *r =
        kafka_client_call_text(&c, KAFKA_API_INIT_PRODUCER_ID, 1, "transactional_id=null");
    int64_t id = r->producer_id;
    assert_int_equal(r->error_code, 0);
    kafka_client_close(&c);
    assert_int_equal(produce_idempotently(id, 0, 0), 0);
    int64_t at_ms = await_restore_point();
    assert_int_equal(produce_idempotently(id, 0, 1), 0);
    restore(at_ms);
    int64_t end = partition_outcome(cluster, "t", 0).high_watermark;
    assert_int_equal(produce_idempotently(id, 0, 2), KAFKA_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(produce_idempotently(id, 1, 0), 0);
    assert_int_equal(partition_outcome(cluster, "t", 0).high_watermark, end + 1);
}

/* ---- consumers that keep their own positions ---- */

static void produce_plainly(unsigned count)
{
    while (count-- > 0)
        assert_int_equal(produce_idempotently(-1, -1, -1), 0);
}

static int32_t leader_epoch(void)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(cluster->nodes[0]->cluster), "t");
    const struct node *leader = cluster->nodes[await_partition_leader(cluster, "t", 0)];
    return (int32_t)partition_leader_term(
        broker_partition(leader->broker, topic->partitions[0].raft_group_id));
}

/* Restores a partition with one record, which had two. Returns the old epoch. */
static int32_t lose_one_record(void)
{
    produce_plainly(1);
    int64_t at_ms = await_restore_point();
    produce_plainly(1);
    int32_t epoch = leader_epoch();
    restore(at_ms);
    return epoch;
}

static int64_t end_of_epoch(int32_t epoch)
{
    struct kafka_client c;
    unsigned leader = await_partition_leader(cluster, "t", 0);
    kafka_client_open(&c, local_nodes_env(cluster, leader), node_kafka_port(cluster->nodes[leader]));
    const struct kafka_offset_for_leader_epoch_response *r = kafka_client_call_text(
        &c, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 3, "topics.topic=t topics.partitions.leader_epoch=%d", epoch);
    assert_int_equal(r->topics.items[0].partitions.items[0].error_code, 0);
    int64_t end = r->topics.items[0].partitions.items[0].end_offset;
    kafka_client_close(&c);
    return end;
}

TEST(test_kafka_epoch_ends_before_a_later_skip_and_after_its_own)
{
    int32_t epoch = lose_one_record();
    int64_t first_new = partition_outcome(cluster, "t", 0).high_watermark;
    const int32_t restored = leader_epoch();
    assert_int_equal(end_of_epoch(epoch), 1);
    client_close(&client);
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_stop_node(cluster, i, false);
        local_nodes_start_node(cluster, i);
    }
    run_ms(ARCHIVED_MS);
    AWAIT(leaders_are_preferred());
    local_nodes_connect(cluster, 0, &client);
    assert_int_equal(end_of_epoch(restored), first_new);
    produce_plainly(2);
    assert_int_equal(end_of_epoch(epoch), 1);
    assert_int_equal(end_of_epoch(restored), first_new);
}

TEST(test_kafka_fetch_waits_before_a_trailing_skip)
{
    struct kafka_client c;
    lose_one_record();
    unsigned leader = await_partition_leader(cluster, "t", 0);
    kafka_client_open(&c, local_nodes_env(cluster, leader), node_kafka_port(cluster->nodes[leader]));
    for (int16_t version = 9; version <= 11; version++) {
        const uint64_t started_ms = env_now_ms(cluster->env);
        const struct kafka_fetch_response *r = kafka_client_call_text(
            &c, KAFKA_API_FETCH, version,
            "max_wait_ms=2000 min_bytes=1 topics.topic=t topics.partitions.fetch_offset=2");
        const struct kafka_fetch_response_partition *p = r->responses.items[0].partitions.items;
        assert_int_equal(p->records.size, version == 10 ? 0 : BATCH_HEADER_SIZE);
        assert_int_equal(p->high_watermark == 2, version == 10);
        assert_true(env_now_ms(cluster->env) - started_ms > 1900);
    }
    kafka_client_close(&c);
}

TEST(test_event_id_from_before_restore_stays_valid)
{
    json_t *result, *later;
    assert_int_equal(client_run(&client, &result, "followTopic", "{'topic': 't'}"), 0);
    lose_one_record();
    produce_plainly(2);
    assert_int_equal(client_run(&client, &later, "followTopic",
                                "{'topic': 't', '" ARGUMENT_LAST_EVENT_ID "': '%s'}",
                                json_string_value(json_object_get(result, "id"))),
                     0);
    assert_int_not_equal(json_array_size(json_object_get(later, "events")), 0);
    json_decref(later);
    json_decref(result);
}

/* ---- groups and queues ---- */

static void connect_to_coordinator(struct kafka_client *c)
{
    for (unsigned i = 0;; i++) {
        assert_true(i < NODES);
        kafka_client_open(c, local_nodes_env(cluster, i), node_kafka_port(cluster->nodes[i]));
        const struct kafka_heartbeat_response *r =
            kafka_client_call_text(c, KAFKA_API_HEARTBEAT, 3, "group_id=g member_id=nobody");
        if (r->error_code == KAFKA_ERR_UNKNOWN_MEMBER_ID)
            return;
        kafka_client_close(c);
    }
}

static int16_t commit(struct kafka_client *c, const char *member, int offset)
{
    const struct kafka_offset_commit_response *r = kafka_client_call_text(
        c, KAFKA_API_OFFSET_COMMIT, 8, "group_id=g %s topics.name=t topics.partitions.committed_offset=%d",
        member, offset);
    return r->topics.items[0].partitions.items[0].error_code;
}

TEST(test_member_must_join_again_and_finds_restored_offset)
{
    struct kafka_client c;
    char member[200];
    /* The committed offsets need records, because OffsetFetch passes a skip. */
    for (unsigned i = 0; i < 8; i++)
        produce_plainly(2);
    connect_to_coordinator(&c);
    const struct kafka_join_group_response *joined =
        kafka_client_call_text(&c, KAFKA_API_JOIN_GROUP, 3,
                               "group_id=g session_timeout_ms=600000 rebalance_timeout_ms=9000 "
                               "protocol_type=x protocols.name=y");
    snprintf(member, sizeof member, "generation_id=%d member_id=%.*s", joined->generation_id,
             joined->member_id.size, joined->member_id.data);
    kafka_client_call_text(&c, KAFKA_API_SYNC_GROUP, 3, "group_id=g %s", member);
    assert_int_equal(commit(&c, member, 7), 0);
    int64_t at_ms = await_restore_point();
    assert_int_equal(commit(&c, member, 8), 0);
    kafka_client_close(&c);

    restore(at_ms);
    connect_to_coordinator(&c);
    assert_int_equal(commit(&c, member, 9), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    const struct kafka_offset_fetch_response *r = kafka_client_call_text(
        &c, KAFKA_API_OFFSET_FETCH, 5, "group_id=g topics.name=t topics.partition_indexes=0");
    assert_int_equal(r->topics.items[0].partitions.items[0].committed_offset, 7);
    kafka_client_close(&c);
}

static void publish_and_receive(char receipt[65])
{
    json_t *result;
    assert_int_equal(client_run(&client, NULL, "publishToQueue", "{'queue': 'q', 'value': 'm'}"), 0);
    assert_int_equal(client_run(&client, &result, "receiveMessages", "{'queue': 'q', 'wait_ms': 5000}"), 0);
    const json_t *message = json_array_get(json_object_get(result, "messages"), 0);
    assert_non_null(message);
    snprintf(receipt, 65, "%s", json_string_value(json_object_get(message, "receipt")));
    json_decref(result);
}

static int settle(const char *receipt)
{
    return client_run(&client, NULL, "settleMessage", "{'queue': 'q', 'receipt': '%s'}", receipt);
}

TEST(test_receipt_of_lost_message_does_not_settle_a_new_one)
{
    char lost[65], current[65];
    assert_int_equal(client_run(&client, NULL, "putQueue", "{'queue': 'q'}"), 0);
    int64_t at_ms = await_restore_point();
    publish_and_receive(lost);
    restore(at_ms);
    publish_and_receive(current);
    assert_int_equal(settle(lost), ERR_LEASE_LOST);
    assert_int_equal(settle(current), 0);
}

TEST(test_leased_message_is_delivered_again)
{
    static struct test_receiver receiver;
    struct visitor visitor;
    visitor_init(&visitor, cluster, 0, NULL);
    uint64_t queue_id = visitor_declare(&visitor, "q", "ttl=1h");
    assert_int_equal(client_run(&client, NULL, "publishToQueue", "{'queue': 'q', 'value': 'text'}"), 0);
    test_consume(&receiver, &visitor, queue_id, 1);
    AWAIT(receiver.count == 1);
    int64_t at_ms = await_restore_point();
    test_settle(&receiver, 1, OUTCOME_DONE);
    test_receiver_close(&receiver);

    restore(at_ms);
    visitor_init(&visitor, cluster, 0, NULL);
    test_consume(&receiver, &visitor, queue_id, 1);
    test_receiver_expect(&receiver, 1);
    test_receiver_close(&receiver);
}
