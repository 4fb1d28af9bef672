/* Converts a record to an AMQP 1.0 message; see message.h. Any client of any protocol can have written the
 * record, including its HEADER_AMQP1, so nothing in it is trusted. */
#include "node/frontend/amqp1/message.h"
#include "node/frontend/amqp1/message_destinations.h"
#include "node/selector/jms_fields.h"
#include "node/service/timestamps.h"
#include "proto/amqp/header_types.h"
#include "proto/amqp/message.h"
#include "proto/queue/death.h"
#include "proto/reserved_headers.h"
#include "proto/util/utf8.h"
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

struct application_header {
    const struct record_header *header;
    int letter;
    bool is_repeated; /* An earlier header has the same name. */
};

struct export
{
    const struct record *record;
    const struct amqp1_export_options *options;
    struct bytes *out;
    size_t count; /* The items of the section that is being written. */

    bool is_native; /* True if the record has a valid HEADER_AMQP1. */
    enum body_form form;
    bool has_other_form; /* True if the value has been edited and no longer fits the original form. */
    struct amqp1_sections rest;

    const struct record_header *properties[PROPERTIES], *delivery_mode, *timestamp;
    struct application_header *headers;
    size_t header_count;
    bool has_original_reply_to, has_deaths;
    struct destination to; /* Only if the record is not native. */
};

static struct amqp_text name_of(const struct record_header *h)
{
    return (struct amqp_text){h->key, h->key_size};
}

static struct amqp_text value_of(const struct record_header *h)
{
    return (struct amqp_text){(const char *)h->value, h->value_size};
}

static bool is_utf8(struct amqp_text text)
{
    return utf8_span(text.data, text.size) == text.size;
}

static bool is_ascii(struct amqp_text text)
{
    for (size_t i = 0; i < text.size; i++)
        if (text.data[i] & 0x80)
            return false;
    return true;
}

static bool starts_with(struct amqp_text text, const char *prefix)
{
    return text.size >= strlen(prefix) && strncasecmp(text.data, prefix, strlen(prefix)) == 0;
}

static bool ends_with(struct amqp_text text, const char *suffix)
{
    size_t size = strlen(suffix);
    return text.size >= size && strncasecmp(text.data + text.size - size, suffix, size) == 0;
}

static bool has_text(const struct amqp1_value *value, const struct record_header *h)
{
    char buffer[VALUE_TEXT_SIZE];
    return value->type != 0 && amqp_text_equals(amqp1_value_text(value, buffer), value_of(h));
}

/* Appends a string, or a binary if the text is not UTF-8. */
static void put_string(struct bytes *out, struct amqp_text text)
{
    amqp1_put_text(out, is_utf8(text) ? AMQP_STRING : AMQP_BYTES, text);
}

static void put_encoded(struct bytes *out, const struct amqp1_value *value)
{
    bytes_append(out, value->encoded.data, value->encoded.size);
}

/* ---- reading the record ---- */

static void read_rest(struct export *e)
{
    const struct record_header *h = message_header(e->record, HEADER_AMQP1);
    if (h == NULL || h->value_size == 0)
        return;
    e->form = h->value[0];
    e->is_native = amqp1_sections_read((struct amqp_text){(const char *)h->value + 1, h->value_size - 1},
                                       &e->rest) == NULL;
    if (!e->is_native)
        e->rest = (struct amqp1_sections){0};
}

static bool fits_property(enum property p, const struct record_header *h)
{
    const char *types = amqp1_properties[p].types;
    int64_t number;
    if (p == PROPERTY_GROUP_SEQUENCE)
        return jms_group_sequence(h, &(int32_t){0});
    if (types[0] == AMQP1_TIMESTAMP)
        return message_header_number(h, &number);
    return strchr(types, AMQP_BYTES) != NULL || is_utf8(value_of(h));
}

/* Returns false if the header is not a property of the message. */
static bool take_property(struct export *e, const struct record_header *h)
{
    const struct record_header **slot = NULL;
    int64_t number;
    for (enum property p = 0; p < PROPERTIES; p++)
        if (amqp1_properties[p].header != NULL && amqp_text_is(name_of(h), amqp1_properties[p].header) &&
            fits_property(p, h) && (amqp1_properties[p].types[0] != AMQP1_SYMBOL || is_ascii(value_of(h))))
            slot = &e->properties[p];
    if (amqp_text_is(name_of(h), "delivery-mode") && message_header_number(h, &number))
        slot = &e->delivery_mode;
    if (amqp_text_is(name_of(h), "timestamp") && message_header_number(h, &number) && number <= UINT32_MAX)
        slot = &e->timestamp;
    if (slot == NULL || *slot != NULL || h->value == NULL)
        return false;
    *slot = h;
    return true;
}

