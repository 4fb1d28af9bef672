/* The commands `flotilla group list`, `describe`, `members`, `reset`, `remove-member` and `delete`. */
#include "client/cli/base/cli.h"
#include "client/cli/topics/group_list.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/position.h"

#include <inttypes.h>
#include <string.h>

static const char *or_dash(const char *text)
{
    return text[0] != 0 ? text : "-";
}

/* ---- list ---- */

static void protocol_cell(struct cli_table *table, const json_t *group)
{
    cli_table_cell(table, "%s", or_dash(cli_member_text(group, "protocol")));
}

static void assignor_cell(struct cli_table *table, const json_t *group)
{
    cli_table_cell(table, "%s", or_dash(cli_member_text(group, "assignor")));
}

static void print_groups(const json_t *list, bool has_lag)
{
    const struct cli_column columns[] = {
        {"GROUP", .path = "name"},
        {"STATE", .path = "state"},
        {"MEMBERS", .path = "member_count", .format = COLUMN_NUMBER},
        {"PROTOCOL", .cell = protocol_cell},
        {"ASSIGNOR", .cell = assignor_cell},
        {"EPOCH", .path = "epoch", .format = COLUMN_NUMBER},
        {has_lag ? "LAG" : NULL, .path = "lag", .format = COLUMN_COUNT},
        {0},
    };
    cli_print_table(cli_member(list, "items"), columns);
}

