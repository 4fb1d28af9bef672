/* `flotilla cluster recover`: continues from the survivors after a majority of the nodes is lost for good. */
#include "client/cli/usage/deletion.h"
#include "client/cli/util/connect.h"
#include "flotilla_admin.h"
#include "proto/lost_records.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { NOTICE_SIZE = 400, LOST_MAX = 128, TIMEOUT_DEFAULT_MS = 120000 };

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

/* Returns the end of the surviving records, or -1 if that is unknown. */
static int64_t end_offset(const struct flotilla_recovered_log *log)
{
    for (size_t i = 0; i < log->survivor_count; i++)
        if (log->survivors[i]->node_id == log->chosen)
            return log->survivors[i]->end_offset;
    return log->survivor_count == 0 ? 0 : -1;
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

static void print_json(const struct flotilla_recovery *recovery, bool acted)
{
    json_t *logs = json_array();
    for (size_t i = 0; i < recovery->count; i++)
        json_array_append_new(logs, log_json(recovery->logs[i]));
    cli_print_json(json_pack("{s:b, s:o}", "dry_run", !acted, "logs", logs));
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

static const char *jump_notice(const struct flotilla_recovery *recovery, char text[NOTICE_SIZE])
{
    if (recovery->offset_jump == 0)
        return OFFSET_JUMP_NOTICE;
    snprintf(text, NOTICE_SIZE, SMALL_JUMP_NOTICE, (long long)recovery->offset_jump);
    return text;
}

static void print_text(const struct flotilla_recovery *recovery, bool acted)
{
    char notice[NOTICE_SIZE];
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
               "Any records from END OFFSET on are lost, and the offsets of these logs jump.\n"
               "Next, add nodes, as docs/how-to/lost-majority.md describes.\n",
               recovery->count, empty);
    else
        printf(
            "\nlogs that may have lost records: %zu, without a survivor: %zu; nothing was changed\n%s\n"
            "If a lost node's data directory still exists, keep it: `flotilla log dump --records` reads it.\n"
            "To give up everything that only the lost nodes have, repeat this with --accept-data-loss.\n",
            recovery->count, empty, jump_notice(recovery, notice));
}

static int recover(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *list = "";
    bool accepts = false, yes = false;
    struct cli_option options[] = {
        {"lost", 0, CLI_TEXT, &list, "ID,...",
         "the nodes that will never return; removed nodes count without it", 0, 0},
        {"accept-data-loss", 0, CLI_FLAG, &accepts, NULL, "recover, instead of only showing what survives", 0,
         0},
        {"yes", 'y', CLI_FLAG, &yes, NULL, "do not ask for a confirmation", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    const struct flotilla_recovery *recovery = NULL;
    uint32_t lost[LOST_MAX];
    s.target.timeout_ms = TIMEOUT_DEFAULT_MS;
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 0);
    if (rc != CLI_OK)
        return rc;

    size_t count = parse_ids(list, lost);
    if (count == 0 && list[0] != '\0') {
        cli_error(self, "--lost needs the ids of the lost nodes, such as --lost 2,3");
        return CLI_USAGE;
    }
    rc = cli_open(self, &s);
    if (rc != CLI_OK)
        return rc;

    /* Only the survivors know the size of the jump, so a check comes first. */
    const int timeout_ms = (int)s.target.timeout_ms;
    rc = flotilla_cluster_recover(s.client, lost, count, false, timeout_ms, &recovery, CLI_ERROR(s));
    if (rc == 0 && accepts) {
        char notice[NOTICE_SIZE];
        int answer = deletion_confirm_notice(self, yes || s.target.json, jump_notice(recovery, notice));
        flotilla_result_free(recovery);
        if (answer != CLI_OK) {
            (void)cli_end(self, &s, 0);
            return answer;
        }
        rc = flotilla_cluster_recover(s.client, lost, count, true, timeout_ms, &recovery, CLI_ERROR(s));
    }

    if (rc == 0)
        (s.target.json ? print_json : print_text)(recovery, accepts);
    flotilla_result_free(recovery);
    return cli_end(self, &s, rc);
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
