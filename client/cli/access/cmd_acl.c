/* The commands `flotilla acl grant`, `deny`, `revoke`, `list` and `delegate`. */
#include "client/cli/access/acl_options.h"
#include "client/cli/access/report.h"
#include "client/cli/base/cli.h"

#include "proto/security/access_json.h"
#include <inttypes.h>

#define HOST_HELP "only for clients with this IP address; repeatable"

/* Prints a result whose member `list` has rules, below a line such as "added 3 rules". */
static void print_change(const struct cli_session *s, const char *verb, json_t *result, const char *list)
{
    int64_t total = cli_member_integer(result, "total");
    if (s->target.json) {
        cli_print_json(json_incref(result));
        return;
    }
    printf("%s %" PRId64 " rule%s\n", verb, total, total == 1 ? "" : "s");
    report_rules(cli_member(result, list), total);
}

/* ---- grant and deny ---- */

static int create_rules(const struct cli_command *self, struct cli_session *s, const struct acl_options *o)
{
    int status = cli_open(self, s);
    if (status != CLI_OK) {
        return status;
    }

    json_t *rules = json_array(), *result;
    bool is_text = true;
    for (size_t i = 0; i < o->count; i++) {
        is_text &= json_array_append_new(rules, acl_to_json(&o->rules[i])) == 0;
    }
    rules_deduplicate(rules);
    int rc = access_change(s, "createAcls", is_text ? json_pack("{sO}", "rules", rules) : NULL, &result);
    if (rc == 0) {
        report_unknown_user(s, o->user);
    }
    status = cli_end(self, s, rc);
    if (status == CLI_OK) {
        print_change(s, "added", result, "rules");
    }
    if (status == CLI_OK && o->consumer && o->topics.count > 0 && o->queues.count == 0 &&
        o->groups.count == 0) {
        cli_hint("To consume in a group, the user also needs a grant with --group.");
    }
    json_decref(rules);
    json_decref(result);
    return status;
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
    if (status == CLI_OK) {
        status = acl_options_expand(self, &o, &s, ACL_TO_CREATE, ACL_ALLOW) ? create_rules(self, &s, &o)
                                                                            : CLI_USAGE;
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
    if (status == CLI_OK) {
        status = acl_options_expand(self, &o, &s, ACL_TO_CREATE, ACL_DENY) ? create_rules(self, &s, &o)
                                                                           : CLI_USAGE;
    }
    acl_options_close(&o);
    return status;
}

/* ---- revoke and list ---- */

/* Stores the rules that the filters select in `found`, like a result of listAcls. Returns 0 or a library
 * error. The caller releases `found` in either case. */
static int find_rules(struct cli_session *s, const struct acl_options *o, json_t **found)
{
    json_t *rules = json_array(), *part;
    int rc = 0;
    for (size_t i = 0; i < o->count && rc == 0; i++) {
        rc = cli_call_all(s, "listAcls", acl_to_json(&o->rules[i]), &part);
        json_array_extend(rules, cli_member(part, "items"));
        json_decref(part);
    }
    rules_deduplicate(rules);
    *found = json_pack("{so sI}", "items", rules, "total", (json_int_t)json_array_size(rules));
    return rc;
}

/* Works like find_rules, but deletes the rules, and combines the results of deleteAcls. */
static int delete_rules(struct cli_session *s, const struct acl_options *o, json_t **deleted)
{
    json_t *rules = json_array(), *part;
    json_int_t total = 0;
    int rc = 0;
    *deleted = json_object();
    for (size_t i = 1; i < o->count && rc == 0; i++) {
        rc = access_check_deletion(s, &o->rules[i]);
    }
    for (size_t i = 0; i < o->count && rc == 0; i++) {
        rc = access_change(s, "deleteAcls", acl_to_json(&o->rules[i]), &part);
        json_array_extend(rules, cli_member(part, "rules"));
        total += json_integer_value(cli_member(part, "total"));
        json_object_update_new(*deleted, part);
    }
    json_object_update_new(*deleted, json_pack("{so sI}", "rules", rules, "total", total));
    return rc;
}

static int revoke_rules(const struct cli_command *self, struct cli_session *s, struct acl_options *o,
                        enum acl_permission permission, bool dry_run)
{
    int status = cli_open(self, s);
    if (status != CLI_OK) {
        return status;
    }

    /* The search comes first because a deletion that is retried after a lost response also finds nothing. */
    json_t *found, *deleted = NULL;
    int rc = find_rules(s, o, &found);
    bool is_found = cli_member_integer(found, "total") > 0;
    if (rc == 0 && is_found && !dry_run) {
        rc = delete_rules(s, o, &deleted);
    }
    status = cli_end(self, s, rc);
    if (status == CLI_OK && !is_found) {
        cli_error(
            self,
            "no %s rule matches. Names must be given as `flotilla acl list` shows them: with --prefix for a "
            "prefixed rule, and with --deny for a deny rule",
            permission == ACL_DENY ? "deny" : "allow");
        status = CLI_FAILED;
    } else if (status == CLI_OK && dry_run) {
        print_change(s, "would remove", found, "items");
    } else if (status == CLI_OK || cli_member_integer(deleted, "total") > 0) {
        print_change(s, "removed", deleted, "rules");
    }
    json_decref(found);
    json_decref(deleted);
    return status;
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
    enum acl_permission permission = denials ? ACL_DENY : ACL_ALLOW;
    if (status == CLI_OK && s.rest_count == 0 && !acl_options_have_resource(&o)) {
        cli_error(self, "name a user or a resource whose rules are to be removed");
        status = CLI_USAGE;
    } else if (status == CLI_OK) {
        status = acl_options_expand(self, &o, &s, ACL_TO_SELECT, permission)
                     ? revoke_rules(self, &s, &o, permission, dry_run)
                     : CLI_USAGE;
    }
    acl_options_close(&o);
    return status;
}

static int list_rules(const struct cli_command *self, struct cli_session *s, struct acl_options *o)
{
    bool is_valid = acl_options_expand(self, o, s, ACL_TO_SELECT, ACL_PERMISSION_ANY);
    int status = is_valid ? cli_open(self, s) : CLI_USAGE;
    if (status != CLI_OK) {
        return status;
    }

    /* The rules that apply to a resource include those for its prefixes and for all names. */
    for (size_t i = 0; i < o->count; i++) {
        if (o->rules[i].pattern == ACL_LITERAL) {
            o->rules[i].pattern = ACL_PATTERN_MATCH;
        }
    }
    json_t *found;
    status = cli_end(self, s, find_rules(s, o, &found));
    if (status == CLI_OK) {
        s->target.json ? cli_print_json(json_incref(found)) : report_rules(cli_member(found, "items"), 0);
    }
    json_decref(found);
    return status;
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
    if (status == CLI_OK) {
        status = list_rules(self, &s, &o);
    }
    acl_options_close(&o);
    return status;
}

/* ---- delegate ---- */

static int withdraw(const struct cli_command *self, struct cli_session *s, struct acl_options *o)
{
    for (size_t i = 0; o->hosts.count == 0 && i < o->count; i++) {
        o->rules[i].host = NULL;
    }
    int status = revoke_rules(self, s, o, ACL_ALLOW, false);
    if (status == CLI_OK) {
        cli_hint(
            "The scope's users keep their rights. Replace the passwords and keys that the delegate knows.");
    }
    return status;
}

static int delegate(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct acl_options o = {0};
    const char *prefix = NULL;
    char vhost[ACL_SCOPED_NAME_SIZE];
    bool withdraws = false;
    struct cli_option options[] = {
        {"prefix", 0, CLI_TEXT, &prefix, "PREFIX",
         "the resources, users and roles whose names begin with this", 0, 0},
        {"vhost", 0, CLI_TEXT, &o.vhost, "VHOST", "a virtual host, and the users and roles named NAME@VHOST",
         0, 0},
        {"host", 0, CLI_LIST, &o.hosts, "ADDRESS", HOST_HELP, 0, 0},
        {"undo", 0, CLI_FLAG, &withdraws, NULL, "remove the rules that this command adds", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK &&
        ((prefix == NULL) == (o.vhost == NULL) || (prefix != NULL ? prefix : o.vhost)[0] == 0)) {
        cli_error(self, "give either --prefix or --vhost, with a name");
        status = CLI_USAGE;
    } else if (status == CLI_OK && o.vhost != NULL) {
        acl_vhost_prefix(o.vhost, vhost);
        prefix = vhost;
    }
    if (status == CLI_OK) {
        status = !acl_options_expand_delegation(self, &o, &s, prefix) ? CLI_USAGE
                 : withdraws                                          ? withdraw(self, &s, &o)
                                                                      : create_rules(self, &s, &o);
    }
    acl_options_close(&o);
    return status;
}

const struct cli_command acl_commands[] = {
    {
        .name = "acl grant",
        .arguments = "USER",
        .summary = "Allow a user, Role:NAME, or '*' for all users to perform operations",
        .common = "producer consumer topic group queue prefix operation",
        .examples =
            "  flotilla acl grant checkout --producer --topic order.created\n"
            "  flotilla acl grant billing --consumer --topic order. --group billing --prefix\n"
            "  flotilla acl grant mailer --consumer --queue email.welcome --exchange email --vhost shop\n"
            "  flotilla acl grant pricing --consumer --subject quotes. --prefix\n"
            "  flotilla acl grant Role:support --consumer --queue email. --prefix\n"
            "  flotilla acl grant prometheus --cluster --operation monitor --host 10.0.0.7",
        .run = grant,
    },
    {
        .name = "acl deny",
        .arguments = "USER",
        .summary = "Forbid operations, whatever the user has been granted",
        .common = "operation topic group queue prefix host",
        .examples = "  flotilla acl deny billing --topic order.secrets --operation read,describe\n"
                    "  flotilla acl deny Scope:shop. --topic payroll --operation read\n"
                    "  flotilla acl deny '*' --topic '*' --operation delete",
        .run = deny,
    },
    {
        .name = "acl revoke",
        .arguments = "[USER]",
        .summary = "Remove the rules of a user or a resource",
        .common = "producer consumer topic group queue prefix operation dry-run",
        .examples = "  flotilla acl revoke checkout --producer --topic order.created\n"
                    "  flotilla acl revoke billing --dry-run\n"
                    "  flotilla acl revoke billing --deny --topic order.secrets",
        .run = revoke_command,
    },
    {
        .name = "acl list",
        .arguments = "[USER]",
        .summary = "List all rules, a user's, or those that apply to a resource",
        .common = "topic group queue operation json",
        .examples =
            "  flotilla acl list\n  flotilla acl list billing\n  flotilla acl list --topic order.created",
        .run = list,
    },
    {
        .name = "acl delegate",
        .arguments = "USER",
        .summary = "Let a user, or Role:NAME, administer a prefix or a virtual host",
        .common = "prefix vhost undo",
        .examples = "  flotilla acl delegate ada --prefix shop.\n"
                    "  flotilla acl delegate Role:mail-leads --vhost mail\n"
                    "  flotilla acl delegate ada --prefix shop. --undo",
        .run = delegate,
    },
    {0},
};
