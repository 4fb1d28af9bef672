#include "node/frontend/nats/jetstream/streams/message.h"

#include "proto/queue/stream_record.h"
#include "proto/reserved_headers.h"
#include "proto/subject_literal.h"
#include <stdio.h>
#include <strings.h>

#define HEADER_OMITTED "flotilla-omitted-headers"

enum { HEADERS_BYTES_MAX = 65535 }; /* The limit of NATS' streams. */

/* Clients trim a name, so a space at either end could disguise a reserved one. */
static bool is_header_name(const char *name, size_t size)
{
    for (size_t i = 0; i < size; i++)
        if (name[i] < ' ' || name[i] > '~' || name[i] == ':')
            return false;
    return size > 0 && name[0] != ' ' && name[size - 1] != ' ';
}

/* Returns true for UTF-8 without a line break or a zero byte. */
static bool is_line(const unsigned char *text, size_t size)
{
    bool is_ascii = true;
    for (size_t i = 0; i < size; i++) {
        if (text[i] == '\r' || text[i] == '\n' || text[i] == '\0')
            return false;
        is_ascii &= text[i] < 0x80;
    }
    if (is_ascii)
        return true;
    json_t *string = json_stringn((const char *)text, size);
    bool is_utf8 = string != NULL;
    json_decref(string);
    return is_utf8;
}

static struct record_header header_of(const char *name, const void *value, size_t size)
{
    return (struct record_header){name, strlen(name), value, size};
}

/* Reads up to the next "\r\n" or the end, and splits the line at its first colon. Without one, the line is
 * the name, and the value is NULL. */
static struct record_header read_line(struct reader *r)
{
    const unsigned char *start = r->at, *found = memmem(start, reader_left(r), "\r\n", 2);
    const unsigned char *end = found != NULL ? found : r->end;
    const unsigned char *colon = memchr(start, ':', (size_t)(end - start));
    r->at = found != NULL ? end + 2 : end;
    if (colon == NULL)
        return (struct record_header){(const char *)start, (size_t)(end - start), NULL, 0};
    const unsigned char *value = colon + 1;
    while (value < end && (*value == ' ' || *value == '\t'))
        value++;
    return (struct record_header){(const char *)start, (size_t)(colon - start), value, (size_t)(end - value)};
}

/* Positions the reader at the block's second line. Returns false if the first line is more or other than the
 * version, or if the last one is not empty. */
static bool open_block(struct reader *r, const unsigned char *text, size_t size)
{
    size_t start = strlen(JS_VERSION_LINE);
    bool is_ended = size >= 4 && memcmp(text + size - 4, "\r\n\r\n", 4) == 0;
    reader_init(r, text, is_ended ? size - 2 : size);
    read_line(r);
    return is_ended && size >= start + 2 && memcmp(text, JS_VERSION_LINE, start) == 0;
}

/* Clients would take a message with "Status" and without a body for the server's status. */
static bool is_well_formed(const struct record_header *h, const struct record *record)
{
    return is_header_name(h->key, h->key_size) && is_line(h->value, h->value_size) &&
           (record->value_size > 0 || !message_header_has_name(h, "Status"));
}

/* NATS passes a space within a name on, but some clients reject it, so only a publisher's block may have one.
 */
static bool is_deliverable(const struct record_header *h, const struct record *record)
{
    return is_well_formed(h, record) && memchr(h->key, ' ', h->key_size) == NULL;
}

/* ---- from records ---- */

static void put_subject(struct bytes *out, const struct record *record, const char *stream)
{
    const struct record_header *key = message_header(record, HEADER_ROUTING_KEY);
    if (key != NULL && key->value_size <= SUBJECT_MAX && key->value_size > 0 &&
        memchr(key->value, 0, key->value_size) == NULL) {
        bytes_append(out, key->value, key->value_size);
        bytes_put_u8(out, 0);
        if (subject_literal_is_valid((const char *)out->data))
            return;
        bytes_clear(out);
    }
    bytes_append(out, stream, strlen(stream) + 1);
}

struct header_writer {
    const struct record *record;
    struct bytes *out;
    size_t start;
    size_t omitted;
};

static void put_line(struct header_writer *w, struct record_header h)
{
    if (w->out->size == w->start)
        bytes_append(w->out, JS_VERSION_LINE, strlen(JS_VERSION_LINE));
    bytes_append(w->out, h.key, h.key_size);
    bytes_append(w->out, ": ", 2);
    bytes_append(w->out, h.value, h.value_size);
    bytes_append(w->out, "\r\n", 2);
}

static void put_header(struct header_writer *w, struct record_header h)
{
    /* The limit is doubled, because a publisher may have left out the space after each colon. */
    bool fits = w->out->size - w->start + h.key_size + h.value_size <= 2 * HEADERS_BYTES_MAX;
    if (fits && is_deliverable(&h, w->record))
        put_line(w, h);
    else
        w->omitted++;
}

