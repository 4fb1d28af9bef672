/* Tests the transactions of AMQP 1.0. */
#include "tests/unit/frontend/amqp1/link/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_transaction_outlives_its_consumer)
{
    send_message("in");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 2, false);
    for (uint64_t id = 1; id <= 2; id++) {
        EXPECT(TRANSFER, id == 1 ? "in" : "delivery-count=1");
        amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
        EXPECT(DISPOSITION, "@declared");
        amqp1_wire_accept(out, (uint32_t)id - 1, id);
        amqp1_wire_send(out, SENDER, next_id++, id, amqp_text_of(id == 1 ? "discarded" : "out"));
        EXPECT(DISPOSITION, "outcome=@accepted");
        if (id == 2) {
            SEND(DETACH, "[Io]", RECEIVER, true);
            EXPECT(DETACH, "closed=true]");
        }
        assert_int_equal(ready_messages(), 0);
        amqp1_wire_control(out, COORDINATOR, next_id++, id, id == 1);
        EXPECT(DISPOSITION, "state=@accepted");
    }
    amqp_client_get(&node.client, "q", "out");
    assert_int_equal(ready_messages(), 0);
}

TEST(test_reply_to_a_temporary_queue_that_is_gone_commits)
{
    amqp1_wire_attach(out, OTHER, false, "amq.gen-gone");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    for (int i = 0; i < 2; i++) {
        amqp1_wire_send(out, i == 0 ? OTHER : SENDER, next_id++, 1, amqp_text_of("m"));
        EXPECT(DISPOSITION, "outcome=@accepted");
    }
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "state=@accepted");
    assert_int_equal(ready_messages(), 1);
    assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_queue_publishes_unroutable_total"), 1);
}

/* Accepts the next delivery, and commits that together with a message to `handle`. */
static void fail_to_move(uint32_t delivery, uint32_t handle, const char *error)
{
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    amqp1_wire_accept(out, delivery, delivery + 1);
    amqp1_wire_send(out, handle, next_id++, delivery + 1, amqp_text_of("moved"));
    EXPECT(DISPOSITION, "@accepted");
    amqp1_wire_control(out, COORDINATOR, next_id++, delivery + 1, false);
    EXPECT(DISPOSITION, error);
}

TEST(test_commits_that_fail_on_a_full_disk_use_only_one_attempt)
{
    struct env_disk_usage usage;
    uint32_t delivery = 0;
    send_message("m");
    amqp1_wire_attach(out, OTHER, false, "/exchanges/amq.direct/unbound");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 100, false);
    EXPECT(TRANSFER, "first-acquirer=true");
    assert_int_equal(
        env_disk_usage(local_nodes_env(&node.cluster, 0), node.cluster.configs[0].data_dir, &usage), 0);
    uint64_t used = usage.size_bytes - usage.free_bytes;
    sim_disk_capacity(node.cluster.hosts[0], used + used / 64);
    run_loop_for(node.cluster.env, 10000); /* The node measures its disk. */
    while (delivery < 12) {
        fail_to_move(delivery++, SENDER, "disk");
        EXPECT(TRANSFER, "delivery-count=1]");
    }
    fail_to_move(delivery, OTHER, "rollback");
    EXPECT(TRANSFER, "delivery-count=2]");
}

TEST(test_transaction_takes_more_messages_than_one_credit)
{
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    for (uint32_t i = 0; i < 3; i++) {
        amqp_client_publish(&node.client, "", "q", "taken");
        amqp1_wire_flow(out, RECEIVER, i, 1, false);
        EXPECT(TRANSFER, "taken");
        amqp1_wire_accept(out, i, 1);
    }
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "state=@accepted");
    restart(1);
    amqp1_client_expect_nothing(c, 200);
}

static void declare_transaction(void)
{
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
}

static void commit(uint64_t id, const char *outcome)
{
    amqp1_wire_control(out, COORDINATOR, next_id++, id, false);
    EXPECT(DISPOSITION, outcome);
}

