/* `flotilla cluster recover`: continues from the survivors after a majority of the nodes is lost for good. */
#include "client/cli/commands/commands.h"
#include "client/cli/topics/group_list.h"
#include "client/cli/util/connect.h"
#include "flotilla_admin.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { LOST_MAX = 128, TIMEOUT_DEFAULT_MS = 120000 };

/* Parses a list such as "2,3". Returns the number of ids, or 0 if the list is invalid. */
static size_t parse_ids(const char *text, uint32_t ids[LOST_MAX])
{
    for (size_t count = 0; count < LOST_MAX && isdigit((unsigned char)*text);) {
        char *end;
        unsigned long long id = strtoull(text, &end, 10);
        if (id == 0 || id > UINT32_MAX || (*end != ',' && *end != '\0'))
            break;
        ids[count++] = (uint32_t)id;
        if (*end == '\0')
            return count;
        text = end + 1;
    }
    return 0;
}

static bool is_metadata(const struct flotilla_recovered_log *log)
{
    return log->topic[0] == '\0' && log->queue[0] == '\0';
}

/* Returns the offset at which the log continues, or -1 if that is unknown. */
static int64_t end_offset(const struct flotilla_recovered_log *log)
{
    for (size_t i = 0; i < log->survivor_count; i++)
        if (log->survivors[i]->node_id == log->chosen)
            return log->survivors[i]->end_offset;
    return log->survivor_count == 0 ? 0 : -1;
}

/* ---- consumer groups ---- */

/* Returns the end of the partition's recovered log, or -1 if it was not recovered. */
static int64_t recovered_end(const struct flotilla_recovery *recovery, const struct flotilla_group_offset *o)
{
    for (size_t i = 0; i < recovery->count && o->topic[0] != '\0'; i++)
        if (recovery->logs[i]->partition == o->partition && strcmp(recovery->logs[i]->topic, o->topic) == 0)
            return end_offset(recovery->logs[i]);
    return -1;
}

static int check_group(struct cli_session *s, const struct flotilla_recovery *recovery, const char *group,
                       json_t *found)
{
    const struct flotilla_offsets *offsets = NULL;
    int rc =
        flotilla_group_offsets(s->client, group, NULL, (int)s->target.timeout_ms, &offsets, CLI_ERROR(*s));
    for (size_t i = 0; rc == 0 && i < offsets->count; i++) {
        const struct flotilla_group_offset *o = offsets->offsets[i];
        int64_t end = recovered_end(recovery, o);
        if (end >= 0 && o->offset > end)
            json_array_append_new(found,
                                  json_pack("{s:o, s:s, s:I, s:I, s:I}", "group", cli_json_text(group),
                                            "topic", o->topic, "partition", (json_int_t)o->partition,
                                            "offset", (json_int_t)o->offset, "end_offset", (json_int_t)end));
    }
    flotilla_result_free(offsets);
    return rc;
}

/* Returns the committed offsets that lie beyond the end of a recovered log, as a JSON array. They are only
 * reported, because a running consumer would commit its old position again (decision 81). After a failure,
 * the function prints an error and returns JSON's null. */
static json_t *find_offsets_beyond_end(const struct cli_command *self, struct cli_session *s,
                                       const struct flotilla_recovery *recovery)
{
    json_t *groups = NULL, *group;
    json_t *found = json_array();
    if (recovery->count == 0)
        return found;
    int rc = group_list_fetch(s->client, false, (int)s->target.timeout_ms, &groups, CLI_ERROR(*s));
    for (size_t i = 0; rc == 0 && (group = json_array_get(cli_member(groups, "items"), i)) != NULL; i++)
        rc = check_group(s, recovery, cli_member_text(group, "name"), found);
    json_decref(groups);
    if (rc == 0)
        return found;
    cli_error(self,
              "the recovery is complete, but the consumer groups could not be checked (%s): compare "
              "`flotilla group describe` with the end offsets",
              s->error);
    json_decref(found);
    return json_null();
}

/* ---- JSON ---- */

static json_t *log_json(const struct flotilla_recovered_log *log)
{
    json_t *survivors = json_array();
    for (size_t i = 0; i < log->survivor_count; i++) {
        const struct flotilla_surviving_replica *r = log->survivors[i];
        json_array_append_new(survivors,
                              json_pack("{s:I, s:o, s:b}", "node", (json_int_t)r->node_id, "end_offset",
                                        cli_json_number(r->end_offset), "intact", r->intact));
    }
    return json_pack("{s:b, s:s, s:o, s:o, s:I, s:o, s:o, s:o}", "metadata", is_metadata(log), "topic",
                     log->topic, "vhost", cli_json_text(log->vhost), "queue", cli_json_text(log->queue),
                     "partition", (json_int_t)log->partition, "survivors", survivors, "chosen",
                     cli_json_number(log->chosen != 0 ? (int64_t)log->chosen : -1), "end_offset",
                     cli_json_number(end_offset(log)));
}

/* Takes ownership of `beyond_end`. */
static void print_json(const struct flotilla_recovery *recovery, bool acted, json_t *beyond_end)
{
    json_t *logs = json_array();
    for (size_t i = 0; i < recovery->count; i++)
        json_array_append_new(logs, log_json(recovery->logs[i]));
    cli_print_json(
        json_pack("{s:b, s:o, s:o}", "dry_run", !acted, "logs", logs, "offsets_beyond_end", beyond_end));
}

/* ---- text ---- */

/* Formats a number, or "?" if it is negative. */
static const char *number(char text[24], int64_t value)
{
    snprintf(text, 24, "%" PRId64, value);
    return value >= 0 ? text : "?";
}

