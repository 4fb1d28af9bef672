/* Converts a record to an AMQP content header; see message.h. Any client of any protocol can have written the
 * record, so nothing in it is trusted.
 *
 * The first pass over the headers finds the properties, which determine the space that is left for the table.
 * The second pass writes the table. */
#include "proto/amqp/header_types.h"
#include "proto/amqp/message.h"
#include "proto/amqp/x_death.h"
#include "proto/queue/settings.h"
#include <stdio.h>

/* Space in the table for AMQP_HEADER_OMITTED. */
enum { OMITTED_FIELD_SIZE = sizeof(AMQP_HEADER_OMITTED) + 9 };

struct export
{
    const struct record *record;
    const struct amqp_export_options *options;
    struct amqp_text types; /* One letter per header that is not reserved; empty if the defaults apply. */

    struct amqp_content content;
    const struct record_header *sources[AMQP_PROPERTIES]; /* The header that each property came from. */
    unsigned char numbers[AMQP_PROPERTIES][8];

    /* Properties of the record that decide which headers the table gets. */
    const struct record_header *first_cc, *last_death, *first_death;
    bool has_own_cc, is_from_stream;

    struct bytes *table;
    size_t table_max;
    int64_t omitted;
};

static struct amqp_text name_of(const struct record_header *h)
{
    return (struct amqp_text){h->key, h->key_size};
}

static struct amqp_text value_of(const struct record_header *h)
{
    return (struct amqp_text){(const char *)h->value, h->value_size};
}

/* ---- types and properties ---- */

struct amqp_text amqp_header_types(const struct record *record)
{
    const struct record_header *header = message_header(record, HEADER_TYPES);
    if (header == NULL || header->value_size == 0)
        return (struct amqp_text){NULL, 0};
    struct amqp_text types = value_of(header);
    size_t count = 0;
    types.size -= types.data[types.size - 1] == AMQP_EMPTY_TABLE_LETTER;
    for (size_t i = 0; i < record->header_count; i++)
        count += !message_header_is_reserved(&record->headers[i]);
    return count == types.size ? types : (struct amqp_text){NULL, 0};
}

static void find_types(struct export *e)
{
    e->types = amqp_header_types(e->record);
    if (e->types.data != NULL && message_header(e->record, HEADER_TYPES)->value_size > e->types.size)
        e->content.properties[AMQP_HEADERS] = amqp_text_of("");
}

/* Returns the letter of the header with this index among those that are not reserved. */
static int letter_of(const struct export *e, size_t index)
{
    return e->types.size > 0 ? e->types.data[index] : AMQP_PROPERTY_LETTER;
}

/* A header whose text does not fit its letter is a string. */
static struct amqp_value typed_value(const struct record_header *h, int letter, unsigned char buffer[8])
{
    struct amqp_value value;
    if (h->value != NULL && amqp_value_from_text(letter, value_of(h), buffer, &value))
        return value;
    return (struct amqp_value){h->value != NULL ? AMQP_STRING : AMQP_VOID, value_of(h)};
}

static void take_property(struct export *e, const struct record_header *h)
{
    enum amqp_property p = amqp_property_of_header(name_of(h));
    struct amqp_value value;
    int64_t ttl_ms;
    if (p == AMQP_PROPERTIES || e->sources[p] != NULL || h->value == NULL ||
        h->value_size > AMQP_SHORT_STRING_MAX ||
        (p == AMQP_EXPIRATION && (!message_header_number(h, &ttl_ms) || ttl_ms > AMQP_DURATION_MAX_MS)) ||
        !amqp_value_from_text((int)amqp_property_type(p), value_of(h), e->numbers[p], &value))
        return;
    e->sources[p] = h;
    e->content.properties[p] = value.bytes;
}

static void note_reserved(struct export *e, const struct record_header *h)
{
    if (e->first_cc == NULL && amqp_text_is(name_of(h), HEADER_CC))
        e->first_cc = h;
    else if (e->last_death == NULL && amqp_text_is(name_of(h), HEADER_DEATH))
        e->last_death = h;
    else if (e->first_death == NULL && amqp_text_is(name_of(h), HEADER_FIRST_DEATH))
        e->first_death = h;
    else
        take_property(e, h);
}

static void find_properties(struct export *e)
{
    for (size_t i = 0, index = 0; i < e->record->header_count; i++) {
        const struct record_header *h = &e->record->headers[i];
        if (message_header_is_reserved(h)) {
            note_reserved(e, h);
            continue;
        }
        if (letter_of(e, index++) == AMQP_PROPERTY_LETTER)
            take_property(e, h);
        e->has_own_cc |= amqp_text_is(name_of(h), "CC");
    }
}

