/* The command `flotilla trace`, which shows the messages with one id as a time line. */
#include "client/cli/commands/commands.h"
#include "client/cli/queues/display.h"
#include "client/cli/util/record_json.h"

#include <inttypes.h>
#include <string.h>

enum { COLUMNS = 5, TEXT_SIZE = 640 };

static const char *kind_of(const struct flotilla_trace_message *m)
{
    return m->vhost[0] != '\0' ? "queue" : "topic";
}

/* ---- JSON, with the members of the HTTP API ---- */

static json_t *text_unless_empty(const char *text)
{
    return text[0] != '\0' ? cli_json_text(text) : NULL;
}

static json_t *integer_from(int64_t value, int64_t least)
{
    return value >= least ? json_integer(value) : NULL;
}

static json_t *queue_json(const struct flotilla_trace_queue *q)
{
    return json_pack("{so so so so* so* so*}", "name", cli_json_text(q->name), "vhost",
                     cli_json_text(q->vhost), "state", cli_json_text(q->state), "deliveries",
                     integer_from(q->deliveries, 0), "failures", integer_from(q->failures, 0), "due_ms",
                     integer_from(q->due_ms, 1));
}

static json_t *death_json(const struct flotilla_trace_death *d)
{
    return json_pack("{so so sI sI}", "queue", cli_json_text(d->queue), "reason", cli_json_text(d->reason),
                     "count", (json_int_t)d->count, "time_ms", (json_int_t)d->time_ms);
}

static json_t *message_json(const struct flotilla_trace_message *m)
{
    const struct flotilla_record *r = m->record;
    json_t *deaths = json_array(), *groups = json_array(), *queues = json_array();
    for (size_t i = 0; i < m->death_count; i++)
        json_array_append_new(deaths, death_json(m->deaths[i]));
    for (size_t i = 0; i < m->group_count; i++)
        json_array_append_new(groups, json_pack("{so sb}", "name", cli_json_text(m->groups[i]->name),
                                                "passed", m->groups[i]->passed));
    for (size_t i = 0; i < m->queue_count; i++)
        json_array_append_new(queues, queue_json(m->queues[i]));
    json_t *object =
        json_pack("{ss so so* si sI sI so so*}", "kind", kind_of(m), "name", cli_json_text(r->topic), "vhost",
                  text_unless_empty(m->vhost), "partition", r->partition, "offset", (json_int_t)r->offset,
                  "timestamp_ms", (json_int_t)r->timestamp_ms, "event", cli_json_text(m->event),
                  "transaction", text_unless_empty(m->transaction));
    record_json_set_bytes(object, "key", r->key, r->key_size);
    record_json_set_bytes(object, "value", r->value, r->value_size);
    json_object_set_new(object, "headers", record_json_headers(r->headers, r->header_count));
    json_object_update_new(
        object,
        json_pack("{sI sI so* so* so* so so so}", "key_bytes", (json_int_t)m->key_bytes, "value_bytes",
                  (json_int_t)m->value_bytes, "omitted_headers", integer_from(m->omitted_headers, 1),
                  "dead_error", text_unless_empty(m->dead_error), "dead_deliveries",
                  integer_from(m->dead_deliveries, 1), "deaths", deaths, "groups", groups, "queues", queues));
    return object;
}

static void print_json(const struct flotilla_trace_result *trace)
{
    json_t *problems = json_array(), *messages = json_array();
    for (size_t i = 0; i < trace->problem_count; i++)
        json_array_append_new(problems, cli_json_text(trace->problems[i]));
    for (size_t i = 0; i < trace->count; i++)
        json_array_append_new(messages, message_json(trace->messages[i]));
    cli_print_json(json_pack("{sb so so}", "complete", trace->problem_count == 0, "problems", problems,
                             "messages", messages));
}

/* ---- the time line ---- */

static const char *readable(const char *word)
{
    static const char *const words[][2] = {{"dead_lettered", "dead-lettered"},
                                           {"leased", "in-flight"},
                                           {"settled", "acknowledged or removed"},
                                           {"filtered", "filtered out"}};
    for (size_t i = 0; i < CLI_COUNT(words); i++)
        if (strcmp(word, words[i][0]) == 0)
            return words[i][1];
    return word;
}

