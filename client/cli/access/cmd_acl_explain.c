/* The command `flotilla acl explain`. The node's authorizer decides; this file only presents its verdicts. */
#include "client/cli/access/acl_options.h"
#include "client/cli/access/report.h"
#include "client/cli/base/cli.h"
#include "proto/util/memory.h"

#include <stdlib.h>
#include <string.h>

struct check {
    const struct acl *request;
    json_t *result;
    char *fix; /* The command that grants the missing right, or NULL. */
};

static const char *operation_of(const struct check *c)
{
    return acl_operation_name(c->request->operation);
}

static const char *resource_of(const struct check *c)
{
    return acl_resource_name(c->request->resource);
}

/* ---- the command that grants a missing right ---- */

/* Writes a space and `word`, quoted for a shell if necessary. */
static void put_word(FILE *out, const char *word)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-@:/,";
    if (word[strspn(word, plain)] == 0) {
        fprintf(out, " %s", word);
        return;
    }
    fputs(" '", out);
    for (; *word != 0; word++) {
        fputs(*word == '\'' ? "'\\''" : (char[]){*word, 0}, out);
    }
    fputc('\'', out);
}

/* Returns the command line, which the caller frees. */
static char *grant_command(const struct check *c)
{
    char *text = NULL;
    size_t size;
    FILE *out = memory_checked(open_memstream(&text, &size));
    fputs("flotilla acl grant", out);
    put_word(out, cli_member_text(c->result, "user"));
    fprintf(out, " --%s", resource_of(c));
    if (c->request->resource != ACL_CLUSTER) {
        put_word(out, c->request->name);
    }
    fprintf(out, " --operation %s", operation_of(c));
    if (c->request->host != NULL) {
        fputs(" --host", out);
        put_word(out, cli_member_text(c->result, "host"));
    }
    fclose(out);
    return text;
}

static bool lacks_a_grant(const json_t *result)
{
    return !cli_member_is_true(result, "allowed") && !cli_member_is_true(result, "denied_by_rule") &&
           !cli_member_is_true(result, "needs_super_user");
}