static int compare_positions(const void *left, const void *right)
{
    const struct application_header *a = left, *b = right;
    return (a->header > b->header) - (a->header < b->header);
}

static int compare_headers(const void *left, const void *right)
{
    const struct record_header *a = ((const struct application_header *)left)->header;
    const struct record_header *b = ((const struct application_header *)right)->header;
    if (a->key_size != b->key_size)
        return a->key_size < b->key_size ? -1 : 1;
    int order = a->key_size > 0 ? memcmp(a->key, b->key, a->key_size) : 0;
    return order != 0 ? order : compare_positions(left, right);
}

/* A record can repeat a name, which a map must not. Sorting makes the repetitions adjacent. */
static void mark_repetitions(struct export *e)
{
    qsort(e->headers, e->header_count, sizeof(*e->headers), compare_headers);
    for (size_t i = 1; i < e->header_count; i++)
        e->headers[i].is_repeated =
            amqp_text_equals(name_of(e->headers[i].header), name_of(e->headers[i - 1].header));
    if (e->is_native)
        qsort(e->headers, e->header_count, sizeof(*e->headers), compare_positions);
}

static void read_headers(struct export *e, struct bytes *scratch)
{
    const struct amqp_text types = amqp_header_types(e->record);
    bytes_clear(scratch);
    for (size_t i = 0, index = 0; i < e->record->header_count; i++) {
        const struct record_header *h = &e->record->headers[i];
        if (message_header_is_reserved(h)) {
            take_property(e, h);
            e->has_deaths |= amqp_text_is(name_of(h), HEADER_DEATH);
            continue;
        }
        const struct application_header a = {
            .header = h, .letter = types.size > 0 ? types.data[index++] : AMQP_PROPERTY_LETTER};
        if (a.letter != AMQP_PROPERTY_LETTER || !take_property(e, h))
            bytes_append(scratch, &a, sizeof(a));
    }
    e->headers = (void *)scratch->data;
    e->header_count = scratch->size / sizeof(*e->headers);
    if (e->header_count > 1)
        mark_repetitions(e);

    char address[DESTINATION_TEXT_SIZE];
    const struct record_header *reply_to = e->properties[PROPERTY_REPLY_TO];
    e->has_original_reply_to = reply_to != NULL && e->rest.properties[PROPERTY_REPLY_TO].type != 0 &&
                               amqp_text_equals(amqp1_reply_to_text(&e->rest, address), value_of(reply_to));
}

/* ---- the body ---- */

static bool is_declared_text(const struct export *e)
{
    if (e->properties[PROPERTY_CONTENT_TYPE] == NULL)
        return false;
    struct amqp_text type = value_of(e->properties[PROPERTY_CONTENT_TYPE]);
    const char *parameters = memchr(type.data, ';', type.size);
    if (parameters != NULL)
        type.size = (size_t)(parameters - type.data);
    return starts_with(type, "text/") || ends_with(type, "/json") || ends_with(type, "+json") ||
           ends_with(type, "/xml") || ends_with(type, "+xml");
}

static bool fits_form(enum body_form form, struct amqp_text body)
{
    struct amqp1_sections m;
    switch (form) {
    case BODY_DATA:
    case BODY_BINARY:
        return true;
    case BODY_ABSENT:
    case BODY_NULL:
        return body.size == 0;
    case BODY_STRING:
    case BODY_MARKED_STRING:
        return is_utf8(body);
    case BODY_ENCODED:
        return body.size > 0 && amqp1_sections_read(body, &m) == NULL && m.body.size == body.size;
    }
    return false;
}

static void choose_form(struct export *e, struct amqp_text body)
{
    const struct record_header *type = e->properties[PROPERTY_CONTENT_TYPE];
    if (!e->is_native || !fits_form(e->form, body)) {
        e->has_other_form = true;
        e->form = is_declared_text(e) && is_utf8(body) ? BODY_STRING : BODY_DATA;
    } else if (e->form == BODY_MARKED_STRING && type != NULL &&
               amqp_text_is(value_of(type), TEXT_CONTENT_TYPE)) {
        e->properties[PROPERTY_CONTENT_TYPE] = NULL;
    }
}