static int list_groups(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool no_counts = false;
    struct cli_option options[] = {
        {"no-counts", 0, CLI_FLAG, &no_counts, NULL, "omit the lag, which is faster", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    json_t *list = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status == CLI_OK) {
        status = cli_end(self, &s,
                         group_list_fetch(s.client, !no_counts, (int)s.target.timeout_ms, &list, &s.error));
    }
    if (status != CLI_OK) {
        return status;
    }

    s.target.json ? cli_print_json(json_incref(list)) : print_groups(list, !no_counts);
    json_decref(list);
    return CLI_OK;
}

/* ---- describe ---- */

static void owner_cell(struct cli_table *table, const json_t *row)
{
    int64_t others = cli_member_integer(row, "other_members");
    cli_table_cell(table, others > 0 ? "%s and %" PRId64 " more" : "%s",
                   or_dash(cli_member_text(row, "owner.name")), others);
}

static const struct cli_column lag_columns[] = {
    {"TOPIC", .path = "topic"},
    {"PARTITION", .path = "partition", .format = COLUMN_NUMBER},
    {"COMMITTED", .path = "committed_offset", .format = COLUMN_NUMBER},
    {"COMMIT AGE", .path = "commit_time_ms", .format = COLUMN_AGE},
    {"END", .path = "end_offset", .format = COLUMN_NUMBER},
    {"LAG", .path = "lag", .format = COLUMN_NUMBER},
    {"LAG TIME", .path = "lag_ms", .format = COLUMN_DURATION},
    {"CLIENT", .cell = owner_cell},
    {"HOST", .path = "owner.host"},
    {"METADATA", .path = "metadata", .format = COLUMN_OPTIONAL},
    {0},
};

/* Gives each partition the member "owner", which describes the member that owns it. */
static void add_owners(json_t *rows, const json_t *members)
{
    json_t *by_id = json_object(), *item;
    for (size_t i = 0; (item = json_array_get(members, i)) != NULL; i++) {
        json_object_set(by_id, cli_member_text(item, "id"), item);
    }
    for (size_t i = 0; (item = json_array_get(rows, i)) != NULL; i++) {
        json_object_set(item, "owner", json_object_get(by_id, cli_member_text(item, "member")));
    }
    json_decref(by_id);
}

static void print_lag(const json_t *group)
{
    json_t *rows = cli_member(group, "partitions");
    int64_t members = cli_member_integer(group, "member_count"), lag = cli_member_integer(group, "lag");
    const char *assignor = cli_member_text(group, "assignor"), *protocol = cli_member_text(group, "protocol");
    char total[32];
    cli_line(stdout, "group %s: %s, %" PRId64 " member%s%s%s%s%s, epoch %" PRId64 ", lag %s%s",
             cli_member_text(group, "name"), cli_member_text(group, "state"), members,
             members == 1 ? "" : "s", protocol[0] != 0 ? ", protocol " : "", protocol,
             assignor[0] != 0 ? ", assignor " : "", assignor, cli_member_integer(group, "epoch"),
             lag >= 0 ? cli_count(total, sizeof(total), (uint64_t)lag) : "unknown",
             lag >= 0 ? " records" : "");
    putchar('\n');
    if (json_array_size(rows) == 0) {
        printf("The group has no committed offsets and no subscribed partitions.\n");
        return;
    }
    add_owners(rows, cli_member(group, "members"));
    cli_print_table(rows, lag_columns);
    const json_t *row;
    for (size_t i = 0; (row = json_array_get(rows, i)) != NULL; i++) {
        if (cli_member_integer(row, "missed") > 0) {
            cli_line(stdout,
                     "%s/%" PRId64 ": the group has missed %" PRId64
                     " record%s, because retention or a trim has overtaken it",
                     cli_member_text(row, "topic"), cli_member_integer(row, "partition"),
                     cli_member_integer(row, "missed"), cli_member_integer(row, "missed") == 1 ? "" : "s");
        }
        if (cli_member(row, "blocking_producer_id") != NULL) {
            cli_line(stdout,
                     "%s/%" PRId64 " waits for the open transaction of producer %" PRId64
                     "; see flotilla transaction describe --topic %s",
                     cli_member_text(row, "topic"), cli_member_integer(row, "partition"),
                     cli_member_integer(row, "blocking_producer_id"), cli_member_text(row, "topic"));
        }
    }
}

static const struct cli_operation describe = {"getGroup", {"group"}, .print = print_lag};

/* ---- members ---- */

/* Adds a cell with ranges of partitions, such as "orders 0-2,5 clicks 1". */
static void partitions_cell(struct cli_table *table, const json_t *topics, const char *if_empty)
{
    char text[512] = "";
    size_t used = 0;
    const json_t *topic;
    for (size_t t = 0; (topic = json_array_get(topics, t)) != NULL && used < sizeof(text); t++) {
        const json_t *numbers = cli_member(topic, "partitions");
        used += (size_t)snprintf(text + used, sizeof(text) - used, "%s%s", t > 0 ? " " : "",
                                 cli_member_text(topic, "topic"));
        for (size_t i = 0; i < json_array_size(numbers) && used < sizeof(text); i++) {
            int64_t number = cli_member_integer(json_array_get(numbers, i), "");
            bool continues = i > 0 && cli_member_integer(json_array_get(numbers, i - 1), "") == number - 1;
            if (!continues || cli_member_integer(json_array_get(numbers, i + 1), "") != number + 1) {
                used += (size_t)snprintf(text + used, sizeof(text) - used, "%c%" PRId64,
                                         continues ? '-'
                                         : i > 0   ? ','
                                                   : ' ',
                                         number);
            }
        }
    }
    cli_table_cell(table, "%s", used > 0 ? text : if_empty);
}

static void assigned_cell(struct cli_table *table, const json_t *member)
{
    partitions_cell(table, cli_member(member, "assigned"), "-");
}

static void target_cell(struct cli_table *table, const json_t *member)
{
    const json_t *target = cli_member(member, "target");
    partitions_cell(table, json_equal(target, cli_member(member, "assigned")) ? NULL : target, "");
}

static const struct cli_column member_columns[] = {
    {"CLIENT", .path = "name"},
    {"HOST", .path = "host"},
    {"RACK", .path = "rack", .format = COLUMN_OPTIONAL},
    {"EPOCH", .path = "epoch", .format = COLUMN_NUMBER},
    {"LAST HEARTBEAT", .path = "heartbeat_age_ms", .format = COLUMN_DURATION},
    {"ASSIGNED", .cell = assigned_cell},
    {"TARGET", .cell = target_cell},
    {"MEMBER ID", .path = "id"},
    {0},
};

static void print_members(const json_t *group)
{
    if (cli_member_integer(group, "member_count") > 0) {
        cli_print_table(cli_member(group, "members"), member_columns);
    } else {
        cli_line(stdout, "group %s has no members", cli_member_text(group, "name"));
    }
}

static int members(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation get = {"getGroup", {"group"}, .print = print_members};
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK) {
        return status;
    }

    return cli_finish_operation(self, &s, &get, json_pack("{sb}", "skip_lag", true));
}

