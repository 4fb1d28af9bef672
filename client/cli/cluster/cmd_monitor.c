/* The commands that show alerts and events, and that list and close client connections. */
#include "client/cli/util/operation.h"
#include "client/cli/util/position.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <time.h>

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

/* ---- events ---- */

enum {
    FOLLOW_INTERVAL_MS = 250,
    FOLLOW_OVERLAP_MS = 5000, /* Another node may respond next, and have received an event earlier. */
    FOLLOW_IDS_MAX = 10000,
};

#define EVENT_ROW "%-23s  %-8s  %-18s  %s"

/* The columns have fixed widths, so that the rows of --follow stay aligned. */
static void print_event(const json_t *event)
{
    const int64_t time_ms = cli_member_integer(event, "time_ms");
    const time_t seconds = (time_t)(time_ms / 1000);
    struct tm utc = {0};
    char text[48];
    gmtime_r(&seconds, &utc);
    size_t size = strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", &utc);
    snprintf(text + size, sizeof(text) - size, ".%03d", (int)(time_ms % 1000));
    cli_line(stdout, EVENT_ROW, text, cli_member_text(event, "severity"), cli_member_text(event, "type"),
             cli_member_text(event, "message"));
}

static void print_event_headings(void)
{
    cli_line(stdout, EVENT_ROW, "TIME (UTC)", "SEVERITY", "TYPE", "MESSAGE");
}

static void print_events(const json_t *result)
{
    const json_t *items = cli_member(result, "items");
    if (json_array_size(items) == 0)
        cli_line(stdout, "no events");
    else
        print_event_headings();
    for (size_t i = 0; i < json_array_size(items); i++)
        print_event(json_array_get(items, i));
}

/* Prints the events that differ from those in `shown`, by id, and adds them. */
static void print_changed_events(const json_t *items, json_t *shown, bool as_json)
{
    json_t *event;
    if (json_object_size(shown) > FOLLOW_IDS_MAX) {
        json_t *recent = json_object();
        for (size_t i = 0; (event = json_array_get(items, i)) != NULL; i++)
            json_object_set(recent, cli_member_text(event, "id"),
                            json_object_get(shown, cli_member_text(event, "id")));
        json_object_clear(shown);
        json_object_update_new(shown, recent);
    }
    for (size_t i = 0; (event = json_array_get(items, i)) != NULL; i++) {
        if (json_equal(json_object_get(shown, cli_member_text(event, "id")), cli_member(event, "message")))
            continue;
        json_object_set(shown, cli_member_text(event, "id"), cli_member(event, "message"));
        if (as_json)
            cli_print_json(json_incref(event));
        else
            print_event(event);
    }
    fflush(stdout);
}

static json_t *event_arguments(const char *type, int64_t since_ms)
{
    return json_pack("{ss* sI}", "type", type, "since_ms", (json_int_t)(since_ms > 0 ? since_ms : 0));
}

/* Only the first call may fail, because the command must outlast the failures that it shows. */
static int follow_events(const struct cli_command *self, struct cli_session *s, const char *type,
                         int64_t since_ms)
{
    json_t *result;
    int status = cli_call(s, "listEvents", event_arguments(type, since_ms), &result);
    if (status != 0)
        return cli_end(self, s, status);
    if (!s->target.json)
        print_event_headings();

    json_t *shown = json_object();
    while (!ferror(stdout)) {
        if (result != NULL) {
            print_changed_events(cli_member(result, "items"), shown, s->target.json);
            since_ms = max_i64(since_ms, cli_member_integer(result, "now_ms") - FOLLOW_OVERLAP_MS);
            json_decref(result);
        }
        cli_sleep_ms(FOLLOW_INTERVAL_MS);
        const bool had_failed = status != 0;
        status = cli_call(s, "listEvents", event_arguments(type, since_ms), &result);
        if (status != 0 && !had_failed)
            cli_error(self, "%s; trying again", error_describe(&s->error));
    }
    json_decref(result);
    json_decref(shown);
    return cli_end(self, s, 0);
}

/* An age counts from the cluster's time, because this machine's clock may differ. */
static int time_of_age(struct cli_session *s, int64_t age_ms, int64_t *time_ms)
{
    json_t *result;
    int status = cli_call(s, "listEvents", json_pack("{si}", "limit", 1), &result);
    *time_ms = cli_member_integer(result, "now_ms") - age_ms;
    json_decref(result);
    return status;
}

static int list_events(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation list = {"listEvents", .print = print_events};
    struct cli_session s = CLI_SESSION;
    const char *since = NULL, *type = NULL;
    bool follows = false;
    struct cli_option options[] = {
        {"since", 0, CLI_TEXT, &since, "TIME",
         "only the events of the last 10m, say, or from " POSITION_TIME_HELP, 0, 0},
        {"type", 0, CLI_TEXT, &type, "TYPE",
         "node_left, node_returned, node_isolated, leaders_moved, replicas_caught_up, group_rebalanced, "
         "records_missed or alert",
         0, 0},
        {"follow", 'f', CLI_FLAG, &follows, NULL, "keep printing new events, and a summary again if it grows",
         0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc != CLI_OK)
        return rc;

    int64_t since_ms = 0;
    if (since != NULL && units_parse_duration(since + (since[0] == '-'), &since_ms)) {
        if ((rc = time_of_age(&s, since_ms, &since_ms)) != 0)
            return cli_end(self, &s, rc);
    } else if (since != NULL && !position_parse_time(since, &since_ms)) {
        cli_error(self, "--since needs a duration such as 10m, or " POSITION_TIME_HELP ", not '%s'", since);
        (void)cli_end(self, &s, 0);
        return CLI_USAGE;
    }
    return follows ? follow_events(self, &s, type, since_ms)
                   : cli_finish_operation(self, &s, &list, event_arguments(type, since_ms));
}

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
        .name = "cluster events",
        .arguments = "",
        .summary = "Show what has happened to nodes, leaders, groups and alerts",
        .examples = "  flotilla cluster events --since 10m\n  flotilla cluster events --type leaders_moved "
                    "--json\n  flotilla cluster events --follow",
        .run = list_events,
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
