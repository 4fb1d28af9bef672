/* Tests how a node rejects a Pulsar producer's messages. */
#include "node/app/node_internal.h"
#include "node/partition/internal.h"
#include "node/service/queue_router/log_client.h"
#include "proto/batch.h"
#include "tests/unit/frontend/pulsar/producers/fixture.h"
#include <stdio.h>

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

TEST_FIXTURE(NULL, tear_down);

TEST(test_full_disk_closes_the_producer_and_its_repetition_is_stored_once)
{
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

TEST(test_message_fails_if_the_topic_discards_new_ones)
{
    open_cluster("'retention.messages': '1', 'retention.discard': 'new'");
    open_producer(&first, 0);
    send_batch(&first, 0, 0, 1);
    expect_receipt(&first, 0, 0);
    send_batch(&first, 1, 1, 1);
    expect_send_error(&first, "has reached a limit");
    expect_stored(1);
}

static int reject_batch(void *data, uint64_t log_id, enum batch_purpose purpose, size_t size,
                        struct error *error)
{
    (void)data, (void)log_id, (void)purpose, (void)size;
    return error_set(error, ERR_OVERLOADED, "limit and remedy");
}

TEST(test_stalled_leader_fails_all_pending_messages)
{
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

TEST(test_go_client_gets_a_rejection_when_it_reopens_the_producer)
{
    Pulsar__Connect connect = PULSAR__CONNECT__INIT;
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

/* The node finds a SEND by its first bytes, to hold it back for the quota. */
TEST(test_send_with_disguised_type_closes_the_connection)
{
    struct bytes payload = {0}, frame = {0};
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

TEST(test_rejected_batch_stores_nothing_and_keeps_the_order)
{
    struct bytes payload = {0}, frame = {0};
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

static void send_message(const Pulsar__Metadata *metadata, const char *value)
{
    struct bytes frame = {0};
    pulsar_put_frame(&frame, PULSAR__COMMAND__TYPE__SEND, &(Pulsar__Send)PULSAR__SEND__INIT, metadata, value,
                     strlen(value));
    pulsar_client_write(&first, &frame);
}

TEST(test_raised_size_limit_applies_to_a_connected_producer)
{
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

TEST(test_new_compaction_applies_to_a_connected_producer)
{
    open_cluster("");
    open_producer(&first, 0);
    set_config("cleanup.policy", "compact");
    Pulsar__Metadata metadata = PULSAR__METADATA__INIT;
    metadata.has_ordering_key = true;
    metadata.ordering_key = PULSAR_BYTES("k");
    send_message(&metadata, "v");
    expect_send_error(&first, "ordering key must equal");
}

TEST(test_message_with_a_long_producer_name_is_rejected)
{
    open_cluster("");
    open_producer(&first, 0);
    Pulsar__Metadata metadata = PULSAR__METADATA__INIT;
    metadata.producer_name = (ProtobufCBinaryData){256, (uint8_t[256]){0}};
    send_message(&metadata, "v");
    expect_send_error(&first, "255 bytes");
}
