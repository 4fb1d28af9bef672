/* The commands that show the last hour of a topic, a queue or a consumer group. */
#include "client/cli/util/operation.h"
#include <time.h>

static void time_cell(struct cli_table *table, const json_t *sample)
{
    time_t seconds = (time_t)(cli_member_integer(sample, "time_ms") / 1000);
    struct tm parts;
    char text[16] = "-";
    if (localtime_r(&seconds, &parts) != NULL)
        strftime(text, sizeof(text), "%H:%M:%S", &parts);
    cli_table_cell(table, "%s", text);
}

static const struct cli_column topic_columns[] = {
    {"TIME", .cell = time_cell},
    {"APPENDED/S", .path = "appended_per_s", .format = COLUMN_RATE},
    {"RECORDS", .path = "records", .format = COLUMN_COUNT},
    {"SIZE", .path = "size_bytes", .format = COLUMN_BYTES},
    {0},
};

static const struct cli_column queue_columns[] = {
    {"TIME", .cell = time_cell},
    {"PUBLISHED/S", .path = "published_per_s", .format = COLUMN_RATE},
    {"ACKNOWLEDGED/S", .path = "acknowledged_per_s", .format = COLUMN_RATE},
    {"RETRIED/S", .path = "retried_per_s", .format = COLUMN_RATE},
    {"READY", .path = "ready", .format = COLUMN_COUNT},
    {"IN FLIGHT", .path = "in_flight", .format = COLUMN_COUNT},
    {"DELAYED", .path = "delayed", .format = COLUMN_COUNT},
    {0},
};

static const struct cli_column group_columns[] = {
    {"TIME", .cell = time_cell},
    {"COMMITTED/S", .path = "committed_per_s", .format = COLUMN_RATE},
    {"LAG", .path = "lag", .format = COLUMN_COUNT},
    {0},
};

static void print_samples(const json_t *result, const struct cli_column *columns)
{
    const json_t *samples = cli_member(result, "samples");
    if (json_array_size(samples) > 0)
        cli_print_table(samples, columns);
    else if (cli_member_is_true(result, "omitted"))
        cli_line(stdout, "no samples, because the nodes already keep the history of 10,000 others");
    else
        cli_line(stdout, "no samples in this time; the nodes take one every 5 s");
}

static void print_topic(const json_t *result)
{
    print_samples(result, topic_columns);
}

static void print_queue(const json_t *result)
{
    print_samples(result, queue_columns);
}

static void print_group(const json_t *result)
{
    print_samples(result, group_columns);
}

static const struct cli_operation topic_history = {"getTopicHistory", {"topic"}, .print = print_topic},
                                  queue_history = {"getQueueHistory", {"queue"}, .print = print_queue},
                                  group_history = {"getGroupHistory",
                                                   {"group"},
                                                   .print = print_group,
                                                   .checks_group = true};

static int show_history(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t last_ms = 120000;
    struct cli_option options[] = {
        {"vhost", 0, CLI_TEXT, &s.target.vhost, "VHOST", "the virtual host (default: /)", 0, 0},
        {"last", 0, CLI_DURATION, &last_ms, "TIME", "the time to show, at most 1h", 1, 3600000},
        CLI_TARGET_OPTIONS(s.target),
    };
    size_t skipped = self->operation == &queue_history ? 0 : 1; /* Only a queue has a virtual host. */
    int rc = cli_begin(self, &s, options + skipped, CLI_COUNT(options) - skipped, argc, argv, 1, 1);
    if (rc != CLI_OK)
        return rc;

    return cli_finish_operation(
        self, &s, self->operation,
        json_pack("{ss* sI}", "vhost", s.target.vhost, "since_ms", (json_int_t)(cli_wall_ms() - last_ms)));
}

const struct cli_command history_commands[] = {
    {
        .name = "topic history",
        .arguments = "TOPIC",
        .summary = "Show a topic's rate and size over time",
        .examples = "  flotilla topic history orders\n  flotilla topic history orders --last 1h --json",
        .run = show_history,
        .operation = &topic_history,
    },
    {
        .name = "group history",
        .arguments = "GROUP",
        .summary = "Show a group's rate and lag over time",
        .examples = "  flotilla group history billing --last 10m",
        .run = show_history,
        .operation = &group_history,
    },
    {
        .name = "queue history",
        .arguments = "QUEUE",
        .summary = "Show a queue's rates and depth over time",
        .examples = "  flotilla queue history emails --last 10m",
        .run = show_history,
        .operation = &queue_history,
    },
    {0},
};
