/* The commands `flotilla acl grant`, `deny`, `revoke` and `list`. */
#include "client/cli/access/acl_options.h"
#include "client/cli/access/report.h"
#include "client/cli/commands/commands.h"

#include <stdlib.h>

#define HOST_HELP "only for clients with this IP address; repeatable"

static const char *plural(size_t count)
{
    return count == 1 ? "" : "s";
}

/* Prints the rules that a command has changed, below a line such as "granted 3 rules". */
static void print_change(const struct cli_session *s, const char *verb, const char *json_key,
                         const struct rule_set *set)
{
    size_t total = set->count + set->omitted;
    if (s->target.json) {
        cli_print_json(json_pack("{s:I, s:o}", json_key, (json_int_t)total, "rules", report_rules_json(set)));
        return;
    }
    printf("%s %zu rule%s\n", verb, total, plural(total));
    report_rules(set);
    if (set->omitted > 0) {
        printf("and %zu more\n", set->omitted);
    }
}

/* ---- grant and deny ---- */

static int create_rules(const struct cli_command *self, struct cli_session *s, struct acl_options *o,
                        enum flotilla_acl_permission permission)
{
    int status = acl_options_expand(self, o, s, ACL_TO_CREATE, permission) ? cli_open(self, s) : CLI_USAGE;
    if (status >= 0) {
        return status;
    }
    struct rule_set set = {0};
    for (size_t i = 0; i < o->count; i++) {
        rule_set_add(&set, &(const struct flotilla_acl *){&o->rules[i]}, 1);
    }
    int rc = flotilla_acl_create(s->client, set.rules, set.count, (int)s->target.timeout_ms, CLI_ERROR(*s));
    if (report_change(s, rc) == 0) {
        report_unknown_user(s, o->user);
    }
    status = cli_end(self, s, rc);
    if (status < 0) {
        print_change(s, "added", "added", &set);
    }
    if (status < 0 && o->consumer && o->topics.count > 0 && o->queues.count == 0 && o->groups.count == 0) {
        cli_hint("To consume in a group, the user also needs a grant with --group.");
    }
    rule_set_close(&set);
    return status < 0 ? CLI_OK : status;
}

