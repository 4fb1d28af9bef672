/* Converts an AMQP message to a record; see message.h. */
#include "proto/amqp/message.h"
#include "proto/amqp/x_death.h"
#include "proto/reserved_headers.h"
#include <inttypes.h>
#include <stdio.h>

enum { ARENA_LIMIT_BYTES = 4 * 1024 * 1024 };

void amqp_import_init(struct amqp_import *import)
{
    *import = (struct amqp_import){0};
    arena_init(&import->arena, ARENA_LIMIT_BYTES);
}

void amqp_import_close(struct amqp_import *import)
{
    bytes_close(&import->headers);
    bytes_close(&import->keys);
    bytes_close(&import->types);
    bytes_close(&import->scratch);
    arena_close(&import->arena);
}

/* ---- the record's headers ---- */

/* Returns a zero-terminated copy. If the arena is full, the copy is empty and the conversion fails at its
 * end. */
static struct amqp_text copy_text(struct amqp_import *import, struct amqp_text text)
{
    const char *copy = arena_strndup(&import->arena, text.data, text.size);
    return copy != NULL ? (struct amqp_text){copy, text.size} : amqp_text_of("");
}

static struct amqp_text text_of_value(struct amqp_import *import, struct amqp_value value)
{
    char buffer[AMQP_NUMBER_TEXT_SIZE];
    struct amqp_text text = amqp_value_to_text(value, buffer);
    if (value.type == AMQP_VOID)
        return (struct amqp_text){NULL, 0};
    return text.data == value.bytes.data ? text : copy_text(import, text);
}

static bool is_reserved(struct amqp_text name)
{
    return message_header_is_reserved(&(struct record_header){.key = name.data, .key_size = name.size});
}

static struct record_header header_of(struct amqp_text name, struct amqp_text value)
{
    return (struct record_header){name.data, name.size, (const unsigned char *)value.data, value.size};
}

static void add_header(struct amqp_import *import, struct amqp_text name, struct amqp_text value)
{
    const struct record_header header = header_of(name, value);
    bytes_append(&import->headers, &header, sizeof(header));
}

static void add_application_header(struct amqp_import *import, struct amqp_text name, struct amqp_value value)
{
    add_header(import, name, text_of_value(import, value));
    bytes_put_u8(&import->types, (uint8_t)value.type);
    if ((value.type != AMQP_STRING && value.type != AMQP_VOID) ||
        amqp_property_of_header(name) != AMQP_PROPERTIES)
        import->needs_types = true;
}

/* ---- headers with a meaning ---- */

static bool is_routing_key(struct amqp_value value)
{
    return value.type == AMQP_STRING && value.bytes.size <= QUEUE_NAME_MAX &&
           memchr(value.bytes.data, 0, value.bytes.size) == NULL;
}

/* An item that is not a routing key is ignored for routing, as in RabbitMQ. The header is then stored as
 * well, because HEADER_CC alone could not restore it. */
static void import_cc(struct amqp_import *import, struct amqp_text name, struct amqp_value array)
{
    struct reader r = amqp_iterate(array.bytes);
    struct amqp_value key;
    bool is_restorable = array.bytes.size > 0;
    while (amqp_array_next(&r, &key)) {
        if (is_routing_key(key))
            add_header(import, amqp_text_of(HEADER_CC), key.bytes);
        else
            is_restorable = false;
    }
    if (!is_restorable)
        add_application_header(import, name, array);
}

static void import_bcc(struct amqp_import *import, struct amqp_value array)
{
    struct reader r = amqp_iterate(array.bytes);
    struct amqp_value key;
    while (amqp_array_next(&r, &key)) {
        if (is_routing_key(key)) {
            const char *copy = copy_text(import, key.bytes).data;
            bytes_append(&import->keys, &copy, sizeof(copy));
        }
    }
}

/* Returns false, and adds nothing, unless the value is a well-formed history. */
static bool import_deaths(struct amqp_import *import, struct amqp_value array)
{
    if (array.type != AMQP_ARRAY)
        return false;
    size_t size_before = import->headers.size;
    struct reader r = amqp_iterate(array.bytes);
    struct amqp_value item;
    struct death death;
    for (unsigned count = 0; amqp_array_next(&r, &item); count++) {
        if (count == DEATHS_MAX || !amqp_death_parse(item, &death)) {
            import->headers.size = size_before;
            return false;
        }
        bytes_clear(&import->scratch);
        death_encode(&death, &import->scratch);
        const struct amqp_text encoded = {(const char *)import->scratch.data, import->scratch.size};
        add_header(import, amqp_text_of(HEADER_DEATH), copy_text(import, encoded));
    }
    return import->headers.size > size_before;
}

/* The properties are earlier in the record, so they take precedence. */
static void import_reserved(struct amqp_import *import, struct amqp_text name, struct amqp_value value)
{
    struct amqp_text text = text_of_value(import, value);
    const struct record_header header = header_of(name, text);
    if (amqp_text_is(name, HEADER_KEY)) {
        import->record.key = (const unsigned char *)text.data;
        import->record.key_size = text.size;
    } else if (!header_is_mapped(&header)) {
        add_header(import, name, text);
    }
}