static bool is_same_header(const struct record_header *a, const struct record_header *b)
{
    return a->value != NULL && b->value != NULL && a->key_size == b->key_size &&
           a->value_size == b->value_size && memcmp(a->key, b->key, a->key_size) == 0 &&
           memcmp(a->value, b->value, a->value_size) == 0;
}

static size_t skip_reserved(const struct record *record, size_t i)
{
    while (i < record->header_count && message_header_is_reserved(&record->headers[i]))
        i++;
    return i;
}

/* Returns true if the block has exactly the record's key and headers, and all are well-formed. Any sender can
 * have written it, so it may decide only their spacing and the position of the key. */
static bool block_matches(const struct record_header *block, const struct record *record)
{
    struct record_header key = header_of(HEADER_KEY, record->key, record->key_size);
    size_t next = skip_reserved(record, 0);
    struct reader r;
    if (block->value_size == 0 || block->value_size > HEADERS_BYTES_MAX ||
        !open_block(&r, block->value, block->value_size))
        return false;
    while (reader_left(&r) > 0) {
        struct record_header h = read_line(&r);
        if (!is_well_formed(&h, record))
            return false;
        if (is_same_header(&h, &key))
            key.value = NULL;
        else if (next < record->header_count && is_same_header(&h, &record->headers[next]))
            next = skip_reserved(record, next + 1);
        else
            return false;
    }
    return next == record->header_count && key.value == NULL;
}

static void put_headers(struct bytes *out, const struct record *record)
{
    struct header_writer w = {.record = record, .out = out, .start = out->size};
    const struct record_header *block = message_header(record, HEADER_NATS_BLOCK);
    if (block != NULL && block_matches(block, record)) {
        bytes_append(out, block->value, block->value_size);
        return;
    }
    for (size_t i = 0; i < record->header_count; i++)
        if (!message_header_is_reserved(&record->headers[i]))
            put_header(&w, record->headers[i]);
    if (record->key != NULL)
        put_header(&w, header_of(HEADER_KEY, record->key, record->key_size));
    if (w.omitted > 0) {
        char count[24];
        snprintf(count, sizeof count, "%zu", w.omitted);
        put_line(&w, header_of(HEADER_OMITTED, count, strlen(count)));
    }
    if (out->size > w.start)
        bytes_append(out, "\r\n", 2);
}

struct subject_message js_message_from_record(const struct record *record, const char *stream,
                                              struct bytes *buffer)
{
    bytes_clear(buffer);
    put_subject(buffer, record, stream);
    size_t start = buffer->size;
    put_headers(buffer, record);
    size_t headers_size = buffer->size - start;
    bytes_append(buffer, record->value, record->value_size);
    return (struct subject_message){.subject = (const char *)buffer->data,
                                    .data = buffer->data + start,
                                    .headers_size = headers_size,
                                    .size = buffer->size - start};
}

/* ---- blocks of headers ---- */

/* Many clients ignore the case of a name. */
static bool has_line(const char *lines, const struct record_header *h)
{
    char name[32];
    for (; *lines != '\0'; lines = strchr(lines, '\n') + 1) {
        snprintf(name, sizeof name, "%.*s", (int)strcspn(lines, ":"), lines);
        if (header_resembles(h, name))
            return true;
    }
    return false;
}

void js_message_extend_headers(const struct subject_message *message, const char *lines, struct bytes *out)
{
    struct reader r;
    reader_init(&r, message->data, message->headers_size);
    if (message->headers_size < strlen("NATS/1.0") || memcmp(r.at, "NATS/1.0", strlen("NATS/1.0")) != 0)
        bytes_append(out, JS_VERSION_LINE, strlen(JS_VERSION_LINE));
    while (reader_left(&r) > 0) {
        struct record_header h = read_line(&r);
        size_t size = h.value != NULL ? (size_t)((const char *)h.value - h.key) + h.value_size : h.key_size;
        if (size > 0 && !has_line(lines, &h)) {
            bytes_append(out, h.key, size);
            bytes_append(out, "\r\n", 2);
        }
    }
    bytes_append(out, lines, strlen(lines));
    bytes_append(out, "\r\n", 2);
}

/* ---- to records ---- */

/* Returns true if put_headers writes the header as the same line. */
static bool is_reproduced(const struct record_header *h, const struct record *record)
{
    return h->value != NULL && (const char *)h->value == h->key + h->key_size + 2 && h->value[-1] == ' ' &&
           is_deliverable(h, record) && !message_header_is_reserved(h);
}

/* Appends the headers to `out`, an array of struct record_header. The block is appended too unless the
 * headers reproduce it. */
static void parse_headers(const unsigned char *text, size_t size, const struct record *record,
                          struct bytes *out)
{
    struct reader r;
    bool is_regular = open_block(&r, text, size) && reader_left(&r) > 0;
    while (reader_left(&r) > 0) {
        struct record_header h = read_line(&r);
        bool is_plain = is_reproduced(&h, record);
        is_regular &= is_plain;
        if (is_plain || (h.value != NULL && h.key_size > 0 &&
                         is_line((const unsigned char *)h.key, h.key_size) && !header_is_mapped(&h)))
            bytes_append(out, &h, sizeof h);
    }
    struct record_header block = header_of(HEADER_NATS_BLOCK, text, size);
    if (!is_regular)
        bytes_append(out, &block, sizeof block);
}

