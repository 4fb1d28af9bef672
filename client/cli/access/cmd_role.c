/* The commands `flotilla role`. `flotilla acl` changes the rules of a role. */
#include "client/cli/access/report.h"
#include "client/cli/base/cli.h"
#include "client/cli/usage/deletion.h"

#include <inttypes.h>

static const struct cli_column role_columns[] = {
    {"ROLE", .path = "name"},
    {"BUILT IN", .path = "builtin", .format = COLUMN_OPTIONAL},
    {"RULES", .path = "rule_count", .format = COLUMN_NUMBER},
    {"USERS", .path = "user_count", .format = COLUMN_NUMBER},
    {0},
};

static void print_description(const json_t *role)
{
    const json_t *users = cli_member(role, "users");
    int64_t omitted = cli_member_integer(role, "user_count") - (int64_t)json_array_size(users);
    report_rules(cli_member(role, "rules"), cli_member_integer(role, "rule_count"));
    puts(json_array_size(users) > 0 ? "\nassigned to:" : "\nassigned to no user");
    for (size_t i = 0; i < json_array_size(users); i++) {
        cli_line(stdout, "  %s", json_string_value(json_array_get(users, i)));
    }
    if (omitted > 0) {
        printf("and %" PRId64 " more\n", omitted);
    }
}

static const struct cli_operation list_roles = {"listRoles", .is_paged = true, .columns = role_columns};
static const struct cli_operation get_role = {"getRole", {"role"}, .print = print_description};
static const struct cli_operation assign = {
    "assignRole", {"role", "user"}, .text = "assigned role %s to %s", .print = report_late_nodes};
static const struct cli_operation unassign = {
    "unassignRole", {"role", "user"}, .text = "took role %s from %s", .print = report_late_nodes};

static int delete_role(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "role", .missing = FLOTILLA_ERR_NOT_FOUND};
    struct cli_option options[] = {DELETION_OPTIONS(d), CLI_TARGET_OPTIONS(s.target)};
    json_t *result = NULL;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK) {
        status = deletion_open(self, &s, &d);
    }
    if (status == CLI_OK) {
        int rc = access_change(&s, "deleteRole", json_pack("{ss}", "role", s.rest[0]), &result);
        status = rc != 0 ? deletion_end(self, &s, &d, rc) : cli_end(self, &s, 0);
    }
    if (status == CLI_OK) {
        s.target.json ? cli_print_json(json_incref(result)) : cli_line(stdout, "deleted role %s", s.rest[0]);
    }
    json_decref(result);
    return status;
}

const struct cli_command role_commands[] = {
    {
        .name = "role list",
        .arguments = "",
        .summary = "List the roles; `acl grant Role:NAME` creates one",
        .examples = "  flotilla role list",
        .run = cli_run_operation,
        .operation = &list_roles,
    },
    {
        .name = "role describe",
        .arguments = "ROLE",
        .summary = "Show a role's rules and users",
        .examples = "  flotilla role describe viewer",
        .run = cli_run_operation,
        .operation = &get_role,
    },
    {
        .name = "role assign",
        .arguments = "ROLE USER",
        .summary = "Give a role to a user, or to '*' for all users",
        .examples = "  flotilla role assign viewer ada",
        .run = cli_run_operation,
        .operation = &assign,
    },
    {
        .name = "role unassign",
        .arguments = "ROLE USER",
        .summary = "Take a role from a user",
        .examples = "  flotilla role unassign viewer ada",
        .run = cli_run_operation,
        .operation = &unassign,
    },
    {
        .name = "role delete",
        .arguments = "ROLE",
        .summary = "Delete a role's rules, and take it from all users",
        .examples = "  flotilla role delete support",
        .run = delete_role,
    },
    {0},
};
