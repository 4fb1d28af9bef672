/* An entry is a list of name=value fields that are joined by '&' and percent-encoded (RFC 3986, section 2.1),
 * so the query string parser of any language can read it:
 *
 *      queue=orders&reason=rejected&count=2&time=1772359200000&exchange=shop&routing-key=order.paid
 *
 * Unknown fields are ignored, which lets a later version add some. */
#include "proto/queue/death.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

static const char *const REASON_NAMES[] = {
    [DEATH_REJECTED] = "rejected",
    [DEATH_EXPIRED] = "expired",
    [DEATH_MAXLEN] = "maxlen",
    [DEATH_DELIVERY_LIMIT] = "delivery_limit",
};

static bool equals(const char *text, size_t size, const char *expected)
{
    return size == strlen(expected) && memcmp(text, expected, size) == 0;
}

const char *death_reason_name(enum death_reason reason)
{
    return reason >= DEATH_REJECTED && reason <= DEATH_DELIVERY_LIMIT ? REASON_NAMES[reason] : NULL;
}

enum death_reason death_reason_parse(const char *name, size_t size)
{
    for (enum death_reason reason = DEATH_REJECTED; reason <= DEATH_DELIVERY_LIMIT; reason++)
        if (equals(name, size, REASON_NAMES[reason]))
            return reason;
    return 0;
}

/* ---- encoding ---- */

static bool needs_escape(unsigned char c)
{
    /* Query string parsers read '+' as a space, and some split at ';'. */
    return c <= ' ' || c > '~' || c == '%' || c == '&' || c == '=' || c == '+' || c == ';';
}

static void put_text(struct bytes *out, const char *prefix, const char *text)
{
    static const char HEX[] = "0123456789ABCDEF";
    bytes_append(out, prefix, strlen(prefix));
    for (const unsigned char *c = (const unsigned char *)text; *c != 0; c++) {
        if (needs_escape(*c))
            bytes_append(out, (char[]){'%', HEX[*c >> 4], HEX[*c & 15]}, 3);
        else
            bytes_put_u8(out, *c);
    }
}

static void put_number(struct bytes *out, const char *prefix, int64_t number)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRId64, number > 0 ? number : 0);
    put_text(out, prefix, text);
}

void death_encode(const struct death *death, struct bytes *out)
{
    const char *reason = death_reason_name(death->reason);
    put_text(out, "queue=", death->queue);
    put_text(out, "&reason=", reason != NULL ? reason : "");
    put_number(out, "&count=", death->count);
    put_number(out, "&time=", death->time_ms);
    if (death->exchange[0] != 0)
        put_text(out, "&exchange=", death->exchange);
    for (unsigned i = 0; i < death->routing_key_count; i++)
        put_text(out, "&routing-key=", death->routing_keys[i]);
    if (death->original_ttl_ms != MESSAGE_NO_TTL)
        put_number(out, "&original-ttl=", death->original_ttl_ms);
}

/* ---- decoding ---- */

static int hex_digit(char c)
{
    if (!isxdigit((unsigned char)c))
        return -1;
    return c <= '9' ? c - '0' : (c | 0x20) - 'a' + 10;
}

static bool parse_text(const char *at, const char *end, char text[QUEUE_NAME_MAX + 1])
{
    size_t size = 0;
    while (at < end) {
        char c = *at++;
        if (c == '%') {
            if (end - at < 2 || hex_digit(at[0]) < 0 || hex_digit(at[1]) < 0)
                return false;
            c = (char)(hex_digit(at[0]) << 4 | hex_digit(at[1]));
            at += 2;
        }
        if (c == 0 || size == QUEUE_NAME_MAX)
            return false;
        text[size++] = c;
    }
    text[size] = 0;
    return true;
}

static bool parse_number(const char *at, const char *end, int64_t *number)
{
    if (at == end)
        return false;
    for (*number = 0; at < end; at++) {
        if (*at < '0' || *at > '9' || *number > (INT64_MAX - (*at - '0')) / 10)
            return false;
        *number = *number * 10 + (*at - '0');
    }
    return true;
}

static bool parse_field(const char *name, const char *end, struct death *death)
{
    const char *sign = memchr(name, '=', (size_t)(end - name));
    if (sign == NULL)
        return false;
    size_t size = (size_t)(sign - name);
    const char *value = sign + 1;
    if (equals(name, size, "queue"))
        return parse_text(value, end, death->queue);
    if (equals(name, size, "reason"))
        return (death->reason = death_reason_parse(value, (size_t)(end - value))) != 0;
    if (equals(name, size, "count"))
        return parse_number(value, end, &death->count);
    if (equals(name, size, "time"))
        return parse_number(value, end, &death->time_ms);
    if (equals(name, size, "exchange"))
        return parse_text(value, end, death->exchange);
    if (equals(name, size, "routing-key"))
        return death->routing_key_count < DEATH_ROUTING_KEYS_MAX &&
               parse_text(value, end, death->routing_keys[death->routing_key_count++]);
    if (equals(name, size, "original-ttl"))
        return parse_number(value, end, &death->original_ttl_ms);
    return true;
}

bool death_decode(const void *value, size_t size, struct death *death)
{
    *death = (struct death){.count = -1, .original_ttl_ms = MESSAGE_NO_TTL};
    if (size == 0)
        return false;
    const char *at = value, *end = at + size;
    for (const char *separator; (separator = memchr(at, '&', (size_t)(end - at))) != NULL; at = separator + 1)
        if (!parse_field(at, separator, death))
            return false;
    return parse_field(at, end, death) && death->queue[0] != 0 && death->reason != 0 && death->count >= 0;
}
