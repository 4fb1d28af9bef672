/* The commands `flotilla user list`, `describe`, `delete` and `whoami`. */
#include "client/cli/access/acl_options.h"
#include "client/cli/access/report.h"
#include "client/cli/base/cli.h"
#include "client/cli/queues/routes.h"
#include "client/cli/usage/deletion.h"

#include "proto/security/access_json.h"
#include <inttypes.h>
#include <string.h>

/* ---- list, describe and whoami ---- */

static void super_user_cell(struct cli_table *table, const json_t *user)
{
    cli_table_cell(table, "%s", cli_member_is_true(user, "super_user") ? "yes" : "no");
}

static void logged_in_cell(struct cli_table *table, const json_t *session)
{
    cli_table_cell(table, "%s", cli_member_is_true(session, "authenticated") ? "yes" : "no");
}

static void add_mechanism_cell(struct cli_table *table, int64_t iterations)
{
    cli_table_cell(table, iterations > 0 ? "%" PRId64 " iterations" : "-", iterations);
}

static void sha256_cell(struct cli_table *table, const json_t *user)
{
    add_mechanism_cell(table, cli_member_integer(user, "sha256_iterations"));
}

static void sha512_cell(struct cli_table *table, const json_t *user)
{
    add_mechanism_cell(table, cli_member_integer(user, "sha512_iterations"));
}

static const struct cli_column user_columns[] = {
    {"USER", .path = "name"},
    {"SUPER USER", .cell = super_user_cell},
    {"SCRAM-SHA-256", .cell = sha256_cell},
    {"SCRAM-SHA-512", .cell = sha512_cell},
    {"ROLES", .path = "roles", .format = COLUMN_OPTIONAL},
    {0},
};

static const struct cli_column session_columns[] = {
    {"USER", .path = "user"},
    {"LOGGED IN", .cell = logged_in_cell},
    {"SUPER USER", .cell = super_user_cell},
    {"HOST", .path = "host"},
    {"LISTENER", .path = "listener"},
    {"ROLES", .path = "roles", .format = COLUMN_OPTIONAL},
    {0},
};

static void print_row(const json_t *item, const struct cli_column *columns)
{
    json_t *items = json_pack("[O]", item);
    cli_print_table(items, columns);
    json_decref(items);
}

static void print_description(const json_t *user)
{
    const json_t *quotas = cli_member(user, "quotas");
    print_row(user, user_columns);
    putchar('\n');
    if (cli_member_integer(user, "rule_count") > 0) {
        report_rules(cli_member(user, "rules"), cli_member_integer(user, "rule_count"));
    } else {
        puts("no ACLs");
    }
    putchar('\n');
    if (json_array_size(quotas) > 0) {
        cli_print_table(quotas, quota_columns);
    } else {
        puts(quotas != NULL ? "no quotas name this user"
                            : "quotas are not shown: that requires describe-configs on the cluster");
    }
}

static void print_session(const json_t *session)
{
    print_row(session, session_columns);
    const json_t *scopes = cli_member(session, "scopes");
    for (size_t i = 0; i < json_array_size(scopes); i++) {
        cli_line(stdout, "administers the scope %s", json_string_value(json_array_get(scopes, i)));
    }
}

static const struct cli_operation list_users = {"listUsers", .is_paged = true, .columns = user_columns,
                                                .text = "no users"};
static const struct cli_operation get_user = {"getUser", {"user"}, .print = print_description};
static const struct cli_operation whoami = {"whoami", .print = print_session};

/* ---- delete ---- */

/* Returns a library error if the command would delete the user that it runs as. The node would close the
 * connection before it responds, and no administrator might remain. */
static int check_not_self(struct cli_session *s)
{
    json_t *session;
    int rc = cli_call(s, "whoami", json_object(), &session);
    if (rc == 0 && strcmp(cli_member_text(session, "user"), s->rest[0]) == 0) {
        rc = error_set(&s->error, FLOTILLA_ERR_INVALID_ARGUMENT,
                       "you are logged in as %s; log in as another administrator to delete this user",
                       s->rest[0]);
    }
    json_decref(session);
    return rc;
}

/* Deletes the user, and adds the numbers of its removed and remaining rules to `result`. Returns 0 or a
 * library error.
 *
 * The user is deleted first: that may be rejected, and removing a deny rule could widen its rights. */
static int delete_with_rules(struct cli_session *s, const char *principal, bool with_acls, json_t **result)
{
    const struct acl filter = {ACL_RESOURCE_ANY,  ACL_PATTERN_ANY,   NULL, principal, NULL,
                               ACL_OPERATION_ANY, ACL_PERMISSION_ANY};
    json_t *rules = NULL;
    int rc = with_acls ? access_check_deletion(s, &filter) : 0;
    if (rc == 0) {
        rc = access_change(s, "deleteUser", json_pack("{ss}", "user", s->rest[0]), result);
    }
    if (rc == 0) { /* The user's memberships and permissions have been deleted with it. */
        rc = cli_call(s, "listAcls", acl_to_json(&filter), &rules);
    }
    json_int_t count = cli_member_integer(rules, "total");
    json_decref(rules);
    json_object_update_new(*result, json_pack("{sI sI}", "removed_rules", with_acls ? count : 0,
                                              "remaining_rules", with_acls ? 0 : count));
    if (rc != 0 || !with_acls || count == 0) {
        return rc;
    }
    rc = access_change(s, "deleteAcls", acl_to_json(&filter), NULL);
    if (rc != 0) {
        cli_line(stderr, "warning: the user is deleted, but its ACLs may remain; see `flotilla acl revoke`");
    }
    return rc;
}

