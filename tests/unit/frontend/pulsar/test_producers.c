/* Tests Pulsar's names, producers, duplicates and schemas on simulated nodes. */
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/schema_changes.h"
#include "node/frontend/pulsar/pulsar_connection.h"
#include "node/partition/internal.h"
#include "node/partition/producers/chain.h"
#include "node/service/queue_router/log_client.h"
#include "proto/batch.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include "tests/unit/support/router_clients.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

static struct local_nodes cluster;
static struct client admin;
static struct pulsar_client first, second;
static uint8_t topic_id[16];
static uint64_t ticket; /* Of the producer that was opened last. */

static void open_cluster(const char *settings)
{
    local_nodes_open_simulated(&cluster, 1, 3, pulsar_enable);
    local_nodes_connect(&cluster, 0, &admin);
    create_configured_topic(&admin, "t", 1, 3, settings, topic_id);
    pulsar_client_open(&first, &cluster, 0);
    pulsar_client_open(&second, &cluster, 1);
}

static int tear_down(void **state)
{
    (void)state;
    pulsar_client_close(&first);
    pulsar_client_close(&second);
    client_close(&admin);
    local_nodes_close(&cluster);
    return 0;
}

static Pulsar__Producer producer_of(uint64_t epoch)
{
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT("persistent://public/default/t");
    producer.name = PULSAR_TEXT(PULSAR_PRODUCER_NAME);
    producer.has_epoch = true;
    producer.epoch = epoch;
    return producer;
}

/* Returns the last sequence id. */
static int64_t open_producer(struct pulsar_client *c, uint64_t epoch)
{
    Pulsar__Producer producer = producer_of(epoch);
    const Pulsar__Command *response = pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
    assert_non_null(response->producer_success);
    ticket = response->producer_success->ticket;
    return response->producer_success->last_sequence_id;
}

static const Pulsar__Command *present_ticket(struct pulsar_client *c, uint64_t own_ticket)
{
    Pulsar__Producer producer = producer_of(1);
    producer.has_ticket = true;
    producer.ticket = own_ticket;
    return pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
}

static const Pulsar__Command *reconnect(struct pulsar_client *c, unsigned node, uint64_t own_ticket)
{
    pulsar_client_close(c);
    pulsar_client_open(c, &cluster, node);
    return present_ticket(c, own_ticket);
}

/* Sends the values v-NUMBER and following as one batch. */
static void send_batch(struct pulsar_client *c, uint64_t sequence_id, unsigned number, unsigned count)
{
    struct bytes payload = {0}, frame = {0};
    for (unsigned i = 0; i < count; i++) {
        char value[16];
        snprintf(value, sizeof value, "v-%u", number + i);
        pulsar_put_batch_item(&payload, value);
    }
    pulsar_put_send(&frame, 0, sequence_id, count, &payload);
    pulsar_client_write(c, &frame);
    bytes_close(&payload);
}

static void expect_receipt(struct pulsar_client *c, uint64_t sequence_id, int64_t offset)
{
    const Pulsar__SendReceipt *receipt = pulsar_client_receive(c)->send_receipt;
    assert_non_null(receipt);
    assert_int_equal(receipt->sequence_id, sequence_id);
    assert_int_equal((int64_t)receipt->id->entry < 0 ? -1 : pulsar_entry_of(receipt->id).first, offset);
}

static void expect_send_error(struct pulsar_client *c, const char *reason)
{
    const Pulsar__SendError *error = pulsar_client_receive(c)->send_error;
    assert_non_null(error);
    assert_non_null(strstr(error->text, reason));
}

/* Checks that the topic has exactly the values v-0 to v-(count - 1). */
static void expect_stored(unsigned count)
{
    struct client reader;
    local_nodes_connect(&cluster, find_leader(&admin, "t", 0, 0) - 1, &reader);
    assert_int_equal(read_back(&reader, topic_id, 0, 0, "v"), count);
    client_close(&reader);
}

static void close_producer(struct pulsar_client *c)
{
    Pulsar__CloseProducer close = PULSAR__CLOSE_PRODUCER__INIT;
    assert_non_null(pulsar_client_call(c, PULSAR__COMMAND__TYPE__CLOSE_PRODUCER, &close)->success);
}

static void expect_error(const Pulsar__Command *response, Pulsar__Code code)
{
    assert_non_null(response->error);
    assert_int_equal(response->error->code, code);
}

static void expect_busy(struct pulsar_client *c, uint64_t epoch)
{
    Pulsar__Producer producer = producer_of(epoch);
    expect_error(pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer),
                 PULSAR__CODE__PRODUCER_BUSY);
}

/* Opens a producer on `second` while the node of `first` cannot be asked. */
static void open_unnoticed_producer(void)
{
    sim_host_freeze(cluster.hosts[0]);
    open_producer(&second, 0);
    sim_host_thaw(cluster.hosts[0]);
    run_loop_for(cluster.env, 2000);
}