TEST(test_acknowledgement_after_detach_fails_its_transaction)
{
    send_message("in");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "in");
    SEND(DETACH, "[Io]", RECEIVER, true);
    EXPECT(DETACH, "closed=true]");
    EXPECT(DISPOSITION, "role=false, first=0, settled=true"); /* It may cross the acknowledgement. */
    declare_transaction();
    amqp1_wire_accept(out, 0, 1);
    commit(1, "amqp:transaction:rollback");
    assert_int_equal(ready_messages(), 1);

    amqp1_wire_attach(out, OTHER, true, "q");
    amqp1_wire_flow(out, OTHER, 0, 1, false);
    EXPECT(TRANSFER, "in");
    declare_transaction();
    amqp1_wire_accept(out, 1, 2);
    commit(2, "state=@accepted");
}

TEST(test_repeated_acknowledgement_does_not_fail_its_transaction)
{
    send_message("in");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "in");
    declare_transaction();
    amqp1_wire_accept(out, 0, 1);
    amqp1_client_expect_nothing(c, 50);
    amqp1_wire_accept(out, 0, 1);
    commit(1, "state=@accepted");
}

TEST(test_message_that_an_exchange_cannot_route_fails_its_transaction)
{
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_attach(out, OTHER, false, "/exchanges/amq.direct/key");
    amqp1_wire_attach(out, OTHER + 1, false, "topic://nobody");
    for (uint64_t id = 1; id <= 3; id++) {
        if (id == 3)
            amqp_client_bind(&node.client, "q", "amq.direct", "key");
        declare_transaction();
        amqp1_wire_send(out, id == 2 ? OTHER + 1 : OTHER, next_id++, id, amqp_text_of("m"));
        EXPECT(DISPOSITION, "outcome=@accepted");
        commit(id, id == 1 ? "amqp:transaction:rollback" : "state=@accepted");
    }
    assert_int_equal(ready_messages(), 1);
}

TEST(test_rejected_message_fails_its_transaction)
{
    struct bytes garbage = {0};
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    amqp1_wire_send(out, SENDER, next_id++, 1, amqp_text_of("valid"));
    EXPECT(DISPOSITION, "outcome=@accepted");
    bytes_append(&garbage, "garbage", 7);
    amqp1_wire_transfer(out, SENDER, next_id++, 1, &garbage);
    EXPECT(DISPOSITION, "amqp:decode-error");
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "amqp:transaction:rollback");
    assert_int_equal(ready_messages(), 0);
}

TEST(test_link_that_fails_while_a_message_waits_fails_its_transaction)
{
    struct bytes message = {0};
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_attach(out, OTHER, false, NULL);
    amqp_client_declare(&node.client, "full", "x-max-length=1 x-overflow=reject-publish");
    amqp_client_publish(&node.client, "", "full", "m");
    run_loop_for(node.cluster.env, 500);
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    amqp1_wire_put(&message, 0x73, "[nnS]", "full");
    amqp1_wire_frame(out, AMQP1_TRANSFER, &message, "[IIzIo]", OTHER, next_id++, (size_t)1, "a", 0, true);
    bytes_clear(&message);
    amqp1_wire_put(&message, 0x73, "[nnS]", "new");
    amqp1_wire_transfer(out, OTHER, next_id++, 1, &message);
    EXPECT(DETACH, "amqp:resource-limit-exceeded");
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "amqp:transaction:rollback");
}

TEST(test_transactional_acquisition_is_rejected)
{
    send_message("m");
    SEND(FLOW, "[IIIIIIInnn{sz}]", 0, 100, 0, 100, RECEIVER, 0, 1, "txn-id", (size_t)1, "1");
    EXPECT(DETACH, "amqp:not-implemented");
}

TEST(test_failed_commit_is_not_in_doubt_for_qpid_jms)
{
    struct bytes garbage = {0};
    restart_as_qpid_jms();
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    bytes_append(&garbage, "garbage", 7);
    amqp1_wire_transfer(out, SENDER, next_id++, 1, &garbage);
    EXPECT(DISPOSITION, "amqp:decode-error");
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "amqp:precondition-failed");
}
