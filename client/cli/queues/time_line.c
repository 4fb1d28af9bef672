/* Prints the messages of a trace; see time_line.h. */
#include "client/cli/queues/time_line.h"

#include "client/cli/queues/display.h"
#include "client/cli/util/operation.h"
#include "proto/security/base64.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { COLUMNS = 5, TEXT_SIZE = 640, ERROR_SIZE = 400, VALUE_MAX = 4096 };

static const char *readable(const char *word)
{
    static const char *const words[][2] = {{"dead_lettered", "dead-lettered"},
                                           {"duplicate_dropped", "a duplicate was dropped"},
                                           {"in_flight", "in-flight"},
                                           {"lease_expired", "the lease expired"},
                                           {"disconnected", "the consumer disconnected"},
                                           {"aborted", "the transaction was aborted"},
                                           {"filtered", "filtered out"},
                                           {"reported", ""}};
    for (size_t i = 0; i < CLI_COUNT(words); i++)
        if (strcmp(word, words[i][0]) == 0)
            return words[i][1];
    return word;
}

static const char *scoped_name(char out[TEXT_SIZE], const json_t *object)
{
    const char *vhost = cli_member_text(object, "vhost"), *name = cli_member_text(object, "name");
    if (vhost[0] == '\0' || strcmp(vhost, "/") == 0)
        return name;
    snprintf(out, TEXT_SIZE, "%s (vhost %s)", name, vhost);
    return out;
}

/* Starts a row that has only its last cell. Returns `table`. */
static struct cli_table *detail_row(struct cli_table *table)
{
    for (unsigned i = 1; i < COLUMNS; i++)
        cli_table_cell(table, "%s", "");
    return table;
}

static const char *deliveries_text(char out[TEXT_SIZE], int64_t count)
{
    snprintf(out, TEXT_SIZE, ", %" PRId64 " deliver%s", count, count == 1 ? "y" : "ies");
    return count > 0 ? out : "";
}

/* The events of a message are often less than a second apart. */
static const char *time_text(char out[DISPLAY_TEXT_SIZE], int64_t ms)
{
    if (ms < 1000 || ms >= 60000)
        return display_age(out, ms);
    snprintf(out, DISPLAY_TEXT_SIZE, "%d.%ds", (int)(ms / 1000), (int)(ms / 100 % 10));
    return out;
}

/* An error may continue with a stack trace, which --json shows. */
static const char *first_line(char out[ERROR_SIZE], const char *text)
{
    snprintf(out, ERROR_SIZE, "%.*s", (int)strcspn(text, "\r\n"), text);
    return out;
}

/* Appends a member of the event with its prefix, if it is present. */
static void append_member(char text[TEXT_SIZE], const char *prefix, const char *value)
{
    if (value[0] != '\0')
        snprintf(text + strlen(text), TEXT_SIZE - strlen(text), "%s%s", prefix, value);
}

/* Adds a cell with the start of the value of a message or an edit. */
static void add_preview(struct cli_table *table, const char *prefix, const json_t *m)
{
    const json_t *text = cli_member(m, "value"), *binary = cli_member(m, "value_base64");
    char bytes[VALUE_MAX];
    ssize_t size =
        base64_decode(cli_member_text(binary, ""), json_string_length(binary), bytes, sizeof(bytes));
    char *preview = size > 0 ? display_preview(bytes, (size_t)size)
                             : display_preview(json_string_value(text), json_string_length(text));
    cli_table_cell(table, "%s%s", prefix, preview);
    free(preview);
}

static void add_event(struct cli_table *table, const json_t *e, int64_t first_ms)
{
    char text[TEXT_SIZE] = "", error[ERROR_SIZE], age[DISPLAY_TEXT_SIZE];
    const char *type = cli_member_text(e, "type"), *reason = cli_member_text(e, "reason");
    const char *user = cli_member_text(e, "user"), *consumer = cli_member_text(e, "consumer");
    const int64_t time_ms = cli_member_integer(e, "time_ms");
    const bool is_delivery = strcmp(type, "delivered") == 0;
    if (is_delivery)
        snprintf(text, sizeof text, "delivery %" PRId64, cli_member_integer(e, "delivery"));
    else
        append_member(text, "",
                      strcmp(type, "unknown") == 0 ? "unknown: events are missing" : readable(type));
    append_member(text, ": ", readable(reason));
    for (size_t i = 0; i < json_array_size(cli_member(e, "changed")); i++)
        append_member(text, i == 0 ? ": " : ", ",
                      cli_member_text(json_array_get(cli_member(e, "changed"), i), ""));
    append_member(text, " to ", consumer);
    append_member(text,
                  !is_delivery          ? " by "
                  : consumer[0] != '\0' ? " of "
                                        : " to ",
                  strcmp(user, "ANONYMOUS") != 0 ? user : "");
    append_member(text, " at ", cli_member_text(e, "address"));
    append_member(text, ": ", first_line(error, cli_member_text(e, "error")));
    if (cli_member(e, "until_ms") != NULL)
        append_member(text, " for ", time_text(age, cli_member_integer(e, "until_ms") - time_ms));

    /* The first time may be that of a producer's clock, which can be ahead. */
    const uint64_t elapsed_ms = time_ms > first_ms ? (uint64_t)time_ms - (uint64_t)first_ms : 0;
    cli_table_cell(table, "%s%s", time_ms != 0 ? "+" : "",
                   time_ms != 0 ? time_text(age, (int64_t)elapsed_ms) : "");
    for (unsigned i = 2; i < COLUMNS; i++)
        cli_table_cell(table, "%s", "");
    cli_table_cell(table, "    %s", text);
    if (cli_member(e, "value") != NULL || cli_member(e, "value_base64") != NULL)
        add_preview(detail_row(table), "      new body: ", e);
}

