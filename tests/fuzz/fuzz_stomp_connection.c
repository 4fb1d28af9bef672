/* Fuzzes the STOMP frontend. Each of two simulated nodes receives the input from a client, frame by frame,
 * while time passes. A client that is disconnected connects again and continues. The nodes must release all
 * resources of these clients, and an uninvolved subscriber must get only well-formed frames. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "proto/util/units.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/stomp_client.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { NODES = 2, FRAMES_MAX = 32, RELEASE_TIMEOUT_MS = 60000 };

static struct local_nodes cluster;
static struct stomp_client callers[NODES], bystander;

static void send_frame(const uint8_t *frame, size_t size)
{
    static const uint64_t pauses_ms[] = {0, 1, 20, 300};
    for (unsigned i = 0; i < NODES; i++) {
        if (callers[i].wire.ended) {
            stomp_client_close(&callers[i]);
            stomp_client_open(&callers[i], &cluster, i, "");
        }
        wire_send(&callers[i].wire, slice_copy(frame, size));
    }
    sim_run_for(cluster.sim, pauses_ms[size % 4] * NS_PER_MS);
}

static bool has_released_callers(void *data)
{
    const struct server *first = &cluster.nodes[0]->server, *second = &cluster.nodes[1]->server;
    (void)data;
    return first->connection_count + second->connection_count == 1 &&
           first->live_requests + second->live_requests == 0 &&
           server_buffered_bytes(first) + server_buffered_bytes(second) == 0;
}

static void await_receipt(void)
{
    while (strcmp(stomp_client_receive(&bystander), "RECEIPT") != 0)
        ASSERT(!bystander.wire.ended);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    logged_in_nodes_open(&cluster, NODES, stomp_enable);
    stomp_client_open(&bystander, &cluster, 0, "");
    stomp_client_send(&bystander, "SUBSCRIBE\nid:1\ndestination:/topic/>\nreceipt:1\n\n");
    await_receipt();
    for (unsigned i = 0; i < NODES; i++)
        stomp_client_open(&callers[i], &cluster, i, NULL);
    for (unsigned i = 0; i < FRAMES_MAX && size > 0; i++) {
        const uint8_t *zero = memchr(data, 0, size);
        size_t frame_size = zero != NULL ? (size_t)(zero - data) + 1 : size;
        send_frame(data, frame_size);
        data += frame_size;
        size -= frame_size;
    }
    for (unsigned i = 0; i < NODES; i++)
        stomp_client_close(&callers[i]);
    ASSERT(sim_run_until(cluster.sim, RELEASE_TIMEOUT_MS * NS_PER_MS, has_released_callers, NULL));
    stomp_client_send(&bystander, "BEGIN\ntransaction:1\nreceipt:2\n\n");
    await_receipt();
    stomp_client_close(&bystander);
    local_nodes_close(&cluster);
    return 0;
}