static int import_field(struct amqp_import *import, struct amqp_text name, struct amqp_value value,
                        struct error *error)
{
    bool is_cc = amqp_text_is(name, "CC"), is_bcc = amqp_text_is(name, "BCC");
    if ((is_cc || is_bcc) && value.type != AMQP_ARRAY)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "invalid message: the header %s must be an array of strings", is_cc ? "CC" : "BCC");

    if (is_cc)
        import_cc(import, name, value);
    else if (is_bcc)
        import_bcc(import, value);
    else if (is_reserved(name))
        import_reserved(import, name, value);
    else if (!amqp_text_is(name, AMQP_X_DEATH) || !import_deaths(import, value))
        add_application_header(import, name, value);
    return 0;
}

/* Obeys x-opt-delivery-time, which also stays among the application's headers. As in AMQP 1.0, a time that is
 * not positive asks for nothing. */
static int import_delivery_time(struct amqp_import *import, struct amqp_text table, struct error *error)
{
    struct amqp_value value;
    if (!amqp_table_find(table, "x-opt-delivery-time", &value))
        return 0;
    const struct record_header given = header_of(amqp_text_of(HEADER_DUE), text_of_value(import, value));
    if (given.value_size == 0 || given.value[0] == '-')
        return 0;

    int64_t due_ms;
    if (!message_header_number(&given, &due_ms) ||
        (value.type == AMQP_TIMESTAMP && __builtin_mul_overflow(due_ms, 1000, &due_ms)))
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "invalid message: x-opt-delivery-time must be a whole number of milliseconds since "
                         "the epoch");
    char text[AMQP_NUMBER_TEXT_SIZE];
    snprintf(text, sizeof(text), "%" PRId64, due_ms);
    if (due_ms > 0)
        add_header(import, amqp_text_of(HEADER_DUE), copy_text(import, amqp_text_of(text)));
    return 0;
}

static int import_table(struct amqp_import *import, struct amqp_text table, struct error *error)
{
    const size_t property_count = import->types.size, size_before = import->headers.size;
    int status = import_delivery_time(import, table, error);
    const bool is_due = import->headers.size > size_before;
    struct reader r = amqp_iterate(table);
    struct amqp_text name;
    struct amqp_value value;
    /* A consumer that publishes a message again with a new time also copies the former HEADER_DUE. */
    while (status == 0 && amqp_table_next(&r, &name, &value))
        if (!is_due || !amqp_text_is(name, HEADER_DUE))
            status = import_field(import, name, value, error);
    if (status != 0)
        return status;

    if (table.data != NULL && import->types.size == property_count) {
        bytes_put_u8(&import->types, AMQP_EMPTY_TABLE_LETTER);
        import->needs_types = true;
    }
    return 0;
}

/* ---- properties ---- */

static int check_expiration(struct amqp_text text, struct error *error)
{
    const struct record_header header = header_of(amqp_text_of(HEADER_TTL), text);
    int64_t ms;
    if (text.data == NULL || (message_header_number(&header, &ms) && ms <= AMQP_DURATION_MAX_MS))
        return 0;

    error_set(error, ERR_INVALID_ARGUMENT,
              "invalid expiration '%.*s': expected a number of milliseconds, up to ten years", (int)text.size,
              text.data);
    if (error != NULL)
        error->may_quote_message = true;
    return ERR_INVALID_ARGUMENT;
}

static void import_properties(struct amqp_import *import, const struct amqp_content *content)
{
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++) {
        if (p == AMQP_HEADERS || content->properties[p].data == NULL)
            continue;
        struct amqp_text name = amqp_property_header(p);
        add_header(import, name,
                   text_of_value(import, (struct amqp_value){amqp_property_type(p), content->properties[p]}));
        if (!is_reserved(name))
            bytes_put_u8(&import->types, AMQP_PROPERTY_LETTER);
    }
}

int amqp_import_message(struct amqp_import *import, const struct amqp_content *content, struct amqp_text body,
                        struct error *error)
{
    bytes_clear(&import->headers);
    bytes_clear(&import->keys);
    bytes_clear(&import->types);
    arena_reset(&import->arena);
    import->needs_types = false;
    /* An empty body is not a null value, which would be a tombstone. */
    import->record = (struct record){.value = (const unsigned char *)(body.size > 0 ? body.data : ""),
                                     .value_size = body.size};

    import_properties(import, content);
    int status = check_expiration(content->properties[AMQP_EXPIRATION], error);
    if (status == 0)
        status = import_table(import, content->properties[AMQP_HEADERS], error);
    if (status != 0)
        return status;
    if (import->arena.ran_out)
        return error_set(error, ERR_INVALID_ARGUMENT, "the message's headers are too large");

    if (import->needs_types)
        add_header(import, amqp_text_of(HEADER_TYPES),
                   (struct amqp_text){(const char *)import->types.data, import->types.size});
    import->record.headers = (const void *)import->headers.data;
    import->record.header_count = import->headers.size / sizeof(struct record_header);
    import->hidden_keys = (const void *)import->keys.data;
    import->hidden_key_count = import->keys.size / sizeof(const char *);
    return 0;
}
