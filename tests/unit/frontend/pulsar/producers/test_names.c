/* Tests that only one Pulsar producer at a time has a name. */
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "tests/unit/frontend/pulsar/producers/fixture.h"

static void expect_busy(struct pulsar_client *c, uint64_t epoch)
{
    Pulsar__Producer producer = producer_of(epoch);
    expect_error(pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer),
                 PULSAR__CODE__PRODUCER_BUSY);
}

TEST_FIXTURE(NULL, tear_down);

TEST(test_second_producer_is_busy_on_each_node_until_the_first_closes)
{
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

TEST(test_concurrent_producers_of_a_name_have_one_winner)
{
    Pulsar__Producer producer = producer_of(0);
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

TEST(test_name_of_a_silent_client_is_released_once_it_is_contested)
{
    open_cluster("");
    open_producer(&first, 0);
    for (unsigned i = 0; i < 2; i++) {
        expect_busy(&second, 0);
        run_loop_for(cluster.env, PULSAR_LIVENESS_MS * 2 / 3);
    }
    open_producer(&second, 0);
}

TEST(test_producer_of_a_frozen_node_continues_through_another)
{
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

TEST(test_displaced_producer_waits_for_its_name_by_default)
{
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

TEST(test_producer_with_unsupported_option_or_busy_name_is_rejected)
{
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
