/* Reads and writes the frames of a probe's connection. */
#include "tests/sim/security/probe_connection.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/cluster.h"
#include <stdlib.h>
#include <string.h>

enum { CONNECT_TIMEOUT_MS = 300, READ_BYTES = 16 * 1024 };

void probe_connection_close(struct probe_connection *c)
{
    if (c->stream != NULL)
        env_stream_close(c->stream, NULL, NULL);
    c->stream = NULL;
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct probe_connection *c = data;
    bytes_reserve(&c->input, READ_BYTES);
    *into = c->input.data + c->input.size;
    *size = c->input.capacity - c->input.size;
}

static void on_read(void *data, ssize_t n)
{
    struct probe_connection *c = data;
    size_t consumed = 0;
    if (n < 0) {
        probe_connection_close(c);
        return;
    }
    c->input.size += (size_t)n;
    while (c->stream != NULL && c->input.size - consumed >= FRAME_HEAD_SIZE) {
        struct probe_frame frame = {.header = c->input.data + consumed + FRAME_HEAD_SIZE};
        int rv = frame_head_decode(c->input.data + consumed, FRAME_MAX_SIZE, &frame.head);
        ASSERT(rv == 0);
        if (c->input.size - consumed < frame_size(&frame.head))
            break;
        frame.payload = frame.header + frame.head.header_length;
        consumed += frame_size(&frame.head);
        c->received(c, &frame);
    }
    c->input.size -= consumed;
    memmove(c->input.data, c->input.data + consumed, c->input.size);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    struct probe_connection *c = data;
    if (stream != c->stream) /* The connection was closed while it was connecting. */
        return;
    if (status != 0) {
        probe_connection_close(c);
        return;
    }
    env_stream_read_start(stream, &callbacks, c);
    c->connected(c);
}

void probe_connection_open(struct probe_connection *c, struct env *env, const char *host, uint32_t core)
{
    bytes_clear(&c->input);
    int rv = env_connect(env, host, (uint16_t)(CLUSTER_CLIENT_PORT + core), CONNECT_TIMEOUT_MS * NS_PER_MS,
                         &c->stream, on_connected, c);
    ASSERT(rv == 0);
}

/* A failed write also fails the read, which closes the connection. */
static void on_written(struct env_write *write, int status)
{
    (void)status;
    free(write);
}

void probe_connection_send(struct probe_connection *c, uint16_t type, const ProtobufCMessage *message,
                           const struct bytes *payload)
{
    size_t header_size = protobuf_c_message_get_packed_size(message);
    size_t payload_size = payload != NULL ? payload->size : 0;
    size_t size = FRAME_HEAD_SIZE + header_size + payload_size;
    struct buf *frame = buf_create(size);
    frame_head_encode(frame->data, type, 0, ++c->correlation, header_size, payload_size);
    protobuf_c_message_pack(message, frame->data + FRAME_HEAD_SIZE);
    if (payload_size > 0)
        memcpy(frame->data + FRAME_HEAD_SIZE + header_size, payload->data, payload_size);
    struct slice slice = slice_of(frame, frame->data, size);
    buf_unref(frame);
    struct env_write *write = memory_zalloc(sizeof(*write));
    if (env_stream_write(c->stream, write, &slice, 1, on_written) == 0)
        return;
    slice_unref(&slice);
    free(write);
}
