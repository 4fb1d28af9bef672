/* Fuzzes the NATS frontend. Each of two simulated nodes receives the input from a client, line by line, while
 * time passes. A client that is disconnected connects again and continues. The nodes must release all
 * resources of these clients, and an uninvolved subscriber must get only well-formed messages. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "proto/util/units.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/nats_client.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { NODES = 2, LINES_MAX = 64, RELEASE_TIMEOUT_MS = 60000 };

static struct local_nodes cluster;
static struct nats_client callers[NODES], bystander;

static void send_line(const uint8_t *line, size_t size)
{
    static const uint64_t pauses_ms[] = {0, 0, 1, 300};
    for (unsigned i = 0; i < NODES; i++) {
        if (callers[i].wire.ended) {
            nats_client_close(&callers[i]);
            nats_client_open(&callers[i], &cluster, i, NULL);
        }
        wire_send(&callers[i].wire, slice_copy(line, size));
    }
    sim_run_for(cluster.sim, pauses_ms[size % 4] * NS_PER_MS);
}

static bool has_released_callers(void *data)
{
    const struct server *first = &cluster.nodes[0]->server, *second = &cluster.nodes[1]->server;
    (void)data;
    return first->connection_count + second->connection_count == 1 &&
           server_buffered_bytes(first) + server_buffered_bytes(second) == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    logged_in_nodes_open(&cluster, NODES, nats_enable);
    nats_client_open(&bystander, &cluster, 0, NULL);
    nats_client_send(&bystander, "SUB a.> 1\r\n");
    nats_client_flush(&bystander);
    for (unsigned i = 0; i < NODES; i++)
        nats_client_connect(&callers[i], local_nodes_env(&cluster, i), node_port(cluster.nodes[i], "nats"),
                            NULL);
    for (unsigned i = 0; i < LINES_MAX && size > 0; i++) {
        const uint8_t *newline = memchr(data, '\n', size);
        size_t line_size = newline != NULL ? (size_t)(newline - data) + 1 : size;
        send_line(data, line_size);
        data += line_size;
        size -= line_size;
    }
    for (unsigned i = 0; i < NODES; i++)
        nats_client_close(&callers[i]);
    ASSERT(sim_run_until(cluster.sim, RELEASE_TIMEOUT_MS * NS_PER_MS, has_released_callers, NULL));
    nats_client_send(&bystander, "PING\r\n");
    while (strcmp(nats_client_receive(&bystander), "PONG") != 0)
        ASSERT(strstr(bystander.line, "MSG ") != NULL);
    nats_client_close(&bystander);
    local_nodes_close(&cluster);
    return 0;
}
