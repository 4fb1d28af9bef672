#include "tests/unit/support/protocols/stomp_client.h"
#include <stdarg.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { STOMP_PORT = 61613, READ_SIZE = 65536 };

void stomp_enable(struct node_config *config)
{
    *config_port(config, "stomp") = STOMP_PORT;
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct stomp_client *c = data;
    *into = bytes_extend(&c->input, *size = READ_SIZE);
    c->input.size -= READ_SIZE;
}

static void on_read(void *data, ssize_t size)
{
    struct stomp_client *c = data;
    if (size < 0)
        wire_ended(&c->wire, (int)size);
    else
        c->input.size += (size_t)size;
}

void stomp_client_open(struct stomp_client *c, const struct local_nodes *cluster, unsigned index,
                       const char *headers)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    *c = (struct stomp_client){0};
    wire_open(&c->wire, local_nodes_env(cluster, index), STOMP_PORT, &callbacks, c);
    if (headers != NULL)
        stomp_client_send(c, "CONNECT\naccept-version:1.2\n%s\n", headers);
}

void stomp_client_close(struct stomp_client *c)
{
    wire_close(&c->wire);
    stomp_frame_close(&c->frame);
    bytes_close(&c->input);
    bytes_close(&c->last);
}

void stomp_client_send(struct stomp_client *c, const char *format, ...)
{
    char text[4096];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    wire_send(&c->wire, slice_copy(text, strlen(text) + 1));
}

static size_t next_size(const struct stomp_client *c)
{
    ssize_t size = c->input.size > 0 ? stomp_frame_size(c->input.data, c->input.size, 0) : 0;
    assert_true(size >= 0);
    return (size_t)size <= c->input.size ? (size_t)size : 0;
}

static bool has_result(void *data)
{
    const struct stomp_client *c = data;
    return next_size(c) > 0 || c->wire.ended;
}

const char *stomp_client_receive(struct stomp_client *c)
{
    do {
        wire_wait(&c->wire, has_result, c);
        size_t size = next_size(c);
        if (size == 0)
            return "";
        bytes_clear(&c->last);
        bytes_append(&c->last, c->input.data, size);
        memmove(c->input.data, c->input.data + size, c->input.size -= size);
        assert_null(stomp_frame_parse(&c->frame, c->last.data, size, STOMP_1_2));
    } while (c->frame.command[0] == '\0');

    const char *message = stomp_header(&c->frame, "message");
    if (strcmp(c->frame.command, "ERROR") == 0 && (message == NULL || message[0] == '\0'))
        fail_msg("an ERROR frame has no message");
    return c->frame.command;
}