static int grant(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct acl_options o = {0};
    struct cli_option options[] = {
        {"producer", 0, CLI_FLAG, &o.producer, NULL,
         "write, describe and create the topics, queues and exchanges; write and describe the transactional "
         "ids; write the subjects",
         0, 0},
        {"consumer", 0, CLI_FLAG, &o.consumer, NULL,
         "read and describe the topics, queues and exchanges; create and bind the queues; read the groups "
         "and subjects",
         0, 0},
        ACL_OPTIONS(o),
        ACL_PREFIX_OPTION(o),
        {"host", 0, CLI_LIST, &o.hosts, "ADDRESS", HOST_HELP, 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status < 0) {
        status = create_rules(self, &s, &o, FLOTILLA_ACL_ALLOW);
    }
    acl_options_close(&o);
    return status;
}

static int deny(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct acl_options o = {0};
    struct cli_option options[] = {
        ACL_OPTIONS(o),
        ACL_PREFIX_OPTION(o),
        {"host", 0, CLI_LIST, &o.hosts, "ADDRESS", HOST_HELP, 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status < 0) {
        status = create_rules(self, &s, &o, FLOTILLA_ACL_DENY);
    }
    acl_options_close(&o);
    return status;
}

/* ---- revoke and list ---- */

/* Adds the rules that the filters select to `set`. Returns 0 or a library error. */
static int find_rules(struct cli_session *s, const struct acl_options *o, struct rule_set *set)
{
    int rc = 0;
    for (size_t i = 0; i < o->count && rc == 0; i++) {
        const struct flotilla_acls *found;
        rc = flotilla_acl_list(s->client, &o->rules[i], (int)s->target.timeout_ms, &found, CLI_ERROR(*s));
        rule_set_take(set, found);
    }
    return rc;
}

/* Deletes the rules that the filters select, and adds them to `set`. Returns 0 or a library error. */
static int delete_rules(struct cli_session *s, const struct acl_options *o, struct rule_set *set)
{
    int rc = 0;
    for (size_t i = 0; i < o->count && rc == 0; i++) {
        const struct flotilla_acls *deleted;
        rc = report_change(s, flotilla_acl_delete(s->client, &o->rules[i], (int)s->target.timeout_ms,
                                                  &deleted, CLI_ERROR(*s)));
        rule_set_take(set, deleted);
    }
    return rc;
}

static int revoke_rules(const struct cli_command *self, struct cli_session *s, struct acl_options *o,
                        enum flotilla_acl_permission permission, bool dry_run)
{
    if (s->rest_count == 0 && !acl_options_have_resource(o)) {
        cli_error(self, "name a user or a resource whose rules are to be removed");
        return CLI_USAGE;
    }
    int status = acl_options_expand(self, o, s, ACL_TO_SELECT, permission) ? cli_open(self, s) : CLI_USAGE;
    if (status >= 0) {
        return status;
    }
    /* The search comes first because a deletion that is retried after a lost response also finds nothing. */
    struct rule_set found = {0}, deleted = {0};
    int rc = find_rules(s, o, &found);
    if (rc == 0 && found.count > 0 && !dry_run) {
        rc = delete_rules(s, o, &deleted);
    }
    status = cli_end(self, s, rc);
    if (status < 0 && found.count == 0) {
        cli_error(
            self,
            "no %s rule matches. Names must be given as `flotilla acl list` shows them: with --prefix for a "
            "prefixed rule, and with --deny for a deny rule",
            permission == FLOTILLA_ACL_DENY ? "deny" : "allow");
        status = CLI_FAILED;
    } else if (status < 0 && dry_run) {
        print_change(s, "would remove", "would_remove", &found);
    } else if (status < 0 || deleted.count > 0) {
        print_change(s, "removed", "removed", &deleted);
    }
    rule_set_close(&found);
    rule_set_close(&deleted);
    return status < 0 ? CLI_OK : status;
}

static int revoke_command(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct acl_options o = {0};
    bool denials = false, dry_run = false;
    struct cli_option options[] = {
        {"producer", 0, CLI_FLAG, &o.producer, NULL, "the rules that `grant --producer` adds", 0, 0},
        {"consumer", 0, CLI_FLAG, &o.consumer, NULL, "the rules that `grant --consumer` adds", 0, 0},
        ACL_OPTIONS(o),
        ACL_PREFIX_OPTION(o),
        {"host", 0, CLI_LIST, &o.hosts, "ADDRESS", "only the rules for this IP address; repeatable", 0, 0},
        {"deny", 0, CLI_FLAG, &denials, NULL, "remove deny rules instead of allow rules", 0, 0},
        {"dry-run", 0, CLI_FLAG, &dry_run, NULL, "show the rules, but do not remove them", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status < 0) {
        status = revoke_rules(self, &s, &o, denials ? FLOTILLA_ACL_DENY : FLOTILLA_ACL_ALLOW, dry_run);
    }
    acl_options_close(&o);
    return status;
}

static int list_rules(const struct cli_command *self, struct cli_session *s, struct acl_options *o)
{
    bool is_valid = acl_options_expand(self, o, s, ACL_TO_SELECT, FLOTILLA_ACL_PERMISSION_ANY);
    int status = is_valid ? cli_open(self, s) : CLI_USAGE;
    if (status >= 0) {
        return status;
    }
    /* The rules that apply to a resource include those for its prefixes and for all names. */
    for (size_t i = 0; i < o->count; i++) {
        if (o->rules[i].pattern == FLOTILLA_ACL_LITERAL) {
            o->rules[i].pattern = FLOTILLA_ACL_PATTERN_MATCH;
        }
    }
    struct rule_set set = {0};
    status = cli_end(self, s, find_rules(s, o, &set));
    if (status < 0) {
        s->target.json ? cli_print_json(report_rules_json(&set)) : report_rules(&set);
    }
    rule_set_close(&set);
    return status < 0 ? CLI_OK : status;
}

static int list(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct acl_options o = {0};
    struct cli_option options[] = {
        ACL_OPTIONS(o),
        ACL_PREFIX_OPTION(o),
        {"host", 0, CLI_LIST, &o.hosts, "ADDRESS", "only the rules for this IP address; repeatable", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status < 0) {
        status = list_rules(self, &s, &o);
    }
    acl_options_close(&o);
    return status;
}

const struct cli_command acl_commands[] = {
    {
        .name = "acl grant",
        .arguments = "USER",
        .summary = "Allow a user, or '*' for all users, to perform operations",
        .examples =
            "  flotilla acl grant checkout --producer --topic order.created\n"
            "  flotilla acl grant billing --consumer --topic order. --group billing --prefix\n"
            "  flotilla acl grant mailer --consumer --queue email.welcome --exchange email --vhost shop\n"
            "  flotilla acl grant pricing --consumer --subject quotes. --prefix\n"
            "  flotilla acl grant monitor --cluster --operation describe --host 10.0.0.7",
        .run = grant,
    },
    {
        .name = "acl deny",
        .arguments = "USER",
        .summary = "Forbid operations, whatever the user has been granted",
        .examples = "  flotilla acl deny billing --topic order.secrets --operation read,describe\n"
                    "  flotilla acl deny '*' --topic '*' --operation delete",
        .run = deny,
    },
    {
        .name = "acl revoke",
        .arguments = "[USER]",
        .summary = "Remove the rules of a user or a resource",
        .examples = "  flotilla acl revoke checkout --producer --topic order.created\n"
                    "  flotilla acl revoke billing --dry-run\n"
                    "  flotilla acl revoke billing --deny --topic order.secrets",
        .run = revoke_command,
    },
    {
        .name = "acl list",
        .arguments = "[USER]",
        .summary = "List all rules, a user's, or those that apply to a resource",
        .examples =
            "  flotilla acl list\n  flotilla acl list billing\n  flotilla acl list --topic order.created",
        .run = list,
    },
    {0},
};
