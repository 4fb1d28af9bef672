#include "tests/sim/protocols/client_socket.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { CONNECT_TIMEOUT_MS = 300, SILENCE_MAX_MS = 3000, READ_BYTES = 16 * 1024 };

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct client_socket *s = data;
    bytes_reserve(&s->input, READ_BYTES);
    *into = s->input.data + s->input.size;
    *size = s->input.capacity - s->input.size;
}

static void on_read(void *data, ssize_t n)
{
    struct client_socket *s = data;
    s->has_ended = n < 0;
    s->input.size += n > 0 ? (size_t)n : 0;
    s->received_ms = message_history_now_ms(s->history);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    struct client_socket *s = data;
    s->has_ended = status != 0;
    s->is_open = status == 0;
    if (s->is_open)
        env_stream_read_start(stream, &callbacks, s);
}

void client_socket_connect_if_due(struct client_socket *s)
{
    if (s->stream != NULL || message_history_now_ms(s->history) < s->connect_ms)
        return;
    s->node = message_history_draw_node(s->history);
    s->received_ms = message_history_now_ms(s->history);
    env_connect(s->env, sim_host_name(s->node->host), s->port, CONNECT_TIMEOUT_MS * NS_PER_MS, &s->stream,
                on_connected, s);
}

static void on_written(struct env_write *write, int status)
{
    (void)status; /* A failed write also fails the read. */
    free(write);
}

void client_socket_send(struct client_socket *s, const void *data, size_t size)
{
    struct env_write *write = memory_zalloc(sizeof(*write));
    struct slice slice = slice_copy(data, size);
    if (env_stream_write(s->stream, write, &slice, 1, on_written) == 0)
        return;
    slice_unref(&slice);
    free(write);
}

void client_socket_consume(struct client_socket *s, size_t size)
{
    s->input.size -= size;
    memmove(s->input.data, s->input.data + size, s->input.size);
}

bool client_socket_is_lost(const struct client_socket *s)
{
    return s->stream != NULL &&
           (s->has_ended || message_history_now_ms(s->history) - s->received_ms > SILENCE_MAX_MS ||
            message_history_gives_up(s->history, s->node, s->received_ms));
}

/* Half of the clients come back immediately, while the cluster still cleans up after them. */
void client_socket_close(struct client_socket *s)
{
    env_stream_close(s->stream, NULL, NULL);
    s->stream = NULL;
    s->connect_ms =
        message_history_now_ms(s->history) +
        (!s->is_open || message_history_draw(s->history, 2) == 0 ? message_history_draw(s->history, 100) : 0);
    s->is_open = s->has_ended = false;
    bytes_clear(&s->input);
}