static void test_names_map_both_ways_or_are_rejected(void **state)
{
    static const char *const pairs[][2] = {
        {"persistent://public/default/a__b", "a__b"},
        {"persistent://shop/eu/x__y", "shop__eu__x__y"},
        {"persistent://public/default/t-billing:v1-DLQ", "t-billing..3A.v1-DLQ"},
        {"persistent://a=b/eu_/\xc3\xbc x", "a..3D.b__eu..5F.__..C3BC20.x"},
        {"persistent://public/default/a__b__c", "a__b..5F._c"},
        {"persistent://public/default/a-partition-x", "a-partition-x"}};
    static const char *const rejected[] = {"non-persistent://public/default/a", "a/b", "a//c", "\xff", "",
                                           "a-partition-1-partition-2"};
    static const char *const unreachable[] = {"a..41.", "a..00.", "a..3A", "public__default__a",
                                              "a-partition-1"};
    struct pulsar_topic topic;
    char name[PULSAR_NAME_SIZE];
    (void)state;
    for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++) {
        assert_null(pulsar_topic_parse(pairs[i][0], &topic));
        assert_string_equal(topic.name, pairs[i][1]);
        assert_true(pulsar_topic_format(topic.name, name));
        assert_string_equal(name, pairs[i][0]);
    }
    for (size_t i = 0; i < sizeof rejected / sizeof rejected[0]; i++)
        assert_non_null(pulsar_topic_parse(rejected[i], &topic));
    for (size_t i = 0; i < sizeof unreachable / sizeof unreachable[0]; i++)
        assert_false(pulsar_topic_format(unreachable[i], name));
    assert_null(pulsar_topic_parse("a-partition-12", &topic));
    assert_true(topic.has_suffix && topic.partition == 12 && strcmp(topic.name, "a") == 0);
}

static void test_all_short_names_map_back_and_stay_in_their_namespace(void **state)
{
    static const char *const places[][2] = {
        {"", "/A/A"}, {"A/", "/A"}, {"A/A/", ""}, {"public/default/", ""}};
    (void)state;
    for (unsigned number = 1; number < 4 * 4 * 4 * 4 * 4 * 4 * 4; number++) {
        char part[16] = "", name[PULSAR_NAME_SIZE], again[PULSAR_NAME_SIZE];
        for (unsigned rest = number; rest > 0; rest = (rest - 1) / 4)
            part[strlen(part)] = "A_.:"[(rest - 1) % 4];
        for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
            struct pulsar_topic topic;
            snprintf(name, sizeof name, "persistent://%s%s%s", places[i][0], part, places[i][1]);
            assert_null(pulsar_topic_parse(name, &topic));
            assert_true(pulsar_topic_format(topic.name, again));
            assert_string_equal(again, name);
            assert_int_equal(strncmp(topic.name, "A__A__", 6) == 0, strstr(name, "://A/A/") != NULL);
        }
    }
}

static void test_second_producer_is_busy_on_each_node_until_the_first_closes(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    for (unsigned node = 0; node < 3; node++) {
        pulsar_client_close(&second);
        pulsar_client_open(&second, &cluster, node);
        expect_busy(&second, 0);
        expect_busy(&second, 1); /* Its first attempt to connect has failed. */
        send_batch(&first, node, node, 1);
        expect_receipt(&first, node, node);
        run_loop_for(cluster.env, 2 * PULSAR_LIVENESS_MS);
    }
    close_producer(&first);
    open_producer(&second, 0);
}

