/* Finds and normalizes trace ids; see trace_id.h. */
#include "proto/trace_id.h"
#include "proto/crc32c.h"
#include "proto/queue/message.h"

enum {
    NAME_SIZE_MAX = 24,
    UUID_SIZE = 16,
    /* VERSION-TRACE_ID-PARENT_ID-FLAGS (W3C Trace Context, section 3.2). Later versions may be longer. */
    TRACEPARENT_SIZE = 55,
    TRACEPARENT_ID_AT = 3,
    TRACEPARENT_ID_SIZE = 32,
    ID_64_SIZE = 16, /* Hexadecimal digits of a span id or a short trace id. */
    ID_128_SIZE = 32,
};

enum trace_header trace_header_of(const char *name, size_t size)
{
    static const struct {
        char name[NAME_SIZE_MAX];
        enum trace_header kind;
    } headers[] = {
        {"correlationid", TRACE_HEADER_CORRELATION_ID},
        {"traceparent", TRACE_HEADER_TRACEPARENT},
        {"xcorrelationid", TRACE_HEADER_CORRELATION_ID},
        {"kafkacorrelationid", TRACE_HEADER_CORRELATION_ID},
        {"amqpcorrelationid", TRACE_HEADER_CORRELATION_ID},
        {"jmscorrelationid", TRACE_HEADER_CORRELATION_ID},
        {"requestid", TRACE_HEADER_REQUEST_ID},
        {"xrequestid", TRACE_HEADER_REQUEST_ID},
        {"b3", TRACE_HEADER_B3},
        {"xb3traceid", TRACE_HEADER_B3_TRACE_ID},
        {"spantraceid", TRACE_HEADER_B3_TRACE_ID}, /* Spring Cloud Sleuth's name in messages. */
    };
    char folded[NAME_SIZE_MAX] = {0};
    /* Every header of every replica's records passes here, and the last letter rules out most of them. */
    static const bool ends_name[256] = {['d'] = true, ['D'] = true, ['t'] = true, ['T'] = true,
                                        ['3'] = true, ['-'] = true, ['_'] = true, ['.'] = true};
    if (size == 0 || size > sizeof(folded) || !ends_name[(unsigned char)name[size - 1]])
        return TRACE_HEADER_NONE;
    if (size == strlen(HEADER_CORRELATION_ID) && memcmp(name, HEADER_CORRELATION_ID, size) == 0)
        return TRACE_HEADER_CORRELATION_ID;
    for (size_t i = 0, n = 0; i < size; i++)
        if (name[i] != '-' && name[i] != '_' && name[i] != '.')
            folded[n++] = name[i] | ('a' - 'A');
    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++)
        if (memcmp(folded, headers[i].name, sizeof(folded)) == 0)
            return headers[i].kind;
    return TRACE_HEADER_NONE;
}

static bool is_traceparent(const unsigned char *value, size_t size)
{
    return size >= TRACEPARENT_SIZE && value[TRACEPARENT_ID_AT - 1] == '-' &&
           value[TRACEPARENT_ID_AT + TRACEPARENT_ID_SIZE] == '-' && value[TRACEPARENT_SIZE - 3] == '-' &&
           memchr(value + TRACEPARENT_ID_AT, '-', TRACEPARENT_ID_SIZE) == NULL &&
           (size == TRACEPARENT_SIZE || value[TRACEPARENT_SIZE] == '-');
}

static size_t count_hex_digits(const unsigned char *value, size_t size)
{
    size_t n = 0;
    while (n < size && ((value[n] >= '0' && value[n] <= '9') || (value[n] >= 'a' && value[n] <= 'f')))
        n++;
    return n;
}

/* Returns the size of the trace id in TRACE_ID-SPAN_ID[-SAMPLING[-PARENT_ID]] (openzipkin/b3-propagation), or
 * 0 if the value has another form. */
static size_t b3_id_size(const unsigned char *value, size_t size, bool needs_sampling)
{
    enum { SPAN_FIELD_SIZE = 1 + ID_64_SIZE, SAMPLING_FIELD_SIZE = 2 };
    size_t id_size = count_hex_digits(value, size);
    if ((id_size != ID_64_SIZE && id_size != ID_128_SIZE) || size < id_size + SPAN_FIELD_SIZE ||
        value[id_size] != '-' || count_hex_digits(value + id_size + 1, ID_64_SIZE) != ID_64_SIZE)
        return 0;
    const unsigned char *rest = value + id_size + SPAN_FIELD_SIZE;
    size_t left = size - id_size - SPAN_FIELD_SIZE;
    if (left == 0)
        return needs_sampling ? 0 : id_size;
    if (!needs_sampling) /* Some tracers send a parent without a sampling state. */
        return rest[0] == '-' ? id_size : 0;
    bool has_sampling = (left == SAMPLING_FIELD_SIZE || left == SAMPLING_FIELD_SIZE + SPAN_FIELD_SIZE) &&
                        rest[0] == '-' && (rest[1] == '0' || rest[1] == '1' || rest[1] == 'd');
    return has_sampling ? id_size : 0;
}

