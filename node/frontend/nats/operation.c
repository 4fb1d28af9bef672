/* Frames, parses and encodes the operations of the NATS client protocol. */
#include "node/frontend/nats/operation.h"
#include "proto/util/decimal.h"
#include <stdbool.h>
#include <string.h>

#define PARSER_ERROR "Parser Error"

enum { ARGUMENTS_MAX = 4, NUMBER_DIGITS_MAX = 19 };

static const struct {
    const char *name;
    unsigned min_arguments, max_arguments;
} verbs[NATS_VERBS] = {
    [NATS_PUB] = {"PUB", 2, 3},         [NATS_HPUB] = {"HPUB", 3, 4}, [NATS_SUB] = {"SUB", 2, 3},
    [NATS_UNSUB] = {"UNSUB", 1, 2},     [NATS_PING] = {"PING", 0, 0}, [NATS_PONG] = {"PONG", 0, 0},
    [NATS_CONNECT] = {"CONNECT", 0, 0},
};

const char *nats_verb_name(enum nats_verb verb)
{
    return verbs[verb].name;
}

static bool is_space(unsigned char c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/* Returns the verb, in either case, with which the bytes begin, or NATS_VERBS. */
static enum nats_verb match_verb(const unsigned char *data, size_t size)
{
    for (enum nats_verb verb = 0; verb < NATS_VERBS; verb++) {
        const char *name = verbs[verb].name;
        size_t i = 0;
        while (i < size && name[i] != '\0' && (data[i] & ~0x20) == name[i])
            i++;
        if (i < size && name[i] == '\0' && (is_space(data[i]) || verb == NATS_CONNECT))
            return verb;
    }
    return NATS_VERBS;
}

static bool parse_number(const char *digits, size_t size, uint64_t *number)
{
    *number = 0;
    if (size == 0 || size > NUMBER_DIGITS_MAX)
        return false;
    for (size_t i = 0; i < size; i++) {
        if (digits[i] < '0' || digits[i] > '9')
            return false;
        *number = *number * 10 + (uint64_t)(digits[i] - '0');
    }
    return true;
}

/* ---- framing ---- */

static bool parse_last_number(const unsigned char *line, size_t size, uint64_t *number)
{
    while (size > 0 && is_space(line[size - 1]))
        size--;
    size_t start = size;
    while (start > 0 && !is_space(line[start - 1]))
        start--;
    return parse_number((const char *)line + start, size - start, number);
}

size_t nats_operation_size(const unsigned char *data, size_t available, size_t scanned)
{
    enum nats_verb verb = match_verb(data, available);
    size_t limit = verb == NATS_CONNECT ? NATS_CONNECT_MAX_BYTES : NATS_LINE_MAX_BYTES;
    size_t end = available < limit ? available : limit;
    const unsigned char *newline = memchr(data + scanned, '\n', end - scanned);
    if (newline == NULL)
        return end == limit ? limit : 0;
    size_t line_size = (size_t)(newline - data) + 1;
    uint64_t payload_size;
    if ((verb == NATS_PUB || verb == NATS_HPUB) && parse_last_number(data, line_size, &payload_size) &&
        payload_size <= NATS_PAYLOAD_MAX_BYTES)
        return line_size + payload_size + 2;
    return line_size;
}

/* ---- parsing ---- */

struct arguments {
    const char *items[ARGUMENTS_MAX];
    unsigned count;
};

/* Returns false if there are too many arguments, or if one contains a zero byte. */
static bool split(unsigned char *at, const unsigned char *newline, struct arguments *arguments)
{
    for (; at < newline; at++) {
        if (is_space(*at))
            continue;
        if (arguments->count == ARGUMENTS_MAX)
            return false;
        arguments->items[arguments->count++] = (const char *)at;
        for (; !is_space(*at); at++)
            if (*at == '\0')
                return false;
        *at = '\0';
    }
    return true;
}

static bool pop_number(struct arguments *arguments, uint64_t *number)
{
    const char *digits = arguments->items[--arguments->count];
    return parse_number(digits, strlen(digits), number);
}

static const char *parse_publish(struct arguments *arguments, const unsigned char *payload,
                                 struct nats_operation *op)
{
    uint64_t size, headers_size = 0;
    if (!pop_number(arguments, &size) || (op->verb == NATS_HPUB && !pop_number(arguments, &headers_size)))
        return PARSER_ERROR;
    if (size > NATS_PAYLOAD_MAX_BYTES)
        return "Maximum Payload Violation";
    if (headers_size > size || memcmp(payload + size, "\r\n", 2) != 0)
        return PARSER_ERROR;
    op->subject = arguments->items[0];
    op->reply = arguments->count == 2 ? arguments->items[1] : NULL;
    op->payload = payload;
    op->headers_size = headers_size;
    op->payload_size = size;
    return NULL;
}

const char *nats_operation_parse(unsigned char *data, size_t size, struct nats_operation *op)
{
    *op = (struct nats_operation){.verb = match_verb(data, size)};
    if (op->verb == NATS_VERBS)
        return "Unknown Protocol Operation";
    const unsigned char *newline = memchr(data, '\n', size);
    if (newline == NULL)
        return "maximum control line exceeded";
    unsigned char *rest = data + strlen(verbs[op->verb].name);
    if (op->verb == NATS_CONNECT) {
        op->payload = rest;
        op->payload_size = (size_t)(newline - rest);
        return NULL;
    }
    struct arguments arguments = {0};
    if (!split(rest, newline, &arguments) || arguments.count < verbs[op->verb].min_arguments ||
        arguments.count > verbs[op->verb].max_arguments)
        return PARSER_ERROR;
    switch (op->verb) {
    case NATS_PUB:
    case NATS_HPUB:
        return parse_publish(&arguments, newline + 1, op);
    case NATS_SUB:
        op->subject = arguments.items[0];
        op->group = arguments.count == 3 ? arguments.items[1] : NULL;
        op->sid = arguments.items[arguments.count - 1];
        return NULL;
    case NATS_UNSUB:
        op->sid = arguments.items[0];
        return arguments.count == 1 || pop_number(&arguments, &op->count) ? NULL : PARSER_ERROR;
    default:
        return NULL;
    }
}

/* ---- encoding ---- */

static char *put_argument(char *at, const char *text)
{
    *at++ = ' ';
    return stpcpy(at, text);
}

size_t nats_delivery_line(const struct nats_delivery *delivery, char line[NATS_DELIVERY_LINE_MAX_BYTES])
{
    char *at = stpcpy(line, delivery->headers_size > 0 ? "HMSG" : "MSG");
    at = put_argument(at, delivery->subject);
    at = put_argument(at, delivery->sid);
    if (delivery->reply != NULL)
        at = put_argument(at, delivery->reply);
    if (delivery->headers_size > 0)
        at = decimal_put(at, ' ', delivery->headers_size);
    at = decimal_put(at, ' ', delivery->payload_size);
    return (size_t)(stpcpy(at, "\r\n") - line);
}
