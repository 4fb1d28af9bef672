/* Tests the transfers, flow control and outcomes of AMQP 1.0. */
#include "node/frontend/amqp1/connection.h"
#include "tests/unit/frontend/amqp1/link/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST_WITH_STATE(test_transfer_without_quorum_is_not_accepted, set_up, tear_down, &node)
{
    send_message("first");
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    amqp1_wire_send(out, SENDER, next_id++, 0, amqp_text_of("second"));
    SEND(DETACH, "[Io]", SENDER, true);
    amqp1_client_expect_nothing(c, 300);
    local_nodes_start_node(&node.cluster, 1);
    EXPECT(DISPOSITION, "@accepted");
    EXPECT(DETACH, "closed=true]");
}

TEST(test_credit_limits_deliveries_and_drain_returns_the_rest)
{
    amqp_client_publish(&node.client, "", "q", "one");
    amqp_client_publish(&node.client, "", "q", "two");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "one");
    amqp1_client_expect_nothing(c, 200);
    amqp1_wire_flow(out, RECEIVER, 1, 5, true);
    EXPECT(TRANSFER, "two");
    EXPECT(FLOW, "delivery-count=6, link-credit=0, drain=true");
    send_message("three");
    amqp1_client_expect_nothing(c, 200);
    amqp_client_get(&node.client, "q", "three");
}

TEST(test_largest_credit_and_window_allow_deliveries)
{
    send_message("m");
    SEND(FLOW, "[IIIIIII]", 0, UINT32_MAX, 0, UINT32_MAX, RECEIVER, 0, UINT32_MAX);
    EXPECT(TRANSFER, "");
}

TEST_WITH_STATE(test_unsettled_outcome_is_confirmed_after_its_commit, set_up, tear_down, &node)
{
    send_message("first");
    send_message("second");
    amqp1_wire_flow(out, RECEIVER, 0, 2, false);
    EXPECT(TRANSFER, "first");
    EXPECT(TRANSFER, "second");
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    SEND(DISPOSITION, "[oInoDL[]]", true, 0, false, D(ACCEPTED));
    amqp1_client_expect_nothing(c, 100);
    SEND(DISPOSITION, "[oIIoDL[]]", true, 0, 1, false, D(REJECTED));
    SEND(DETACH, "[Io]", RECEIVER, true);
    amqp1_client_expect_nothing(c, 200);
    local_nodes_start_node(&node.cluster, 1);
    EXPECT(DISPOSITION, "first=0, settled=true, state=@accepted");
    EXPECT(DISPOSITION, "first=1, settled=true, state=@rejected");
    EXPECT(DETACH, "closed=true]");
}

TEST(test_message_that_an_exchange_cannot_route_is_released)
{
    amqp1_wire_attach(out, OTHER, false, "/exchanges/amq.direct/key");
    amqp1_wire_send(out, OTHER, next_id++, 0, amqp_text_of("unroutable"));
    EXPECT(DISPOSITION, "@released");
    amqp_client_bind(&node.client, "q", "amq.direct", "key");
    amqp1_wire_send(out, OTHER, next_id++, 0, amqp_text_of("routed"));
    EXPECT(DISPOSITION, "@accepted");
    amqp1_wire_attach(out, OTHER + 1, false, "topic://nobody");
    amqp1_wire_send(out, OTHER + 1, next_id++, 0, amqp_text_of("needs no subscriber"));
    EXPECT(DISPOSITION, "@accepted");
}

TEST(test_release_puts_a_message_last_in_a_quorum_queue_without_a_limit)
{
    amqp_client_declare(&node.client, "jobs", "x-queue-type=quorum x-delivery-limit=-1");
    amqp_client_publish(&node.client, "", "jobs", "poison");
    amqp_client_publish(&node.client, "", "jobs", "next");
    assert_int_equal(amqp_client_count(&node.client, "jobs"), 2);
    amqp1_wire_attach(out, OTHER, true, "jobs");
    amqp1_wire_flow(out, OTHER, 0, 1, false);
    EXPECT(ATTACH, "");
    EXPECT(TRANSFER, "poison");
    SEND(DISPOSITION, "[oInoDL[]]", true, 0, false, D(RELEASED));
    EXPECT(DISPOSITION, "");
    amqp_client_get(&node.client, "jobs", "next");
    amqp_client_get(&node.client, "jobs", "poison");
}

