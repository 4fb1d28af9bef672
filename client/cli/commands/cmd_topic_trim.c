/* The command `flotilla topic trim`, which deletes the oldest records of a topic. */
#include "client/cli/commands/commands.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/connect.h"
#include "client/cli/util/position.h"

#include <inttypes.h>
#include <stdlib.h>

struct trim_row {
    int32_t partition;
    int64_t from; /* The log start offset before the command. */
    int64_t to;
};

struct trim {
    struct cli_session session;
    int64_t partition;
    enum flotilla_start before;
    int64_t before_value;
    bool dry_run;
    bool yes;
    struct trim_row *rows;
    size_t count;
};

/* Adds the row of one partition. Returns 0 or a library error. */
static int plan_partition(struct trim *t, const struct flotilla_partition_info *p)
{
    struct cli_session *s = &t->session;
    struct trim_row *row = &t->rows[t->count++];
    int timeout_ms = (int)s->target.timeout_ms, rc = 0;
    *row = (struct trim_row){(int32_t)p->index, p->log_start_offset, p->log_start_offset};
    if (t->before == FLOTILLA_START_OFFSET && p->high_watermark >= 0 && t->before_value > p->high_watermark) {
        snprintf(CLI_ERROR(*s), "%s/%" PRIu32 " ends at offset %" PRId64 "; --before end deletes all records",
                 s->rest[0], p->index, p->high_watermark);
        return FLOTILLA_ERR_OFFSET_OUT_OF_RANGE;
    }
    if (row->from < 0) { /* The leader has not responded, so this call waits for one. */
        rc = flotilla_offset_list(s->client, s->rest[0], row->partition, FLOTILLA_OFFSET_BEGINNING,
                                  timeout_ms, &row->from, CLI_ERROR(*s));
    } else if (row->from == p->high_watermark) {
        return 0;
    }
    if (rc == 0) {
        rc = position_resolve(s->client, s->rest[0], row->partition, t->before, t->before_value, timeout_ms,
                              &row->to, CLI_ERROR(*s));
    }
    row->to = row->to > row->from ? row->to : row->from;
    return rc;
}

/* Determines all offsets before any record is deleted. Returns 0 or a library error. */
static int plan(struct trim *t)
{
    struct cli_session *s = &t->session;
    const struct flotilla_topic_info *topic = NULL;
    int rc = flotilla_topic_describe(s->client, s->rest[0], (int)s->target.timeout_ms, &topic, CLI_ERROR(*s));
    if (rc != 0) {
        return rc;
    }
    t->rows = calloc(topic->partition_count + 1, sizeof(*t->rows));
    if (t->rows == NULL) {
        abort();
    }
    for (size_t i = 0; rc == 0 && i < topic->partition_count; i++) {
        if (t->partition < 0 || t->partition == (int64_t)i) {
            rc = plan_partition(t, topic->partitions[i]);
        }
    }
    flotilla_result_free(topic);
    return rc;
}

/* Returns 0 or a library error. After an error, `count` covers the partitions that were trimmed. */
static int apply(struct trim *t)
{
    struct cli_session *s = &t->session;
    for (size_t i = 0; i < t->count; i++) {
        struct trim_row *row = &t->rows[i];
        int rc = row->to == row->from
                     ? 0
                     : flotilla_topic_trim(s->client, s->rest[0], row->partition, row->to,
                                           (int)s->target.timeout_ms, &row->to, CLI_ERROR(*s));
        if (rc != 0) {
            t->count = i;
            return rc;
        }
    }
    return 0;
}

static int64_t total_of(const struct trim *t)
{
    int64_t total = 0;
    for (size_t i = 0; i < t->count; i++) {
        total += t->rows[i].to - t->rows[i].from;
    }
    return total;
}

static void print_json(const struct trim *t)
{
    json_t *partitions = json_array();
    for (size_t i = 0; i < t->count; i++) {
        const struct trim_row *row = &t->rows[i];
        json_array_append_new(partitions,
                              json_pack("{s:i, s:I, s:I}", "partition", row->partition, "log_start_offset",
                                        (json_int_t)row->to, "deleted", (json_int_t)(row->to - row->from)));
    }
    cli_print_json(json_pack("{s:s, s:b, s:I, s:o}", "topic", t->session.rest[0], "dry_run", t->dry_run,
                             "deleted", (json_int_t)total_of(t), "partitions", partitions));
}

static void print_table(const struct trim *t)
{
    static const char *const headings[] = {"PARTITION", "OLD START", "NEW START", "RECORDS"};
    static const bool right[] = {true, true, true, true};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    char total[32];
    for (size_t i = 0; i < t->count; i++) {
        cli_table_cell(table, "%" PRId32, t->rows[i].partition);
        cli_table_cell(table, "%" PRId64, t->rows[i].from);
        cli_table_cell(table, "%" PRId64, t->rows[i].to);
        cli_table_count(table, t->rows[i].to - t->rows[i].from);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    printf("%s %s record%s of %s\n", t->dry_run ? "would delete" : "deleted",
           cli_count(total, sizeof(total), (uint64_t)total_of(t)), total_of(t) == 1 ? "" : "s",
           t->session.rest[0]);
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
    int rc = plan(t);
    if (rc != 0) {
        return cli_failed(self, &s->target, rc, s->error);
    }
    if (!t->dry_run && total_of(t) > 0 && deletion_asks(t->yes)) {
        status = deletion_name_queues(
            self, s,
            &(struct affected_queues){
                s->rest[0],
                .effect = "reads this topic, and loses those of the records that it has not settled"});
        if (status >= 0) {
            return status;
        }
        status = deletion_confirm(self, &s->target, t->yes, "%" PRId64 " record%s of topic %s", total_of(t),
                                  total_of(t) == 1 ? "" : "s", s->rest[0]);
        if (status >= 0) {
            return status;
        }
    }
    rc = t->dry_run ? 0 : apply(t);
    if (rc == 0 || total_of(t) > 0) {
        s->target.json ? print_json(t) : print_table(t);
    }
    return rc == 0 ? CLI_OK : cli_failed(self, &s->target, rc, s->error);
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
    if (status >= 0) {
        return status;
    }
    status = CLI_USAGE;
    if (before == NULL) {
        cli_error(self, "give --before with an offset, a time such as -7d, or end");
    } else if (position_parse(self, "--before", before, &t.before, &t.before_value)) {
        status = trim(self, &t);
    }
    cli_end(self, &t.session, 0);
    free(t.rows);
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