static void test_concurrent_producers_of_a_name_have_one_winner(void **state)
{
    Pulsar__Producer producer = producer_of(0);
    (void)state;
    open_cluster("");
    for (unsigned i = 0; i < 40; i++) {
        pulsar_client_send(i % 2 ? &first : &second, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
        sim_run_for(cluster.sim, i * 10000);
        pulsar_client_send(i % 2 ? &second : &first, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
        bool first_wins = pulsar_client_receive(&first)->producer_success != NULL;
        assert_int_equal(pulsar_client_receive(&second)->producer_success == NULL, first_wins);
        close_producer(first_wins ? &first : &second);
    }
}

static void test_name_of_a_silent_client_is_released_once_it_is_contested(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    for (unsigned i = 0; i < 2; i++) {
        expect_busy(&second, 0);
        run_loop_for(cluster.env, PULSAR_LIVENESS_MS * 2 / 3);
    }
    open_producer(&second, 0);
}

static void test_producer_of_a_frozen_node_continues_through_another(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    sim_host_freeze(cluster.hosts[0]);
    assert_non_null(present_ticket(&second, ticket)->producer_success);
    send_batch(&second, 0, 0, 1);
    expect_receipt(&second, 0, 0);
    sim_host_thaw(cluster.hosts[0]);
    pulsar_client_close(&second);
    local_nodes_kill_node(&cluster, 1);
    assert_non_null(reconnect(&first, 2, ticket)->producer_success);
}

static void test_displaced_producer_waits_for_its_name_by_default(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    uint64_t older = ticket;
    open_unnoticed_producer();
    send_batch(&second, 0, 0, 1);
    expect_receipt(&second, 0, 0);
    send_batch(&first, 0, 1, 1);
    assert_non_null(pulsar_client_receive(&first)->close_producer);
    expect_error(present_ticket(&first, older), PULSAR__CODE__PRODUCER_BUSY);
    close_producer(&second);
    assert_non_null(present_ticket(&first, older)->producer_success);
    send_batch(&first, 0, 1, 1);
    expect_receipt(&first, 0, 1);
}

static void test_repetition_through_another_node_is_stored_once(void **state)
{
    (void)state;
    open_cluster("'compression.type': 'zstd', 'dedup.window.ms': '60000'");
    assert_int_equal(open_producer(&first, 0), -1);
    send_batch(&first, 0, 0, 3);
    send_batch(&first, 3, 3, 2);
    expect_receipt(&first, 0, 0);
    expect_receipt(&first, 3, 3);
    assert_non_null(present_ticket(&second, ticket)->producer_success);
    send_batch(&second, 0, 0, 3);
    run_loop_for(cluster.env, 1000);
    send_batch(&second, 3, 3, 2);
    send_batch(&second, 5, 5, 1);
    expect_receipt(&second, 0, -1);
    expect_receipt(&second, 3, -1);
    expect_receipt(&second, 5, 5);
    reconnect(&first, 2, ticket);
    send_batch(&first, 6, 6, 1);
    expect_receipt(&first, 6, 6);
    send_batch(&second, 6, 6, 1); /* The abandoned connection is late. */
    assert_non_null(pulsar_client_receive(&second)->close_producer);
    expect_stored(7);
}

static void test_restarted_producer_loses_nothing_with_old_ids(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    send_batch(&first, 7, 0, 1);
    expect_receipt(&first, 7, 0);
    close_producer(&first);
    assert_int_equal(open_producer(&second, 1), -1); /* Its first attempt to connect has failed. */
    send_batch(&second, 7, 1, 1);
    expect_receipt(&second, 7, 1);
    close_producer(&second);
    pulsar_client_close(&first);
    pulsar_client_open(&first, &cluster, 2);
    open_producer(&first, 1);
    send_batch(&first, 0, 2, 1);
    expect_receipt(&first, 0, 2);
    expect_stored(3);
}

static void restart_all_nodes(void)
{
    pulsar_client_close(&first);
    pulsar_client_close(&second);
    client_close(&admin);
    for (unsigned i = 0; i < 3; i++)
        local_nodes_stop_node(&cluster, i, false);
    for (unsigned i = 0; i < 3; i++)
        local_nodes_start_node(&cluster, i);
    run_loop_for(cluster.env, 3000);
    local_nodes_connect(&cluster, 0, &admin);
    pulsar_client_open(&first, &cluster, 2);
    pulsar_client_open(&second, &cluster, 1);
}

static void test_colliding_name_is_rejected_instead_of_sharing_sequence_ids(void **state)
{
    Pulsar__Producer colliding = producer_of(0);
    (void)state;
    colliding.name = PULSAR_TEXT(PULSAR_COLLIDING_NAME);
    open_cluster("'dedup.window.ms': '60000'");
    open_producer(&first, 0);
    assert_non_null(
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__PRODUCER, &colliding)->producer_success);
    send_batch(&first, 100, 0, 1);
    expect_receipt(&first, 100, 0);
    send_batch(&second, 0, 9, 1);
    expect_send_error(&second, "choose a different name");
    restart_all_nodes();
    const Pulsar__Error *error =
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__PRODUCER, &colliding)->error;
    assert_non_null(error);
    assert_non_null(strstr(error->text, "choose a different name"));
    assert_int_equal(open_producer(&first, 0), 100);
    expect_stored(1);
}

static void test_dedup_window_drops_old_ids_after_restart_of_all_nodes(void **state)
{
    (void)state;
    open_cluster("'dedup.window.ms': '60000'");
    open_producer(&first, 0);
    send_batch(&first, UINT64_C(1) << 40, 0, 2);
    expect_receipt(&first, UINT64_C(1) << 40, 0);
    restart_all_nodes();
    assert_non_null(reconnect(&first, 2, ticket)->producer_success);
    pulsar_client_close(&first);
    pulsar_client_open(&first, &cluster, 0);
    assert_int_equal(open_producer(&first, 0), (INT64_C(1) << 40) + 1);
    open_unnoticed_producer();
    send_batch(&first, 5, 9, 1);
    send_batch(&first, UINT64_C(1) << 41, 2, 1);
    send_batch(&first, UINT64_C(1) << 46, 9, 1);
    expect_receipt(&first, 5, -1);
    expect_receipt(&first, UINT64_C(1) << 41, 2);
    expect_send_error(&first, "below 2^46");
    send_batch(&second, UINT64_C(1) << 41, 9, 1);
    expect_send_error(&second, "another producer");
    expect_stored(3);
}

static void test_new_producer_with_old_and_new_ids_in_a_batch_stores_the_new(void **state)
{
    (void)state;
    open_cluster("'dedup.window.ms': '60000'");
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 3);
    expect_receipt(&first, 0, 0);
    close_producer(&first);
    open_producer(&second, 0);
    send_batch(&second, 0, 0, 1);
    send_batch(&second, 1, 1, 4);
    expect_receipt(&second, 0, -1);
    expect_receipt(&second, 1, -1);
    assert_int_equal(local_nodes_metric(&cluster, 1, "flotilla_pulsar_duplicates_total"), 2);
    expect_stored(5);
}

