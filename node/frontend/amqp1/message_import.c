/* Converts an AMQP 1.0 message to a record; see message.h. */
#include "node/frontend/amqp1/message.h"
#include "node/frontend/amqp1/message_destinations.h"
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

/* The field is unsigned, but JMS closes a group with a negative number. Returns true for 0, which has no
 * header. */
static bool import_group_sequence(struct amqp1_import *import, const struct amqp1_value *value)
{
    char text[VALUE_TEXT_SIZE];
    int64_t number;
    if (!amqp1_value_number(value, &number) || number == 0)
        return true;
    snprintf(text, sizeof text, "%d", (int32_t)number);
    add_property(import, amqp1_properties[PROPERTY_GROUP_SEQUENCE].header,
                 copy_text(import, amqp_text_of(text)));
    if ((int32_t)number < 0)
        add_property(import, HEADER_ENDS_KEY, amqp_text_of("-1"));
    return false;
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
    if (p == PROPERTY_GROUP_SEQUENCE)
        return import_group_sequence(import, value);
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

static int import_instruction(struct amqp1_import *import, struct amqp_text name, struct amqp_text text,
                              struct error *error)
{
    const struct instruction *row = instruction_find(IN_TRANSFER, name.data, name.size);
    struct record_header given = {name.data, name.size, (const unsigned char *)text.data, text.size}, added;
    if (amqp_text_is(name, HEADER_DEDUP_ID))
        amqp1_import_add_header(import, &given);
    if (row == NULL)
        return 0;
    struct publication p = {
        .record = import->record, .delay_ms = import->delay_ms, .has_delay = import->has_delay};
    int status = instruction_apply(row, &given, &p, &added, error);
    import->record = p.record;
    import->delay_ms = p.delay_ms;
    import->has_delay = p.has_delay;
    import->needs_dedup |= p.needs_dedup;
    amqp1_import_add_header(import, added.key != NULL ? &added : NULL);
    return status;
}

static int import_annotations(struct amqp1_import *import, const struct amqp1_sections *m,
                              struct error *error)
{
    struct reader r = amqp_iterate(m->values[SECTION_ANNOTATIONS].bytes);
    struct amqp1_value key, value;
    int status = 0;
    amqp1_put_section(&import->rest, m, SECTION_ANNOTATIONS);
    while (status == 0 && amqp1_value_next(&r, &key) && amqp1_value_next(&r, &value))
        status = import_instruction(import, key.bytes, text_of(import, &value), error);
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

static int import_application_properties(struct amqp1_import *import, const struct amqp1_value *map,
                                         struct error *error)
{
    struct reader r = amqp_iterate(map->bytes);
    struct amqp1_value key, value;
    size_t start = amqp1_section_begin(&import->rest, SECTION_APPLICATION_PROPERTIES), count = 0;
    int status = 0;
    while (status == 0 && amqp1_value_next(&r, &key) && amqp1_value_next(&r, &value)) {
        const struct amqp_text text = text_of(import, &value);
        status = import_instruction(import, key.bytes, text, error);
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
    import->has_delay = import->needs_dedup = import->needs_types = false;
}

static enum destination_kind kind_of_destination(const struct amqp1_value *annotations)
{
    enum { ARTEMIS_MULTICAST = 0 };
    const struct amqp1_value routing = amqp1_map_find(annotations, "x-opt-routing-type");
    int64_t type;
    if (amqp1_value_number(&routing, &type) && amqp1_map_find(annotations, "x-opt-jms-dest").type == 0)
        return type == ARTEMIS_MULTICAST ? DESTINATION_TOPIC : DESTINATION_QUEUE;
    return amqp1_annotated_kind(annotations, "x-opt-jms-dest");
}

static int import_sections(struct amqp1_import *import, const struct amqp1_sections *m, struct error *error)
{
    import->to = m->properties[PROPERTY_TO].bytes;
    import->to_kind = kind_of_destination(&m->values[SECTION_ANNOTATIONS]);
    import_body(import, m);
    import_header(import, m->header);
    int status = import_annotations(import, m, error);
    import_properties(import, m);
    if (status == 0)
        status = import_application_properties(import, &m->values[SECTION_APPLICATION_PROPERTIES], error);
    amqp1_put_section(&import->rest, m, SECTION_FOOTER);
    add_property(import, HEADER_AMQP1,
                 (struct amqp_text){(const char *)import->rest.data, import->rest.size});
    if (import->needs_types)
        add_property(import, HEADER_TYPES,
                     (struct amqp_text){(const char *)import->types.data, import->types.size});
    return status;
}

int amqp1_import_message(struct amqp1_import *import, const void *data, size_t size, struct error *error)
{
    struct amqp1_sections m;
    reset(import);
    const char *malformed = amqp1_sections_read((struct amqp_text){data, size}, &m);
    if (malformed != NULL)
        return error_set(error, ERR_PROTOCOL, "the message is not valid AMQP 1.0: check %s", malformed);
    size_t items =
        m.values[SECTION_APPLICATION_PROPERTIES].count + (size_t)m.values[SECTION_ANNOTATIONS].count;
    if (size - m.body.size <= MESSAGE_HEADER_BYTES_MAX && items / 2 <= APPLICATION_PROPERTIES_MAX) {
        int status = import_sections(import, &m, error);
        if (!import->arena.ran_out)
            return status;
    }
    return error_set(
        error, ERR_TOO_LARGE,
        "the message's properties and annotations exceed %d bytes or %d entries; move data to the body",
        MESSAGE_HEADER_BYTES_MAX, APPLICATION_PROPERTIES_MAX);
}