static void put_body_start(struct export *e, size_t size)
{
    if (e->form == BODY_ABSENT || e->form == BODY_ENCODED)
        return;
    amqp1_put_descriptor(e->out, e->form == BODY_DATA ? SECTION_DATA : SECTION_VALUE);
    if (e->form == BODY_NULL)
        bytes_put_u8(e->out, CODE_NULL);
    else
        amqp1_put_size(e->out, e->form == BODY_DATA || e->form == BODY_BINARY ? AMQP_BYTES : AMQP_STRING,
                       size);
}

/* ---- the header and the properties ---- */

static void put_limited(struct export *e, const char *name, int type, int64_t max)
{
    int64_t number;
    if (message_header_number(message_header(e->record, name), &number))
        amqp1_put_number(e->out, type, number < max ? number : max);
    else
        bytes_put_u8(e->out, CODE_NULL);
}

static void put_header(struct export *e)
{
    bool is_first = !e->options->was_acquired && e->options->delivery_count == 0;
    size_t start = amqp1_section_begin(e->out, SECTION_HEADER);
    bytes_put_u8(e->out, jms_is_persistent(e->record) ? CODE_TRUE : CODE_FALSE);
    put_limited(e, HEADER_PRIORITY, AMQP_UINT8, UINT8_MAX);
    put_limited(e, HEADER_TTL, AMQP_UINT32, UINT32_MAX);
    bytes_put_u8(e->out, is_first ? CODE_TRUE : CODE_FALSE);
    amqp1_put_number(e->out, AMQP_UINT32, e->options->delivery_count);
    amqp1_section_end(e->out, start, HEADER_FIELDS + 2);
}

static void put_from_header(struct export *e, enum property p)
{
    const struct record_header *h = e->properties[p];
    const struct amqp1_value *original = &e->rest.properties[p];
    int type = amqp1_properties[p].types[0];
    int64_t number;
    int32_t sequence;
    if (p == PROPERTY_REPLY_TO ? e->has_original_reply_to : has_text(original, h))
        put_encoded(e->out, original);
    else if (p == PROPERTY_GROUP_SEQUENCE && jms_group_sequence(h, &sequence))
        amqp1_put_number(e->out, type, (uint32_t)sequence);
    else if (type == AMQP1_TIMESTAMP && message_header_number(h, &number))
        amqp1_put_number(e->out, type, number);
    else if (type == AMQP_STRING)
        put_string(e->out, value_of(h));
    else
        amqp1_put_text(e->out, type, value_of(h));
}

/* A JMS client has a topic's kind from the annotation, and expects the name that it has subscribed to. */
static void put_destination(struct export *e)
{
    char formatted[DESTINATION_TEXT_SIZE];
    destination_format(&e->to, formatted);
    const struct amqp_text address = amqp_text_of(e->to.kind == DESTINATION_TOPIC ? e->to.name : formatted);
    if (is_utf8(address))
        amqp1_put_text(e->out, AMQP_STRING, address);
}

static void put_property(struct export *e, enum property p)
{
    const struct amqp_text key = {(const char *)e->record->key, e->record->key_size};
    int64_t time_ms;
    if (e->properties[p] != NULL)
        put_from_header(e, p);
    else if (p == PROPERTY_GROUP_ID && key.data != NULL && is_utf8(key))
        amqp1_put_text(e->out, AMQP_STRING, key);
    else if (p == PROPERTY_CREATION_TIME && (time_ms = jms_timestamp_ms(e->record, JMS_VIEW_QPID)) > 0)
        amqp1_put_number(e->out, AMQP1_TIMESTAMP, time_ms);
    else if (p == PROPERTY_TO && !e->is_native)
        put_destination(e);
    else if (amqp1_properties[p].header == NULL || p == PROPERTY_GROUP_SEQUENCE)
        put_encoded(e->out, &e->rest.properties[p]);
}

static void put_properties(struct export *e)
{
    size_t start = amqp1_section_begin(e->out, SECTION_PROPERTIES), end = e->out->size, count = 0;
    for (enum property p = 0; p < PROPERTIES; p++) {
        size_t before = e->out->size;
        put_property(e, p);
        if (e->out->size == before) {
            bytes_put_u8(e->out, CODE_NULL);
        } else {
            end = e->out->size;
            count = p + 1;
        }
    }
    e->out->size = end;
    amqp1_section_end(e->out, start, count);
}

/* ---- annotations ---- */

/* Starts an entry of the section's map, and returns the buffer for its value. */
static struct bytes *put_key(struct export *e, int type, const char *key)
{
    e->count += 2;
    amqp1_put_text(e->out, type, amqp_text_of(key));
    return e->out;
}

