#include "tests/sim/protocols/nats_connection.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define VERSION "NATS/1.0"
enum { PING_MS = 500, WORDS_MAX = 6 };

void nats_connection_send(struct nats_connection *c, const char *format, ...)
{
    char text[2 * SENT_BODY_MAX];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    client_socket_send(&c->socket, text, (size_t)size);
}

void nats_connection_request(struct nats_connection *c, const char *subject, const char *inbox,
                             unsigned number, const char *headers, const char *body)
{
    char reply[64];
    size_t size = strlen(VERSION "\r\n\r\n") + strlen(headers);
    snprintf(reply, sizeof reply, "%s.%s.%u.%u", c->name, inbox, number, c->count);
    if (headers[0] == '\0')
        nats_connection_send(c, "PUB %s %s %zu\r\n%s\r\n", subject, reply, strlen(body), body);
    else
        nats_connection_send(c, "HPUB %s %s %zu %zu\r\n" VERSION "\r\n%s\r\n%s\r\n", subject, reply, size,
                             size + strlen(body), headers, body);
}

bool nats_connection_maintain(struct nats_connection *c)
{
    uint64_t now_ms = message_history_now_ms(c->socket.history);
    client_socket_connect_if_due(&c->socket);
    if (!c->socket.is_open)
        return false;
    if (!c->has_greeted)
        nats_connection_send(
            c, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\nSUB %s.*.*.%u 0\r\n",
            c->name, ++c->count);
    c->has_greeted = true;
    if (now_ms >= c->ping_ms) {
        c->ping_ms = now_ms + PING_MS;
        nats_connection_send(c, "PING\r\n");
    }
    return true;
}

/* Handles the first operation of the input. Returns its size, or 0 if it is incomplete. */
static size_t read_operation(struct nats_connection *c,
                             void (*on_message)(void *data, const struct nats_message *m), void *data)
{
    const char *input = (const char *)c->socket.input.data;
    const char *end = c->socket.input.size > 0 ? memmem(input, c->socket.input.size, "\r\n", 2) : NULL;
    if (end == NULL)
        return 0;
    char line[3 * SUBJECT_MAX], *words[WORDS_MAX] = {line}, *rest = line;
    size_t count = 0, line_size = (size_t)(end - input) + 2;
    snprintf(line, sizeof line, "%.*s", (int)(end - input), input);
    while (count < WORDS_MAX && rest != NULL)
        words[count++] = strsep(&rest, " ");
    bool has_headers = strcmp(words[0], "HMSG") == 0;
    if (strcmp(words[0], "PING") == 0)
        nats_connection_send(c, "PONG\r\n");
    if (!has_headers && strcmp(words[0], "MSG") != 0)
        return line_size;
    size_t size = (size_t)atoi(words[count - 1]),
           headers_size = has_headers ? (size_t)atoi(words[count - 2]) : 0;
    if (c->socket.input.size < line_size + size + 2)
        return 0;
    const char *headers = input + line_size, *status = headers + (has_headers ? strlen(VERSION) : 0);
    struct nats_message m = {.sid = (unsigned)atoi(words[2]),
                             .headers = headers,
                             .headers_size = headers_size,
                             .body = headers + headers_size,
                             .body_size = size - headers_size,
                             .status = has_headers && status[0] == ' ' ? atoi(status) : 0};
    snprintf(m.subject, sizeof m.subject, "%s", words[1]);
    snprintf(m.reply, sizeof m.reply, "%s", count == 5u + has_headers ? words[3] : "");
    on_message(data, &m);
    return line_size + size + 2;
}

void nats_connection_read(struct nats_connection *c,
                          void (*on_message)(void *data, const struct nats_message *m), void *data)
{
    for (size_t size; (size = read_operation(c, on_message, data)) > 0 && c->socket.is_open;)
        client_socket_consume(&c->socket, size);
}

void nats_connection_close(struct nats_connection *c)
{
    client_socket_close(&c->socket);
    c->has_greeted = false;
}
