/* The fields of an item of x-death; see x_death.h. */
#include "proto/amqp/x_death.h"
#include <inttypes.h>
#include <stdio.h>

enum { MS_PER_SECOND = 1000 };

static bool parse_name(struct amqp_value value, char name[QUEUE_NAME_MAX + 1])
{
    return value.type == AMQP_STRING && amqp_text_to_string(value.bytes, name);
}

/* Accepts a number of any type, because some clients change the type when they publish the header again. */
static bool parse_number(struct amqp_value value, int64_t *number)
{
    char buffer[AMQP_NUMBER_TEXT_SIZE];
    struct amqp_text text = amqp_value_to_text(value, buffer);
    const struct record_header header = {.value = (const unsigned char *)text.data, .value_size = text.size};
    return message_header_number(&header, number);
}

static bool parse_routing_keys(struct amqp_value array, struct death *death)
{
    if (array.type != AMQP_ARRAY)
        return false;
    struct reader r = amqp_iterate(array.bytes);
    struct amqp_value key;
    while (death->routing_key_count < DEATH_ROUTING_KEYS_MAX && amqp_array_next(&r, &key))
        if (!parse_name(key, death->routing_keys[death->routing_key_count++]))
            return false;
    return true;
}

static bool parse_field(struct amqp_text name, struct amqp_value value, struct death *death)
{
    int64_t seconds;
    if (amqp_text_is(name, "queue"))
        return parse_name(value, death->queue);
    if (amqp_text_is(name, "exchange"))
        return parse_name(value, death->exchange);
    if (amqp_text_is(name, "count"))
        return parse_number(value, &death->count);
    if (amqp_text_is(name, "routing-keys"))
        return parse_routing_keys(value, death);
    if (amqp_text_is(name, "original-expiration"))
        return parse_number(value, &death->original_ttl_ms);
    if (amqp_text_is(name, "reason"))
        death->reason = death_reason_parse(value.bytes.data, value.bytes.size);
    else if (amqp_text_is(name, "time") && parse_number(value, &seconds) &&
             seconds <= INT64_MAX / MS_PER_SECOND)
        death->time_ms = seconds * MS_PER_SECOND;
    return true;
}

bool amqp_death_parse(struct amqp_value item, struct death *death)
{
    if (item.type != AMQP_TABLE)
        return false;
    struct reader r = amqp_iterate(item.bytes);
    struct amqp_text name;
    struct amqp_value value;
    *death = (struct death){.original_ttl_ms = MESSAGE_NO_TTL};
    while (amqp_table_next(&r, &name, &value))
        if (!parse_field(name, value, death))
            return false;
    return death->queue[0] != '\0' && death->reason != 0 && death->count > 0;
}

void amqp_put_death(struct bytes *out, const struct death *death)
{
    size_t table = amqp_nested_begin(out, NULL, AMQP_TABLE);
    amqp_put_number_field(out, "count", AMQP_INT64, death->count);
    amqp_put_string_field(out, "reason", death_reason_name(death->reason));
    amqp_put_string_field(out, "queue", death->queue);
    amqp_put_number_field(out, "time", AMQP_TIMESTAMP, death->time_ms / MS_PER_SECOND);
    amqp_put_string_field(out, "exchange", death->exchange);
    size_t keys = amqp_nested_begin(out, "routing-keys", AMQP_ARRAY);
    for (unsigned i = 0; i < death->routing_key_count; i++)
        amqp_put_value(out, (struct amqp_value){AMQP_STRING, amqp_text_of(death->routing_keys[i])});
    amqp_nested_end(out, keys);
    if (death->original_ttl_ms != MESSAGE_NO_TTL) {
        char text[AMQP_NUMBER_TEXT_SIZE];
        snprintf(text, sizeof(text), "%" PRId64, death->original_ttl_ms);
        amqp_put_string_field(out, "original-expiration", text);
    }
    amqp_nested_end(out, table);
}
