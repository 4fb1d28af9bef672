/* The commands `flotilla user list`, `describe`, `delete` and `whoami`. */
#include "client/cli/access/acl_options.h"
#include "client/cli/access/report.h"
#include "client/cli/commands/commands.h"
#include "client/cli/usage/deletion.h"

#include <inttypes.h>
#include <string.h>

static const char *yes_or_no(int value)
{
    return value ? "yes" : "no";
}

/* Returns a filter for all rules of one principal. */
static struct flotilla_acl rules_of(const char *principal)
{
    return (struct flotilla_acl){.resource = FLOTILLA_ACL_RESOURCE_ANY,
                                 .pattern = FLOTILLA_ACL_PATTERN_ANY,
                                 .principal = principal,
                                 .operation = FLOTILLA_ACL_OPERATION_ANY,
                                 .permission = FLOTILLA_ACL_PERMISSION_ANY};
}

/* Adds the principal's rules to `set`. Returns 0 or a library error. */
static int find_rules(struct cli_session *s, const char *principal, struct rule_set *set)
{
    const struct flotilla_acl filter = rules_of(principal);
    const struct flotilla_acls *found;
    int rc = flotilla_acl_list(s->client, &filter, (int)s->target.timeout_ms, &found, CLI_ERROR(*s));
    rule_set_take(set, found);
    return rc;
}

/* ---- list ---- */

static json_t *user_json(const struct flotilla_user_info *user)
{
    json_t *iterations = json_object();
    if (user->sha256_iterations != 0) {
        json_object_set_new(iterations, "SCRAM-SHA-256", json_integer(user->sha256_iterations));
    }
    if (user->sha512_iterations != 0) {
        json_object_set_new(iterations, "SCRAM-SHA-512", json_integer(user->sha512_iterations));
    }
    return json_pack("{s:o, s:b, s:o}", "user", cli_json_text(user->name), "super_user", user->super_user,
                     "iterations", iterations);
}

static void add_mechanism_cell(struct cli_table *table, uint32_t iterations)
{
    cli_table_cell(table, iterations != 0 ? "%" PRIu32 " iterations" : "-", iterations);
}

static void print_users(const struct flotilla_users *list)
{
    static const char *const headings[] = {"USER", "SUPER USER", "SCRAM-SHA-256", "SCRAM-SHA-512"};
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < list->count; i++) {
        cli_table_cell(table, "%s", list->users[i]->name);
        cli_table_cell(table, "%s", yes_or_no(list->users[i]->super_user));
        add_mechanism_cell(table, list->users[i]->sha256_iterations);
        add_mechanism_cell(table, list->users[i]->sha512_iterations);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_users_json(const struct flotilla_users *list)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++) {
        json_array_append_new(root, user_json(list->users[i]));
    }
    cli_print_json(root);
}

static int list_users(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_users *list = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status < 0) {
        status = cli_end(self, &s,
                         flotilla_user_list(s.client, NULL, (int)s.target.timeout_ms, &list, CLI_ERROR(s)));
    }
    if (status >= 0) {
        return status;
    }
    s.target.json ? print_users_json(list) : print_users(list);
    flotilla_result_free(list);
    return CLI_OK;
}

/* ---- describe ---- */

struct description {
    const struct flotilla_users *users;   /* Has one entry. */
    struct rule_set rules;                /* Includes the rules for all users. */
    const struct flotilla_quotas *quotas; /* NULL if the caller may not read them. */
};

static int fetch_description(struct cli_session *s, const char *principal, struct description *d)
{
    int rc = flotilla_user_list(s->client, s->rest[0], (int)s->target.timeout_ms, &d->users, CLI_ERROR(*s));
    if (rc == 0) {
        rc = find_rules(s, principal, &d->rules);
    }
    if (rc == 0) {
        rc = find_rules(s, ACL_USER_PREFIX ACL_WILDCARD, &d->rules);
    }
    if (rc != 0) {
        return rc;
    }
    /* Reading quotas requires a different right. */
    rc = flotilla_quota_list(s->client, (int)s->target.timeout_ms, &d->quotas, CLI_ERROR(*s));
    return rc == FLOTILLA_ERR_CLUSTER_DENIED ? 0 : rc;
}

static void print_description(const struct description *d)
{
    print_users(d->users);
    putchar('\n');
    if (d->rules.count > 0) {
        report_rules(&d->rules);
    } else {
        puts("no ACLs");
    }
    putchar('\n');
    if (d->quotas == NULL) {
        puts("quotas are not shown: that requires describe-configs on the cluster");
    } else if (!report_quotas(d->quotas, d->users->users[0]->name)) {
        puts("no quotas name this user");
    }
}

static void print_description_json(const struct description *d)
{
    const struct flotilla_user_info *user = d->users->users[0];
    json_t *root = user_json(user);
    json_object_set_new(root, "rules", report_rules_json(&d->rules));
    json_object_set_new(root, "quotas",
                        d->quotas != NULL ? report_quotas_json(d->quotas, user->name) : json_null());
    cli_print_json(root);
}

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    struct description d = {0};
    char principal[ACL_PRINCIPAL_SIZE];
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status < 0) {
        status = acl_principal(self, s.rest[0], principal) ? cli_open(self, &s) : CLI_USAGE;
    }
    if (status < 0) {
        status = cli_end(self, &s, fetch_description(&s, principal, &d));
    }
    if (status < 0) {
        s.target.json ? print_description_json(&d) : print_description(&d);
    }
    flotilla_result_free(d.users);
    flotilla_result_free(d.quotas);
    rule_set_close(&d.rules);
    return status < 0 ? CLI_OK : status;
}

/* ---- delete ---- */

