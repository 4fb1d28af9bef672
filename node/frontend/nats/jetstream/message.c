#include "node/frontend/nats/jetstream/message.h"

#define HEADER_OMITTED "flotilla-omitted-headers"

enum { HEADERS_BYTES_MAX = 65535 }; /* The limit of NATS' streams. */

static bool is_header_name(const char *name, size_t size)
{
    for (size_t i = 0; i < size; i++)
        if (name[i] <= ' ' || name[i] > '~' || name[i] == ':')
            return false;
    return size > 0;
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

/* ---- from records ---- */

static void put_subject(struct bytes *out, const struct record *record, const char *stream)
{
    const struct record_header *key = message_header(record, HEADER_ROUTING_KEY);
    if (key != NULL && key->value_size <= SUBJECT_MAX && is_line(key->value, key->value_size)) {
        bytes_append(out, key->value, key->value_size);
        bytes_put_u8(out, 0);
        if (subject_is_valid((const char *)out->data))
            return;
        bytes_clear(out);
    }
    bytes_append(out, stream, strlen(stream) + 1);
}

struct header_writer {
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
    if (fits && is_header_name(h.key, h.key_size) && is_line(h.value, h.value_size))
        put_line(w, h);
    else
        w->omitted++;
}

static void put_headers(struct bytes *out, const struct record *record)
{
    struct header_writer w = {.out = out, .start = out->size};
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (record->value_size == 0 && message_header_has_name(h, "Status"))
            w.omitted++; /* Clients would take the message for the server's status. */
        else if (!message_header_is_reserved(h))
            put_header(&w, *h);
    }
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

/* ---- to records ---- */

/* Reads "NAME: VALUE\r\n". Returns false if the line is malformed. */
static bool read_header(struct reader *r, struct record_header *h)
{
    const unsigned char *end = memmem(r->at, reader_left(r), "\r\n", 2);
    const unsigned char *colon = end != NULL ? memchr(r->at, ':', (size_t)(end - r->at)) : NULL;
    if (colon == NULL)
        return false;
    const unsigned char *value = colon + 1;
    while (*value == ' ' || *value == '\t')
        value++;
    *h = (struct record_header){(const char *)r->at, (size_t)(colon - r->at), value, (size_t)(end - value)};
    r->at = end + 2;
    return is_header_name(h->key, h->key_size) && is_line(h->value, h->value_size);
}

/* Appends the headers to `out`, an array of struct record_header. Returns false if they are malformed. */
static bool parse_headers(const unsigned char *text, size_t size, struct bytes *out)
{
    size_t start = strlen(JS_VERSION_LINE);
    if (size < start + 2 || memcmp(text, JS_VERSION_LINE, start) != 0 ||
        memcmp(text + size - 2, "\r\n", 2) != 0)
        return false;
    struct reader r;
    reader_init(&r, text + start, size - start - 2);
    while (reader_left(&r) > 0) {
        struct record_header h;
        if (!read_header(&r, &h))
            return false;
        bytes_append(out, &h, sizeof h);
    }
    return true;
}

static bool is_unsupported_instruction(const struct record_header *h)
{
    /* Those after the first two only describe a message, which an application may publish again. */
    static const char *const allowed[] = {"Nats-Msg-Id",        HEADER_KEY,
                                          HEADER_OMITTED,       "Nats-Stream",
                                          "Nats-Subject",       "Nats-Sequence",
                                          "Nats-Last-Sequence", "Nats-Time-Stamp",
                                          "Nats-Service-Error", "Nats-Service-Error-Code"};
    bool is_for_nats = h->key_size >= strlen("Nats-") && memcmp(h->key, "Nats-", strlen("Nats-")) == 0;
    if (!is_for_nats && !message_header_is_reserved(h))
        return false;
    for (size_t i = 0; i < sizeof allowed / sizeof *allowed; i++)
        if (message_header_has_name(h, allowed[i]))
            return false;
    return true;
}

static bool apply_header(const struct record_header *h, const char *stream, struct js_incoming *incoming,
                         struct js_error *error)
{
    if (message_header_has_name(h, "Nats-Expected-Stream")) {
        if (h->value_size > 0 &&
            (h->value_size != strlen(stream) || memcmp(h->value, stream, h->value_size) != 0))
            return js_error_set(error, JS_WRONG_STREAM, "expected stream does not match");
    } else if (message_header_has_name(h, "Nats-Expected-Last-Sequence")) {
        if (incoming->has_last_sequence || !message_header_number(h, &incoming->last_sequence))
            return js_error_set(error, JS_BAD_REQUEST, "Nats-Expected-Last-Sequence must be one number");
        incoming->has_last_sequence = true;
    } else if (is_unsupported_instruction(h)) {
        return js_error_set(error, JS_BAD_REQUEST, "the header %.*s is not supported", (int)h->key_size,
                            h->key);
    }
    return true;
}

static void set_headers(struct record *record, const struct bytes *headers)
{
    record->headers = (const struct record_header *)headers->data;
    record->header_count = headers->size / sizeof *record->headers;
}

/* Only Nats-Msg-Id identifies a duplicate. An empty id keeps the topic from using HEADER_MESSAGE_ID. */
static void add_dedup_id(struct record *record, struct bytes *headers)
{
    const struct record_header *id = message_header(record, "Nats-Msg-Id");
    if (id == NULL && message_header(record, HEADER_MESSAGE_ID) == NULL)
        return;
    struct record_header h = id != NULL ? header_of(HEADER_DEDUP_ID, id->value, id->value_size)
                                        : header_of(HEADER_DEDUP_ID, "", 0);
    bytes_append(headers, &h, sizeof h);
    set_headers(record, headers);
}

bool js_message_to_record(const struct subject_message *message, const char *stream, struct bytes *buffer,
                          struct js_incoming *incoming, struct js_error *error)
{
    *incoming = (struct js_incoming){.record = {.value = message->data + message->headers_size,
                                                .value_size = message->size - message->headers_size}};
    size_t subject_size = strlen(message->subject);
    if (subject_size > QUEUE_NAME_MAX || !is_line((const unsigned char *)message->subject, subject_size))
        return js_error_set(error, JS_BAD_REQUEST, "a stored subject must be UTF-8 of at most %d bytes",
                            QUEUE_NAME_MAX);
    if (message->headers_size == 0)
        return true;
    if (message->headers_size > HEADERS_BYTES_MAX)
        return js_error_set(error, JS_HEADERS_TOO_LARGE, "header size exceeds maximum allowed of 64k");
    bytes_clear(buffer);
    if (!parse_headers(message->data, message->headers_size, buffer))
        return js_error_set(error, JS_BAD_REQUEST,
                            "malformed headers: expected NATS/1.0 and lines of 'Name: value' in UTF-8");
    set_headers(&incoming->record, buffer);
    for (size_t i = 0; i < incoming->record.header_count; i++)
        if (!apply_header(&incoming->record.headers[i], stream, incoming, error))
            return false;
    add_dedup_id(&incoming->record, buffer);
    return true;
}
