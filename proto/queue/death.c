/* An entry has the syntax of fields.h:
 *
 *      queue=orders&reason=rejected&count=2&time=1772359200000&exchange=shop&routing-key=order.paid
 *
 * Unknown fields are ignored, which lets a later version add some. */
#include "proto/queue/death.h"

#include "proto/queue/fields.h"

static const char *const REASON_NAMES[] = {
    [DEATH_REJECTED] = "rejected",       [DEATH_EXPIRED] = "expired",
    [DEATH_MAXLEN] = "maxlen",           [DEATH_DELIVERY_LIMIT] = "delivery_limit",
    [DEATH_UNDECODABLE] = "undecodable",
};

static bool equals(const char *text, size_t size, const char *expected)
{
    return size == strlen(expected) && memcmp(text, expected, size) == 0;
}

const char *death_reason_name(enum death_reason reason)
{
    return reason >= DEATH_REJECTED && reason <= DEATH_REASON_MAX ? REASON_NAMES[reason] : NULL;
}

enum death_reason death_reason_parse(const char *name, size_t size)
{
    for (enum death_reason reason = DEATH_REJECTED; reason <= DEATH_REASON_MAX; reason++)
        if (equals(name, size, REASON_NAMES[reason]))
            return reason;
    return 0;
}

/* ---- encoding ---- */

void death_encode(const struct death *death, struct bytes *out)
{
    const char *reason = death_reason_name(death->reason);
    field_put_text(out, "queue=", death->queue);
    field_put_text(out, "&reason=", reason != NULL ? reason : "");
    field_put_number(out, "&count=", death->count);
    field_put_number(out, "&time=", death->time_ms);
    if (death->exchange[0] != 0)
        field_put_text(out, "&exchange=", death->exchange);
    for (unsigned i = 0; i < death->routing_key_count; i++)
        field_put_text(out, "&routing-key=", death->routing_keys[i]);
    if (death->original_ttl_ms != MESSAGE_NO_TTL)
        field_put_number(out, "&original-ttl=", death->original_ttl_ms);
}

/* ---- decoding ---- */

static bool parse_field(void *data, const char *name, size_t size, const char *value, const char *end)
{
    struct death *death = data;
    if (equals(name, size, "queue"))
        return field_parse_text(value, end, death->queue);
    if (equals(name, size, "reason"))
        return (death->reason = death_reason_parse(value, (size_t)(end - value))) != 0;
    if (equals(name, size, "count"))
        return field_parse_number(value, end, &death->count);
    if (equals(name, size, "time"))
        return field_parse_number(value, end, &death->time_ms);
    if (equals(name, size, "exchange"))
        return field_parse_text(value, end, death->exchange);
    if (equals(name, size, "routing-key"))
        return death->routing_key_count < DEATH_ROUTING_KEYS_MAX &&
               field_parse_text(value, end, death->routing_keys[death->routing_key_count++]);
    if (equals(name, size, "original-ttl"))
        return field_parse_number(value, end, &death->original_ttl_ms);
    return true;
}

bool death_decode(const void *value, size_t size, struct death *death)
{
    *death = (struct death){.count = -1, .original_ttl_ms = MESSAGE_NO_TTL};
    return fields_parse(value, size, parse_field, death) && death->queue[0] != 0 && death->reason != 0 &&
           death->count >= 0;
}

const struct record_header *death_reported_queue(const struct record *record)
{
    return message_header(record, HEADER_DEAD_REPORT) != NULL ? message_header(record, HEADER_DEAD_QUEUE)
                                                              : NULL;
}