/* ---- reset ---- */

struct reset {
    const char *to;
    int64_t shift_by;
    struct cli_list topics;
    int64_t partition; /* -1 selects all. */
    bool dry_run;
    enum flotilla_start start;
    int64_t value;
};

static void change_cell(struct cli_table *table, const json_t *row)
{
    int64_t before = cli_member_integer(row, "before");
    cli_table_cell(table, before >= 0 ? "%+" PRId64 : "-", cli_member_integer(row, "after") - before);
}

static const struct cli_column reset_columns[] = {
    {"TOPIC", .path = "topic"},
    {"PARTITION", .path = "partition", .format = COLUMN_NUMBER},
    {"BEFORE", .path = "before", .format = COLUMN_NUMBER},
    {"AFTER", .path = "after", .format = COLUMN_NUMBER},
    {"CHANGE", .cell = change_cell, .format = COLUMN_NUMBER},
    {0},
};

static json_t *reset_arguments(const struct reset *r, const char *group)
{
    json_t *topics = json_array();
    for (size_t i = 0; i < r->topics.count; i++) {
        json_array_append_new(topics, cli_json_text(r->topics.items[i]));
    }
    json_t *arguments =
        json_pack("{ss so so* sb}", "group", group, "topics", topics, "partition",
                  r->partition >= 0 ? json_integer(r->partition) : NULL, "dry_run", r->dry_run);
    if (r->to == NULL) {
        json_object_set_new(arguments, "by", json_integer(r->shift_by));
    } else if (r->start == FLOTILLA_START_BEGINNING || r->start == FLOTILLA_START_END) {
        json_object_set_new(arguments, "to", json_string(r->start == FLOTILLA_START_END ? "end" : "start"));
    } else {
        json_object_set_new(arguments, r->start == FLOTILLA_START_TIME ? "time_ms" : "offset",
                            json_integer(r->value));
    }
    return arguments;
}

static int move_offsets(const struct cli_command *self, struct cli_session *s, const struct reset *r)
{
    const char *group = s->rest[0];
    json_t *result;
    int rc = cli_call(s, r->to != NULL ? "resetGroup" : "shiftGroup", reset_arguments(r, group), &result);
    if (rc == FLOTILLA_ERR_GROUP_NOT_EMPTY) {
        (void)error_set(&s->error, rc,
                        "group %s has members, which would overwrite the new offsets; stop them first "
                        "(`flotilla group members %s`)",
                        group, group);
    }
    int status = cli_end(self, s, rc);
    if (status != CLI_OK) {
        return status;
    }

    if (s->target.json) {
        cli_print_json(json_incref(result));
    } else {
        cli_print_table(cli_member(result, "partitions"), reset_columns);
        printf(r->dry_run ? "\nnothing was changed (--dry-run)\n" : "\ngroup %s was reset\n", group);
    }
    json_decref(result);
    return CLI_OK;
}

static bool check_reset(const struct cli_command *self, struct reset *r)
{
    if ((r->to == NULL) == (r->shift_by == 0)) {
        cli_error(self, "give either --to WHERE or --shift-by N");
        return false;
    }
    return r->to == NULL || position_parse(self, "--to", r->to, &r->start, &r->value);
}

