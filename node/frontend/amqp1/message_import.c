/* Converts an AMQP 1.0 message to a record; see message.h. */
#include "node/frontend/amqp1/message.h"
#include "node/frontend/amqp1/message_format.h"
#include "proto/amqp/message.h"
#include "proto/error.h"
#include "proto/record.h"
#include "proto/reserved_headers.h"
#include <stdio.h>

enum { ARENA_LIMIT_BYTES = 4 * 1024 * 1024, APPLICATION_PROPERTIES_MAX = RECORD_HEADERS_MAX / 2 };

void amqp1_import_init(struct amqp1_import *import)
{
    *import = (struct amqp1_import){0};
    arena_init(&import->arena, ARENA_LIMIT_BYTES);
}

void amqp1_import_close(struct amqp1_import *import)
{
    bytes_close(&import->headers);
    bytes_close(&import->types);
    bytes_close(&import->rest);
    bytes_close(&import->joined);
    arena_close(&import->arena);
}

#define FAIL(import, status, ...) (snprintf((import)->error, sizeof((import)->error), __VA_ARGS__), status)

/* ---- the record's headers ---- */

/* If the arena is full, the copy is empty and the conversion fails at its end. */
static struct amqp_text copy_text(struct amqp1_import *import, struct amqp_text text)
{
    const char *copy = arena_strndup(&import->arena, text.data, text.size);
    return copy != NULL ? (struct amqp_text){copy, text.size} : amqp_text_of("");
}

static struct amqp_text text_of(struct amqp1_import *import, const struct amqp1_value *value)
{
    char buffer[VALUE_TEXT_SIZE];
    struct amqp_text text = amqp1_value_text(value, buffer);
    bool is_in_message = text.data == value->bytes.data || text.data == value->encoded.data;
    return text.data == NULL || is_in_message ? text : copy_text(import, text);
}

void amqp1_import_add_header(struct amqp1_import *import, const struct record_header *header)
{
    if (header == NULL)
        return;
    bytes_append(&import->headers, header, sizeof(*header));
    import->record.headers = (const void *)import->headers.data;
    import->record.header_count++;
}

static bool is_reserved(struct amqp_text name)
{
    return message_header_is_reserved(&(struct record_header){.key = name.data, .key_size = name.size});
}

static void add_header(struct amqp1_import *import, struct amqp_text name, struct amqp_text text, int letter)
{
    amqp1_import_add_header(
        import, &(struct record_header){name.data, name.size, (const unsigned char *)text.data, text.size});
    if (is_reserved(name))
        return;
    bytes_put_u8(&import->types, (uint8_t)letter);
    if (letter != AMQP_PROPERTY_LETTER)
        import->needs_types |= (letter != AMQP_STRING && letter != AMQP_VOID) ||
                               amqp_property_of_header(name) != AMQP_PROPERTIES ||
                               amqp_text_is(name, amqp1_properties[PROPERTY_GROUP_SEQUENCE].header);
}

static void add_property(struct amqp1_import *import, const char *name, struct amqp_text text)
{
    add_header(import, amqp_text_of(name), text, AMQP_PROPERTY_LETTER);
}

static void set_key(struct amqp1_import *import, struct amqp_text key)
{
    import->record.key = (const unsigned char *)key.data;
    import->record.key_size = key.size;
}

/* ---- the body ---- */

static struct amqp_text join_data(struct amqp1_import *import, struct amqp_text sections)
{
    struct reader r = amqp_iterate(sections);
    struct amqp1_value descriptor, data;
    while (reader_bytes(&r, 1) != NULL && amqp1_value_next(&r, &descriptor) && amqp1_value_next(&r, &data))
        bytes_append(&import->joined, data.bytes.data, data.bytes.size);
    return (struct amqp_text){(const char *)import->joined.data, import->joined.size};
}

static enum body_form find_body(struct amqp1_import *import, const struct amqp1_sections *m,
                                struct amqp_text *body)
{
    const struct amqp1_value *value = &m->values[SECTION_VALUE];
    *body = value->bytes;
    if (m->body_count == 0)
        return BODY_ABSENT;
    if (m->values[SECTION_DATA].type != 0) {
        *body = m->body_count == 1 ? m->values[SECTION_DATA].bytes : join_data(import, m->body);
        return BODY_DATA;
    }
    if (value->type == AMQP_STRING)
        return m->properties[PROPERTY_CONTENT_TYPE].type != 0 ? BODY_STRING : BODY_MARKED_STRING;
    if (value->type == AMQP_BYTES || value->type == AMQP_VOID)
        return value->type == AMQP_BYTES ? BODY_BINARY : BODY_NULL;
    *body = m->body;
    return BODY_ENCODED;
}

static void import_body(struct amqp1_import *import, const struct amqp1_sections *m)
{
    struct amqp_text body;
    enum body_form form = find_body(import, m, &body);
    bytes_put_u8(&import->rest, (uint8_t)form);
    if (form == BODY_MARKED_STRING)
        add_property(import, HEADER_CONTENT_TYPE, amqp_text_of(TEXT_CONTENT_TYPE));
    /* An empty body is not a null value, which would be a tombstone. */
    import->record.value = (const unsigned char *)(body.size > 0 ? body.data : "");
    import->record.value_size = body.size;
}

