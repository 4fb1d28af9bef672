/* Parses and formats the addresses of destinations; see destination.h. */
#include "node/frontend/common/destinations/address.h"
#include "node/frontend/common/destinations/instructions.h"
#include "node/service/queue_access.h"
#include "node/service/queues/result_address.h"
#include "proto/error.h"
#include "proto/queue/virtual_topic.h"
#include "proto/util/utf8.h"
#include <ctype.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

static const struct form {
    const char *prefix;
    enum destination_kind kind;
    bool is_rabbitmq; /* The names are percent-encoded, have no further syntax, and must exist. */
} forms[] = {
    {"queue://", DESTINATION_QUEUE, false},
    {"topic://", DESTINATION_TOPIC, false},
    {"temp-queue://", DESTINATION_TEMPORARY_QUEUE, false},
    {"temp-topic://", DESTINATION_TEMPORARY_TOPIC, false},
    {"/queue/", DESTINATION_QUEUE, false},
    {"/topic/", DESTINATION_TOPIC, false},
    {"/temp-queue/", DESTINATION_TEMPORARY_QUEUE, false},
    {"/temp-topic/", DESTINATION_TEMPORARY_TOPIC, false},
    {"/remote-temp-queue/", DESTINATION_TEMPORARY_QUEUE, false},
    {"/remote-temp-topic/", DESTINATION_TEMPORARY_TOPIC, false},
    {"/queues/", DESTINATION_QUEUE, true},
    {"/amq/queue/", DESTINATION_QUEUE, true},
    {"/exchanges/", DESTINATION_EXCHANGE, true},
    {"/exchange/", DESTINATION_EXCHANGE, true},
};

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns the first word of a dotted name that is one of the characters in `wildcards`, or NULL. */
static const char *find_wildcard(const char *name, const char *wildcards)
{
    for (const char *at = strpbrk(name, wildcards); at != NULL; at = strpbrk(at + 1, wildcards))
        if ((at == name || at[-1] == '.') && (at[1] == '\0' || at[1] == '.'))
            return at;
    return NULL;
}

/* ---- parsing. Each function returns NULL or the reason for a rejection. ---- */

static const char *copy_name(const char *text, size_t size, bool is_encoded, char name[QUEUE_NAME_MAX + 1])
{
    size_t used = 0;
    for (size_t i = 0; i < size; i++) {
        char c = text[i];
        if (is_encoded && c == '%') {
            if (size - i < 3 || !isxdigit((unsigned char)text[i + 1]) ||
                !isxdigit((unsigned char)text[i + 2]))
                return "two hexadecimal digits must follow each %";
            c = (char)strtol((char[]){text[i + 1], text[i + 2], '\0'}, NULL, 16);
            i += 2;
        }
        if (c == '\0' || used == QUEUE_NAME_MAX)
            return "a name has at most 255 bytes, and no zero byte";
        name[used++] = c;
    }
    name[used] = '\0';
    return NULL;
}

static const char *parse_exchange(const char *text, size_t size, struct destination *d)
{
    const char *slash = memchr(text, '/', size);
    size_t name_size = slash != NULL ? (size_t)(slash - text) : size;
    const char *fault = copy_name(text, name_size, true, d->name);
    if (fault == NULL && slash != NULL)
        fault = copy_name(slash + 1, size - name_size - 1, true, d->routing_key);
    if (fault == NULL && d->name[0] == '\0') { /* The default exchange routes by the queue's name. */
        d->kind = DESTINATION_QUEUE;
        strcpy(d->name, d->routing_key);
        d->routing_key[0] = '\0';
    }
    return fault;
}

/* Artemis's ADDRESS::QUEUE names a queue. If the address is a topic, the queue subscribes to it. */
static void split_qualified_name(struct destination *d)
{
    char *separator = strstr(d->name, "::");
    if (separator == NULL)
        return;
    *separator = '\0';
    if (d->kind == DESTINATION_TOPIC)
        strcpy(d->routing_key, d->name);
    else /* A new queue would not get the messages that are sent to the address. */
        d->must_exist = strcmp(d->name, separator + 2) != 0;
    d->kind = DESTINATION_QUEUE;
    memmove(d->name, separator + 2, strlen(separator + 2) + 1);
}

