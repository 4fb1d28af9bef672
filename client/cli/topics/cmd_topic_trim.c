/* The command `flotilla topic trim`, which deletes the oldest records of a topic. */
#include "client/cli/usage/deletion.h"
#include "client/cli/util/operation.h"
#include "client/cli/util/position.h"

#include <inttypes.h>

struct trim {
    struct cli_session session;
    int64_t partition;
    enum flotilla_start before;
    int64_t before_value;
    bool dry_run;
    bool yes;
};

/* Returns 0 or a library error. */
static int call(struct trim *t, bool dry_run, json_t **result)
{
    json_t *arguments = json_pack("{ss so* sb}", "topic", t->session.rest[0], "partition",
                                  t->partition >= 0 ? json_integer(t->partition) : NULL, "dry_run", dry_run);
    if (t->before == FLOTILLA_START_OFFSET || t->before == FLOTILLA_START_TIME) {
        json_object_set_new(arguments, t->before == FLOTILLA_START_TIME ? "time_ms" : "offset",
                            json_integer(t->before_value > 0 ? t->before_value : 0));
    } else {
        json_object_set_new(arguments, "to", json_string(t->before == FLOTILLA_START_END ? "end" : "start"));
    }
    return cli_call(&t->session, "trimTopic", arguments, result);
}

static int64_t total_of(const json_t *result)
{
    const json_t *row;
    int64_t total = 0;
    for (size_t i = 0; (row = json_array_get(cli_member(result, "partitions"), i)) != NULL; i++) {
        total += cli_member_integer(row, "records");
    }
    return total;
}

static void records_cell(struct cli_table *table, const json_t *row)
{
    cli_table_count(table, cli_member_integer(row, "records"));
}

static void print_table(const struct trim *t, const json_t *result)
{
    static const struct cli_column columns[] = {
        {"PARTITION", "partition", .format = COLUMN_NUMBER},
        {"OLD START", "before", .format = COLUMN_NUMBER},
        {"NEW START", "after", .format = COLUMN_NUMBER},
        {"RECORDS", .format = COLUMN_NUMBER, .cell = records_cell},
        {0},
    };
    char total[32];
    cli_print_table(cli_member(result, "partitions"), columns);
    printf("%s %s record%s of %s\n", t->dry_run ? "would delete" : "deleted",
           cli_count(total, sizeof(total), (uint64_t)total_of(result)), total_of(result) == 1 ? "" : "s",
           t->session.rest[0]);
}

/* Asks, and then trims to the offsets of the dry run `plan`, which spares the records that have arrived
 * meanwhile. Returns CLI_OK after success, or an exit status. */
static int confirm_and_apply(const struct cli_command *self, struct trim *t, json_t *plan)
{
    struct cli_session *s = &t->session;
    const struct affected_queues queues = {
        s->rest[0], .effect = "reads this topic, and loses those of the records that it has not settled"};
    const json_t *row;
    int64_t total = total_of(plan);
    int status = total > 0 ? deletion_name_queues(self, s, &queues) : CLI_OK;
    if (status == CLI_OK && total > 0) {
        status = deletion_confirm(self, &s->target, t->yes, "%" PRId64 " record%s of topic %s", total,
                                  total == 1 ? "" : "s", s->rest[0]);
    }
    for (size_t i = 0; status == CLI_OK && (row = json_array_get(cli_member(plan, "partitions"), i)) != NULL;
         i++) {
        int rc = flotilla_topic_trim(s->client, s->rest[0], (int32_t)cli_member_integer(row, "partition"),
                                     cli_member_integer(row, "after"), (int)s->target.timeout_ms, NULL,
                                     CLI_ERROR(*s));
        status = rc != 0 ? cli_failed(self, &s->target, rc, s->error.message) : CLI_OK;
    }
    json_object_set_new(plan, "dry_run", json_false());
    return status;
}

/* Returns an exit status. */
static int trim(const struct cli_command *self, struct trim *t)
{
    struct cli_session *s = &t->session;
    size_t partitions = 0;
    int status = cli_find_topic(self, &s->target, s->client, s->rest[0], t->partition, &partitions);
    if (status != CLI_OK) {
        return status;
    }

    if (t->before == FLOTILLA_START_OFFSET && t->partition < 0 && partitions > 1) {
        cli_error(self, "each of the %zu partitions has its own offsets: add --partition, or give a time",
                  partitions);
        return CLI_USAGE;
    }
    json_t *result;
    bool asks = !t->dry_run && deletion_asks(t->yes);
    int rc = call(t, t->dry_run || asks, &result);
    if (rc != 0) {
        return cli_failed(self, &s->target, rc, s->error.message);
    }
    status = asks ? confirm_and_apply(self, t, result) : CLI_OK;
    if (status == CLI_OK) {
        s->target.json ? cli_print_json(json_incref(result)) : print_table(t, result);
    }
    json_decref(result);
    return status;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct trim t = {.session = CLI_SESSION, .partition = FLOTILLA_PARTITION_ALL};
    const char *before = NULL;
    struct cli_option options[] = {
        {"before", 0, CLI_TEXT, &before, "WHERE",
         "the first record to keep: an OFFSET, a UTC TIME, or a time ago such as -7d; end keeps none", 0, 0},
        {"partition", 'p', CLI_NUMBER, &t.partition, "N", "trim only this partition", 0, INT32_MAX},
        {"dry-run", 0, CLI_FLAG, &t.dry_run, NULL, "show the new start offsets, and delete nothing", 0, 0},
        YES_OPTION(t.yes),
        CLI_TARGET_OPTIONS(t.session.target),
    };
    int status = cli_begin(self, &t.session, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK) {
        return status;
    }

    status = CLI_USAGE;
    if (before == NULL) {
        cli_error(self, "give --before with an offset, a time such as -7d, or end");
    } else if (position_parse(self, "--before", before, &t.before, &t.before_value)) {
        status = trim(self, &t);
    }
    cli_end(self, &t.session, 0);
    return status;
}

const struct cli_command topic_trim_commands[] = {
    {
        .name = "topic trim",
        .arguments = "TOPIC",
        .summary = "Delete a topic's records before an offset or a time",
        .examples =
            "  flotilla topic trim clicks --before -7d --dry-run\n"
            "  flotilla topic trim clicks --partition 2 --before 15000\n"
            "  flotilla topic trim clicks --before end      # deletes all records, and keeps the topic",
        .run = run,
    },
    {0},
};