/* ---- the table ---- */

/* Removes the field that starts at `start` if the table has become too large. */
static void keep_if_it_fits(struct export *e, size_t start)
{
    if (e->table->size > e->table_max) {
        e->table->size = start;
        e->omitted++;
    }
}

static void put_field(struct export *e, struct amqp_text name, struct amqp_value value)
{
    size_t start = e->table->size;
    if (name.size > AMQP_SHORT_STRING_MAX || value.bytes.size > e->table_max) {
        e->omitted++;
        return;
    }
    amqp_put_field(e->table, name, value);
    keep_if_it_fits(e, start);
}

static void put_string(struct export *e, const char *name, struct amqp_text text)
{
    put_field(e, amqp_text_of(name), (struct amqp_value){AMQP_STRING, text});
}

static void put_count(struct export *e, const char *name, uint32_t count)
{
    size_t start = e->table->size;
    amqp_put_number_field(e->table, name, AMQP_INT64, count);
    keep_if_it_fits(e, start);
}

static bool is_death_summary(struct amqp_text name)
{
    static const char *const names[] = {"x-first-death-exchange", "x-first-death-queue",
                                        "x-first-death-reason",   "x-last-death-exchange",
                                        "x-last-death-queue",     "x-last-death-reason"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (amqp_text_is(name, names[i]))
            return true;
    return false;
}

/* Returns true if the header is delivered as a property, or if the broker writes a newer one with its name.
 */
static bool is_replaced(const struct export *e, const struct record_header *h)
{
    struct amqp_text name = name_of(h);
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++)
        if (e->sources[p] == h)
            return true;
    return (e->last_death != NULL && amqp_text_is(name, AMQP_X_DEATH)) ||
           (e->is_from_stream && amqp_text_is(name, "x-stream-offset")) ||
           (e->first_death != NULL && is_death_summary(name)) ||
           (e->options->counts.prior_deliveries > 0 && amqp_text_is(name, "x-acquired-count")) ||
           (e->options->counts.has_failures && amqp_text_is(name, "x-delivery-count"));
}

static void put_application_header(struct export *e, const struct record_header *h, int letter)
{
    unsigned char buffer[8];
    if (!is_replaced(e, h))
        put_field(e, name_of(h), typed_value(h, letter, buffer));
}

static void put_cc_item(struct bytes *out, const struct record_header *h)
{
    if (h->value_size <= QUEUE_NAME_MAX)
        amqp_put_value(out, (struct amqp_value){AMQP_STRING, value_of(h)});
}

static void put_death_item(struct bytes *out, const struct record_header *h)
{
    struct death death;
    if (death_decode(h->value, h->value_size, &death))
        amqp_put_death(out, &death);
}

/* Writes an array with an item for `first` and for each later header of the same name. */
static void put_array(struct export *e, const char *name, const struct record_header *first,
                      void (*put_item)(struct bytes *out, const struct record_header *h))
{
    const struct record_header *end = e->record->headers + e->record->header_count;
    size_t start = e->table->size, array = amqp_nested_begin(e->table, name, AMQP_ARRAY);
    for (const struct record_header *h = first; h < end && e->table->size <= e->table_max; h++)
        if (amqp_text_equals(name_of(h), name_of(first)))
            put_item(e->table, h);
    amqp_nested_end(e->table, array);
    keep_if_it_fits(e, start);
}

static void put_death_summary(struct export *e, const char *which, const struct record_header *h)
{
    struct death death;
    if (h == NULL || !death_decode(h->value, h->value_size, &death))
        return;
    const char *const fields[][2] = {
        {"exchange", death.exchange}, {"queue", death.queue}, {"reason", death_reason_name(death.reason)}};
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        char name[32];
        snprintf(name, sizeof(name), "x-%s-death-%s", which, fields[i][0]);
        put_string(e, name, amqp_text_of(fields[i][1]));
    }
}

static void put_reserved_header(struct export *e, const struct record_header *h)
{
    if (h == e->first_cc && !e->has_own_cc) {
        put_array(e, "CC", h, put_cc_item);
    } else if (h == e->last_death) {
        put_array(e, AMQP_X_DEATH, h, put_death_item);
    } else if (h == e->first_death) {
        put_death_summary(e, "first", h);
        put_death_summary(e, "last", e->last_death);
    } else if (amqp_text_is(name_of(h), HEADER_DEAD_ERROR)) {
        put_string(e, HEADER_DEAD_ERROR, value_of(h));
    }
}

