/* The command `flotilla cluster alerts`. */
#include "client/cli/commands/commands.h"
#include "client/cli/util/connect.h"
#include "flotilla_admin.h"

#include <string.h>

static const char *severity_of(const struct flotilla_alert *alert)
{
    return alert->warning ? "warning" : "error";
}

static void print_json(const struct flotilla_alert_list *list)
{
    json_t *items = json_array();
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_alert *a = list->alerts[i];
        json_array_append_new(items, json_pack("{ss ss so so ss ss sI}", "code", a->code, "severity",
                                               severity_of(a), "subject", cli_json_text(a->subject),
                                               "message", cli_json_text(a->message), "advice", a->advice,
                                               "runbook", a->runbook, "since_ms", (json_int_t)a->since_ms));
    }
    cli_print_json(items);
}

static bool is_first_with_its_code(const struct flotilla_alert_list *list, size_t index)
{
    for (size_t i = 0; i < index; i++)
        if (strcmp(list->alerts[i]->code, list->alerts[index]->code) == 0)
            return false;
    return true;
}

static void print_text(const struct flotilla_alert_list *list)
{
    static const char *const headings[] = {"SEVERITY", "ALERT", "SUBJECT", "AGE", "MESSAGE"};
    static const bool right[] = {false, false, false, true, false};
    char age[32];
    struct cli_table *t = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_alert *a = list->alerts[i];
        cli_table_cell(t, "%s", severity_of(a));
        cli_table_cell(t, "%s", a->code);
        cli_table_cell(t, "%s", a->subject);
        cli_table_cell(t, "%s", cli_duration(age, sizeof(age), cli_wall_ms() - a->since_ms));
        cli_table_cell(t, "%s", a->message);
    }
    cli_table_print(t, stdout);
    cli_table_destroy(t);
    printf("\n");
    for (size_t i = 0; i < list->count; i++) {
        if (!is_first_with_its_code(list, i))
            continue;
        cli_line(stdout, "%s: %s", list->alerts[i]->code, list->alerts[i]->advice);
        cli_line(stdout, "  runbook: docs/%s", list->alerts[i]->runbook);
    }
}

static int alerts(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_alert_list *list = NULL;
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc < 0)
        rc = cli_end(self, &s, flotilla_alert_list(s.client, (int)s.target.timeout_ms, &list, CLI_ERROR(s)));
    if (rc >= 0)
        return rc;
    if (s.target.json)
        print_json(list);
    else if (list->count == 0)
        puts("no alert is firing");
    else
        print_text(list);
    flotilla_result_free(list);
    return CLI_OK;
}

const struct cli_command cmd_cluster_alerts = {
    .name = "cluster alerts",
    .arguments = "",
    .summary = "Show the alerts that are firing, with the next step",
    .examples = "  flotilla cluster alerts\n  flotilla cluster alerts --json",
    .run = alerts,
};