static void test_overtaken_producer_stays_fenced_after_a_reconnect(void **state)
{
    (void)state;
    open_cluster("'dedup.window.ms': '60000'");
    open_producer(&first, 0);
    uint64_t older = ticket;
    send_batch(&first, 0, 0, 1);
    expect_receipt(&first, 0, 0);
    close_producer(&first);
    open_producer(&second, 0);
    assert_non_null(reconnect(&second, 2, ticket)->producer_success); /* It has not written yet. */
    send_batch(&second, 100, 1, 1);
    expect_receipt(&second, 100, 1);
    close_producer(&second);
    const Pulsar__Error *error = reconnect(&first, 1, older)->error;
    assert_non_null(error);
    assert_int_equal(error->code, PULSAR__CODE__PRODUCER_FENCED);
    assert_non_null(reconnect(&second, 0, ticket)->producer_success);
    send_batch(&second, 101, 2, 1);
    expect_receipt(&second, 101, 2);
    expect_stored(3);
}

static void test_reconnect_without_ticket_gets_no_receipt_for_an_old_id(void **state)
{
    (void)state;
    open_cluster("'dedup.window.ms': '60000'");
    open_producer(&first, 0);
    send_batch(&first, 100, 0, 1);
    expect_receipt(&first, 100, 0);
    close_producer(&first);
    open_producer(&second, 1);
    send_batch(&second, 5, 9, 1);
    send_batch(&second, 101, 1, 1);
    expect_send_error(&second, "may be stored");
    expect_receipt(&second, 101, 1);
}

/* The last message is new, although it has the bytes of the first. */
static void test_ids_reused_after_a_reconnect_lose_nothing_by_default(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    send_batch(&first, 7, 0, 1);
    expect_receipt(&first, 7, 0);
    reconnect(&first, 1, ticket);
    send_batch(&first, 6, 1, 1);
    send_batch(&first, 7, 0, 1);
    expect_receipt(&first, 6, 1);
    expect_receipt(&first, 7, 2);
}

static void test_batch_whose_leader_dies_before_its_response_is_stored_once(void **state)
{
    (void)state;
    open_cluster("");
    unsigned leader = find_leader(&admin, "t", 0, 0) - 1, node = (leader + 1) % 3;
    open_producer(&first, 0);
    reconnect(&first, node, ticket);
    sim_link_cut(cluster.hosts[leader], cluster.hosts[node]);
    send_batch(&first, 0, 0, 2);
    run_loop_for(cluster.env, 50);
    local_nodes_kill_node(&cluster, leader);
    send_batch(&first, 0, 2, 1);
    expect_receipt(&first, 0, 0);
    expect_receipt(&first, 0, 2);
}

static void test_ticket_that_differs_in_any_bit_is_fenced_after_a_restart(void **state)
{
    (void)state;
    open_cluster("'dedup.window.ms': '60000'");
    open_producer(&first, 0);
    send_batch(&first, 100, 0, 3);
    expect_receipt(&first, 100, 0);
    restart_all_nodes();
    for (unsigned bit = 0; bit < 64; bit++) {
        const Pulsar__Error *error = present_ticket(&second, ticket ^ UINT64_C(1) << bit)->error;
        assert_non_null(error);
        assert_int_equal(error->code, PULSAR__CODE__PRODUCER_FENCED);
    }
    assert_non_null(present_ticket(&second, ticket)->producer_success);
}

static void on_altered(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
}

static void set_config(const char *key, const char *value)
{
    struct visitor visitor;
    struct cluster_op op = {0};
    visitor_init(&visitor, &cluster, 0, NULL);
    cluster_alter_topic(visitor.session.service->cluster, &op, "t", 0,
                        &(struct topic_config_entry){key, .value = value}, 1, on_altered);
    run_loop_for(cluster.env, 1000);
}

static void test_end_of_deduplication_fences_no_producer(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 1);
    expect_receipt(&first, 0, 0);
    close_producer(&first);
    set_config("dedup.window.ms", "60000");
    open_producer(&second, 0);
    set_config("dedup.window.ms", "0");
    assert_non_null(reconnect(&second, 1, ticket)->producer_success);
    send_batch(&second, 0, 1, 1);
    expect_receipt(&second, 0, 1);
}

static void test_new_dedup_window_applies_to_a_connected_producer(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    set_config("dedup.window.ms", "60000");
    send_batch(&first, 0, 0, 1);
    assert_non_null(pulsar_client_receive(&first)->close_producer);
    assert_non_null(present_ticket(&first, ticket)->producer_success);
    send_batch(&first, 0, 0, 1);
    send_batch(&first, 0, 0, 1);
    expect_receipt(&first, 0, 0);
    expect_receipt(&first, 0, -1);
}