/* ---- the header and the properties ---- */

static bool is_positive(const struct amqp1_value *value)
{
    int64_t number;
    return amqp1_value_number(value, &number) && number > 0;
}

static void import_header(struct amqp1_import *import, const struct amqp1_value *fields)
{
    char buffer[VALUE_TEXT_SIZE];
    bool is_durable = amqp_text_is(amqp1_value_text(&fields[FIELD_DURABLE], buffer), "true");
    add_property(import, "delivery-mode", amqp_text_of(is_durable ? "2" : "1"));
    if (fields[FIELD_PRIORITY].type != 0)
        add_property(import, HEADER_PRIORITY, text_of(import, &fields[FIELD_PRIORITY]));
    if (is_positive(&fields[FIELD_TTL]))
        add_property(import, HEADER_TTL, text_of(import, &fields[FIELD_TTL]));
}

/* Returns true if the record cannot restore the property. */
static bool import_property(struct amqp1_import *import, const struct amqp1_sections *m, enum property p)
{
    const struct amqp1_value *value = &m->properties[p];
    const struct amqp1_property *format = &amqp1_properties[p];
    char address[DESTINATION_TEXT_SIZE];
    /* Some clients send 0 or an empty user for an absent field. */
    if (value->type == 0 || (value->type == AMQP1_TIMESTAMP && !is_positive(value)) ||
        (p == PROPERTY_USER_ID && value->bytes.size == 0))
        return false;
    if (p == PROPERTY_GROUP_ID) {
        set_key(import, value->bytes);
        return false;
    }
    if (p == PROPERTY_GROUP_SEQUENCE && !is_positive(value))
        return true;
    if (p == PROPERTY_REPLY_TO)
        add_property(import, format->header, copy_text(import, amqp1_reply_to_text(m, address)));
    else if (format->header != NULL)
        add_property(import, format->header, text_of(import, value));
    return format->header == NULL || p == PROPERTY_REPLY_TO || value->type != format->types[0];
}

static void import_properties(struct amqp1_import *import, const struct amqp1_sections *m)
{
    size_t start = amqp1_section_begin(&import->rest, SECTION_PROPERTIES), count = 0;
    for (enum property p = 0; p < PROPERTIES; p++) {
        if (!import_property(import, m, p))
            continue;
        for (; count < p; count++)
            bytes_put_u8(&import->rest, CODE_NULL);
        bytes_append(&import->rest, m->properties[p].encoded.data, m->properties[p].encoded.size);
        count++;
    }
    amqp1_section_end(&import->rest, start, count);
}

/* ---- instructions for the broker ---- */

/* ActiveMQ also accepts its numbers as strings. */
static bool parse_time(struct amqp_text text, int64_t *ms)
{
    const struct record_header header = {.value = (const unsigned char *)text.data, .value_size = text.size};
    return message_header_number(&header, ms);
}

static int import_schedule(struct amqp1_import *import, struct amqp_text name, struct amqp_text text,
                           bool is_absolute)
{
    int64_t ms;
    /* Other brokers take an empty or a negative time under their names as none. */
    if ((text.size == 0 || text.data[0] == '-') && !amqp_text_is(name, HEADER_DUE))
        return 0;
    if (!parse_time(text, &ms))
        return FAIL(import, ERR_PROTOCOL, "invalid message: %.*s must be a whole number of milliseconds",
                    (int)name.size, name.data);
    if (is_absolute && ms > 0 && message_header(&import->record, HEADER_DUE) == NULL)
        add_property(import, HEADER_DUE, text);
    else if (!is_absolute)
        import->delay_ms = ms < AMQP_DURATION_MAX_MS ? ms : AMQP_DURATION_MAX_MS;
    return 0;
}

/* Obeys an annotation or an application property that has a meaning in ActiveMQ, Artemis or RabbitMQ. */
static int import_instruction(struct amqp1_import *import, struct amqp_text name, struct amqp_text text)
{
    if (amqp_text_is(name, "x-opt-delivery-time") || amqp_text_is(name, "_AMQ_SCHED_DELIVERY") ||
        amqp_text_is(name, HEADER_DUE))
        return import_schedule(import, name, text, true);
    if (amqp_text_is(name, "x-opt-delivery-delay") || amqp_text_is(name, "AMQ_SCHEDULED_DELAY") ||
        amqp_text_is(name, "x-delay"))
        return import_schedule(import, name, text, false);
    if (amqp_text_is(name, "_AMQ_DUPL_ID") || amqp_text_is(name, HEADER_DEDUP_ID))
        add_property(import, HEADER_DEDUP_ID, text);
    if ((amqp_text_is(name, "x-opt-delivery-repeat") || amqp_text_is(name, "AMQ_SCHEDULED_REPEAT") ||
         amqp_text_is(name, "x-opt-delivery-cron") || amqp_text_is(name, "AMQ_SCHEDULED_CRON")) &&
        text.size > 0 && !amqp_text_is(text, "0"))
        return FAIL(import, ERR_UNSUPPORTED,
                    "%.*s is not supported, because a message is delivered once; send one for each time",
                    (int)name.size, name.data);
    return 0;
}