static void add_queue(struct cli_table *table, const json_t *queue, int64_t first_ms)
{
    char name[TEXT_SIZE], deliveries[TEXT_SIZE], failures[TEXT_SIZE] = "", due[DISPLAY_TEXT_SIZE] = "";
    int64_t due_ms = cli_member_integer(queue, "due_ms");
    if (cli_member_integer(queue, "failures") > 0)
        snprintf(failures, sizeof(failures), ", %" PRId64 " failed", cli_member_integer(queue, "failures"));
    if (due_ms > 0)
        display_time(due, due_ms);
    cli_table_cell(detail_row(table), "  queue %s: %s%s%s%s%s", scoped_name(name, queue),
                   readable(cli_member_text(queue, "state")), due_ms > 0 ? " until " : "", due,
                   deliveries_text(deliveries, cli_member_integer(queue, "deliveries")), failures);
    for (size_t i = 0; i < json_array_size(cli_member(queue, "events")); i++)
        add_event(table, json_array_get(cli_member(queue, "events"), i), first_ms);
}

/* Only the latest death of a dead letter is an outcome. The other deaths are those of earlier copies. */
static void add_history(struct cli_table *table, const json_t *m)
{
    char deliveries[TEXT_SIZE], times[TEXT_SIZE], error[ERROR_SIZE];
    bool is_dead = strcmp(cli_member_text(m, "event"), "dead_lettered") == 0;
    const json_t *death;
    size_t i;
    json_array_foreach(cli_member(m, "deaths"), i, death)
    {
        int64_t count = cli_member_integer(death, "count");
        snprintf(times, sizeof(times), " %" PRId64 " times", count);
        cli_table_cell(
            detail_row(table), "  %s %s%s: %s%s", is_dead && i == 0 ? "died in" : "earlier a dead letter of",
            cli_member_text(death, "queue"), count > 1 ? times : "", cli_member_text(death, "reason"),
            deliveries_text(deliveries, i == 0 ? cli_member_integer(m, "dead_deliveries") : 0));
    }
    if (cli_member(m, "dead_error") != NULL)
        cli_table_cell(detail_row(table), "  error: %s", first_line(error, cli_member_text(m, "dead_error")));
}

static void add_message(struct cli_table *table, const json_t *m, int64_t first_ms)
{
    char name[TEXT_SIZE], age[DISPLAY_TEXT_SIZE], id[DISPLAY_TEXT_SIZE];
    const json_t *item;
    size_t i;
    /* Producers choose the timestamps, so a signed difference could overflow. */
    uint64_t elapsed_ms = (uint64_t)cli_member_integer(m, "timestamp_ms") - (uint64_t)first_ms;
    cli_table_cell(table, "+%s", time_text(age, (int64_t)elapsed_ms));
    cli_table_cell(table, "%s", readable(cli_member_text(m, "event")));
    cli_table_cell(table, "%s %s", cli_member_text(m, "kind"), scoped_name(name, m));
    cli_table_cell(table, "%s", display_item_id(id, m));
    if (cli_member_is_true(m, "stored"))
        add_preview(table, "", m);
    else
        cli_table_cell(table, "%s", "(only its history was found)");
    if (cli_member(m, "transaction") != NULL)
        cli_table_cell(detail_row(table), "  transaction: %s", cli_member_text(m, "transaction"));
    add_history(table, m);
    json_array_foreach(cli_member(m, "groups"), i, item)
        cli_table_cell(detail_row(table), "  group %s: %s", cli_member_text(item, "name"),
                       cli_member_is_true(item, "passed") ? "passed" : "not passed yet");
    json_array_foreach(cli_member(m, "queues"), i, item) add_queue(table, item, first_ms);
}

void time_line_print(const json_t *messages)
{
    static const char *const headings[COLUMNS] = {"TIME", "EVENT", "TO", "ID", "MESSAGE"};
    static const bool right[COLUMNS] = {true};
    int64_t first_ms = cli_member_integer(json_array_get(messages, 0), "timestamp_ms");
    struct cli_table *table = cli_table_create(headings, right, COLUMNS);
    for (size_t i = 0; i < json_array_size(messages); i++)
        add_message(table, json_array_get(messages, i), first_ms);
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}
