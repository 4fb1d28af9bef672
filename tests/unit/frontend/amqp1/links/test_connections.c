/* Tests how AMQP 1.0 connections open and close. */
#include "node/frontend/amqp1/connection.h"
#include "node/service/admin/clients.h"
#include "tests/unit/frontend/amqp1/links/fixture.h"

static void test_close_waits_for_earlier_outcomes(void **state)
{
    (void)state;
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

static void test_list_of_clients_shows_the_version(void **state)
{
    unsigned old = 0, new = 0;
    (void)state;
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

static void test_frames_that_would_harm_proton_close_the_connection(void **state)
{
    static const char array[] = "\0\0\0\x18\2\0\0\0\0\x53\x18\xc0\x0b\1\xf0\0\0\0\5\x7f\xff\xff\xff\x40";
    (void)state;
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

static void test_silent_client_is_closed(void **state)
{
    (void)state;
    amqp1_client_expect_nothing(c, AMQP1_IDLE_TIMEOUT_MS - 1000);
    run_loop_for(node.cluster.env, AMQP1_IDLE_TIMEOUT_MS / 2);
    EXPECT(CLOSE, "idle timeout");
}

static void test_unknown_vhost_is_rejected(void **state)
{
    (void)state;
    reconnect();
    bytes_append(out, AMQP1_HEADER, AMQP1_HEADER_SIZE);
    SEND(OPEN, "[SS]", "test", "vhost:missing");
    EXPECT(OPEN, "connection-establishment-failed");
    EXPECT(CLOSE, "amqp:not-found");
}

static void test_stopping_node_returns_messages_without_a_failure(void **state)
{
    (void)state;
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_THREE_NODES(test_close_waits_for_earlier_outcomes),
        ON_ONE_NODE(test_list_of_clients_shows_the_version),
        ON_ONE_NODE(test_frames_that_would_harm_proton_close_the_connection),
        ON_ONE_NODE(test_silent_client_is_closed),
        ON_ONE_NODE(test_unknown_vhost_is_rejected),
        ON_THREE_NODES(test_stopping_node_returns_messages_without_a_failure),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