/* A tracer with 128-bit ids continues a trace with a 64-bit id by putting zeros in front of it. */
static bool is_padded(const unsigned char *value, size_t size)
{
    return size == ID_128_SIZE && memcmp(value, "0000000000000000", ID_64_SIZE) == 0 &&
           count_hex_digits(value, size) == size;
}

/* Spring's ReplyingKafkaTemplate sends these. The variant bits (RFC 9562, section 4.1) rule out ASCII text.
 */
static bool is_binary_uuid(const unsigned char *value, size_t size)
{
    return size == UUID_SIZE && (value[8] & 0xc0) == 0x80;
}

static void format_uuid(const unsigned char *uuid, struct trace_id *id)
{
    static const unsigned char digits[] = "0123456789abcdef";
    id->size = 0;
    for (size_t i = 0; i < UUID_SIZE; i++) {
        if (i == 4 || i == 6 || i == 8 || i == 10)
            id->data[id->size++] = '-';
        id->data[id->size++] = digits[uuid[i] >> 4];
        id->data[id->size++] = digits[uuid[i] & 15];
    }
}

/* Returns the size of the prefix with which JMS shows the type of an id of AMQP 1.0, or 0. */
static size_t jms_prefix_size(const unsigned char *value, size_t size)
{
    static const char *const prefixes[] = {
        "ID:AMQP_NO_PREFIX:", "ID:AMQP_STRING:", "ID:AMQP_UUID:", "ID:AMQP_ULONG:"};
    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
        if (size > strlen(prefixes[i]) && memcmp(value, prefixes[i], strlen(prefixes[i])) == 0)
            return strlen(prefixes[i]);
    return 0;
}

static bool parse(const unsigned char *at, size_t size, bool is_b3, struct trace_id *id)
{
    /* Spring's JSON header mapper quotes strings. */
    if (size >= 2 && at[0] == '"' && at[size - 1] == '"' && !is_binary_uuid(at, size)) {
        at++;
        size -= 2;
    }
    for (size_t prefix; (prefix = jms_prefix_size(at, size)) > 0; size -= prefix)
        at += prefix;
    /* An application's own id may well be two numbers, so only a b3 header can do without the third field. */
    size_t b3_size = b3_id_size(at, size, !is_b3);
    if (is_b3 || b3_size > 0) {
        size = b3_size;
    } else if (is_binary_uuid(at, size)) {
        format_uuid(at, id);
        return true;
    } else if (is_traceparent(at, size)) {
        at += TRACEPARENT_ID_AT;
        size = TRACEPARENT_ID_SIZE;
    }
    if (is_padded(at, size)) {
        at += ID_64_SIZE;
        size = ID_64_SIZE;
    }
    if (size == 0 || size > TRACE_ID_MAX)
        return false;
    memcpy(id->data, at, size);
    id->size = size;
    return true;
}

bool trace_id_parse(const void *value, size_t size, struct trace_id *id)
{
    return parse(value, size, false, id);
}

bool trace_id_of_header(const struct record_header *header, struct trace_id *id)
{
    if (header->value == NULL)
        return false;
    if (message_header_has_name(header, HEADER_MESSAGE_ID))
        return parse(header->value, header->value_size, false, id);
    enum trace_header kind = trace_header_of(header->key, header->key_size);
    return kind != TRACE_HEADER_NONE && parse(header->value, header->value_size, kind == TRACE_HEADER_B3, id);
}

bool trace_id_is_in_record(const struct trace_id *id, const struct record *record)
{
    struct trace_id found;
    for (size_t i = 0; i < record->header_count; i++)
        if (trace_id_of_header(&record->headers[i], &found) && found.size == id->size &&
            memcmp(found.data, id->data, id->size) == 0)
            return true;
    return false;
}

uint32_t trace_id_hash(const struct trace_id *id)
{
    return crc32c(0, id->data, id->size);
}