/* A full disk has half of its reserve left. */
static void set_disks_full(bool is_full)
{
    for (unsigned i = 0; i < cluster.count; i++) {
        struct env_disk_usage usage;
        assert_int_equal(env_disk_usage(local_nodes_env(&cluster, i), cluster.configs[i].data_dir, &usage),
                         0);
        uint64_t used = usage.size_bytes - usage.free_bytes;
        sim_disk_capacity(cluster.hosts[i], is_full ? used + used / 64 : UINT64_C(1) << 40);
    }
    run_loop_for(cluster.env, 10000); /* The nodes measure their disks. */
}

static void test_full_disk_closes_the_producer_and_its_repetition_is_stored_once(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 2);
    expect_receipt(&first, 0, 0);
    set_disks_full(true);
    send_batch(&first, 2, 2, 2);
    send_batch(&first, 4, 4, 1);
    assert_non_null(pulsar_client_receive(&first)->close_producer);
    /* A success would restart the send timeout and the back-off of the client for C++. */
    const Pulsar__Error *error = present_ticket(&first, ticket)->error;
    assert_non_null(error);
    assert_int_equal(error->code, PULSAR__CODE__QUOTA_HOLDS_PRODUCER);
    uint64_t own_ticket = ticket;
    open_producer(&second, 0); /* An application that also consumes must be able to start. */
    close_producer(&second);
    ticket = own_ticket;
    set_disks_full(false);
    assert_non_null(present_ticket(&first, ticket)->producer_success);
    send_batch(&first, 2, 2, 2);
    send_batch(&first, 4, 4, 1);
    expect_receipt(&first, 2, 2);
    expect_receipt(&first, 4, 4);
    expect_stored(5);
}

static void test_message_fails_if_the_topic_discards_new_ones(void **state)
{
    (void)state;
    open_cluster("'retention.messages': '1', 'retention.discard': 'new'");
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 1);
    expect_receipt(&first, 0, 0);
    send_batch(&first, 1, 1, 1);
    expect_send_error(&first, "has reached a limit");
    expect_stored(1);
}

static int reject_batch(void *data, uint64_t log_id, enum batch_purpose purpose, size_t size, char *message,
                        size_t message_size)
{
    (void)data, (void)log_id, (void)purpose, (void)size;
    snprintf(message, message_size, "limit and remedy");
    return ERR_OVERLOADED;
}

static void test_stalled_leader_fails_all_pending_messages(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 1);
    expect_receipt(&first, 0, 0);
    for (unsigned i = 0; i < cluster.count; i++)
        cluster.nodes[i]->service.broker->options.admit = reject_batch;
    send_batch(&first, 1, 1, 1);
    run_loop_for(cluster.env, LOG_STALL_MS - 1000);
    send_batch(&first, 2, 2, 1);
    expect_send_error(&first, "limit and remedy");
    expect_send_error(&first, "limit and remedy");
    expect_stored(1);
}

static void test_go_client_gets_a_rejection_when_it_reopens_the_producer(void **state)
{
    Pulsar__Connect connect = PULSAR__CONNECT__INIT;
    (void)state;
    open_cluster("'max.message.bytes': '2000'");
    pulsar_client_close(&first);
    pulsar_client_connect(&first, local_nodes_env(&cluster, 0), PULSAR_TEST_PORT, NULL);
    connect.client_version = PULSAR_TEXT("Pulsar-Go-v0.20.0");
    connect.has_protocol_version = true;
    connect.protocol_version = 20;
    pulsar_client_call(&first, PULSAR__COMMAND__TYPE__CONNECT, &connect);
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 1);
    send_batch(&first, 1, 50, 100);
    send_batch(&first, 101, 9, 1);
    expect_receipt(&first, 0, 0);
    assert_non_null(pulsar_client_receive(&first)->close_producer);
    const Pulsar__Error *error = present_ticket(&first, ticket)->error;
    assert_int_equal(error->code, PULSAR__CODE__QUOTA_FAILS_PRODUCER);
    assert_non_null(strstr(error->text, "max.message.bytes"));
    assert_non_null(present_ticket(&first, ticket)->producer_success);
    send_batch(&first, 102, 1, 1);
    expect_receipt(&first, 102, 1);
    expect_stored(2);
}

static void test_client_cannot_write_with_the_id_of_a_chain(void **state)
{
    struct batch_builder builder = {0};
    struct bytes batch = {0};
    struct client forger;
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    (void)state;
    open_cluster("");
    batch_builder_add(&builder, env_wall_ms(cluster.env), NULL, 0, "v", 1, NULL, 0);
    batch_builder_finish_into(&builder, &(struct batch_options){.producer_id = PRODUCER_ID_FIRST_CHAINED},
                              &batch);
    batch_builder_close(&builder);
    request.topic_id = (ProtobufCBinaryData){sizeof topic_id, topic_id};
    request.acks = ACKS_ALL;
    request.timeout_ms = 10000;
    local_nodes_connect(&cluster, find_leader(&admin, "t", 0, 0) - 1, &forger);
    Flotilla__ProduceResponse *response = client_call(&forger, FRAME_PRODUCE, &request.base, batch.data,
                                                      batch.size, &flotilla__produce_response__descriptor);
    int error = response->status->error;
    flotilla__produce_response__free_unpacked(response, NULL);
    bytes_close(&batch);
    client_close(&forger);
    assert_int_equal(error, ERR_INVALID_ARGUMENT);
}

