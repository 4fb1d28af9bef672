#include "proto/queue/history.h"

#include "proto/queue/death.h"
#include "proto/queue/edit.h"
#include <inttypes.h>
#include <stdio.h>

enum { TEXT_SIZE = 2048, NAMED_PARTS_MAX = 4, EVENTS_MAX = DEATHS_MAX + EDITS_MAX };

const char *history_part(const struct record_header *replaced, char out[HISTORY_PART_SIZE])
{
    size_t prefix = strlen(HEADER_WAS_HEADER);
    bool is_header = replaced->key_size >= prefix && memcmp(replaced->key, HEADER_WAS_HEADER, prefix) == 0;
    prefix = is_header ? prefix : strlen(HEADER_WAS_PREFIX);
    snprintf(out, HISTORY_PART_SIZE, "%s%.*s", is_header ? "header " : "", (int)(replaced->key_size - prefix),
             replaced->key + prefix);
    return out;
}

/* Only the latest death has a count of deliveries. */
static bool was_never_delivered(const struct record *record, const struct record_header *death)
{
    int64_t deliveries;
    return death == message_header(record, HEADER_DEATH) &&
           message_header_number(message_header(record, HEADER_DEAD_DELIVERIES), &deliveries) &&
           deliveries == 0;
}

static void describe_death(const struct death *death, bool is_undelivered, char text[TEXT_SIZE])
{
    static const char *const phrases[] = {[DEATH_REJECTED] = "A consumer rejected it in",
                                          [DEATH_EXPIRED] = "It expired in",
                                          [DEATH_MAXLEN] = "It did not fit into",
                                          [DEATH_DELIVERY_LIMIT] = "It used up its attempts in",
                                          [DEATH_UNDECODABLE] = "A filter could not decode it in"};
    char repetitions[64] = "";
    if (death->count > 1)
        snprintf(repetitions, sizeof(repetitions), ", for the first of %" PRId64 " times", death->count);
    snprintf(text, TEXT_SIZE, "%s %s%s.",
             death->reason == DEATH_REJECTED && is_undelivered ? "It was declined by"
                                                               : phrases[death->reason],
             death->queue, repetitions);
}

static void describe_edit(const struct edit_entry *entry, const struct history_event *event,
                          char text[TEXT_SIZE])
{
    char parts[NAMED_PARTS_MAX * (HISTORY_PART_SIZE + 16) + 64] = " it", part[HISTORY_PART_SIZE];
    size_t count = event->replaced_count, size = 0;
    for (size_t i = 0; i < count && i < NAMED_PARTS_MAX; i++) {
        const char *separator = i + 1 == count ? " and" : ",";
        size += (size_t)snprintf(parts + size, sizeof(parts) - size, "%s the %s", i > 0 ? separator : "",
                                 history_part(&event->replaced[i], part));
    }
    if (count > NAMED_PARTS_MAX)
        snprintf(parts + size, sizeof(parts) - size, " and %zu more", count - NAMED_PARTS_MAX);
    snprintf(text, TEXT_SIZE, "%s%s edited%s in %s, and redrove it to %s.",
             entry->user[0] != 0 ? "User " : "An anonymous user", entry->user, parts, entry->queue,
             entry->target);
}

/* Returns false unless the header at `index` begins an event. */
static bool read_event(const struct record *record, size_t index, struct history_event *event,
                       char text[TEXT_SIZE])
{
    const struct record_header *h = &record->headers[index];
    struct death death;
    struct edit_entry entry;
    if (message_header_has_name(h, HEADER_DEATH) && death_decode(h->value, h->value_size, &death)) {
        *event = (struct history_event){.time_ms = death.time_ms, .text = text};
        describe_death(&death, was_never_delivered(record, h), text);
        return true;
    }
    if (!edit_entry_decode(h, &entry))
        return false;
    *event = (struct history_event){.time_ms = entry.time_ms, .text = text, .replaced = h + 1};
    while (++index < record->header_count && edit_is_replaced_value(&record->headers[index]))
        event->replaced_count++;
    describe_edit(&entry, event, text);
    return true;
}

void history_each(const struct record *record, void (*each)(void *data, const struct history_event *event),
                  void *data)
{
    struct position {
        int64_t time_ms;
        size_t index;
    } order[EVENTS_MAX];
    size_t count = 0;
    struct history_event event;
    char text[TEXT_SIZE];
    for (size_t i = 0; i < record->header_count && count < EVENTS_MAX; i++) {
        if (!read_event(record, i, &event, text))
            continue;
        size_t at = count++;
        for (; at > 0 && order[at - 1].time_ms > event.time_ms; at--)
            order[at] = order[at - 1];
        order[at] = (struct position){event.time_ms, i};
    }
    for (size_t i = 0; i < count; i++)
        if (read_event(record, order[i].index, &event, text))
            each(data, &event);
}
