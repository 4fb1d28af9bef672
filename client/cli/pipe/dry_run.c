#include "client/cli/pipe/dry_run.h"

#include "client/cli/base/cli.h"
#include "client/cli/util/record_json.h"
#include <errno.h>
#include <stdlib.h>

static const struct cli_command command = {.name = "pipe"};

struct dry_run {
    struct pipe_plan *plan;
    bool prints_json;
    int64_t now_ms;                /* All input arrives at this time. */
    size_t line;                   /* The current line of the input, or 0 after its end. */
    struct aggregator *aggregator; /* NULL if the pipe has none. */
    struct bytes aggregator_input;
    bool has_failed; /* A failure was not caused by a message. */
};

/* ---- printing ---- */

static const char *kind_name(const struct pipe_endpoint *endpoint)
{
    return endpoint->kind == PIPE_TOPIC ? "topic" : "queue";
}

static void print_json(const struct dry_run *d, const struct pipe_endpoint *to, const struct pipe_message *m,
                       const char *error)
{
    json_t *line = d->line > 0 ? json_integer((json_int_t)d->line) : json_null();
    json_t *object = json_pack("{s:o, s:s, s:I}", "line", line, kind_name(to), to->name, "timestamp",
                               (json_int_t)m->timestamp_ms);
    record_json_set_bytes(object, "key", m->key, m->key_size);
    record_json_set_bytes(object, "value", m->value, m->value_size);
    json_object_set_new(object, "headers", record_json_headers(m->headers, m->header_count));
    if (error != NULL)
        record_json_set_bytes(object, "error", error, strlen(error));
    json_dumpf(object, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(object);
}

static void print_field(const char *name, size_t name_size, const char *value, size_t size)
{
    if (value == NULL)
        cli_line(stdout, "  %.*s: (null)", (int)name_size, name);
    else
        cli_line(stdout, "  %.*s: %.*s", (int)name_size, name, (int)size, value);
}

static void print_value(struct codec *codec, const struct pipe_message *m)
{
    struct bytes json = {0};
    int32_t id = schema_prefix_id(m->value, m->value_size);
    if (id == 0)
        print_field("value", strlen("value"), m->value, m->value_size);
    else if (codec != NULL && codec_decode(codec, m->value, m->value_size, &json, NULL) == 0)
        cli_line(stdout, "  value (schema id %d): %.*s", (int)id, (int)json.size, (const char *)json.data);
    else
        cli_line(stdout, "  value (schema id %d): %zu bytes", (int)id, m->value_size);
    bytes_close(&json);
}

static void print_text(const struct dry_run *d, const struct pipe_endpoint *to, const struct pipe_message *m,
                       const char *error)
{
    if (d->line > 0)
        printf("line %zu", d->line);
    else
        printf("timeout");
    cli_line(stdout, " -> %s %s%s", kind_name(to), to->name, error != NULL ? " (dead letter)" : "");
    if (error != NULL)
        cli_line(stdout, "  error: %s", error);
    if (m->key != NULL)
        print_field("key", strlen("key"), m->key, m->key_size);
    for (size_t i = 0; i < m->header_count; i++)
        print_field(m->headers[i].key, m->headers[i].key_size, m->headers[i].value, m->headers[i].value_size);
    print_value(d->plan->codec, m);
}

static void print_dead_letter(void *data, const struct pipe_message *m, const char *error)
{
    const struct dry_run *d = data;
    (d->prints_json ? print_json : print_text)(d, &d->plan->dead_letter, m, error);
}

/* ---- running ---- */

static void run_steps(struct dry_run *d, struct pipe_steps *steps, const struct pipe_message *m)
{
    char origin[32];
    snprintf(origin, sizeof(origin), "0/%zu", d->line);
    struct pipe_result result;
    bool is_good = pipe_steps_run(steps, m, origin, &result);
    d->has_failed |= result.status != 0;
    if (result.status != 0)
        cli_error(&command, "%s", result.error);
    else if (!is_good)
        print_dead_letter(d, m, result.error);
    else if (result.count == 0 && d->line > 0 && !d->prints_json)
        printf("line %zu -> no output\n", d->line);
    for (size_t i = 0; i < result.count; i++) {
        const struct pipe_output *output = &result.outputs[i];
        if (output->to != NULL) {
            (d->prints_json ? print_json : print_text)(d, output->to, &output->message, NULL);
        } else {
            aggregator_encode_part(&d->aggregator_input, &output->message, &output->part, d->now_ms);
            aggregator_apply(d->aggregator, d->aggregator_input.data, d->aggregator_input.size);
        }
    }
}

static void on_aggregate(void *data, const struct pipe_message *aggregate)
{
    struct dry_run *d = data;
    run_steps(d, d->plan->final_steps, aggregate);
}

/* Returns false if the line is not a record. */
static bool run_record(struct dry_run *d, const char *line, size_t size)
{
    struct record_json parsed;
    bool is_valid = record_json_read(&parsed, line, size);
    if (is_valid) {
        const struct flotilla_record *r = &parsed.record;
        int64_t timestamp_ms = r->timestamp_ms == FLOTILLA_TIMESTAMP_NOW ? d->now_ms : r->timestamp_ms;
        struct pipe_message m = {r->key,     r->key_size,     r->value,    r->value_size,
                                 r->headers, r->header_count, timestamp_ms};
        run_steps(d, d->plan->steps, &m);
    }
    record_json_close(&parsed);
    return is_valid;
}

/* Returns false after printing an error. */
static bool run_lines(struct dry_run *d, FILE *in, bool reads_records)
{
    char *line = NULL;
    size_t capacity = 0;
    bool is_valid = true;
    for (ssize_t length; is_valid && !d->has_failed && (length = getline(&line, &capacity, in)) > 0;) {
        size_t size = (size_t)length - (line[length - 1] == '\n');
        d->line++;
        if (size == 0)
            continue;
        if (reads_records)
            is_valid = run_record(d, line, size);
        else
            run_steps(d, d->plan->steps,
                      &(struct pipe_message){.value = line, .value_size = size, .timestamp_ms = d->now_ms});
    }
    if (!is_valid)
        cli_error(&command,
                  "line %zu of the input is not a record; use the format of `flotilla consume --json`",
                  d->line);
    else if (ferror(in))
        cli_error(&command, "cannot read the input: %s", strerror(errno));
    free(line);
    d->line = 0;
    return is_valid && !ferror(in);
}

int pipe_dry_run(struct pipe_plan *plan, FILE *in, bool reads_records, bool prints_json)
{
    struct dry_run d = {.plan = plan, .prints_json = prints_json, .now_ms = cli_wall_ms()};
    const struct aggregator_sink sink = {.data = &d, .emit = on_aggregate, .reject = print_dead_letter};
    bytes_init(&d.aggregator_input);
    if (plan->final_steps != NULL)
        d.aggregator = aggregator_create(&plan->aggregate, &sink);
    bool is_good = run_lines(&d, in, reads_records);
    while (is_good && !d.has_failed && d.aggregator != NULL && aggregator_open_count(d.aggregator) > 0) {
        aggregator_encode_tick(&d.aggregator_input, aggregator_next_tick_ms(d.aggregator));
        aggregator_apply(d.aggregator, d.aggregator_input.data, d.aggregator_input.size);
    }
    aggregator_destroy(d.aggregator);
    bytes_close(&d.aggregator_input);
    return is_good && !d.has_failed ? CLI_OK : CLI_FAILED;
}