/* Returns a library error if the command would delete the user that it runs as. The node would close the
 * connection before it responds, and no administrator might remain. */
static int check_not_self(struct cli_session *s)
{
    const struct flotilla_session_info *session;
    int rc = flotilla_session_describe(s->client, (int)s->target.timeout_ms, &session, CLI_ERROR(*s));
    if (rc == 0 && strcmp(session->user, s->rest[0]) == 0) {
        snprintf(CLI_ERROR(*s),
                 "you are logged in as %s; log in as another administrator to delete this user", s->rest[0]);
        rc = FLOTILLA_ERR_INVALID_ARGUMENT;
    }
    flotilla_result_free(session);
    return rc;
}

/* Deletes the user, and adds the user's rules to `rules`. Returns 0 or a library error.
 *
 * The user is deleted first: that may be rejected, and removing a deny rule could widen its rights. */
static int delete_with_rules(struct cli_session *s, const char *principal, bool with_acls,
                             struct rule_set *rules)
{
    int timeout_ms = (int)s->target.timeout_ms;
    int rc = check_not_self(s);
    if (rc == 0) {
        rc = find_rules(s, principal, rules);
    }
    if (rc == 0) {
        rc = report_change(s, flotilla_user_delete(s->client, s->rest[0], timeout_ms, CLI_ERROR(*s)));
    }
    if (rc != 0 || !with_acls || rules->count == 0) {
        return rc;
    }
    const struct flotilla_acl filter = rules_of(principal);
    rc = report_change(s, flotilla_acl_delete(s->client, &filter, timeout_ms, NULL, CLI_ERROR(*s)));
    if (rc != 0) {
        cli_line(stderr, "warning: the user is deleted, but its ACLs may remain; see `flotilla acl revoke`");
    }
    return rc;
}

static void print_deletion(const struct cli_session *s, size_t rule_count, bool with_acls)
{
    if (s->target.json) {
        cli_print_json(json_pack("{s:o, s:b, s:I, s:I}", "user", cli_json_text(s->rest[0]), "deleted", true,
                                 "removed_rules", (json_int_t)(with_acls ? rule_count : 0), "remaining_rules",
                                 (json_int_t)(with_acls ? 0 : rule_count)));
        return;
    }
    cli_line(stdout, "deleted user %s", s->rest[0]);
    if (rule_count > 0 && with_acls) {
        printf("removed %zu ACL rule%s\n", rule_count, rule_count == 1 ? "" : "s");
    } else if (rule_count > 0) {
        printf("%zu ACL rule%s for this name, and would apply to a new user, a certificate or a token.\n"
               "Remove them with `flotilla acl revoke`.\n",
               rule_count, rule_count == 1 ? " remains" : "s remain");
    }
}

static int delete_user(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "user", .missing = FLOTILLA_ERR_NOT_FOUND};
    bool with_acls = false;
    struct cli_option options[] = {
        {"with-acls", 0, CLI_FLAG, &with_acls, NULL, "also remove the user's allow and deny rules", 0, 0},
        DELETION_OPTIONS(d),
        CLI_TARGET_OPTIONS(s.target),
    };
    struct rule_set rules = {0};
    char principal[ACL_PRINCIPAL_SIZE];
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status < 0) {
        status = acl_principal(self, s.rest[0], principal) ? deletion_open(self, &s, &d) : CLI_USAGE;
    }
    if (status < 0) {
        int rc = delete_with_rules(&s, principal, with_acls, &rules);
        status = rc != 0 ? deletion_end(self, &s, &d, rc) : cli_end(self, &s, 0);
    }
    if (status < 0) {
        print_deletion(&s, rules.count, with_acls);
    }
    rule_set_close(&rules);
    return status < 0 ? CLI_OK : status;
}

/* ---- whoami ---- */

static void print_session(const struct flotilla_session_info *session)
{
    static const char *const headings[] = {"USER", "LOGGED IN", "SUPER USER", "HOST", "LISTENER"};
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    cli_table_cell(table, "%s", session->user);
    cli_table_cell(table, "%s", yes_or_no(session->authenticated));
    cli_table_cell(table, "%s", yes_or_no(session->super_user));
    cli_table_cell(table, "%s", session->host);
    cli_table_cell(table, "%s", session->listener);
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static int whoami(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_session_info *session = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status < 0) {
        status = cli_end(
            self, &s, flotilla_session_describe(s.client, (int)s.target.timeout_ms, &session, CLI_ERROR(s)));
    }
    if (status >= 0) {
        return status;
    }
    if (s.target.json) {
        cli_print_json(json_pack("{s:o, s:b, s:b, s:o, s:o}", "user", cli_json_text(session->user),
                                 "logged_in", session->authenticated, "super_user", session->super_user,
                                 "host", cli_json_text(session->host), "listener",
                                 cli_json_text(session->listener)));
    } else {
        print_session(session);
    }
    flotilla_result_free(session);
    return CLI_OK;
}

const struct cli_command user_commands[] = {
    {
        .name = "user list",
        .arguments = "",
        .summary = "List the users that have a password",
        .examples = "  flotilla user list\n  flotilla user list --json",
        .run = list_users,
    },
    {
        .name = "user describe",
        .arguments = "USER",
        .summary = "Show a user's login mechanisms, ACLs and quotas",
        .examples = "  flotilla user describe checkout",
        .run = describe,
    },
    {
        .name = "user delete",
        .arguments = "USER",
        .summary = "Delete a user and close its connections",
        .examples = "  flotilla user delete checkout --with-acls",
        .run = delete_user,
    },
    {
        .name = "user whoami",
        .arguments = "",
        .summary = "Show the user and the address that a node sees for you",
        .examples = "  flotilla user whoami",
        .run = whoami,
    },
    {0},
};