TEST(test_only_failures_and_lost_connections_use_attempts)
{
    send_message("m");
    amqp1_wire_flow(out, RECEIVER, 0, 10, false);
    EXPECT(TRANSFER, "first-acquirer=true");
    SEND(DISPOSITION, "[oInoDL[]]", true, 0, true, D(RELEASED));
    EXPECT(TRANSFER, "");
    SEND(DISPOSITION, "[oInoDL[o]]", true, 1, true, D(MODIFIED), true);
    EXPECT(TRANSFER, "delivery-count=1");
    SEND(END, "[]");
    EXPECT(END, "[]");
    restart(1);
    EXPECT(TRANSFER, "delivery-count=1");
    restart(1);
    EXPECT(TRANSFER, "delivery-count=2");
    SEND(DISPOSITION, "[oInoDL[oo]]", true, 0, true, D(MODIFIED), true, true);
    SEND(CLOSE, "[]");
    EXPECT(CLOSE, "[]");
    assert_int_equal(ready_messages(), 0);
}

TEST(test_parts_are_joined_unless_aborted_or_too_large)
{
    static char filler[100000];
    SEND(TRANSFER, "[IIzIoo]", SENDER, 0, (size_t)1, "a", 0, false, true);
    SEND(TRANSFER, "[Innnnnnnno]", SENDER, true);
    amqp1_wire_frame(out, AMQP1_TRANSFER, &(struct bytes){(uint8_t[]){0, 0x53, 0x75}, 3, 3}, "[IIzIoo]",
                     SENDER, 1, (size_t)1, "b", 0, false, true);
    amqp1_wire_frame(out, AMQP1_TRANSFER, &(struct bytes){(uint8_t[]){0xa0, 2, 'o', 'k'}, 4, 4}, "[I]",
                     SENDER);
    EXPECT(DISPOSITION, "first=1, settled=true, state=@accepted");
    amqp_client_get(&node.client, "q", "ok");
    for (size_t size = 0; size <= AMQP1_MESSAGE_MAX; size += sizeof(filler))
        amqp1_wire_frame(out, AMQP1_TRANSFER, &(struct bytes){(uint8_t *)filler, sizeof(filler), 0},
                         "[IIzIoo]", SENDER, 2, (size_t)1, "c", 0, false, true);
    EXPECT(DETACH, "message-size-exceeded");
    assert_int_equal(ready_messages(), 0);
}

TEST(test_closed_session_window_holds_back_a_large_message)
{
    static char body[5 * AMQP1_CHUNK_BYTES];
    memset(body, 'x', sizeof(body) - 1);
    send_message(body);
    send_message("next");
    SEND(FLOW, "[IIIIIII]", 0, 2, 0, 100, RECEIVER, 0, 10);
    EXPECT(TRANSFER, "more=true");
    EXPECT(TRANSFER, "more=true");
    amqp1_client_expect_nothing(c, 200);
    SEND(FLOW, "[IIII]", 2, 100, 0, 100);
    for (unsigned i = 2; i < 5; i++)
        EXPECT(TRANSFER, "more=true");
    EXPECT(TRANSFER, "delivery-id=0");
    EXPECT(TRANSFER, "next");
}

TEST(test_detach_during_a_message_does_not_complete_it)
{
    static char body[5 * AMQP1_CHUNK_BYTES];
    memset(body, 'x', sizeof(body) - 1);
    send_message(body);
    SEND(FLOW, "[IIIIIII]", 0, 1, 0, 100, RECEIVER, 0, 10);
    EXPECT(TRANSFER, "more=true");
    SEND(DETACH, "[Io]", RECEIVER, true);
    EXPECT(DETACH, "");
    SEND(FLOW, "[IIII]", 1, 100, 0, 100);
    amqp1_client_expect_nothing(c, 200);
    assert_int_equal(ready_messages(), 1);
}