static void add_row(struct cli_table *table, const struct flotilla_recovered_log *log)
{
    char survivors[512] = "nothing: restarts empty", text[24];
    for (size_t i = 0, used = 0; i < log->survivor_count && used < sizeof(survivors); i++) {
        const struct flotilla_surviving_replica *r = log->survivors[i];
        used += (size_t)snprintf(survivors + used, sizeof(survivors) - used, "%s%" PRIu32 ":%s%s",
                                 i > 0 ? " " : "", r->node_id, number(text, r->end_offset),
                                 r->intact ? "" : "(incomplete)");
    }
    if (is_metadata(log))
        cli_table_cell(table, "(metadata)");
    else if (log->queue[0] != '\0')
        cli_table_cell(table, "queue %s/%" PRIu32 " in %s", log->queue, log->partition, log->vhost);
    else
        cli_table_cell(table, "%s/%" PRIu32, log->topic, log->partition);
    cli_table_cell(table, "%s", number(text, log->chosen != 0 ? (int64_t)log->chosen : -1));
    cli_table_cell(table, "%s", number(text, end_offset(log)));
    cli_table_cell(table, "%s", survivors);
}

static void print_table(const struct flotilla_recovery *recovery)
{
    static const char *const headings[] = {"LOG", "CONTINUES ON", "END OFFSET", "SURVIVES (NODE:END OFFSET)"};
    static const bool right[] = {false, true, true, false};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < recovery->count; i++)
        add_row(table, recovery->logs[i]);
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_text(const struct flotilla_recovery *recovery, bool acted)
{
    size_t empty = 0;
    if (recovery->count == 0) {
        puts(acted ? "no log lacks a majority; the lost nodes are retired"
                   : "no log lacks a majority; nothing was changed");
        return;
    }
    print_table(recovery);
    for (size_t i = 0; i < recovery->count; i++)
        empty += recovery->logs[i]->survivor_count == 0;
    if (acted)
        printf("\nrecovered logs: %zu, without a survivor: %zu; the lost nodes are retired\n"
               "Keep this table: new records reuse the offsets from END OFFSET on.\n"
               "Next, add nodes, as docs/how-to/lost-majority.md describes.\n",
               recovery->count, empty);
    else
        printf("\nlogs without a majority: %zu, without a survivor: %zu; nothing was changed\n"
               "To give up everything that only the lost nodes have, repeat this with --accept-data-loss.\n",
               recovery->count, empty);
}

static void print_offsets_beyond_end(const json_t *found)
{
    static const char *const headings[] = {"GROUP", "TOPIC", "PARTITION", "COMMITTED", "END OFFSET"};
    static const char *const keys[] = {"group", "topic", "partition", "offset", "end_offset"};
    static const bool right[] = {false, false, true, true, true};
    if (json_array_size(found) == 0)
        return;
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t row = 0; row < json_array_size(found); row++) {
        for (size_t i = 0; i < CLI_COUNT(keys); i++) {
            const json_t *value = json_object_get(json_array_get(found, row), keys[i]);
            if (json_is_string(value))
                cli_table_cell(table, "%s", json_string_value(value));
            else
                cli_table_cell(table, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
        }
    }
    puts("\nThese consumer groups would skip new records, because their offsets lie beyond the end:\n");
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    puts("\nStop their consumers, and run for each row:\n"
         "  flotilla group reset GROUP --topic TOPIC --partition PARTITION --to END_OFFSET");
}

/* A dry run cannot check the groups, because their coordinators may have no majority. */
static void report(const struct cli_command *self, struct cli_session *s,
                   const struct flotilla_recovery *recovery, bool acted)
{
    if (!s->target.json) {
        print_text(recovery, acted);
        (void)fflush(stdout); /* The check waits for the coordinators, and may be interrupted. */
    }
    json_t *beyond_end = acted ? find_offsets_beyond_end(self, s, recovery) : json_null();
    if (s->target.json) {
        print_json(recovery, acted, beyond_end);
    } else {
        print_offsets_beyond_end(beyond_end);
        json_decref(beyond_end);
    }
}

static int recover(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *list = "";
    bool accepts = false;
    struct cli_option options[] = {
        {"lost", 0, CLI_TEXT, &list, "ID,...", "the nodes that will never return", 0, 0},
        {"accept-data-loss", 0, CLI_FLAG, &accepts, NULL, "recover, instead of only showing what survives", 0,
         0},
        CLI_TARGET_OPTIONS(s.target),
    };
    const struct flotilla_recovery *recovery = NULL;
    uint32_t lost[LOST_MAX];
    s.target.timeout_ms = TIMEOUT_DEFAULT_MS;
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 0);
    if (rc >= 0)
        return rc;
    size_t count = parse_ids(list, lost);
    if (count == 0) {
        cli_error(self, "--lost needs the ids of the lost nodes, such as --lost 2,3");
        return CLI_USAGE;
    }
    if ((rc = cli_open(self, &s)) >= 0)
        return rc;
    rc = flotilla_cluster_recover(s.client, lost, count, accepts, (int)s.target.timeout_ms, &recovery,
                                  CLI_ERROR(s));
    if (rc == 0)
        report(self, &s, recovery, accepts);
    flotilla_result_free(recovery);
    rc = cli_end(self, &s, rc);
    return rc >= 0 ? rc : CLI_OK;
}

const struct cli_command recover_commands[] = {
    {
        .name = "cluster recover",
        .arguments = "",
        .summary = "Continue from the survivors after a majority of the nodes is lost for good",
        .examples =
            "  flotilla cluster recover --lost 2,3\n  flotilla cluster recover --lost 2,3 --accept-data-loss",
        .run = recover,
    },
    {0},
};
