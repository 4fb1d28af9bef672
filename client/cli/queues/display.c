#include "client/cli/queues/display.h"

#include "client/cli/util/operation.h"
#include "client/cli/util/record_json.h"
#include "proto/queue/death.h"
#include "proto/queue/edit.h"
#include "proto/queue/history.h"
#include "proto/queue/position.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <time.h>

enum { PREVIEW_BYTES = 40, LABEL_WIDTH = 14 };

const char *display_age(char out[DISPLAY_TEXT_SIZE], int64_t age_ms)
{
    int64_t s = age_ms / 1000;
    if (s < 1)
        snprintf(out, DISPLAY_TEXT_SIZE, "%dms", age_ms > 0 ? (int)age_ms : 0);
    else if (s < 60)
        snprintf(out, DISPLAY_TEXT_SIZE, "%ds", (int)s);
    else if (s < 3600)
        snprintf(out, DISPLAY_TEXT_SIZE, "%dm%02ds", (int)(s / 60), (int)(s % 60));
    else if (s < 86400)
        snprintf(out, DISPLAY_TEXT_SIZE, "%dh%02dm", (int)(s / 3600), (int)(s / 60 % 60));
    else
        snprintf(out, DISPLAY_TEXT_SIZE, "%" PRId64 "d%02dh", s / 86400, (int)(s / 3600 % 24));
    return out;
}

const char *display_time(char out[DISPLAY_TEXT_SIZE], int64_t time_ms)
{
    struct tm parts;
    time_t seconds = time_ms / 1000;
    if (gmtime_r(&seconds, &parts) == NULL || strftime(out, DISPLAY_TEXT_SIZE, "%FT%TZ", &parts) == 0)
        snprintf(out, DISPLAY_TEXT_SIZE, "%" PRId64, time_ms);
    return out;
}

const char *display_exact_time(char out[DISPLAY_TEXT_SIZE], int64_t time_ms)
{
    char *zone = strchr(display_time(out, time_ms), 'Z');
    if (zone != NULL)
        snprintf(zone, DISPLAY_TEXT_SIZE - (size_t)(zone - out), ".%03uZ", (unsigned)(time_ms % 1000));
    return out;
}

const char *display_id(char out[DISPLAY_TEXT_SIZE], const struct flotilla_message *message)
{
    return message_position_format(out, message->partition, message->offset);
}

const char *display_item_id(char out[DISPLAY_TEXT_SIZE], const json_t *message)
{
    return message_position_format(out, (uint32_t)cli_member_integer(message, "partition"),
                                   cli_member_integer(message, "offset"));
}

const char *display_state(const struct flotilla_message *message)
{
    switch (message->state) {
    case FLOTILLA_MESSAGE_READY:
        return "ready";
    case FLOTILLA_MESSAGE_LEASED:
        return "in-flight";
    case FLOTILLA_MESSAGE_DELAYED:
        return "delayed";
    case FLOTILLA_MESSAGE_MOVING:
        return "moving";
    }
    return message->state == DISPLAY_SETTLED ? "settled" : "unknown";
}

/* Returns a copy of the bytes as a string, in which a zero byte appears like other control characters. */
static char *text_of(const void *data, size_t size)
{
    char *text = malloc(4 * size + 1), *out = text;
    if (text == NULL)
        abort();
    for (size_t i = 0; i < size; i++) {
        char c = ((const char *)data)[i];
        out = c != 0 ? mempcpy(out, &c, 1) : stpcpy(out, "\\x00");
    }
    *out = 0;
    return text;
}

char *display_preview(const void *data, size_t size)
{
    const unsigned char *bytes = data;
    size_t shown = 0;
    while (shown < size && shown < PREVIEW_BYTES && bytes[shown] != '\n')
        shown++;
    while (shown > 0 && shown < size && (bytes[shown] & 0xc0) == 0x80) /* Do not split a UTF-8 character. */
        shown--;
    char *text = text_of(data, shown);
    return shown < size ? strcat(memory_realloc(text, strlen(text) + sizeof "..."), "...") : text;
}

void display_preview_cell(struct cli_table *table, const void *data, size_t size)
{
    char *text = display_preview(data, size);
    cli_table_cell(table, "%s", text);
    free(text);
}

void display_header_cell(struct cli_table *table, const struct flotilla_message *message, const char *name)
{
    const struct flotilla_header *header = flotilla_message_header(message, name);
    display_preview_cell(table, header != NULL ? header->value : NULL,
                         header != NULL ? header->value_size : 0);
}

void display_field(const char *label, const char *format, ...)
{
    char *value;
    va_list arguments;
    va_start(arguments, format);
    if (vasprintf(&value, format, arguments) < 0)
        abort();
    va_end(arguments);
    cli_line(stdout, "%-*s%s", LABEL_WIDTH, label, value);
    free(value);
}