TEST(test_link_with_the_higher_priority_gets_the_messages)
{
    int priority = 1;
    for (const struct instruction *row = instructions; row->name != NULL; row++) {
        if ((row->places & IN_ATTACH) == 0)
            continue;
        priority = -priority;
        restart(10);
        SEND(ATTACH, "[SIonnDL[S]DL[]nnnnnn{si}]", "other", OTHER, true, D(SOURCE), "q", D(TARGET), row->name,
             priority);
        amqp1_wire_flow(out, OTHER, 0, 10, false);
        amqp1_client_expect_nothing(c, 100);
        for (uint32_t i = 0; i < 2; i++) {
            amqp_client_publish(&node.client, "", "q", "m");
            EXPECT(TRANSFER, priority > 0 ? "handle=2" : "handle=1");
            amqp1_wire_accept(out, i, 0);
            amqp1_client_expect_nothing(c, 100);
        }
    }
}

/* Ten messages are five seconds' worth of each quota, of which one second and one message are a burst. */
TEST(test_quotas_delay_a_sender_and_a_receiver)
{
    static char body[1001];
    struct traffic_quota *quotas = node.cluster.nodes[0]->server.service->sessions.quotas;
    quotas[QUOTA_PRODUCE].default_bytes_per_s = quotas[QUOTA_FETCH].default_bytes_per_s = 2000;
    restart(0);
    uint64_t start_ms = env_now_ms(node.cluster.env);
    for (unsigned i = 0; i < 10; i++)
        send_message(memset(body, 'x', sizeof body - 1));
    uint64_t sent_ms = env_now_ms(node.cluster.env);
    amqp1_wire_flow(out, RECEIVER, 0, 10, false);
    for (unsigned i = 0; i < 10; i++)
        EXPECT(TRANSFER, "");
    assert_in_range(sent_ms - start_ms, 3000, 7000);
    assert_in_range(env_now_ms(node.cluster.env) - sent_ms, 2500, 7000);
}

/* Releases a delivery, and checks whether the next transfer counts a failure. */
static void release(uint32_t id, const char *body, bool has_failed)
{
    SEND(DISPOSITION, "[oInoDL[]]", true, id, true, D(RELEASED));
    EXPECT(TRANSFER, body);
    assert_int_equal(strstr(c->text, "delivery-count=1") != NULL, has_failed);
}

TEST(test_release_by_a_failed_jms_listener_uses_an_attempt)
{
    restart_as_qpid_jms();
    send_message("poison");
    send_message("prefetched");
    amqp1_wire_flow(out, RECEIVER, 0, 10, false);
    EXPECT(TRANSFER, "poison");
    EXPECT(TRANSFER, "prefetched");
    release(1, "prefetched", false);
    release(0, "poison", true);
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    release(2, "prefetched", false);
}

TEST(test_prefetched_jms_message_keeps_its_place_after_many_releases)
{
    restart_as_qpid_jms();
    send_message("first");
    send_message("second");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "first");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    EXPECT(ATTACH, "");
    for (uint32_t id = 0; id < 12; id++) {
        SEND(DISPOSITION, "[oInoDL[]]", true, id, false, D(RELEASED));
        EXPECT(DISPOSITION, "");
        amqp1_wire_flow(out, RECEIVER, id + 1, 1, false);
        EXPECT(TRANSFER, "first");
    }
}

TEST(test_undeliverable_message_is_dead_lettered_with_an_error)
{
    amqp1_wire_attach(out, OTHER, true, "jms");
    amqp1_wire_flow(out, OTHER, 0, 1, false);
    EXPECT(ATTACH, "");
    amqp_client_publish(&node.client, "", "jms", "m");
    EXPECT(TRANSFER, "");
    SEND(DISPOSITION, "[oInoDL[oo]]", true, 0, true, D(MODIFIED), true, true);
    amqp1_client_expect_nothing(c, 1000);
    amqp1_wire_attach(out, OTHER + 1, true, "jms.dead");
    amqp1_wire_flow(out, OTHER + 1, 0, 1, false);
    EXPECT(TRANSFER, "has expired in the client");
}
