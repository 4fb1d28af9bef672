/* Implements routes.h. */
#include "client/cli/queues/routes.h"
#include <string.h>

static void kind_cell(struct cli_table *table, const json_t *route)
{
    const char *kind = cli_member_text(route, "kind"), *protocol = cli_member_text(route, "protocol");
    cli_table_cell(table, "%s%s%s%s", strcmp(kind, "dead_letters") == 0 ? "dead letters" : kind,
                   protocol[0] != '\0' ? " (" : "", protocol, protocol[0] != '\0' ? ")" : "");
}

static void add_end_cell(struct cli_table *table, const char *kind, const char *name)
{
    if (strcmp(kind, "url") == 0)
        cli_table_cell(table, "%s", name);
    else
        cli_table_cell(table, "%s %s", kind, name[0] != '\0' ? name : "(default)");
}

static void from_cell(struct cli_table *table, const json_t *route)
{
    add_end_cell(table, cli_member_text(route, "from_kind"), cli_member_text(route, "from"));
}

static void to_cell(struct cli_table *table, const json_t *route)
{
    add_end_cell(table, cli_member_text(route, "to_kind"), cli_member_text(route, "to"));
}

static void vhost_cell(struct cli_table *table, const json_t *route)
{
    const char *vhost = cli_member_text(route, "vhost");
    cli_table_cell(table, "%s", strcmp(vhost, "/") != 0 ? vhost : "");
}

static void state_cell(struct cli_table *table, const json_t *route)
{
    const char *reason = cli_member_text(route, "reason");
    cli_table_cell(table, "%s%s%s", cli_member_text(route, "state"), reason[0] != '\0' ? ": " : "", reason);
}

const struct cli_column route_columns[] = {
    {"RECEIVER", .cell = to_cell},
    {"ROUTE", .cell = kind_cell},
    {"FROM", .cell = from_cell},
    {"VHOST", .cell = vhost_cell},
    {"FILTER", "filter", .format = COLUMN_OPTIONAL},
    {"OWNER", "owner", .format = COLUMN_OPTIONAL},
    {"STATE", .cell = state_cell},
    {0},
};

void routes_print(const json_t *list)
{
    bool has_items = json_array_size(cli_member(list, "items")) > 0,
         has_omitted = cli_member_is_true(list, "omitted"),
         is_incomplete = cli_member_is_true(list, "incomplete");
    if (has_items)
        cli_print_table(cli_member(list, "items"), route_columns);
    if (has_omitted)
        puts("Some receivers are not shown, because you may not describe them.");
    if (is_incomplete)
        puts("There may be more receivers: a coordinator did not respond, or they are too many.");
    if (has_items || has_omitted || is_incomplete)
        putchar('\n');
}
