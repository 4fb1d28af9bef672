/* Fuzzes the AMQP 1.0 frontend, and Proton behind it. A simulated node receives the input frame by frame,
 * while time passes, on a connection that has a sender, a receiver with credit and a coordinator. A client
 * that is disconnected connects again and continues. The node must release all its resources.
 *
 * Each frame of the input starts with its size in one byte, and lacks the frame header. */
#include "node/app/node_internal.h"
#include "proto/util/units.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/amqp1_client.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FRAMES_MAX = 64, RELEASE_TIMEOUT_MS = 60000 };

static struct local_nodes cluster;
static struct amqp1_client client;

static void open_client(void)
{
    amqp1_client_connect(&client, cluster.env, node_amqp_port(cluster.nodes[0]), NULL);
    amqp1_wire_start(&client.out, "fuzz", 0);
    amqp1_wire_attach(&client.out, 0, false, "q");
    amqp1_wire_attach(&client.out, 1, true, "q");
    amqp1_wire_attach_coordinator(&client.out, 2, "amqp:local-transactions");
    amqp1_wire_flow(&client.out, 1, 0, 100, false);
    for (unsigned i = 0; i < 3; i++)
        amqp1_client_expect(&client, AMQP1_ATTACH, "");
}

static bool has_released_client(void *data)
{
    const struct server *s = &cluster.nodes[0]->server;
    (void)data;
    return s->connection_count == 0 && server_buffered_bytes(s) == 0 && s->requests_bytes == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint64_t pauses_ms[] = {0, 0, 1, 100};
    struct reader input;
    logged_in_nodes_open(&cluster, 1, NULL);
    open_client();
    reader_init(&input, data, size);
    for (unsigned i = 0; i < FRAMES_MAX && reader_left(&input) > 0; i++) {
        struct amqp_text body = amqp_read_text(&input, reader_u8(&input));
        if (client.wire.ended) {
            amqp1_client_close(&client);
            open_client();
        }
        bytes_put_u32(&client.out, (uint32_t)body.size + AMQP1_HEADER_SIZE);
        bytes_append(&client.out, "\2\0\0\0", 4);
        bytes_append(&client.out, body.data, body.size);
        amqp1_client_flush(&client);
        sim_run_for(cluster.sim, pauses_ms[body.size % 4] * NS_PER_MS);
    }
    amqp1_client_close(&client);
    ASSERT(sim_run_until(cluster.sim, RELEASE_TIMEOUT_MS * NS_PER_MS, has_released_client, NULL));
    ASSERT(local_nodes_metric(&cluster, 0, "flotilla_amqp1_links") == 0);
    local_nodes_close(&cluster);
    return 0;
}
