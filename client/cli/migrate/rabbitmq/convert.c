/* Rewrites a delivery's table of headers, and converts it as the node's AMQP frontend does; see convert.h. */
#include "client/cli/migrate/rabbitmq/convert.h"

#include "proto/amqp1/message_format.h"
#include "proto/queue/import.h"
#include "proto/reserved_headers.h"
#include "proto/util/utf8.h"
#include <inttypes.h>

/* RabbitMQ's message interceptor sets this header to the time at which a message arrived. */
#define ARRIVAL_HEADER "timestamp_in_ms"

void converter_init(struct converter *c)
{
    *c = (struct converter){0};
    amqp_import_init(&c->import);
}

void converter_close(struct converter *c)
{
    amqp_import_close(&c->import);
    bytes_close(&c->table);
    bytes_close(&c->headers);
    bytes_close(&c->amqp1_form);
}

static struct amqp_text text_of(const struct bytes *b)
{
    return (struct amqp_text){b->size > 0 ? (const char *)b->data : "", b->size};
}

static bool has_prefix(struct amqp_text name, const char *prefix)
{
    return name.size >= strlen(prefix) && memcmp(name.data, prefix, strlen(prefix)) == 0;
}

/* Parses the newest entry of x-death, and stores the older ones in `older`. */
static bool split_deaths(struct converter *c, struct amqp_text table, struct amqp_text *older)
{
    struct amqp_value deaths, newest;
    if (!amqp_table_find(table, AMQP_X_DEATH, &deaths) || deaths.type != AMQP_ARRAY)
        return false;
    struct reader r = amqp_iterate(deaths.bytes);
    if (!amqp_array_next(&r, &newest) || !amqp_death_parse(newest, &c->death))
        return false;
    *older = amqp_read_text(&r, reader_left(&r));
    return c->death.routing_key_count > 0;
}

static bool is_added_by_delivery(struct amqp_text name, const struct rabbit_delivery *d,
                                 enum delivery_origin origin, bool has_older_deaths)
{
    if (amqp_text_is(name, "x-delivery-count") || amqp_text_is(name, "x-acquired-count"))
        return origin == FROM_RESCUE || (origin == FROM_QUORUM && d->is_redelivered);
    if (origin == FROM_STREAM)
        return amqp_text_is(name, "x-stream-offset");
    return origin == FROM_RESCUE &&
           (has_prefix(name, "x-last-death-") ||
            (!has_older_deaths && (amqp_text_is(name, AMQP_X_DEATH) || has_prefix(name, "x-first-death-"))));
}

/* Returns true for a header that needs a right. RabbitMQ has not checked it, so the import must not vouch for
 * it. */
static bool is_unchecked_claim(struct amqp_text name)
{
    const struct record_header h = {.key = name.data, .key_size = name.size};
    return message_header_is_reserved(&h) && reserved_header_find(&h)->setter != SET_BY_ANYONE;
}

static void rewrite_table(struct converter *c, struct amqp_text *table, const struct rabbit_delivery *d,
                          enum delivery_origin origin, struct amqp_text older_deaths)
{
    struct reader r = amqp_iterate(*table);
    struct amqp_text name;
    struct amqp_value value;
    bytes_clear(&c->table);
    c->has_reserved_header = false;
    while (amqp_table_next(&r, &name, &value)) {
        c->is_from_amqp1 |= has_prefix(name, "x-amqp-1.0-");
        c->has_reserved_header |= has_prefix(name, HEADER_RESERVED_PREFIX);
        if (origin == FROM_RESCUE && amqp_text_is(name, AMQP_X_DEATH))
            value.bytes = older_deaths;
        if (!is_added_by_delivery(name, d, origin, older_deaths.size > 0) && !is_unchecked_claim(name))
            amqp_put_field(&c->table, name, value);
    }
    if (table->size > 0)
        *table = c->table.size > 0 ? text_of(&c->table) : (struct amqp_text){0};
}

static void set_ttl(struct converter *c, struct amqp_content *content, int64_t ttl_ms)
{
    snprintf(c->ttl, sizeof(c->ttl), "%" PRId64, ttl_ms);
    content->properties[AMQP_EXPIRATION] = amqp_text_of(c->ttl);
}