static const char *interpret_name(struct destination *d)
{
    const struct instruction *special = instruction_find(IN_ADDRESS, d->name, strlen(d->name));
    if (special != NULL)
        return special->text;
    if (starts_with(d->name, "::"))
        return "an address must precede ::";
    split_qualified_name(d);
    const char *rest = find_wildcard(d->kind == DESTINATION_TOPIC ? d->name : d->routing_key, ">");
    if (rest != NULL && rest[1] != '\0')
        return "the wildcard > must be the last word";
    if (d->kind != DESTINATION_QUEUE)
        return NULL;
    if (find_wildcard(d->name, "*#>") != NULL)
        return "wildcards are supported only for topics; name one queue";
    const char *topic = virtual_topic_of(d->name);
    if (topic != NULL)
        memmove(d->routing_key, topic, strlen(topic) + 1);
    d->must_exist |=
        starts_with(d->name, CLIENT_SUBSCRIPTION_PREFIX) || starts_with(d->name, GLOBAL_SUBSCRIPTION_PREFIX);
    return NULL;
}

int destination_parse(const char *text, size_t size, enum destination_kind plain_kind, struct destination *d,
                      struct error *error)
{
    struct form form = {"", plain_kind, false};
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++)
        if (size >= strlen(forms[i].prefix) && memcmp(text, forms[i].prefix, strlen(forms[i].prefix)) == 0)
            form = forms[i];
    const char *name = text + strlen(form.prefix);
    size_t name_size = size - strlen(form.prefix);
    *d = (struct destination){.kind = form.kind, .must_exist = form.is_rabbitmq};
    const char *fault = form.kind == DESTINATION_EXCHANGE
                            ? parse_exchange(name, name_size, d)
                            : copy_name(name, name_size, form.is_rabbitmq, d->name);

    int status = ERR_INVALID_ARGUMENT;
    if (fault != NULL || d->kind == DESTINATION_EXCHANGE) {
        /* The name has no further meaning. */
    } else if (starts_with(d->name, GENERATED_QUEUE_PREFIX)) {
        d->kind = DESTINATION_TEMPORARY_QUEUE;
    } else if (!form.is_rabbitmq && starts_with(d->name, TEMPORARY_TOPIC_PREFIX)) {
        d->kind = DESTINATION_TEMPORARY_TOPIC;
    } else if (form.prefix[0] == '\0' && d->name[0] == '/') {
        fault = "it must begin with /queue/, /topic/, /temp-queue/, /temp-topic/, /queues/ or /exchanges/";
    } else if (!form.is_rabbitmq && !destination_is_reply(d) &&
               (d->kind == DESTINATION_QUEUE || d->kind == DESTINATION_TOPIC) &&
               (fault = interpret_name(d)) != NULL) {
        status = ERR_UNSUPPORTED;
    }

    if (fault == NULL && d->name[0] == '\0')
        fault = "the name is empty";
    if (fault == NULL)
        return 0;
    return error_set(error, status, "destination '%.*s': %s", size < 200 ? (int)size : 200, text, fault);
}

/* ---- formatting ---- */

static char *encode(char *out, const char *name)
{
    for (; *name != '\0'; name++)
        if (isalnum((unsigned char)*name) || strchr("-._~", *name) != NULL)
            *out++ = *name;
        else
            out += sprintf(out, "%%%02X", (unsigned char)*name);
    *out = '\0';
    return out;
}

static bool parses_as(const char *text, const struct destination *d)
{
    struct destination parsed;
    return utf8_span(text, strcspn(text, "\r\n")) == strlen(text) && /* Otherwise no header can hold it. */
           destination_parse(text, strlen(text), DESTINATION_QUEUE, &parsed, NULL) == 0 &&
           parsed.kind == d->kind && strcmp(parsed.name, d->name) == 0;
}

void destination_format(const struct destination *d, char text[DESTINATION_TEXT_SIZE])
{
    if (d->kind != DESTINATION_EXCHANGE) {
        strcpy(stpcpy(text, d->kind == DESTINATION_TOPIC ? "topic://" : ""), d->name);
        if (parses_as(text, d))
            return;
    }
    if (d->kind == DESTINATION_QUEUE) {
        encode(stpcpy(text, "/queues/"), d->name);
    } else if (d->kind == DESTINATION_TOPIC) {
        encode(stpcpy(text, "/exchanges/" TOPIC_EXCHANGE "/"), d->name);
    } else if (d->kind == DESTINATION_EXCHANGE) {
        char *end = encode(stpcpy(text, "/exchanges/"), d->name);
        if (d->routing_key[0] != '\0')
            encode(stpcpy(end, "/"), d->routing_key);
    } else {
        strcpy(stpcpy(text, destination_is_queue(d) ? "temp-queue://" : "temp-topic://"), d->name);
    }
}

/* ---- routing ---- */