static const char *scoped_name(char out[TEXT_SIZE], const char *vhost, const char *name)
{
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

static void add_queue(struct cli_table *table, const struct flotilla_trace_queue *q)
{
    char name[TEXT_SIZE], deliveries[TEXT_SIZE], failures[TEXT_SIZE] = "", due[DISPLAY_TEXT_SIZE] = "";
    if (q->failures > 0)
        snprintf(failures, sizeof(failures), ", %" PRId64 " failed", q->failures);
    if (q->due_ms > 0)
        display_time(due, q->due_ms);
    cli_table_cell(detail_row(table), "  queue %s: %s%s%s%s%s", scoped_name(name, q->vhost, q->name),
                   readable(q->state), q->due_ms > 0 ? " until " : "", due,
                   deliveries_text(deliveries, q->deliveries), failures);
}

static void add_history(struct cli_table *table, const struct flotilla_trace_message *m)
{
    char deliveries[TEXT_SIZE], times[TEXT_SIZE];
    for (size_t i = 0; i < m->death_count; i++) {
        const struct flotilla_trace_death *d = m->deaths[i];
        snprintf(times, sizeof(times), " %" PRId64 " times", d->count);
        cli_table_cell(detail_row(table), "  died in %s%s: %s%s", d->queue, d->count > 1 ? times : "",
                       d->reason, deliveries_text(deliveries, i == 0 ? m->dead_deliveries : 0));
    }
    if (m->dead_error[0] != '\0')
        cli_table_cell(detail_row(table), "  error: %s", m->dead_error);
}

static void add_message(struct cli_table *table, const struct flotilla_trace_message *m, int64_t first_ms)
{
    const struct flotilla_record *r = m->record;
    char name[TEXT_SIZE], age[DISPLAY_TEXT_SIZE];
    /* Producers choose the timestamps, so a signed difference could overflow. */
    cli_table_cell(table, "+%s", display_age(age, (int64_t)((uint64_t)r->timestamp_ms - (uint64_t)first_ms)));
    cli_table_cell(table, "%s", readable(m->event));
    cli_table_cell(table, "%s %s", kind_of(m), scoped_name(name, m->vhost, r->topic));
    cli_table_cell(table, "%" PRId32 ":%" PRId64, r->partition, r->offset);
    display_preview_cell(table, r->value, r->value_size);
    if (m->transaction[0] != '\0')
        cli_table_cell(detail_row(table), "  transaction: %s", m->transaction);
    add_history(table, m);
    for (size_t i = 0; i < m->group_count; i++)
        cli_table_cell(detail_row(table), "  group %s: %s", m->groups[i]->name,
                       m->groups[i]->passed ? "passed" : "not passed yet");
    for (size_t i = 0; i < m->queue_count; i++)
        add_queue(table, m->queues[i]);
}

static void print_time_line(const struct flotilla_trace_result *trace)
{
    static const char *const headings[COLUMNS] = {"TIME", "EVENT", "TO", "ID", "MESSAGE"};
    static const bool right[COLUMNS] = {true};
    char start[DISPLAY_TEXT_SIZE];
    if (trace->count == 0) {
        puts("found no message with this id in a header such as correlation-id or traceparent.\n"
             "A trace shows only what you may read, and a queue deletes its acknowledged messages.");
        return;
    }
    int64_t first_ms = trace->messages[0]->record->timestamp_ms;
    struct cli_table *table = cli_table_create(headings, right, COLUMNS);
    printf("%zu message%s since %s\n\n", trace->count, plural(trace->count), display_time(start, first_ms));
    for (size_t i = 0; i < trace->count; i++)
        add_message(table, trace->messages[i], first_ms);
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_trace_result *trace;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status >= 0)
        return status;
    int rc =
        flotilla_trace(s.client, s.rest[0], strlen(s.rest[0]), session_timeout(&s), &trace, CLI_ERROR(s));
    if (rc != 0)
        return cli_end(self, &s, rc);
    s.target.json ? print_json(trace) : print_time_line(trace);
    fflush(stdout);
    for (size_t i = 0; !s.target.json && i < trace->problem_count; i++)
        cli_error(self, "incomplete: %s", trace->problems[i]);
    status = trace->problem_count > 0 ? CLI_FAILED : CLI_OK;
    flotilla_result_free(trace);
    cli_end(self, &s, 0);
    return status;
}

const struct cli_command trace_commands[] = {
    {
        .name = "trace",
        .arguments = "ID",
        .summary = "Follow a correlation id or trace id through topics and queues",
        .examples = "  flotilla trace order-1042\n"
                    "  flotilla trace 4bf92f3577b34da6a3ce929d0e0e4736    # from a traceparent\n"
                    "  flotilla trace order-1042 --json                   # with keys and headers",
        .run = run,
    },
    {0},
};
