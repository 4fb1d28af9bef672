/* Sends the input as the header of a PEER_JOIN frame to a simulated single node without peer credentials. The
 * node must respond, and must have one more node in its metadata exactly if it has accepted the request.
 * fuzz_peer.c covers the framing and the authentication. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_SIZE_MAX = 8 * 1024 };

struct sender {
    struct env_stream *stream;
    struct env_write write;
    struct slice frame;
    unsigned char received[4096];
    size_t received_size;
};

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct sender *s = data;
    *into = s->received + s->received_size;
    *size = sizeof(s->received) - s->received_size;
}

static void on_read(void *data, ssize_t n)
{
    ((struct sender *)data)->received_size += n > 0 ? (size_t)n : 0;
}

static void on_written(struct env_write *req, int status)
{
    (void)req;
    ASSERT(status == 0);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    struct sender *s = data;
    ASSERT(status == 0);
    env_stream_read_start(stream, &callbacks, s);
    status = env_stream_write(stream, &s->write, &s->frame, 1, on_written);
    ASSERT(status == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct local_nodes cluster;
    if (size > INPUT_SIZE_MAX)
        return 0;
    struct buf *b = buf_create(FRAME_HEAD_SIZE + size);
    struct sender s = {.frame = {b, b->data, FRAME_HEAD_SIZE + size}};
    frame_head_encode(b->data, FRAME_PEER_JOIN, 0, 1, size, 0);
    for (size_t i = 0; i < size; i++)
        b->data[FRAME_HEAD_SIZE + i] = data[i];

    local_nodes_open_simulated(&cluster, 1, 1, NULL);
    const struct metadata *m = cluster_metadata(cluster.nodes[0]->cluster);
    while (metadata_node(m, 1) == NULL)
        sim_run_for(cluster.sim, NS_PER_MS);
    int rv = env_connect(cluster.env, "127.0.0.1", node_peer_port(cluster.nodes[0]), NS_PER_S, &s.stream,
                         on_connected, &s);
    ASSERT(rv == 0);
    sim_run_for(cluster.sim, 200 * NS_PER_MS);

    ASSERT(s.received_size >= FRAME_HEAD_SIZE);
    Flotilla__JoinResponse *response = flotilla__join_response__unpack(
        NULL, s.received_size - FRAME_HEAD_SIZE, s.received + FRAME_HEAD_SIZE);
    ASSERT(response != NULL && metadata_node_count(m) == (response->error == 0 ? 2 : 1));
    ASSERT(response->error == 0 ? metadata_node(m, response->node_id) != NULL : response->message[0] != '\0');
    flotilla__join_response__free_unpacked(response, NULL);
    env_stream_close(s.stream, NULL, NULL);
    local_nodes_close(&cluster);
    return 0;
}