bool destination_is_reply(const struct destination *d)
{
    return destination_is_queue(d) &&
           (starts_with(d->name, REPLY_ADDRESS_PREFIX) || starts_with(d->name, RESULT_ADDRESS_PREFIX));
}

bool destination_is_pattern(const struct destination *d)
{
    return d->kind == DESTINATION_TOPIC && find_wildcard(d->name, "*#>") != NULL;
}

static const char *exchange_of(const struct destination *d)
{
    return d->kind == DESTINATION_EXCHANGE          ? d->name
           : d->kind == DESTINATION_TEMPORARY_TOPIC ? TEMPORARY_TOPIC_EXCHANGE
                                                    : TOPIC_EXCHANGE;
}

void destination_route(const struct destination *d, struct publication *publication)
{
    publication->exchange = destination_is_queue(d) ? "" : exchange_of(d);
    publication->routing_key = d->kind == DESTINATION_EXCHANGE ? d->routing_key : d->name;
    publication->is_mandatory = destination_is_queue(d) && !destination_may_be_gone(d);
}

const char *destination_binding(const struct destination *d, char key[QUEUE_NAME_MAX + 1])
{
    strcpy(key, destination_is_queue(d) || d->kind == DESTINATION_EXCHANGE ? d->routing_key : d->name);
    const char *rest = d->kind != DESTINATION_EXCHANGE ? find_wildcard(key, ">") : NULL;
    if (rest != NULL)
        key[rest - key] = '#';
    return exchange_of(d);
}

/* Leaves `name` empty if the header is missing or is no name. */
static void read_name(const struct record *record, const char *header, char name[QUEUE_NAME_MAX + 1])
{
    const struct record_header *h = message_header(record, header);
    if (h == NULL || copy_name((const char *)h->value, h->value_size, false, name) != NULL)
        name[0] = '\0';
}

void destination_of_message(const struct record *record, const char *queue, struct destination *d)
{
    d->kind = DESTINATION_EXCHANGE;
    d->must_exist = false;
    read_name(record, HEADER_EXCHANGE, d->name);
    read_name(record, HEADER_ROUTING_KEY, d->routing_key);
    if (d->name[0] == '\0')
        d->kind =
            starts_with(queue, GENERATED_QUEUE_PREFIX) ? DESTINATION_TEMPORARY_QUEUE : DESTINATION_QUEUE;
    else if (strcmp(d->name, TOPIC_EXCHANGE) == 0 && d->routing_key[0] != '\0')
        d->kind = DESTINATION_TOPIC;
    else if (strcmp(d->name, TEMPORARY_TOPIC_EXCHANGE) == 0 &&
             starts_with(d->routing_key, TEMPORARY_TOPIC_PREFIX))
        d->kind = DESTINATION_TEMPORARY_TOPIC;
    else
        return;
    strcpy(d->name, destination_is_queue(d) ? queue : d->routing_key);
    d->routing_key[0] = '\0';
}

/* ---- the names of subscriptions ---- */

void write_digest(const void *data, size_t size, size_t digits, char *text)
{
    unsigned char digest[SHA256_DIGEST_LENGTH];
    SHA256(data, size, digest);
    for (size_t i = 0; i < digits / 2; i++)
        sprintf(text + 2 * i, "%02x", digest[i]);
}

static void append_part(struct bytes *out, const char *part)
{
    for (; *part != '\0'; part++)
        if (*part == ':' || *part == '%')
            bytes_append(out, *part == ':' ? "%3A" : "%25", 3);
        else
            bytes_append(out, part, 1);
    bytes_append(out, ":", 1);
}

void compose_queue_name(const char *prefix, const char *first, const char *second, const char *suffix,
                        char name[QUEUE_NAME_MAX + 1])
{
    enum { PARTS_MAX = 230, DIGITS = 32 };
    struct bytes parts = {0};
    bytes_append(&parts, prefix, strlen(prefix));
    if (first != NULL)
        append_part(&parts, first);
    append_part(&parts, second);
    if (parts.size <= PARTS_MAX) {
        snprintf(name, QUEUE_NAME_MAX + 1, "%.*s%s", (int)parts.size, parts.data, suffix);
    } else { /* No shorter name contains "%-". */
        char digest[DIGITS + 1];
        int kept = PARTS_MAX - DIGITS - 3;
        while (kept > (int)strlen(prefix) && (parts.data[kept] & 0xC0) == 0x80) /* Keeps UTF-8 valid. */
            kept--;
        write_digest(parts.data, parts.size, DIGITS, digest);
        snprintf(name, QUEUE_NAME_MAX + 1, "%.*s%%-%s:%s", kept, parts.data, digest, suffix);
    }
    bytes_close(&parts);
}