/* Returns true if the check is for `describe`, and the fix of an earlier check also grants that. */
static bool is_fixed_earlier(const struct check *checks, size_t at)
{
    const struct acl *request = checks[at].request;
    for (size_t i = 0; i < at && request->operation == ACL_DESCRIBE; i++) {
        const struct acl *earlier = checks[i].request;
        if (checks[i].fix != NULL && earlier->operation != ACL_CREATE &&
            earlier->resource == request->resource && strcmp(earlier->name, request->name) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- output ---- */

static void print_json(const struct check *checks, size_t count, bool allowed)
{
    json_t *array = json_array();
    for (const struct check *c = checks; c < checks + count; c++) {
        json_object_update_new(c->result,
                               json_pack("{ss ss ss ss?}", "operation", operation_of(c), "resource",
                                         resource_of(c), "name", c->request->name, "fix", c->fix));
        json_array_append(array, c->result);
    }
    cli_print_json(json_pack("{ss ss sb so}", "user", cli_member_text(checks[0].result, "user"), "host",
                             cli_member_text(checks[0].result, "host"), "allowed", allowed, "checks", array));
}

static void print_advice(const struct check *checks, size_t count)
{
    bool has_fix = false, has_deny_rule = false;
    for (const struct check *c = checks; c < checks + count; c++) {
        if (c->fix != NULL) {
            fputs(has_fix ? "" : "\nTo grant what is missing:\n", stdout);
            cli_line(stdout, "  %s", c->fix);
            has_fix = true;
        }
        has_deny_rule |= cli_member_is_true(c->result, "denied_by_rule");
    }
    if (has_deny_rule) {
        puts("\nA deny rule overrides every grant. `flotilla acl revoke --deny` removes it.");
    }
}

static void print_text(const struct check *checks, size_t count, bool allowed)
{
    cli_line(stdout, "%s for user %s from %s", allowed ? "allowed" : "denied",
             cli_member_text(checks[0].result, "user"), cli_member_text(checks[0].result, "host"));
    for (const struct check *c = checks; c < checks + count; c++) {
        bool is_cluster = c->request->resource == ACL_CLUSTER;
        putchar('\n');
        cli_line(stdout, "  %-7s  %s %s%s%s", cli_member_is_true(c->result, "allowed") ? "allowed" : "denied",
                 operation_of(c), resource_of(c), is_cluster ? "" : " ", is_cluster ? "" : c->request->name);
        cli_line(stdout, "           %s", cli_member_text(c->result, "reason"));
    }
    print_advice(checks, count);
}

/* ---- the command ---- */

/* Returns NULL if the command line has no role. No user has a name with the prefix of roles, so such a name
 * stands for a user who has only that role. */
static json_t *roles_of(const struct acl_options *o)
{
    const char *role = o->user != NULL ? acl_role_of(o->user) : NULL;
    json_t *roles = role != NULL || o->roles.count > 0 ? json_pack("[s*]", role) : NULL;
    for (size_t i = 0; i < o->roles.count; i++) {
        json_array_append_new(roles, json_string(o->roles.items[i]));
    }
    return roles;
}

/* Fills one check for each of the expanded requests. Returns 0 or a library error. */
static int run_checks(struct cli_session *s, const struct acl_options *o, struct check *checks)
{
    for (size_t i = 0; i < o->count; i++) {
        const struct acl *r = checks[i].request = &o->rules[i];
        json_t *question = json_pack("{ss* so* ss* ss ss ss}", "user", o->user, "roles", roles_of(o), "host",
                                     r->host, "operation", operation_of(&checks[i]), "resource",
                                     resource_of(&checks[i]), "name", r->name);
        int rc = cli_call(s, "explainAccess", question, &checks[i].result);
        if (rc != 0) {
            return rc;
        }
        if (lacks_a_grant(checks[i].result) && !is_fixed_earlier(checks, i)) {
            checks[i].fix = grant_command(&checks[i]);
        }
    }
    if (o->user != NULL && o->roles.count == 0) {
        report_unknown_user(s, o->user);
    }
    return 0;
}

static bool check_options(const struct cli_command *self, const struct acl_options *o)
{
    for (size_t i = 0; i < o->count; i++) {
        if (o->rules[i].operation == ACL_ALL) {
            cli_error(self, "no request needs the operation \"all\"; name the operations to check");
            return false;
        }
    }
    if (o->hosts.count > 1) {
        cli_error(self, "--host may be given only once");
    }
    return o->hosts.count <= 1;
}

static int explain_requests(const struct cli_command *self, struct cli_session *s, struct acl_options *o)
{
    bool is_valid = acl_options_expand(self, o, s, ACL_TO_EXPLAIN, ACL_ALLOW) && check_options(self, o);
    int status = is_valid ? cli_open(self, s) : CLI_USAGE;
    if (status != CLI_OK) {
        return status;
    }

    struct check *checks = memory_zalloc(o->count * sizeof(*checks));
    status = cli_end(self, s, run_checks(s, o, checks));
    if (status == CLI_OK) {
        bool allowed = true;
        for (size_t i = 0; i < o->count; i++) {
            allowed &= cli_member_is_true(checks[i].result, "allowed");
        }
        s->target.json ? print_json(checks, o->count, allowed) : print_text(checks, o->count, allowed);
        status = allowed ? CLI_OK : CLI_FAILED;
    }
    for (size_t i = 0; i < o->count; i++) {
        json_decref(checks[i].result);
        free(checks[i].fix);
    }
    free(checks);
    return status;
}

static int explain(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct acl_options o = {0};
    struct cli_option options[] = {
        {"producer", 0, CLI_FLAG, &o.producer, NULL, "check everything that a producer needs", 0, 0},
        {"consumer", 0, CLI_FLAG, &o.consumer, NULL, "check everything that a consumer needs", 0, 0},
        ACL_OPTIONS(o),
        {"role", 0, CLI_LIST, &o.roles, "NAME", "a role in the user's token; repeatable", 0, 0},
        {"host", 0, CLI_LIST, &o.hosts, "ADDRESS", "the client's IP address (default: this machine's)", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK) {
        status = explain_requests(self, &s, &o);
    }
    acl_options_close(&o);
    return status;
}

const struct cli_command acl_explain_commands[] = {
    {
        .name = "acl explain",
        .arguments = "[USER]",
        .summary = "Show why a request is allowed (exit status 0) or denied (1)",
        .common = "producer consumer topic group queue operation",
        .examples =
            "  flotilla acl explain billing --consumer --topic order.created --group billing\n"
            "  flotilla acl explain checkout --operation write --topic order.created --host 10.0.0.7\n"
            "  flotilla acl explain sso:ada --role support --operation read --queue email.welcome\n"
            "  flotilla acl explain --operation alter --cluster    # for your own user",
        .run = explain,
    },
    {0},
};