/* An instruction with an empty value is absent. */
static const struct record_header *instruction(const struct record *record, const char *name)
{
    const struct record_header *h = message_header(record, name);
    return h != NULL && h->value_size > 0 ? h : NULL;
}

/* As in NATS, a malformed number is a condition that never holds. */
static int64_t expected_sequence(const struct record *record, const char *name)
{
    const struct record_header *h = instruction(record, name);
    int64_t sequence;
    return h == NULL ? -1 : message_header_number(h, &sequence) ? sequence : INT64_MAX;
}

static bool has_value(const struct record_header *h, const char *value,
                      int (*compare)(const char *, const char *, size_t))
{
    return h->value_size == strlen(value) && compare((const char *)h->value, value, h->value_size) == 0;
}

static const struct record_header *newer_instruction(const struct record *record)
{
    static const char *const names[] = {"Nats-TTL",
                                        "Nats-Expected-Last-Subject-Sequence-Subject",
                                        "Nats-Incr",
                                        "Nats-Batch-Id",
                                        "Nats-Batch-Sequence",
                                        "Nats-Batch-Commit",
                                        "Nats-Schedule",
                                        "Nats-Schedule-Target",
                                        "Nats-Schedule-TTL",
                                        "Nats-Schedule-Source",
                                        "Nats-Required-Api-Level"};
    const struct record_header *found = NULL;
    for (size_t i = 0; i < sizeof names / sizeof *names && found == NULL; i++)
        found = instruction(record, names[i]);
    return found;
}

static bool read_instructions(struct js_incoming *incoming, const char *stream, struct js_error *error)
{
    const struct record *record = &incoming->record;
    const struct record_header *expected = instruction(record, "Nats-Expected-Stream");
    const struct record_header *rollup = instruction(record, HEADER_ROLLUP);
    if (expected != NULL && !has_value(expected, stream, strncmp))
        return js_error_set(error, JS_WRONG_STREAM, "expected stream does not match");
    if (rollup != NULL && !has_value(rollup, "sub", strncasecmp) && !has_value(rollup, "all", strncasecmp))
        return js_error_set(error, JS_ROLLUP_FAILED, "rollup value invalid: \"%.*s\"",
                            (int)rollup->value_size, rollup->value);
    incoming->is_rollup = rollup != NULL;
    incoming->last_sequence = expected_sequence(record, "Nats-Expected-Last-Sequence");
    incoming->last_subject_sequence = expected_sequence(record, "Nats-Expected-Last-Subject-Sequence");
    incoming->last_id = instruction(record, "Nats-Expected-Last-Msg-Id");
    incoming->newer = newer_instruction(record);
    return true;
}

static void set_headers(struct record *record, const struct bytes *headers)
{
    record->headers = (const struct record_header *)headers->data;
    record->header_count = headers->size / sizeof *record->headers;
}

/* Nats-Msg-Id identifies a duplicate, or else the sender's HEADER_DEDUP_ID. An empty id keeps the topic from
 * using HEADER_MESSAGE_ID. */
static void add_dedup_id(struct record *record, struct bytes *headers)
{
    const struct record_header *id = message_header(record, "Nats-Msg-Id");
    const struct record_header *given = message_header(record, HEADER_DEDUP_ID);
    if (id == NULL && (given != NULL || message_header(record, HEADER_MESSAGE_ID) == NULL))
        return;
    struct record_header h = id != NULL ? header_of(HEADER_DEDUP_ID, id->value, id->value_size)
                                        : header_of(HEADER_DEDUP_ID, "", 0);
    if (given != NULL)
        ((struct record_header *)headers->data)[given - record->headers] = h;
    else
        bytes_append(headers, &h, sizeof h);
    set_headers(record, headers);
}

bool js_message_to_record(const struct subject_message *message, const char *stream, struct bytes *buffer,
                          struct js_incoming *incoming, struct js_error *error)
{
    *incoming = (struct js_incoming){.record = {.value = message->data + message->headers_size,
                                                .value_size = message->size - message->headers_size},
                                     .last_sequence = -1,
                                     .last_subject_sequence = -1};
    if (message->headers_size == 0)
        return true;
    if (message->headers_size > HEADERS_BYTES_MAX)
        return js_error_set(error, JS_HEADERS_TOO_LARGE, "header size exceeds maximum allowed of 64k");
    bytes_clear(buffer);
    parse_headers(message->data, message->headers_size, &incoming->record, buffer);
    set_headers(&incoming->record, buffer);
    add_dedup_id(&incoming->record, buffer);
    return read_instructions(incoming, stream, error);
}
