/* Fuzzes the Pulsar frontend. A simulated node receives the input frame by frame, while time passes. Frames
 * have two bytes for their size here, and need no checksum. A client that is disconnected connects again and
 * continues. The node must send only well-formed frames, and release all resources of the client. */
#include "node/app/node_internal.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FRAMES_MAX = 64, RELEASE_TIMEOUT_MS = 60000 };

static struct local_nodes cluster;
static struct pulsar_client caller;

static void send_frame(const uint8_t *data, size_t size)
{
    static const uint64_t pauses_ms[] = {0, 1, 100, 300};
    struct bytes frame = {0};
    if (caller.wire.ended) {
        pulsar_client_close(&caller);
        pulsar_client_open(&caller, &cluster, 0);
    }
    bytes_put_u32(&frame, (uint32_t)size);
    bytes_append(&frame, data, size);
    pulsar_client_write(&caller, &frame);
    sim_run_for(cluster.sim, pauses_ms[size % 4] * NS_PER_MS);
    while (pulsar_frame_size(&caller.input) > 0)
        pulsar_take_frame(&caller.input, &caller.arena);
}

static bool has_released_caller(void *data)
{
    const struct server *server = &cluster.nodes[0]->server;
    (void)data;
    return server->connection_count == 0 && server->live_requests == 0 && server_buffered_bytes(server) == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    logged_in_nodes_open(&cluster, 1, pulsar_enable);
    pulsar_client_open(&caller, &cluster, 0);
    struct reader input;
    reader_init(&input, data, size);
    for (unsigned i = 0; i < FRAMES_MAX && reader_left(&input) > 2; i++) {
        size_t claimed = reader_u16(&input), frame_size = min_size(claimed, reader_left(&input));
        send_frame(reader_bytes(&input, frame_size), frame_size);
    }
    pulsar_client_close(&caller);
    ASSERT(sim_run_until(cluster.sim, RELEASE_TIMEOUT_MS * NS_PER_MS, has_released_caller, NULL));
    local_nodes_close(&cluster);
    return 0;
}
