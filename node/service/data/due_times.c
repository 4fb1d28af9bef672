#include "node/service/data/due_times.h"

#include "proto/queue/expiry.h"
#include "proto/queue/message.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

/* Returns the first header of this name and stores its time, or returns NULL if it has none. */
static struct record_header *find_time(struct record_header *headers, size_t count, const char *name,
                                       int64_t *time_ms)
{
    size_t i = 0;
    while (i < count && !message_header_has_name(&headers[i], name))
        i++;
    return i < count && message_header_number(&headers[i], time_ms) && *time_ms != 0 ? &headers[i] : NULL;
}

/* A record must not outgrow the limits that it has passed. Only a time before 2001 or in 2286 can gain a
 * digit, and its conversion would not matter. */
static void set_time(struct record_header *header, int64_t time_ms, char *text, size_t text_size)
{
    const size_t size = (size_t)snprintf(text, text_size, "%" PRId64, max_i64(time_ms, 1));
    if (size > header->value_size)
        return;

    header->value = (const unsigned char *)text;
    header->value_size = size;
}

void due_times_convert(struct due_times *texts, struct deadline_converter converter,
                       struct record_header *headers, size_t count, int64_t timestamp_ms, int64_t delay_ms)
{
    int64_t due_ms = 0, expires_ms;
    struct record_header *due = find_time(headers, count, HEADER_DUE, &due_ms);
    if (due == NULL && (delay_ms <= 0 || __builtin_add_overflow(timestamp_ms, delay_ms, &due_ms)))
        return;

    const int64_t deadline_ms = deadline_convert(converter, due_ms);
    if (deadline_ms == due_ms)
        return;
    if (due != NULL)
        set_time(due, deadline_ms, texts->due, sizeof texts->due);

    struct record_header *expires = find_time(headers, count, HEADER_EXPIRES, &expires_ms);
    const int64_t shift_ms = max_i64(timestamp_ms, deadline_ms) - max_i64(timestamp_ms, due_ms);
    if (expires != NULL && !__builtin_add_overflow(expires_ms, shift_ms, &expires_ms))
        set_time(expires, expires_ms, texts->expires, sizeof texts->expires);
}