static struct bytes *put_symbol(struct bytes *out, const char *symbol)
{
    amqp1_put_text(out, AMQP1_SYMBOL, amqp_text_of(symbol));
    return out;
}

/* Appends an item of an array of maps, which has no code of its own. The fields are RabbitMQ's. */
static void put_death(struct bytes *out, const struct death *death)
{
    size_t map = out->size;
    bytes_put_u64(out, 0);
    put_string(put_symbol(out, "queue"), amqp_text_of(death->queue));
    put_symbol(put_symbol(out, "reason"), death_reason_name(death->reason));
    amqp1_put_number(put_symbol(out, "count"), AMQP_INT64, death->count);
    amqp1_put_number(put_symbol(out, "first-time"), AMQP1_TIMESTAMP, death->time_ms);
    put_string(put_symbol(out, "exchange"), amqp_text_of(death->exchange));
    size_t keys = amqp1_compound_begin(put_symbol(out, "routing-keys"), CODE_LIST);
    for (unsigned i = 0; i < death->routing_key_count; i++)
        put_string(out, amqp_text_of(death->routing_keys[i]));
    amqp1_compound_end(out, keys, death->routing_key_count);
    amqp1_compound_end(out, map, 12);
}

static void put_deaths(struct export *e)
{
    size_t array = amqp1_compound_begin(put_key(e, AMQP1_SYMBOL, "x-opt-deaths"), CODE_ARRAY), count = 0;
    struct death death;
    bytes_put_u8(e->out, CODE_MAP);
    for (size_t i = 0; i < e->record->header_count && count < DEATHS_MAX; i++) {
        const struct record_header *h = &e->record->headers[i];
        if (amqp_text_is(name_of(h), HEADER_DEATH) && death_decode(h->value, h->value_size, &death)) {
            put_death(e->out, &death);
            count++;
        }
    }
    amqp1_compound_end(e->out, array, count);
}

static bool is_outdated(const struct export *e, struct amqp_text key)
{
    return (e->has_deaths && amqp_text_is(key, "x-opt-deaths")) ||
           (e->options->is_from_stream && amqp_text_is(key, "x-stream-offset")) ||
           (e->has_other_form && amqp_text_is(key, "x-opt-jms-msg-type")) ||
           (!e->has_original_reply_to && amqp_text_is(key, "x-opt-jms-reply-to"));
}

static void put_reply_kind(struct export *e, struct amqp_text address)
{
    struct destination d;
    if (destination_parse(address.data, address.size, DESTINATION_QUEUE, &d, NULL) != 0)
        d.kind = DESTINATION_QUEUE;
    amqp1_put_number(put_key(e, AMQP1_SYMBOL, "x-opt-jms-reply-to"), AMQP_INT8, amqp1_jms_kind(d.kind));
}

static void put_annotations(struct export *e)
{
    size_t start = amqp1_section_begin(e->out, SECTION_ANNOTATIONS);
    struct reader r = amqp_iterate(e->rest.values[SECTION_ANNOTATIONS].bytes);
    struct amqp1_value key, value;
    int64_t due_ms;
    e->count = 0;
    while (amqp1_value_next(&r, &key) && amqp1_value_next(&r, &value)) {
        if (is_outdated(e, key.bytes))
            continue;
        if (key.type == AMQP_STRING) /* Qpid JMS cannot read it otherwise. */
            amqp1_put_text(e->out, AMQP1_SYMBOL, key.bytes);
        else
            put_encoded(e->out, &key);
        put_encoded(e->out, &value);
        e->count += 2;
    }
    if (!e->is_native)
        amqp1_put_number(put_key(e, AMQP1_SYMBOL, "x-opt-jms-dest"), AMQP_INT8, amqp1_jms_kind(e->to.kind));
    if (!e->is_native && message_header_number(message_header(e->record, HEADER_DUE), &due_ms))
        amqp1_put_number(put_key(e, AMQP1_SYMBOL, "x-opt-delivery-time"), AMQP_INT64,
                         service_due_timestamp(e->options->service, e->record));
    if (e->properties[PROPERTY_REPLY_TO] != NULL && !e->has_original_reply_to)
        put_reply_kind(e, value_of(e->properties[PROPERTY_REPLY_TO]));
    if (e->options->is_from_stream)
        amqp1_put_number(put_key(e, AMQP1_SYMBOL, "x-stream-offset"), AMQP_INT64, e->record->offset);
    if (e->has_deaths)
        put_deaths(e);
    amqp1_section_end(e->out, start, e->count);
}

/* ---- application properties ---- */

