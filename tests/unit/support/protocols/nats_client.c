/* Implements the NATS test client. */
#include "tests/unit/support/protocols/nats_client.h"
#include "node/app/node_internal.h"
#include "node/frontend/common/connection.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { READ_SIZE = 64 * 1024, NATS_PORT = 4222 };

void nats_enable(struct node_config *config)
{
    *config_port(config, "nats") = NATS_PORT;
}

/* ---- receiving ---- */

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct nats_client *c = data;
    *into = bytes_extend(&c->input, READ_SIZE);
    *size = READ_SIZE;
    c->input.size -= READ_SIZE;
}

static void on_read(void *data, ssize_t n)
{
    struct nats_client *c = data;
    if (n >= 0)
        c->input.size += (size_t)n;
    else
        wire_ended(&c->wire, (int)n);
}

/* Returns the size of the next operation, or 0 if it is incomplete. */
static size_t next_size(const struct nats_client *c)
{
    const char *text = (const char *)c->input.data;
    const char *end = c->input.size > 0 ? memmem(text, c->input.size, "\r\n", 2) : NULL;
    if (end == NULL)
        return 0;
    size_t size = (size_t)(end - text) + 2;
    if (text[0] == 'M' || text[0] == 'H')
        size += strtoul(memrchr(text, ' ', size), NULL, 10) + 2;
    return size <= c->input.size ? size : 0;
}

static bool is_readable(void *data)
{
    const struct nats_client *c = data;
    return c->wire.ended || next_size(c) > 0;
}

static void parse_message(struct nats_client *c, const char *payload)
{
    char copy[NATS_CLIENT_LINE_SIZE], *rest = strcpy(copy, c->line), *words[6] = {0};
    unsigned count = 0, has_headers = c->line[0] == 'H';
    while (rest != NULL && count < 6)
        words[count++] = strsep(&rest, " ");
    assert_true(count >= 4 + has_headers);
    strcpy(c->subject, words[1]);
    strcpy(c->reply, count == 5 + has_headers ? words[3] : "");
    size_t headers_size = has_headers ? strtoul(words[count - 2], NULL, 10) : 0;
    c->body_size = strtoul(words[count - 1], NULL, 10) - headers_size;
    assert_memory_equal(payload + headers_size + c->body_size, "\r\n", 2);
    free(c->headers);
    free(c->body);
    c->headers = strndup(payload, headers_size);
    c->body = memcpy(calloc(1, c->body_size + 1), payload + headers_size, c->body_size);
}

/* Returns true if the operation was INFO. */
static bool receive_operation(struct nats_client *c)
{
    wire_wait(&c->wire, is_readable, c);
    size_t size = next_size(c);
    c->line[0] = '\0';
    if (size == 0)
        return false;
    char *text = (char *)c->input.data, *end = memchr(text, '\r', size);
    bool is_info = text[0] == 'I';
    *end = '\0';
    snprintf(is_info ? c->info : c->line, NATS_CLIENT_LINE_SIZE, "%s", is_info ? text + 5 : text);
    if (end + 2 < text + size)
        parse_message(c, end + 2);
    bool is_jetstream_error = end + 2 < text + size && strstr(c->body, "\"err_code\":") != NULL;
    if (strcmp(c->line, "-ERR ''") == 0 ||
        (is_jetstream_error && strstr(c->body, "\"description\":\"\"") != NULL))
        fail_msg("an error has no text: %s", c->line);

    c->input.size -= size;
    memmove(text, text + size, c->input.size);
    return is_info;
}

const char *nats_client_receive(struct nats_client *c)
{
    while (receive_operation(c))
        continue;
    return c->line;
}

const char *nats_client_message(struct nats_client *c)
{
    const char *line = nats_client_receive(c);
    if (line[0] != 'M' && line[0] != 'H')
        fail_msg("expected a message, but got \"%s\"", line);
    return c->body;
}

/* ---- sending ---- */

void nats_client_send(struct nats_client *c, const char *format, ...)
{
    char *text;
    va_list arguments;
    va_start(arguments, format);
    int size = vasprintf(&text, format, arguments);
    va_end(arguments);
    assert_true(size > 0);
    wire_send(&c->wire, slice_copy(text, (size_t)size));
    free(text);
}

void nats_client_publish(struct nats_client *c, const char *subject, const char *reply, const char *headers,
                         const char *body)
{
    reply = reply != NULL ? reply : "";
    if (headers == NULL) {
        nats_client_send(c, "PUB %s %s %zu\r\n%s\r\n", subject, reply, strlen(body), body);
        return;
    }
    size_t size = strlen("NATS/1.0\r\n\r\n") + strlen(headers);
    nats_client_send(c, "HPUB %s %s %zu %zu\r\nNATS/1.0\r\n%s\r\n%s\r\n", subject, reply, size,
                     size + strlen(body), headers, body);
}

void nats_client_flush(struct nats_client *c)
{
    nats_client_send(c, "PING\r\n");
    assert_string_equal(nats_client_receive(c), "PONG");
}

const char *nats_client_request(struct nats_client *c, const char *subject, const char *headers,
                                const char *body)
{
    char inbox[64];
    snprintf(inbox, sizeof(inbox), "_INBOX.%llx.%u", (unsigned long long)env_random(c->wire.env),
             ++c->requests);
    nats_client_send(c, "SUB %s r%u\r\nUNSUB r%u 1\r\n", inbox, c->requests, c->requests);
    nats_client_publish(c, subject, inbox, headers, body);
    return nats_client_message(c);
}

/* ---- the connection ---- */

void nats_client_connect(struct nats_client *c, struct env *env, uint16_t port, struct tls_context *tls)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    *c = (struct nats_client){0};
    wire_open(&c->wire, env, port, &callbacks, c);
    assert_true(receive_operation(c));
    if (tls == NULL)
        return;
    env_stream_read_stop(c->wire.stream);
    c->wire.stream = tls_stream_wrap(tls, TLS_CONNECT, c->wire.stream, NULL, 0);
    env_stream_read_start(c->wire.stream, &callbacks, c);
}

const char *nats_client_handshake(struct nats_client *c, const char *options)
{
    nats_client_send(c,
                     "CONNECT {\"verbose\":false,\"pedantic\":false,\"protocol\":1,\"headers\":true,"
                     "\"no_responders\":true%s}\r\nPING\r\n",
                     options);
    return nats_client_receive(c);
}

void nats_client_open(struct nats_client *c, const struct local_nodes *cluster, unsigned index,
                      const char *user)
{
    nats_client_connect(c, local_nodes_env(cluster, index), node_port(cluster->nodes[index], "nats"), NULL);
    struct connection *newest =
        LIST_ITEM(cluster->nodes[index]->server.connections.prev, struct connection, node);
    if (user != NULL) /* A real login would need TLS. */
        session_set_user(&newest->session, user);
    assert_string_equal(nats_client_handshake(c, ""), "PONG");
}

void nats_client_close(struct nats_client *c)
{
    wire_close(&c->wire);
    bytes_close(&c->input);
    free(c->headers);
    free(c->body);
    c->headers = c->body = NULL;
}