/* The node finds a SEND by its first bytes, to hold it back for the quota. */
static void test_send_with_disguised_type_closes_the_connection(void **state)
{
    struct bytes payload = {0}, frame = {0};
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    pulsar_put_batch_item(&payload, "v-0");
    pulsar_put_send(&frame, 0, 0, 1, &payload);
    size_t size = load_be32(frame.data + 4);
    memmove(frame.data + 8, frame.data + 10, size - 2);
    memcpy(frame.data + 8 + size - 2, (unsigned char[]){1 << 3, PULSAR__COMMAND__TYPE__SEND}, 2);
    pulsar_client_write(&first, &frame);
    bytes_close(&payload);
    assert_null(pulsar_client_receive(&first));
}

static void test_rejected_batch_stores_nothing_and_keeps_the_order(void **state)
{
    struct bytes payload = {0}, frame = {0};
    (void)state;
    open_cluster("'max.message.bytes': '2000'");
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 1);
    send_batch(&first, 1, 50, 100);
    pulsar_put_batch_item(&payload, "the second item is missing");
    pulsar_put_send(&frame, 0, 101, 2, &payload);
    pulsar_client_write(&first, &frame);
    bytes_close(&payload);
    send_batch(&first, 103, 1, 1);
    expect_receipt(&first, 0, 0);
    expect_send_error(&first, "max.message.bytes");
    expect_send_error(&first, "malformed");
    expect_receipt(&first, 103, 1);
    expect_stored(2);
}

static void test_producer_with_unsupported_option_or_busy_name_is_rejected(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    Pulsar__Producer producer = producer_of(0);
    producer.producer_id = 1;
    assert_int_equal(pulsar_client_call(&first, PULSAR__COMMAND__TYPE__PRODUCER, &producer)->error->code,
                     PULSAR__CODE__PRODUCER_BUSY);
    producer.has_access_mode = true;
    producer.access_mode = 1;
    assert_non_null(
        strstr(pulsar_client_call(&second, PULSAR__COMMAND__TYPE__PRODUCER, &producer)->error->text,
               "exclusive access"));
}

static void test_missing_topic_is_created_without_partitions(void **state)
{
    Pulsar__Partitions request = PULSAR__PARTITIONS__INIT;
    (void)state;
    open_cluster("");
    request.topic = PULSAR_TEXT("persistent://shop/eu/orders-s-DLQ");
    request.has_may_create = true;
    request.may_create = false;
    assert_int_equal(
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__PARTITIONS, &request)->partitions_response->code,
        PULSAR__CODE__TOPIC_NOT_FOUND);
    request.may_create = true;
    const Pulsar__PartitionsResponse *response =
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__PARTITIONS, &request)->partitions_response;
    assert_true(!response->has_failed && response->count == 0);
    Pulsar__ListTopics list = PULSAR__LIST_TOPICS__INIT;
    list.namespace_name = PULSAR_TEXT("shop/eu");
    const Pulsar__ListTopicsResponse *topics =
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__LIST_TOPICS, &list)->list_topics_response;
    assert_int_equal(topics->n_topics, 1);
    assert_string_equal(topics->topics[0], request.topic);
}

static void send_message(const Pulsar__Metadata *metadata, const char *value)
{
    struct bytes frame = {0};
    pulsar_put_frame(&frame, PULSAR__COMMAND__TYPE__SEND, &(Pulsar__Send)PULSAR__SEND__INIT, metadata, value,
                     strlen(value));
    pulsar_client_write(&first, &frame);
}

static void test_raised_size_limit_applies_to_a_connected_producer(void **state)
{
    (void)state;
    open_cluster("");
    set_config("max.message.bytes", "2048");
    open_producer(&first, 0);
    const char *value = memset((char[4000]){0}, 'v', 3999);
    send_message(&(Pulsar__Metadata)PULSAR__METADATA__INIT, value);
    expect_send_error(&first, "max.message.bytes=2048");
    set_config("max.message.bytes", "8192");
    send_message(&(Pulsar__Metadata)PULSAR__METADATA__INIT, value);
    expect_receipt(&first, 0, 0);
}

static void test_new_compaction_applies_to_a_connected_producer(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    set_config("cleanup.policy", "compact");
    Pulsar__Metadata metadata = PULSAR__METADATA__INIT;
    metadata.has_ordering_key = true;
    metadata.ordering_key = PULSAR_BYTES("k");
    send_message(&metadata, "v");
    expect_send_error(&first, "ordering key must equal");
}

static void test_message_with_a_long_producer_name_is_rejected(void **state)
{
    (void)state;
    open_cluster("");
    open_producer(&first, 0);
    Pulsar__Metadata metadata = PULSAR__METADATA__INIT;
    metadata.producer_name = (ProtobufCBinaryData){256, (uint8_t[256]){0}};
    send_message(&metadata, "v");
    expect_send_error(&first, "255 bytes");
}

