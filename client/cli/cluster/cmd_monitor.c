/* The commands that show alerts, and that list and close client connections. */
#include "client/cli/util/operation.h"
#include <inttypes.h>

/* ---- alerts ---- */

static const struct cli_column alert_columns[] = {
    {"SEVERITY", .path = "severity"}, {"ALERT", .path = "code"},
    {"SUBJECT", .path = "subject"},   {"AGE", .path = "since_ms", .format = COLUMN_AGE},
    {"MESSAGE", .path = "message"},   {0},
};

static void print_advice(const json_t *result)
{
    json_t *alerts = cli_member(result, "items"), *alert, *by_code = json_object();
    const char *code;
    for (size_t i = 0; (alert = json_array_get(alerts, i)) != NULL; i++)
        json_object_set(by_code, cli_member_text(alert, "code"), alert);
    if (json_array_size(alerts) > 0)
        putchar('\n');
    json_object_foreach (by_code, code, alert) {
        cli_line(stdout, "%s: %s", code, cli_member_text(alert, "advice"));
        cli_line(stdout, "  runbook: docs/%s", cli_member_text(alert, "runbook"));
    }
    json_decref(by_code);
}

static const struct cli_operation list_alerts = {"listAlerts", .columns = alert_columns,
                                                 .text = "no alert is firing", .print = print_advice};

/* ---- limits ---- */

static const struct cli_column limit_columns[] = {
    {"LIMIT", .path = "name"},
    {"USED", .path = "used", .format = COLUMN_COUNT},
    {"CAPACITY", .path = "capacity", .format = COLUMN_COUNT},
    {"NODE", .path = "node", .format = COLUMN_NUMBER},
    {"REACHED", .path = "reached", .format = COLUMN_COUNT},
    {"EFFECT", .path = "effect"},
    {"PER", .path = "scope"},
    {"USERS AT SHARE", .path = "users_at_share", .format = COLUMN_OPTIONAL},
    {0},
};

static void warn_if_incomplete(const json_t *result)
{
    if (json_is_true(json_object_get(result, "incomplete")))
        cli_line(stderr, "the figures lack a node that is down or did not respond");
}

static const struct cli_operation list_limits = {"listLimits", .columns = limit_columns,
                                                 .print = warn_if_incomplete};

/* ---- connections ---- */

static void protocol_cell(struct cli_table *table, const json_t *connection)
{
    cli_table_cell(table, "%s%s", cli_member_text(connection, "protocol"),
                   cli_member_is_true(connection, "encrypted") ? "+tls" : "");
}

static const struct cli_column connection_columns[] = {
    {"ID", .path = "id"},
    {"PROTOCOL", .cell = protocol_cell},
    {"PEER", .path = "peer"},
    {"USER", .path = "user"},
    {"CLIENT", .path = "client_id"},
    {"AGE", .path = "connected_ms", .format = COLUMN_AGE},
    {"IN", .path = "bytes_in", .format = COLUMN_BYTES},
    {"OUT", .path = "bytes_out", .format = COLUMN_BYTES},
    {0},
};

static void print_omissions(const json_t *result)
{
    const json_t *missing = cli_member(result, "missing_nodes");
    size_t shown = json_array_size(cli_member(result, "items"));
    if ((int64_t)shown < cli_member_integer(result, "total"))
        cli_error(NULL, "showing %zu of %" PRId64 " connections; use --search or --skip", shown,
                  cli_member_integer(result, "total"));
    for (size_t i = 0; i < json_array_size(missing); i++)
        cli_error(NULL, "node %" PRId64 " did not respond, so its connections are missing",
                  cli_member_integer(json_array_get(missing, i), ""));
}

static int list_connections(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation list = {"listConnections", .columns = connection_columns,
                                              .text = "no connection matches", .print = print_omissions};
    struct cli_session s = CLI_SESSION;
    const char *search = NULL;
    int64_t skip = 0;
    struct cli_option options[] = {
        {"search", 0, CLI_TEXT, &search, "TEXT", "a part of the protocol, listener, peer, user or client id",
         0, 0},
        {"skip", 0, CLI_NUMBER, &skip, "N", "omit the first N connections", 0, INT32_MAX},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc != CLI_OK)
        return rc;

    return cli_finish_operation(
        self, &s, &list, json_pack("{ss* sI si}", "search", search, "skip", (json_int_t)skip, "limit", 1000));
}

static const struct cli_operation close_connection = {
    "closeConnection", {"id"}, .text = "closed %s; its client may connect again"};

const struct cli_command monitor_commands[] = {
    {
        .name = "cluster alerts",
        .arguments = "",
        .summary = "Show the alerts that are firing, with the next step",
        .examples = "  flotilla cluster alerts\n  flotilla cluster alerts --json",
        .run = cli_run_operation,
        .operation = &list_alerts,
    },
    {
        .name = "cluster limits",
        .arguments = "",
        .summary = "Show the limits on tables and pools, the fullest first",
        .examples = "  flotilla cluster limits\n  flotilla cluster limits --json",
        .run = cli_run_operation,
        .operation = &list_limits,
    },
    {
        .name = "connection list",
        .arguments = "",
        .summary = "List the client connections of all nodes",
        .examples = "  flotilla connection list\n  flotilla connection list --search billing",
        .run = list_connections,
    },
    {
        .name = "connection close",
        .arguments = "ID",
        .summary = "Close a client's connection",
        .examples = "  flotilla connection close 2-5f3a09c1-17",
        .run = cli_run_operation,
        .operation = &close_connection,
    },
    {0},
};