static int import_annotations(struct amqp1_import *import, const struct amqp1_sections *m)
{
    struct reader r = amqp_iterate(m->values[SECTION_ANNOTATIONS].bytes);
    struct amqp1_value key, value;
    int status = 0;
    amqp1_put_section(&import->rest, m, SECTION_ANNOTATIONS);
    while (status == 0 && amqp1_value_next(&r, &key) && amqp1_value_next(&r, &value))
        status = import_instruction(import, key.bytes, text_of(import, &value));
    return status;
}

/* ---- application properties ---- */

/* Returns the nearest type that HEADER_TYPES can express. */
static int letter_of(const struct amqp1_value *value)
{
    int64_t number;
    if (strchr("tbBsuIilfdSxV", value->type) != NULL)
        return value->type;
    if (amqp1_value_number(value, &number))
        return AMQP_INT64;
    return strchr("Ugy", value->type) != NULL ? AMQP_STRING : AMQP_BYTES;
}

/* The message's fields are earlier in the record, so they take precedence. import_instruction has already
 * added the headers that other brokers know by other names. */
static void import_reserved(struct amqp1_import *import, struct amqp_text name, struct amqp_text text)
{
    const struct record_header h = {name.data, name.size, (const unsigned char *)text.data, text.size};
    bool is_added = amqp_text_is(name, HEADER_DUE) || amqp_text_is(name, HEADER_DEDUP_ID);
    if (amqp_text_is(name, HEADER_KEY) && import->record.key == NULL)
        set_key(import, text);
    else if (!is_added && !header_is_mapped(&h))
        amqp1_import_add_header(import, &h);
}

static int import_application_properties(struct amqp1_import *import, const struct amqp1_value *map)
{
    struct reader r = amqp_iterate(map->bytes);
    struct amqp1_value key, value;
    size_t start = amqp1_section_begin(&import->rest, SECTION_APPLICATION_PROPERTIES), count = 0;
    int status = 0;
    while (status == 0 && amqp1_value_next(&r, &key) && amqp1_value_next(&r, &value)) {
        const struct amqp_text text = text_of(import, &value);
        status = import_instruction(import, key.bytes, text);
        if (is_reserved(key.bytes)) {
            import_reserved(import, key.bytes, text);
            continue;
        }
        int letter = letter_of(&value);
        add_header(import, key.bytes, text, letter);
        if (letter != value.type) {
            bytes_append(&import->rest, key.encoded.data, key.encoded.size + value.encoded.size);
            count += 2;
        }
    }
    amqp1_section_end(&import->rest, start, count);
    return status;
}

/* ---- the message ---- */

static void reset(struct amqp1_import *import)
{
    bytes_clear(&import->headers);
    bytes_clear(&import->types);
    bytes_clear(&import->rest);
    bytes_close(&import->joined); /* It is rarely needed, and can be large. */
    arena_reset(&import->arena);
    import->record = (struct record){0};
    import->delay_ms = 0;
    import->needs_types = false;
}

static int import_sections(struct amqp1_import *import, const struct amqp1_sections *m)
{
    import->to = m->properties[PROPERTY_TO].bytes;
    import->to_kind = amqp1_annotated_kind(&m->values[SECTION_ANNOTATIONS], "x-opt-jms-dest");
    import_body(import, m);
    import_header(import, m->header);
    int status = import_annotations(import, m);
    import_properties(import, m);
    if (status == 0)
        status = import_application_properties(import, &m->values[SECTION_APPLICATION_PROPERTIES]);
    amqp1_put_section(&import->rest, m, SECTION_FOOTER);
    add_property(import, HEADER_AMQP1,
                 (struct amqp_text){(const char *)import->rest.data, import->rest.size});
    if (import->needs_types)
        add_property(import, HEADER_TYPES,
                     (struct amqp_text){(const char *)import->types.data, import->types.size});
    return status;
}

int amqp1_import_message(struct amqp1_import *import, const void *data, size_t size)
{
    struct amqp1_sections m;
    reset(import);
    const char *malformed = amqp1_sections_read((struct amqp_text){data, size}, &m);
    if (malformed != NULL)
        return FAIL(import, ERR_PROTOCOL, "the message is not valid AMQP 1.0: check %s", malformed);
    size_t items =
        m.values[SECTION_APPLICATION_PROPERTIES].count + (size_t)m.values[SECTION_ANNOTATIONS].count;
    if (size - m.body.size <= MESSAGE_HEADER_BYTES_MAX && items / 2 <= APPLICATION_PROPERTIES_MAX) {
        int status = import_sections(import, &m);
        if (!import->arena.ran_out)
            return status;
    }
    return FAIL(
        import, ERR_TOO_LARGE,
        "the message's properties and annotations exceed %d bytes or %d entries; move data to the body",
        MESSAGE_HEADER_BYTES_MAX, APPLICATION_PROPERTIES_MAX);
}