static void test_created_topic_accepts_the_announced_size(void **state)
{
    enum { SIZE = 2 << 20 };
    struct bytes payload = {0}, frame = {0};
    struct visitor visitor;
    Pulsar__Producer producer = producer_of(0);
    (void)state;
    open_cluster("");
    producer.topic = PULSAR_TEXT("t-billing:v1-DLQ");
    assert_non_null(pulsar_client_call(&first, PULSAR__COMMAND__TYPE__PRODUCER, &producer)->producer_success);
    char *value = memset(test_calloc(1, SIZE + 1), 'v', SIZE);
    pulsar_put_batch_item(&payload, value);
    test_free(value);
    pulsar_put_send(&frame, 0, 0, 1, &payload);
    pulsar_client_write(&first, &frame);
    bytes_close(&payload);
    expect_receipt(&first, 0, 0);
    visitor_init(&visitor, &cluster, 0, NULL);
    const struct metadata *m = cluster_metadata(visitor.session.service->cluster);
    assert_true(metadata_topic(m, "t-billing..3A.v1-DLQ")->config.max_message_bytes > PULSAR_FRAME_MAX_BYTES);
}

static const Pulsar__Command *subscribe(const char *name, Pulsar__Schema *schema)
{
    static uint64_t last_id;
    Pulsar__Subscribe request = PULSAR__SUBSCRIBE__INIT;
    request.topic = PULSAR_TEXT("t");
    request.subscription = PULSAR_TEXT(name);
    request.type = PULSAR__SUBSCRIBE__TYPE__SHARED;
    request.consumer_id = ++last_id;
    request.schema = schema;
    return pulsar_client_call(&second, PULSAR__COMMAND__TYPE__SUBSCRIBE, &request);
}

static void test_subscription_without_a_dead_letter_name_is_rejected(void **state)
{
    char name[200] = "";
    (void)state;
    open_cluster("");
    assert_non_null(subscribe("billing/eu:v1", NULL)->success);
    expect_error(subscribe(memset(name, ':', sizeof name - 1), NULL), PULSAR__CODE__NOT_ALLOWED);
}

/* Returns a record with one field, which is valid until the next call. Each has another name. */
static Pulsar__Schema *schema_of(Pulsar__Schema__Type type, const char *field_type)
{
    static char text[128];
    static unsigned count;
    static Pulsar__Schema schema = PULSAR__SCHEMA__INIT;
    snprintf(text, sizeof text,
             "{\"type\":\"record\",\"name\":\"R%u\",\"fields\":[{\"name\":\"a\",\"type\":\"%s\"}]}", count++,
             field_type);
    schema.name = PULSAR_TEXT("t");
    schema.type = type;
    schema.definition = PULSAR_BYTES(text);
    return &schema;
}

static const Pulsar__AddSchemaResponse *add_schema(Pulsar__Schema__Type type, const char *field_type)
{
    Pulsar__AddSchema request = PULSAR__ADD_SCHEMA__INIT;
    request.topic = PULSAR_TEXT("t");
    request.schema = schema_of(type, field_type);
    return pulsar_client_call(&first, PULSAR__COMMAND__TYPE__ADD_SCHEMA, &request)->add_schema_response;
}

/* A long can read an int, but not the other way round. */
static void test_schemas_follow_the_rules_of_pulsar(void **state)
{
    static const Pulsar__Schema__Type types[] = {PULSAR__SCHEMA__TYPE__AVRO, PULSAR__SCHEMA__TYPE__JSON,
                                                 PULSAR__SCHEMA__TYPE__PROTOBUF};
    for (size_t i = 0; i < 3; i++) {
        bool is_checked = types[i] != PULSAR__SCHEMA__TYPE__PROTOBUF;
        if (i > 0)
            tear_down(state);
        open_cluster("");
        assert_non_null(subscribe("s", schema_of(types[i], "int"))->success);
        assert_int_equal(add_schema(types[i], "long")->has_code, is_checked);
        assert_false(add_schema(types[i], "int")->has_code);
        assert_non_null(subscribe("s", schema_of(types[i], "long"))->success);
        assert_int_equal(subscribe("s", schema_of(types[i], "string"))->error != NULL, is_checked);
        for (size_t other = i + 1; other < i + 3; other++) {
            expect_error(subscribe("s", schema_of(types[other % 3], "int")),
                         PULSAR__CODE__INCOMPATIBLE_SCHEMA);
            assert_non_null(strstr(add_schema(types[other % 3], "int")->text, "another type"));
        }
    }
}

static void test_level_of_the_registry_replaces_that_of_pulsar(void **state)
{
    const struct schema_change change = {.action = SCHEMA_SET_COMPATIBILITY, .setting = SCHEMA_BACKWARD};
    struct cluster_op op = {0};
    (void)state;
    open_cluster("");
    cluster_change_schemas(cluster.nodes[0]->service.cluster, &op, &change, on_altered);
    run_loop_for(cluster.env, 1000);
    assert_false(add_schema(PULSAR__SCHEMA__TYPE__AVRO, "int")->has_code);
    assert_false(add_schema(PULSAR__SCHEMA__TYPE__AVRO, "long")->has_code);
}

