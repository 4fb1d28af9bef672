/* Groups dead letters; see dead_letters.h. A group's key is its filter, so the two cannot disagree. */
#include "node/api/operations/browse/dead_letters.h"
#include "node/api/gather.h"
#include "node/api/values.h"
#include "proto/queue/death.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Only this much of a header's escaped value is compared, so that three conditions fit into a filter. */
enum { PATTERN_BYTES = 280, UTF8_CONTINUATIONS_MAX = 3 };

const struct field dead_letter_group_fields[] = {
    STRING("queue", REQUIRED, "The queue in which the messages died."),
    STRING("reason", REQUIRED, "rejected, expired, maxlen, delivery_limit or undecodable."),
    STRING("error", REQUIRED, "The consumer's error; may be empty. Long ones are grouped by their start."),
    INTEGER("count", REQUIRED, "The number of dead letters."),
    INTEGER("oldest_ms", REQUIRED, "The time of the first death."),
    INTEGER("newest_ms", REQUIRED, "The time of the last death."),
    STRING("filter", OPTIONAL, "Selects exactly this group. It is absent if a header is binary."),
    NAMED("DeadLetterGroup"),
};

static void put_text(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

/* Returns the character that must precede `c` in a literal, or 0. */
static uint8_t escape_of(unsigned char c, bool is_pattern)
{
    return c == '\'' ? '\'' : is_pattern && (c == '%' || c == '_' || c == '!') ? '!' : 0;
}

/* Returns true if only a prefix of the value is compared, and sets the compared size. */
static bool find_prefix(const struct record_header *h, size_t *size)
{
    size_t at = 0, escaped = 0;
    while (at < h->value_size && escaped < PATTERN_BYTES)
        escaped += escape_of(h->value[at++], true) != 0 ? 2 : 1;
    for (int i = 0; i < UTF8_CONTINUATIONS_MAX && at < h->value_size && (h->value[at] & 0xc0) == 0x80; i++)
        at++;
    *size = at;
    return escaped >= PATTERN_BYTES;
}

static void put_condition(struct bytes *out, const struct record *record, const char *name)
{
    const struct record_header *h = message_header(record, name);
    size_t size;
    put_text(out, out->size > 0 ? " AND \"" : "\"");
    put_text(out, name);
    if (h == NULL || h->value == NULL) {
        put_text(out, "\" IS NULL");
        return;
    }
    bool is_pattern = find_prefix(h, &size);
    put_text(out, is_pattern ? "\" LIKE '" : "\" = '");
    for (size_t i = 0; i < size; i++) {
        if (escape_of(h->value[i], is_pattern) != 0)
            bytes_put_u8(out, escape_of(h->value[i], is_pattern));
        bytes_put_u8(out, h->value[i]);
    }
    put_text(out, is_pattern ? "%' ESCAPE '!'" : "'");
}

static json_t *header_text(const struct record *record, const char *name)
{
    const struct record_header *h = message_header(record, name);
    char text[MESSAGE_ERROR_MAX + 1] = "";
    if (h != NULL && h->value != NULL)
        snprintf(text, sizeof(text), "%.*s", (int)h->value_size, (const char *)h->value);
    return value_of_text(text);
}

static json_t *create_group(const struct record *r, const char *filter, size_t size)
{
    return json_pack("{so so so si sI sI so*}", "queue", header_text(r, HEADER_DEAD_QUEUE), "reason",
                     header_text(r, HEADER_DEAD_REASON), "error", header_text(r, HEADER_DEAD_ERROR), "count",
                     0, "oldest_ms", (json_int_t)r->timestamp_ms, "newest_ms", (json_int_t)r->timestamp_ms,
                     "filter", memchr(filter, 0, size) == NULL ? json_stringn(filter, size) : NULL);
}

void dead_letters_add(json_t *summary, const struct record *record)
{
    struct bytes filter;
    if (message_header(record, HEADER_DEAD_QUEUE) == NULL)
        return;
    bytes_init(&filter);
    put_condition(&filter, record, HEADER_DEAD_QUEUE);
    put_condition(&filter, record, HEADER_DEAD_REASON);
    put_condition(&filter, record, HEADER_DEAD_ERROR);
    const char *key = (const char *)filter.data;
    json_t *group = json_object_getn(summary, key, filter.size);
    if (group == NULL) {
        group = create_group(record, key, filter.size);
        json_object_setn_new_nocheck(summary, key, filter.size, group);
    }
    bytes_close(&filter);
    row_set_integer(group, "count", row_integer(group, "count") + 1);
    if (record->timestamp_ms < row_integer(group, "oldest_ms"))
        row_set_integer(group, "oldest_ms", record->timestamp_ms);
    if (record->timestamp_ms > row_integer(group, "newest_ms"))
        row_set_integer(group, "newest_ms", record->timestamp_ms);
}

static int compare_groups(const void *a, const void *b)
{
    int64_t x = row_integer(*(json_t *const *)a, "count"), y = row_integer(*(json_t *const *)b, "count");
    return (x < y) - (x > y);
}

json_t *dead_letters_list(json_t *summary)
{
    json_t **groups = memory_alloc((json_object_size(summary) + 1) * sizeof(*groups)), *list = json_array();
    size_t count = 0;
    for (void *at = json_object_iter(summary); at != NULL; at = json_object_iter_next(summary, at))
        groups[count++] = json_object_iter_value(at);
    qsort(groups, count, sizeof(*groups), compare_groups);
    for (size_t i = 0; i < count; i++)
        json_array_append(list, groups[i]);
    free(groups);
    return list;
}