static void put_typed(struct bytes *out, const struct record_header *h, int letter)
{
    unsigned char buffer[8];
    struct amqp_value v;
    int64_t seconds;
    if (h->value == NULL)
        bytes_put_u8(out, CODE_NULL);
    else if (letter == AMQP_STRING || !amqp_value_from_text(letter, value_of(h), buffer, &v))
        put_string(out, value_of(h));
    else if (letter == AMQP_TIMESTAMP && message_header_number(h, &seconds) && seconds <= UINT32_MAX)
        amqp1_put_number(out, AMQP1_TIMESTAMP, seconds * 1000);
    else if (strchr("tbBsuIilLfd", letter) != NULL)
        amqp1_put_fixed(out, letter == AMQP_INT64_ALIAS ? AMQP_INT64 : letter, v.bytes.data);
    else
        amqp1_put_text(out, AMQP_BYTES, value_of(h));
}

/* `originals` has the values of the types that HEADER_TYPES lacks, in the order of their headers. */
static void put_application_header(struct export *e, const struct application_header *a,
                                   struct reader *originals)
{
    struct reader next = *originals;
    struct amqp1_value key, value = {0};
    if (amqp1_value_next(&next, &key) && amqp_text_equals(key.bytes, name_of(a->header))) {
        amqp1_value_next(&next, &value);
        *originals = next;
    }
    e->count += 2;
    amqp1_put_text(e->out, AMQP_STRING, name_of(a->header));
    if (has_text(&value, a->header))
        put_encoded(e->out, &value);
    else
        put_typed(e->out, a->header, a->letter);
}

static void put_last_death(struct export *e, const struct record_header *queue)
{
    static const char *const names[] = {HEADER_DEAD_QUEUE, HEADER_DEAD_REASON, HEADER_DEAD_ERROR,
                                        HEADER_DEAD_DELIVERIES};
    put_string(put_key(e, AMQP_STRING, JMS_ORIGINAL_QUEUE), value_of(queue));
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const struct record_header *h = message_header(e->record, names[i]);
        if (h != NULL)
            put_string(put_key(e, AMQP_STRING, names[i]), value_of(h));
    }
}

static void put_application_properties(struct export *e)
{
    size_t start = amqp1_section_begin(e->out, SECTION_APPLICATION_PROPERTIES);
    struct reader originals = amqp_iterate(e->rest.values[SECTION_APPLICATION_PROPERTIES].bytes);
    const struct record_header *dead_queue = message_header(e->record, HEADER_DEAD_QUEUE);
    const struct amqp_text key = {(const char *)e->record->key, e->record->key_size};
    int64_t omitted = 0;
    e->count = 0;
    for (size_t i = 0; i < e->header_count; i++) {
        const struct amqp_text name = name_of(e->headers[i].header);
        /* For a message without a user-id, Qpid JMS reports this property as the verified user. */
        if (!is_utf8(name) || e->headers[i].is_repeated ||
            header_resembles(e->headers[i].header, "JMSXUserID"))
            omitted++;
        else if (dead_queue == NULL || !amqp_text_is(name, JMS_ORIGINAL_QUEUE))
            put_application_header(e, &e->headers[i], &originals);
    }
    if (dead_queue != NULL)
        put_last_death(e, dead_queue);
    if (!is_utf8(key))
        amqp1_put_text(put_key(e, AMQP_STRING, HEADER_KEY), AMQP_BYTES, key);
    if (omitted > 0)
        amqp1_put_number(put_key(e, AMQP_STRING, AMQP_HEADER_OMITTED), AMQP_INT64, omitted);
    amqp1_section_end(e->out, start, e->count);
}

/* ---- the message ---- */

void amqp1_export_message(struct amqp1_export *out, const struct record *record,
                          const struct amqp1_export_options *options)
{
    struct export e = {.record = record, .options = options, .out = &out->head};
    bytes_clear(&out->head);
    bytes_clear(&out->tail);
    out->body =
        (struct amqp_text){record->value != NULL ? (const char *)record->value : "", record->value_size};
    read_rest(&e);
    read_headers(&e, &out->scratch);
    choose_form(&e, out->body);
    if (!e.is_native)
        destination_of_message(record, options->queue, &e.to);

    put_header(&e);
    put_annotations(&e);
    put_properties(&e);
    put_application_properties(&e);
    put_body_start(&e, out->body.size);
    amqp1_put_section(&out->tail, &e.rest, SECTION_FOOTER);
}

void amqp1_export_close(struct amqp1_export *out)
{
    bytes_close(&out->head);
    bytes_close(&out->tail);
    bytes_close(&out->scratch);
}