static int64_t ttl_of(const struct amqp_content *content)
{
    struct amqp_text text = content->properties[AMQP_EXPIRATION];
    const struct record_header header = {.value = (const unsigned char *)text.data, .value_size = text.size};
    int64_t ttl_ms;
    return message_header_number(&header, &ttl_ms) ? ttl_ms : MESSAGE_NO_TTL;
}

/* Deducts the time that the message has waited, if RabbitMQ has recorded it. The property `timestamp` is the
 * application's, and may mean anything. An age that contradicts the delivery is not trusted either. */
static void deduct_age(struct converter *c, struct amqp_content *content, int64_t now_ms)
{
    struct amqp_text table = content->properties[AMQP_HEADERS];
    struct amqp_value value;
    int64_t ttl_ms = ttl_of(content), arrival_ms;
    if (!amqp_table_find(table, AMQP_X_DEATH, &value) && amqp_table_find(table, ARRIVAL_HEADER, &value) &&
        amqp_value_integer(value, &arrival_ms) && arrival_ms > 0 && arrival_ms < now_ms &&
        now_ms - arrival_ms < ttl_ms)
        set_ttl(c, content, ttl_ms - (now_ms - arrival_ms));
}

static bool is_utf8(struct amqp_text text)
{
    return utf8_span(text.data, text.size) == text.size;
}

/* Appends a checked value in the encoding of AMQP 1.0. */
static void put_amqp1_value(struct bytes *out, struct amqp_value value)
{
    if (value.type == AMQP_ARRAY || value.type == AMQP_TABLE) {
        const bool is_map = value.type == AMQP_TABLE;
        size_t start = amqp1_compound_begin(out, is_map ? CODE_MAP : CODE_LIST), count = 0;
        struct reader r = amqp_iterate(value.bytes);
        struct amqp_text name = {0};
        for (; is_map ? amqp_table_next(&r, &name, &value) : amqp_array_next(&r, &value); count++) {
            if (is_map)
                amqp1_put_text(out, AMQP1_SYMBOL, name);
            put_amqp1_value(out, value);
        }
        amqp1_compound_end(out, start, is_map ? 2 * count : count);
    } else if (value.type == AMQP_VOID) {
        bytes_put_u8(out, CODE_NULL);
    } else if (value.type == AMQP_TIMESTAMP) {
        amqp1_put_number(out, AMQP1_TIMESTAMP, (int64_t)(load_be64((const void *)value.bytes.data) * 1000));
    } else if (value.type == AMQP_STRING || value.type == AMQP_BYTES || value.type == AMQP_DECIMAL) {
        amqp1_put_text(out, value.type == AMQP_STRING && is_utf8(value.bytes) ? AMQP_STRING : AMQP_BYTES,
                       value.bytes);
    } else {
        amqp1_put_fixed(out, value.type == AMQP_INT64_ALIAS ? AMQP_INT64 : (int)value.type, value.bytes.data);
    }
}

/* Builds the HEADER_AMQP1 with which a consumer of AMQP 1.0 gets the message as from RabbitMQ: the body as
 * data whatever its content type, the headers x-* as annotations, and app-id as group-id. Returns false if
 * the message needs none. */
static bool build_amqp1_form(struct bytes *out, const struct amqp_content *content)
{
    const struct amqp_text app_id = content->properties[AMQP_APP_ID];
    struct reader r = amqp_iterate(content->properties[AMQP_HEADERS]);
    struct amqp_text name;
    struct amqp_value value;
    bytes_clear(out);
    bytes_put_u8(out, BODY_DATA);
    size_t start = amqp1_section_begin(out, SECTION_ANNOTATIONS), count = 0;
    while (amqp_table_next(&r, &name, &value)) {
        if (!has_prefix(name, "x-") || amqp_text_is(name, AMQP_X_DEATH))
            continue;
        amqp1_put_text(out, AMQP1_SYMBOL, name);
        put_amqp1_value(out, value);
        count += 2;
    }
    amqp1_section_end(out, start, count);
    if (app_id.data != NULL && is_utf8(app_id)) {
        start = amqp1_section_begin(out, SECTION_PROPERTIES);
        memset(bytes_extend(out, PROPERTY_GROUP_ID), CODE_NULL, PROPERTY_GROUP_ID);
        amqp1_put_text(out, AMQP_STRING, app_id);
        amqp1_section_end(out, start, PROPERTY_GROUP_ID + 1);
    }
    return out->size > 1 || content->properties[AMQP_CONTENT_TYPE].data != NULL;
}

