#include "tests/unit/frontend/amqp1/link/fixture.h"

struct amqp_node node;
struct amqp1_client client, *const c = &client;
struct bytes *const out = &client.out;
uint32_t next_id;

void reconnect(void)
{
    amqp1_client_close(c);
    amqp1_client_connect(c, node.cluster.env, amqp_node_port(&node), NULL);
    next_id = 0;
}

void restart(uint32_t credit)
{
    reconnect();
    amqp1_wire_start(out, "test", 0);
    amqp1_wire_attach(out, SENDER, false, "q");
    amqp1_wire_attach(out, RECEIVER, true, "q");
    amqp1_wire_flow(out, RECEIVER, 0, credit, false);
    EXPECT(ATTACH, "");
    EXPECT(ATTACH, "");
}

int set_up(void **state)
{
    amqp_node_open(&node, *state != NULL ? 3 : 1, NULL);
    restart(0);
    return 0;
}

int tear_down(void **)
{
    amqp1_client_close(c);
    if (node.cluster.nodes[0] != NULL) {
        run_loop_for(node.cluster.env, 100);
        assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_amqp1_links"), 0);
        assert_int_equal(node.cluster.nodes[0]->server.requests_bytes, 0);
    }
    amqp_node_close(&node);
    return 0;
}

void send_message(const char *body)
{
    amqp1_wire_send(out, SENDER, next_id++, 0, amqp_text_of(body));
    EXPECT(DISPOSITION, "@accepted");
}

uint32_t ready_messages(void)
{
    return amqp_client_count(&node.client, "q");
}

void restart_as_qpid_jms(void)
{
    reconnect();
    bytes_append(out, AMQP1_HEADER, AMQP1_HEADER_SIZE);
    SEND(OPEN, "[Snnnnnnnn{sSsS}]", "test", "version", "2", "product", "QpidJMS");
    SEND(BEGIN, "[nIII]", 0, AMQP1_WIRE_WINDOW, AMQP1_WIRE_WINDOW);
    amqp1_wire_attach(out, SENDER, false, "q");
    amqp1_wire_attach(out, RECEIVER, true, "q");
    EXPECT(ATTACH, "");
    EXPECT(ATTACH, "");
}