static int reset(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct reset r = {.partition = -1};
    struct cli_option options[] = {
        {"to", 0, CLI_TEXT, &r.to, "WHERE", "beginning, end, OFFSET, UTC TIME, or -5m", 0, 0},
        {"shift-by", 0, CLI_NUMBER, &r.shift_by, "N",
         "move the offsets by N records; a negative N moves them back", 0, 0},
        {"topic", 't', CLI_LIST, &r.topics, "NAME",
         "reset only this topic; repeatable (default: all topics with committed offsets)", 0, 0},
        {"partition", 'p', CLI_NUMBER, &r.partition, "N", "reset only this partition", 0, INT32_MAX},
        {"dry-run", 0, CLI_FLAG, &r.dry_run, NULL, "show the changes without applying them", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK) {
        status = check_reset(self, &r) ? cli_open(self, &s) : CLI_USAGE;
    }
    if (status == CLI_OK) {
        status = move_offsets(self, &s, &r);
    }
    cli_list_free(&r.topics);
    return status;
}

/* ---- remove ---- */

static const struct cli_operation remove_member = {
    "removeGroupMember", {"group", "instance"}, .text = "removed %2$s from %1$s", .checks_group = true};

/* ---- delete ---- */

static int delete_group(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "group", .missing = FLOTILLA_ERR_UNKNOWN_GROUP};
    const char *topic = NULL;
    struct cli_option options[] = {
        {"topic", 't', CLI_TEXT, &topic, "NAME", "delete only the offsets for this topic", 0, 0},
        DELETION_OPTIONS(d),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    d.effect = topic != NULL ? "'s offsets for one topic" : " and its offsets";
    if (status == CLI_OK && deletion_asks(d.yes)) {
        status = deletion_name_queues(
            self, &s,
            &(struct affected_queues){topic, s.rest[0],
                                      "belongs to this group, and is deleted with its messages"});
    }
    if (status == CLI_OK) {
        status = deletion_open(self, &s, &d);
    }
    if (status != CLI_OK) {
        return status;
    }

    return deletion_end(
        self, &s, &d,
        cli_call(&s, "deleteGroup", json_pack("{ss ss*}", "group", s.rest[0], "topic", topic), NULL));
}

const struct cli_command group_commands[] = {
    {
        .name = "group list",
        .arguments = "",
        .summary = "List the consumer groups with their lag",
        .examples = "  flotilla group list\n  flotilla group list --json",
        .run = list_groups,
    },
    {
        .name = "group describe",
        .arguments = "GROUP",
        .summary = "Show a group's committed offset, lag and owner for each partition",
        .examples = "  flotilla group describe billing\n  watch flotilla group describe billing",
        .run = cli_run_operation,
        .operation = &describe,
    },
    {
        .name = "group members",
        .arguments = "GROUP",
        .summary = "List a group's members and their partitions",
        .examples = "  flotilla group members billing",
        .run = members,
    },
    {
        .name = "group reset",
        .arguments = "GROUP",
        .summary = "Move the committed offsets of a group that has no members",
        .examples = "  flotilla group reset billing --to beginning --dry-run\n"
                    "  flotilla group reset billing --topic order.created --to 2026-03-01T10:00:00\n"
                    "  flotilla group reset billing --shift-by -100",
        .run = reset,
    },
    {
        .name = "group remove-member",
        .arguments = "GROUP INSTANCE",
        .summary = "Remove a static member without waiting for its session timeout",
        .examples = "  flotilla group members billing      # shows the instance ids\n"
                    "  flotilla group remove-member billing till-7",
        .run = cli_run_operation,
        .operation = &remove_member,
    },
    {
        .name = "group delete",
        .arguments = "GROUP",
        .summary = "Delete an empty group and its offsets",
        .examples = "  flotilla group delete billing\n  flotilla group delete billing --topic order.created",
        .run = delete_group,
    },
    {0},
};