void display_map(const char *label, const json_t *map)
{
    const char *name;
    json_t *value;
    json_object_foreach ((json_t *)map, name, value)
        display_field(label, "%s=%s", name, json_string_value(value));
}

void display_management(const json_t *object)
{
    if (cli_member(object, "managed_by") != NULL)
        display_field("Managed by", "%s", cli_member_text(object, "managed_by"));
    if (cli_member(object, "rules") != NULL)
        display_field("Rules", "%s", cli_member_text(object, "rules"));
    display_map("Attribute", cli_member(object, "attributes"));
}

/* ---- messages ---- */

static bool starts_with(const struct flotilla_header *header, const char *prefix)
{
    return header->key_size >= strlen(prefix) && memcmp(header->key, prefix, strlen(prefix)) == 0;
}

static bool is_named(const struct flotilla_header *header, const char *name)
{
    return header->key_size == strlen(name) && starts_with(header, name);
}

static bool read_death(const struct flotilla_header *header, struct death *death)
{
    return is_named(header, HEADER_DEATH) && death_decode(header->value, header->value_size, death);
}

/* Prints the bytes line by line, with the label before the first. */
static void print_lines(const char *label, const void *data, size_t size)
{
    char *text = text_of(data, size), *rest = text;
    do {
        display_field(label, "%s", strsep(&rest, "\n"));
        label = "";
    } while (rest != NULL && rest[0] != 0);
    free(text);
}

void display_body(const struct flotilla_message *message, bool adds_newline)
{
    if (!cli_is_terminal(stdout)) {
        fwrite(message->body, 1, message->body_size, stdout);
        fputs(adds_newline ? "\n" : "", stdout);
        return;
    }
    char *text = text_of(message->body, message->body_size), *rest = text;
    do {
        cli_line(stdout, "%s", strsep(&rest, "\n"));
    } while (rest != NULL && rest[0] != 0);
    free(text);
}

static void print_header_field(const struct flotilla_message *message, const char *label, const char *name)
{
    const struct flotilla_header *header = flotilla_message_header(message, name);
    if (header != NULL)
        print_lines(label, header->value, header->value_size);
}

static void print_event(void *data, const struct history_event *event)
{
    const char **label = data;
    char time[DISPLAY_TEXT_SIZE], part[HISTORY_PART_SIZE];
    display_field(*label, "%s  %s", display_time(time, event->time_ms), event->text);
    *label = "";
    for (size_t i = 0; i < event->replaced_count; i++) {
        const struct record_header *h = &event->replaced[i];
        char *text = text_of(h->value, h->value_size), *rest = text;
        display_field("", h->value != NULL ? "  The %s was: %s" : "  There was no %s.%s",
                      history_part(h, part), strsep(&rest, "\n"));
        while (rest != NULL && rest[0] != 0)
            display_field("", "    %s", strsep(&rest, "\n"));
        free(text);
    }
}

static struct record_header record_header_of(const struct flotilla_header *h)
{
    return (struct record_header){h->key, h->key_size, h->value, h->value_size};
}

static void print_history(const struct flotilla_message *message)
{
    const char *label = "History";
    struct record_header *headers = memory_alloc((message->header_count + 1) * sizeof(*headers));
    for (size_t i = 0; i < message->header_count; i++)
        headers[i] = record_header_of(&message->headers[i]);
    history_each(&(struct record){.headers = headers, .header_count = message->header_count}, print_event,
                 &label);
    free(headers);
}

/* Prints the headers that the other fields do not show. */
static void print_headers(const struct flotilla_message *message)
{
    const char *label = "Headers";
    for (size_t i = 0; i < message->header_count; i++) {
        const struct flotilla_header *header = &message->headers[i];
        if (starts_with(header, HEADER_DEAD_PREFIX) || is_named(header, HEADER_DEATH) ||
            is_named(header, HEADER_FIRST_DEATH) || is_named(header, HEADER_FIRST_POSITION) ||
            is_named(header, HEADER_EDIT) || starts_with(header, HEADER_WAS_PREFIX))
            continue;
        char *name = text_of(header->key, header->key_size),
             *value = text_of(header->value, header->value_size);
        display_field(label, "%s=%s", name, value);
        label = "";
        free(name);
        free(value);
    }
}