static void test_json_schema_evolves_and_returns_unchanged(void **state)
{
    unsigned char version[8];
    (void)state;
    open_cluster("");
    memcpy(version, add_schema(PULSAR__SCHEMA__TYPE__JSON, "bytes")->version.data, sizeof version);
    assert_false(add_schema(PULSAR__SCHEMA__TYPE__JSON, "string")->has_code);
    Pulsar__GetSchema request = PULSAR__GET_SCHEMA__INIT;
    request.topic = PULSAR_TEXT("t");
    request.has_version = true;
    request.version = (ProtobufCBinaryData){sizeof version, version};
    const Pulsar__Schema *schema =
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__GET_SCHEMA, &request)->get_schema_response->schema;
    assert_int_equal(schema->type, PULSAR__SCHEMA__TYPE__JSON);
    assert_non_null(memmem(schema->definition.data, schema->definition.len, "\"bytes\"", 7));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_names_map_both_ways_or_are_rejected),
        cmocka_unit_test_teardown(test_repetition_through_another_node_is_stored_once, tear_down),
        cmocka_unit_test_teardown(test_restarted_producer_loses_nothing_with_old_ids, tear_down),
        cmocka_unit_test_teardown(test_colliding_name_is_rejected_instead_of_sharing_sequence_ids, tear_down),
        cmocka_unit_test_teardown(test_dedup_window_drops_old_ids_after_restart_of_all_nodes, tear_down),
        cmocka_unit_test_teardown(test_new_producer_with_old_and_new_ids_in_a_batch_stores_the_new,
                                  tear_down),
        cmocka_unit_test(test_all_short_names_map_back_and_stay_in_their_namespace),
        cmocka_unit_test_teardown(test_overtaken_producer_stays_fenced_after_a_reconnect, tear_down),
        cmocka_unit_test_teardown(test_subscription_without_a_dead_letter_name_is_rejected, tear_down),
        cmocka_unit_test_teardown(test_level_of_the_registry_replaces_that_of_pulsar, tear_down),
        cmocka_unit_test_teardown(test_second_producer_is_busy_on_each_node_until_the_first_closes,
                                  tear_down),
        cmocka_unit_test_teardown(test_concurrent_producers_of_a_name_have_one_winner, tear_down),
        cmocka_unit_test_teardown(test_name_of_a_silent_client_is_released_once_it_is_contested, tear_down),
        cmocka_unit_test_teardown(test_producer_of_a_frozen_node_continues_through_another, tear_down),
        cmocka_unit_test_teardown(test_displaced_producer_waits_for_its_name_by_default, tear_down),
        cmocka_unit_test_teardown(test_raised_size_limit_applies_to_a_connected_producer, tear_down),
        cmocka_unit_test_teardown(test_new_compaction_applies_to_a_connected_producer, tear_down),
        cmocka_unit_test_teardown(test_message_with_a_long_producer_name_is_rejected, tear_down),
        cmocka_unit_test_teardown(test_created_topic_accepts_the_announced_size, tear_down),
        cmocka_unit_test_teardown(test_schemas_follow_the_rules_of_pulsar, tear_down),
        cmocka_unit_test_teardown(test_reconnect_without_ticket_gets_no_receipt_for_an_old_id, tear_down),
        cmocka_unit_test_teardown(test_ids_reused_after_a_reconnect_lose_nothing_by_default, tear_down),
        cmocka_unit_test_teardown(test_batch_whose_leader_dies_before_its_response_is_stored_once, tear_down),
        cmocka_unit_test_teardown(test_ticket_that_differs_in_any_bit_is_fenced_after_a_restart, tear_down),
        cmocka_unit_test_teardown(test_new_dedup_window_applies_to_a_connected_producer, tear_down),
        cmocka_unit_test_teardown(test_end_of_deduplication_fences_no_producer, tear_down),
        cmocka_unit_test_teardown(test_message_fails_if_the_topic_discards_new_ones, tear_down),
        cmocka_unit_test_teardown(test_stalled_leader_fails_all_pending_messages, tear_down),
        cmocka_unit_test_teardown(test_full_disk_closes_the_producer_and_its_repetition_is_stored_once,
                                  tear_down),
        cmocka_unit_test_teardown(test_go_client_gets_a_rejection_when_it_reopens_the_producer, tear_down),
        cmocka_unit_test_teardown(test_send_with_disguised_type_closes_the_connection, tear_down),
        cmocka_unit_test_teardown(test_client_cannot_write_with_the_id_of_a_chain, tear_down),
        cmocka_unit_test_teardown(test_rejected_batch_stores_nothing_and_keeps_the_order, tear_down),
        cmocka_unit_test_teardown(test_producer_with_unsupported_option_or_busy_name_is_rejected, tear_down),
        cmocka_unit_test_teardown(test_missing_topic_is_created_without_partitions, tear_down),
        cmocka_unit_test_teardown(test_json_schema_evolves_and_returns_unchanged, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