static void put_table(struct export *e)
{
    const struct record *record = e->record;
    if (e->is_from_stream) /* It comes first, so that it always fits. */
        amqp_put_number_field(e->table, "x-stream-offset", AMQP_INT64, record->offset);
    for (size_t i = 0, index = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (message_header_is_reserved(h))
            put_reserved_header(e, h);
        else
            put_application_header(e, h, letter_of(e, index++));
    }
    if (record->key != NULL)
        put_string(e, HEADER_KEY, (struct amqp_text){(const char *)record->key, record->key_size});
    if (e->options->counts.prior_deliveries > 0)
        put_count(e, "x-acquired-count", e->options->counts.prior_deliveries);
    if (e->options->counts.has_failures)
        put_count(e, "x-delivery-count", e->options->counts.failures);
}

/* A classic queue redelivers a message unchanged, and some clients accept no header that is not text. A limit
 * on deliveries makes it more than a classic queue. x-acquired-count came with RabbitMQ 4.3's rule for
 * basic.nack. */
struct amqp_counts amqp_counts_of(const struct queue_settings *settings, uint32_t delivery, uint32_t failures)
{
    if (delivery <= 1 || settings == NULL)
        return (struct amqp_counts){0};
    const bool releases = settings->amqp_nack == AMQP_NACK_RELEASED;
    return (struct amqp_counts){settings->amqp_type != AMQP_TYPE_CLASSIC ||
                                    settings->max_attempts != QUEUE_NO_LIMIT || releases,
                                failures, releases ? delivery - 1 : 0};
}

/* Writes the table into the space that the properties leave. The space for AMQP_HEADER_OMITTED is set aside
 * only when it is needed, so a header frame that a client could publish is never shortened. */
static void fill_table(struct export *e)
{
    struct amqp_content without_table = e->content;
    without_table.properties[AMQP_HEADERS] = amqp_text_of("");
    e->table_max = e->options->frame_max - amqp_content_frame_size(&without_table);
    bytes_clear(e->table);
    put_table(e);
    if (e->omitted == 0)
        return;
    e->table_max -= OMITTED_FIELD_SIZE;
    e->omitted = 0;
    bytes_clear(e->table);
    put_table(e);
    amqp_put_number_field(e->table, AMQP_HEADER_OMITTED, AMQP_INT64, e->omitted);
}

static void export_header(struct bytes *out, const struct record *record,
                          const struct amqp_export_options *options, bool is_from_stream,
                          struct bytes *scratch)
{
    struct export e = {.record = record,
                       .options = options,
                       .content.body_size = record->value_size,
                       .is_from_stream = is_from_stream,
                       .table = scratch};
    find_types(&e);
    find_properties(&e);
    fill_table(&e);
    if (scratch->size > 0)
        e.content.properties[AMQP_HEADERS] = (struct amqp_text){(const char *)scratch->data, scratch->size};
    amqp_content_encode(out, options->channel, &e.content);
}

void amqp_export_header(struct bytes *out, const struct record *record,
                        const struct amqp_export_options *options, struct bytes *scratch)
{
    export_header(out, record, options, false, scratch);
}

void amqp_export_stream_header(struct bytes *out, const struct record *record,
                               const struct amqp_export_options *options, struct bytes *scratch)
{
    export_header(out, record, options, true, scratch);
}

struct amqp_value amqp_export_field(const struct record *record, struct amqp_text name,
                                    unsigned char buffer[8])
{
    struct export e = {.record = record};
    find_types(&e);
    for (size_t i = 0, index = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (message_header_is_reserved(h))
            continue;
        int letter = letter_of(&e, index++);
        if (amqp_text_equals(name_of(h), name) &&
            (letter != AMQP_PROPERTY_LETTER || amqp_property_of_header(name) == AMQP_PROPERTIES))
            return typed_value(h, letter, buffer);
    }
    return (struct amqp_value){.type = AMQP_VOID};
}

const struct record_header *amqp_export_property(const struct record *record, const char *name)
{
    struct export e = {.record = record};
    find_types(&e);
    for (size_t i = 0, index = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (!message_header_is_reserved(h) && letter_of(&e, index++) == AMQP_PROPERTY_LETTER &&
            amqp_text_is(name_of(h), name))
            return h;
    }
    return NULL;
}

static struct amqp_text short_header(const struct record *record, const char *name, const char *fallback)
{
    const struct record_header *h = message_header(record, name);
    return h != NULL && h->value_size <= AMQP_SHORT_STRING_MAX ? value_of(h) : amqp_text_of(fallback);
}

void amqp_export_route(const struct record *record, const char *queue, struct amqp_text *exchange,
                       struct amqp_text *routing_key)
{
    *exchange = short_header(record, HEADER_EXCHANGE, "");
    *routing_key = short_header(record, HEADER_ROUTING_KEY, queue);
}
