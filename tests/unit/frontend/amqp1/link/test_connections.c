/* Tests how AMQP 1.0 connections open and close. */
#include "node/frontend/amqp1/connection.h"
#include "node/service/admin/clients.h"
#include "tests/unit/frontend/amqp1/link/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST_WITH_STATE(test_close_waits_for_earlier_outcomes, set_up, tear_down, &node)
{
    send_message("first");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "first");
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    amqp1_wire_accept(out, 0, 0);
    SEND(CLOSE, "[]");
    amqp1_client_expect_nothing(c, 300);
    local_nodes_start_node(&node.cluster, 1);
    EXPECT(CLOSE, "[]");
    assert_int_equal(ready_messages(), 0);
}

TEST(test_list_of_clients_shows_the_version)
{
    unsigned old = 0, new = 0;
    LIST_FOR_EACH (item, &node.cluster.nodes[0]->server.service->clients) {
        const char *protocol = LIST_ITEM(item, struct client_entry, node)->session->frontend;
        old += strcmp(protocol, "amqp") == 0;
        new += strcmp(protocol, "amqp-1.0") == 0;
    }
    assert_int_not_equal(old, 0);
    assert_int_equal(new, 1);
}

static void expect_close(const char *condition)
{
    EXPECT(CLOSE, condition);
    restart(0);
}

TEST(test_frames_that_would_harm_proton_close_the_connection)
{
    static const char array[] = "\0\0\0\x18\2\0\0\0\0\x53\x18\xc0\x0b\1\xf0\0\0\0\5\x7f\xff\xff\xff\x40";
    bytes_append(out, array, sizeof(array) - 1);
    expect_close("framing-error");
    SEND(BEGIN, "[nIIInnn[[[[[[[[[[[[[[[[[n]]]]]]]]]]]]]]]]]]", 0, 1, 1);
    expect_close("framing-error");
    bytes_put_u32(out, AMQP1_FRAME_MAX + 1);
    expect_close("framing-error");
    SEND(TRANSFER, "[Innnno]", SENDER, true);
    expect_close("delivery id");
    amqp1_wire_send(out, RECEIVER, 0, 0, amqp_text_of("m"));
    expect_close("wrong link");
    amqp1_wire_attach(out, SENDER, true, "q");
    expect_close("handle-in-use");
    SEND(BEGIN, "[nIII]", 0, 1, 1);
    expect_close("illegal-state");
    SEND(OPEN, "[S]", "again");
    expect_close("illegal-state");
}

TEST(test_silent_client_is_closed)
{
    amqp1_client_expect_nothing(c, AMQP1_IDLE_TIMEOUT_MS - 1000);
    run_loop_for(node.cluster.env, AMQP1_IDLE_TIMEOUT_MS / 2);
    EXPECT(CLOSE, "idle timeout");
}

TEST(test_unknown_vhost_is_rejected)
{
    reconnect();
    bytes_append(out, AMQP1_HEADER, AMQP1_HEADER_SIZE);
    SEND(OPEN, "[SS]", "test", "vhost:missing");
    EXPECT(OPEN, "connection-establishment-failed");
    EXPECT(CLOSE, "amqp:not-found");
}

TEST_WITH_STATE(test_stopping_node_returns_messages_without_a_failure, set_up, tear_down, &node)
{
    send_message("m");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "");
    local_nodes_stop_node(&node.cluster, 0, true);
    EXPECT(CLOSE, "amqp:connection:forced");
    local_nodes_start_node(&node.cluster, 0);
    run_loop_for(node.cluster.env, 3000);
    restart(1);
    EXPECT(TRANSFER, "");
    assert_null(strstr(c->text, "delivery-count=1"));
}