static void add_header(struct converter *c, const char *name, struct amqp_text value)
{
    const struct flotilla_header header = {name, strlen(name), value.data, value.size};
    bytes_append(&c->headers, &header, sizeof(header));
}

static void build_message(struct converter *c, const struct rabbit_delivery *d,
                          const struct amqp_content *content, bool is_rescued)
{
    const struct record *record = &c->import.record;
    bytes_clear(&c->headers);
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        const struct flotilla_header header = {h->key, h->key_size, h->value, h->value_size};
        bytes_append(&c->headers, &header, sizeof(header));
    }
    struct amqp_text exchange = is_rescued ? amqp_text_of(c->death.exchange) : text_of(&d->exchange);
    if (exchange.size > 0)
        add_header(c, HEADER_EXCHANGE, exchange);
    add_header(c, HEADER_ROUTING_KEY,
               is_rescued ? amqp_text_of(c->death.routing_keys[0]) : text_of(&d->routing_key));
    for (unsigned i = 1; is_rescued && i < c->death.routing_key_count; i++)
        add_header(c, HEADER_CC, amqp_text_of(c->death.routing_keys[i]));
    if (message_header(record, HEADER_AMQP1) == NULL && build_amqp1_form(&c->amqp1_form, content))
        add_header(c, HEADER_AMQP1, text_of(&c->amqp1_form));
    add_header(c, HEADER_IMPORT, amqp_text_of(""));
    c->message = FLOTILLA_OUTGOING(.body = record->value, .body_size = record->value_size, .key = record->key,
                                   .key_size = record->key_size, .headers = (const void *)c->headers.data,
                                   .header_count = c->headers.size / sizeof(struct flotilla_header),
                                   .delay_ms = FLOTILLA_DELAY_ZERO);
}

static enum conversion_result reject(struct converter *c, const char *reason)
{
    c->reason = reason;
    return CONVERSION_REJECTED;
}

enum conversion_result converter_run(struct converter *c, const struct rabbit_delivery *d,
                                     enum delivery_origin origin, int64_t now_ms)
{
    struct amqp_content content;
    struct amqp_text *table = &content.properties[AMQP_HEADERS], older_deaths = {0};
    struct amqp_value offset;
    c->stream_offset = -1;
    if (!amqp_content_decode(text_of(&d->header), &content))
        return reject(c, "the properties are malformed, or nested too deeply");
    if (origin == FROM_STREAM && amqp_table_find(*table, "x-stream-offset", &offset))
        amqp_value_integer(offset, &c->stream_offset);
    if (origin == FROM_RESCUE) {
        if (!split_deaths(c, *table, &older_deaths))
            return reject(c, "the message in the rescue queue has no valid x-death");
        if (c->death.reason != DEATH_DELIVERY_LIMIT)
            return CONVERSION_DISCARDED;
        if (c->death.original_ttl_ms != MESSAGE_NO_TTL)
            set_ttl(c, &content, c->death.original_ttl_ms);
    }
    if (content.body_size > MESSAGE_BODY_MAX)
        return reject(c, "the body exceeds 16 MiB");
    c->is_from_amqp1 = amqp_text_is(content.properties[AMQP_MESSAGE_TYPE], "amqp-1.0");
    c->has_ttl = ttl_of(&content) != MESSAGE_NO_TTL;
    rewrite_table(c, table, d, origin, older_deaths);
    if (origin != FROM_STREAM) { /* A stream does not expire single messages. */
        if (ttl_of(&content) == 0)
            return reject(c, "an expiration of 0 would drop the message");
        deduct_age(c, &content, now_ms);
    }
    if (amqp_import_message(&c->import, &content, text_of(&d->body), &c->import_error) != 0)
        return reject(c, error_describe(&c->import_error));
    build_message(c, d, &content, origin == FROM_RESCUE);
    return CONVERTED;
}
