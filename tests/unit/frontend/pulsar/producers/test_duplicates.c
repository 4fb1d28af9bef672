/* Tests the deduplication and fencing of Pulsar producers. */
#include "node/partition/produce_req.h"
#include "node/partition/producers/chain.h"
#include "proto/batch.h"
#include "tests/unit/frontend/pulsar/producers/fixture.h"

TEST_FIXTURE(NULL, tear_down);

TEST(test_repetition_through_another_node_is_stored_once)
{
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

TEST(test_restarted_producer_loses_nothing_with_old_ids)
{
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

TEST(test_colliding_name_is_rejected_instead_of_sharing_sequence_ids)
{
    Pulsar__Producer colliding = producer_of(0);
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

TEST(test_dedup_window_drops_old_ids_after_restart_of_all_nodes)
{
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

TEST(test_new_producer_with_old_and_new_ids_in_a_batch_stores_the_new)
{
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

TEST(test_overtaken_producer_stays_fenced_after_a_reconnect)
{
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

TEST(test_reconnect_without_ticket_gets_no_receipt_for_an_old_id)
{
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
TEST(test_ids_reused_after_a_reconnect_lose_nothing_by_default)
{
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

TEST(test_batch_whose_leader_dies_before_its_response_is_stored_once)
{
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

TEST(test_ticket_that_differs_in_any_bit_is_fenced_after_a_restart)
{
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

TEST(test_end_of_deduplication_fences_no_producer)
{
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

TEST(test_new_dedup_window_applies_to_a_connected_producer)
{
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

TEST(test_client_cannot_write_with_the_id_of_a_chain)
{
    struct batch_builder builder = {0};
    struct bytes batch = {0};
    struct client forger;
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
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