static void print_deletion(const struct cli_session *s, const json_t *result)
{
    int64_t removed = cli_member_integer(result, "removed_rules"),
            remaining = cli_member_integer(result, "remaining_rules");
    cli_line(stdout, "deleted user %s", s->rest[0]);
    if (removed > 0) {
        printf("removed %" PRId64 " ACL rule%s\n", removed, removed == 1 ? "" : "s");
    } else if (remaining > 0) {
        printf("%" PRId64
               " ACL rule%s for this name, and would apply to a new user, a certificate or a token.\n"
               "Remove them with `flotilla acl revoke`.\n",
               remaining, remaining == 1 ? " remains" : "s remain");
    }
}

/* Prints the routes that the deletion would stop, or with --json the result of the dry run if that is all.
 * Returns 0 or a library error. */
static int preview_deletion(struct cli_session *s, bool is_dry_run)
{
    json_t *result;
    int rc = cli_call(s, "deleteUser", json_pack("{ss sb}", "user", s->rest[0], "dry_run", true), &result);
    const json_t *routes = cli_member(result, "routes");
    bool stops_any =
        json_array_size(cli_member(routes, "items")) > 0 || cli_member_is_true(routes, "omitted");
    if (rc == 0 && s->target.json && is_dry_run) {
        cli_print_json(json_incref(result));
    } else if (stops_any && !s->target.json) {
        cli_line(stdout, "Deleting %s stops these routes until another user adopts them:", s->rest[0]);
        routes_print(routes);
        cli_line(stdout, "Their messages wait. To adopt them, run `flotilla route adopt --owner %s`.",
                 s->rest[0]);
    } else if (rc == 0 && is_dry_run) {
        cli_line(stdout, "Deleting %s stops no route.", s->rest[0]);
    }
    fflush(stdout);
    json_decref(result);
    return rc;
}

static int delete_user(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "user", .missing = FLOTILLA_ERR_NOT_FOUND};
    bool with_acls = false, is_dry_run = false;
    struct cli_option options[] = {
        {"with-acls", 0, CLI_FLAG, &with_acls, NULL, "also remove the user's allow and deny rules", 0, 0},
        {"dry-run", 0, CLI_FLAG, &is_dry_run, NULL, "list the routes that would stop, and delete nothing", 0,
         0},
        DELETION_OPTIONS(d),
        CLI_TARGET_OPTIONS(s.target),
    };
    json_t *result = NULL;
    char principal[ACL_PRINCIPAL_SIZE];
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK) {
        status = acl_principal(self, s.rest[0], principal) ? cli_open(self, &s) : CLI_USAGE;
    }
    if (status != CLI_OK) {
        return status;
    }

    int rc = check_not_self(&s);
    if (rc == 0) {
        rc = preview_deletion(&s, is_dry_run);
    }
    /* Without access control, the question comes first, as for any other deletion that fails. */
    if (rc != 0 && (is_dry_run || rc != FLOTILLA_ERR_SECURITY_DISABLED)) {
        return deletion_end(self, &s, &d, rc);
    }
    if (is_dry_run || (status = deletion_confirm(self, &s.target, d.yes, "user %s", s.rest[0])) != CLI_OK) {
        cli_end(self, &s, 0);
        return status;
    }

    rc = delete_with_rules(&s, principal, with_acls, &result);
    status = rc != 0 ? deletion_end(self, &s, &d, rc) : cli_end(self, &s, 0);
    if (status == CLI_OK) {
        s.target.json ? cli_print_json(json_incref(result)) : print_deletion(&s, result);
    }
    json_decref(result);
    return status;
}

const struct cli_command user_commands[] = {
    {
        .name = "user list",
        .arguments = "",
        .summary = "List the users that have a password",
        .examples = "  flotilla user list\n  flotilla user list --json",
        .run = cli_run_operation,
        .operation = &list_users,
    },
    {
        .name = "user describe",
        .arguments = "USER",
        .summary = "Show a user's login mechanisms, ACLs and quotas",
        .examples = "  flotilla user describe checkout",
        .run = cli_run_operation,
        .operation = &get_user,
    },
    {
        .name = "user delete",
        .arguments = "USER",
        .summary = "Delete a user, close its connections, and stop its webhooks",
        .examples = "  flotilla user delete ada --dry-run\n  flotilla user delete checkout --with-acls",
        .run = delete_user,
    },
    {
        .name = "user whoami",
        .arguments = "",
        .summary = "Show the user and the address that a node sees for you",
        .examples = "  flotilla user whoami",
        .run = cli_run_operation,
        .operation = &whoami,
    },
    {0},
};