void display_message(const struct flotilla_message *message)
{
    char text[DISPLAY_TEXT_SIZE], age[DISPLAY_TEXT_SIZE];
    display_field("Message", "%s in %s", display_id(text, message), message->queue);
    if (message->state == FLOTILLA_MESSAGE_DELAYED)
        display_field("State", "delayed until %s", display_time(text, message->due_ms));
    else
        display_field("State", "%s", display_state(message));
    display_field("Time", "%s (%s ago)", display_time(text, message->timestamp_ms),
                  display_age(age, cli_wall_ms() - message->timestamp_ms));
    if (message->deliveries > 0)
        display_field("Deliveries", "%" PRIu32 " (%" PRIu32 " failed)", message->deliveries,
                      message->failures);
    print_header_field(message, "From", HEADER_DEAD_QUEUE);
    print_header_field(message, "Reason", HEADER_DEAD_REASON);
    print_header_field(message, "Attempts", HEADER_DEAD_DELIVERIES);
    print_header_field(message, "Error", HEADER_DEAD_ERROR);
    print_history(message);
    if (message->key != NULL)
        print_lines("Key", message->key, message->key_size);
    print_headers(message);
    print_lines("Body", message->body, message->body_size);
}

static json_t *history_json(const struct flotilla_message *message)
{
    json_t *history = json_array();
    for (size_t i = 0; i < message->header_count; i++) {
        struct death death;
        if (!read_death(&message->headers[i], &death))
            continue;
        json_t *keys = json_array();
        for (unsigned k = 0; k < death.routing_key_count; k++)
            json_array_append_new(keys, cli_json_text(death.routing_keys[k]));
        json_array_append_new(history,
                              json_pack("{s:o, s:s, s:I, s:I, s:o, s:o}", "queue", cli_json_text(death.queue),
                                        "reason", death_reason_name(death.reason), "count",
                                        (json_int_t)death.count, "time", (json_int_t)death.time_ms,
                                        "exchange", cli_json_text(death.exchange), "routing_keys", keys));
    }
    return history;
}

static void set_header_member(json_t *object, const char *member, const struct flotilla_message *message,
                              const char *name)
{
    const struct flotilla_header *header = flotilla_message_header(message, name);
    if (header != NULL)
        record_json_set_bytes(object, member, header->value, header->value_size);
}

json_t *display_message_json(const struct flotilla_message *message)
{
    char id[DISPLAY_TEXT_SIZE];
    json_t *root = json_object();
    if (message->state != 0) /* A reply is in no queue. */
        json_object_update_new(
            root, json_pack("{s:o, s:s, s:s, s:I, s:I}", "queue", cli_json_text(message->queue), "id",
                            display_id(id, message), "state",
                            message->state == FLOTILLA_MESSAGE_LEASED ? "in_flight" : display_state(message),
                            "deliveries", (json_int_t)message->deliveries, "failures",
                            (json_int_t)message->failures));
    json_object_set_new(root, "timestamp", json_integer(message->timestamp_ms));
    if (message->state == FLOTILLA_MESSAGE_DELAYED)
        json_object_set_new(root, "due", json_integer(message->due_ms));
    record_json_set_bytes(root, "key", message->key, message->key_size);
    record_json_set_bytes(root, "body", message->body, message->body_size);
    json_object_set_new(root, "headers", record_json_headers(message->headers, message->header_count));
    set_header_member(root, "dead_queue", message, HEADER_DEAD_QUEUE);
    set_header_member(root, "reason", message, HEADER_DEAD_REASON);
    set_header_member(root, "error", message, HEADER_DEAD_ERROR);
    if (flotilla_message_header(message, HEADER_DEATH) != NULL)
        json_object_set_new(root, "history", history_json(message));
    return root;
}

/* ---- bindings ---- */

static void arguments_cell(struct cli_table *table, const json_t *binding)
{
    char *text = NULL;
    size_t size = 0;
    FILE *out = memory_checked(open_memstream(&text, &size));
    const char *name;
    json_t *value;
    json_object_foreach (cli_member(binding, "arguments"), name, value)
        fprintf(out, json_is_null(value) ? " %s" : " %s=%s", name, json_string_value(value));
    if (cli_member_is_true(binding, "inexact"))
        fputs(" (inexact)", out);
    fclose(out);
    cli_table_cell(table, "%s", text + (size > 0));
    free(text);
}

static void destination_cell(struct cli_table *table, const json_t *binding)
{
    cli_table_cell(table, "%s %s", cli_member_is_true(binding, "to_exchange") ? "exchange" : "queue",
                   cli_member_text(binding, "destination"));
}

void display_bindings(const json_t *description)
{
    static const struct cli_column columns[] = {{"EXCHANGE", .path = "source"},
                                                {"ROUTING KEY", .path = "routing_key"},
                                                {"MATCH", .cell = arguments_cell},
                                                {"DESTINATION", .cell = destination_cell},
                                                {0}};
    const json_t *bindings = cli_member(description, "bindings");
    int omitted = (int)cli_member_integer(description, "binding_count") - (int)json_array_size(bindings);
    if (json_array_size(bindings) == 0)
        return;
    putchar('\n');
    cli_print_table(bindings, columns);
    if (omitted > 0)
        cli_line(stdout, "and %d more; see `flotilla api listBindings`", omitted);
}
