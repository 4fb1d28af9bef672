/* The `flotilla policy` commands: set, list, describe and delete. */
#include "client/cli/base/cli.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/usage/removals.h"
#include "client/cli/usage/settings.h"

#include "proto/queue/policy.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <string.h>

enum { OTHER_OPTIONS_MAX = 24 };

/* clang-format off */
#define OPERATOR_OPTION(flag) \
    {"operator", 0, CLI_FLAG, &(flag), NULL, "an operator policy, which caps the limits of queues", 0, 0}
/* clang-format on */

static json_t *policy_arguments(const struct cli_session *s, bool is_operator)
{
    return session_arguments(s, NULL, json_pack("{sb}", "operator", is_operator));
}

static const char *kind_of(bool is_operator)
{
    return is_operator ? "operator-policy" : "policy";
}

/* ---- set ---- */

/* An option for each queue setting that a policy can have. */
struct setting_options {
    struct cli_option options[QUEUE_SETTINGS_MAX + OTHER_OPTIONS_MAX];
    size_t count;
    const char *values[QUEUE_SETTINGS_MAX];
    char help[QUEUE_SETTINGS_MAX][SETTING_HELP_SIZE];
};

static void add_setting_options(struct setting_options *o)
{
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++)
        if (policy_allows_setting(key->name, false))
            o->options[o->count++] = setting_option(key, &o->values[i], o->help[i]);
}

/* Returns true after printing an error if an argument is the option of a setting that no policy has. */
static bool has_excluded_option(const struct cli_command *self, int argc, char **argv)
{
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        char name[64] = "";
        if (sscanf(argv[i], "--%63[^=]", name) == 1 && queue_setting_find(name) != NULL &&
            !policy_allows_setting(name, false)) {
            cli_error(self, "a policy cannot have --%s; give it to each queue", name);
            return true;
        }
    }
    return false;
}

/* Returns NULL if a value is not UTF-8. */
static json_t *given_settings(const struct setting_options *o, const char *alternate)
{
    json_t *map = json_pack("{ss*}", POLICY_ALTERNATE, alternate);
    int rc = alternate != NULL && json_object_size(map) == 0;
    for (size_t i = 0; queue_setting_key(i) != NULL; i++)
        if (o->values[i] != NULL)
            rc |= json_object_set_new(map, queue_setting_key(i)->name, json_string(o->values[i]));
    if (rc == 0)
        return map;
    json_decref(map);
    return NULL;
}

/* Returns queues, and the other targets that a setting needs. */
static unsigned default_targets(json_t *settings)
{
    unsigned targets = 0;
    const char *name;
    json_t *value;
    json_object_foreach (settings, name, value) {
        unsigned possible = policy_setting_targets(name);
        targets |= (possible & POLICY_QUEUES) != 0 ? POLICY_QUEUES : possible;
    }
    return targets != 0 ? targets : POLICY_QUEUES;
}

static void print_result(const json_t *p)
{
    uint64_t queues = (uint64_t)cli_member_integer(p, "queue_count"),
             exchanges = (uint64_t)cli_member_integer(p, "exchange_count");
    cli_line(stdout, "%s %spolicy %s; it applies to %" PRIu64 " queue%s and %" PRIu64 " exchange%s",
             cli_member_is_true(p, "created") ? "created" : "replaced",
             cli_member_is_true(p, "operator") ? "operator " : "", cli_member_text(p, "name"), queues,
             plural(queues), exchanges, plural(exchanges));
    if (cli_member(p, "warning") != NULL)
        cli_line(stderr, "warning: %s", cli_member_text(p, "warning"));
}

static int set(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation put = {"putPolicy", .print = print_result};
    struct cli_session s = CLI_SESSION;
    bool is_operator = false, yes = false;
    int64_t priority = 0;
    const char *apply_to = NULL, *alternate = NULL;
    const struct cli_option others[] = {{"priority", 0, CLI_NUMBER, &priority, "N",
                                         "of the policies that match, only the highest one applies",
                                         INT32_MIN, INT32_MAX},
                                        {"apply-to", 0, CLI_TEXT, &apply_to, "KINDS",
                                         POLICY_TARGET_NAMES " (default: what the settings are for)", 0, 0},
                                        OPERATOR_OPTION(is_operator),
                                        {"alternate", 0, CLI_TEXT, &alternate, "EXCHANGE",
                                         "the exchange for messages that match no binding", 0, 0},
                                        YES_OPTION(yes),
                                        QUEUE_TARGET_OPTIONS(s.target)};
    _Static_assert(CLI_COUNT(others) <= OTHER_OPTIONS_MAX, "the options must fit");
    struct setting_options o = {0};
    add_setting_options(&o);
    memcpy(o.options + o.count, others, sizeof(others));
    if (has_excluded_option(self, argc, argv))
        return CLI_USAGE;
    int status = cli_begin(self, &s, o.options, o.count + CLI_COUNT(others), argc, argv, 2, 2);
    if (status != CLI_OK)
        return status;

    char targets[POLICY_TARGETS_SIZE];
    json_t *settings = given_settings(&o, alternate);
    apply_to = apply_to != NULL ? apply_to : policy_targets_text(default_targets(settings), targets);
    json_t *properties = json_pack("{ss so ss}", "pattern", s.rest[1], "priority",
                                   json_sprintf("%" PRId64, priority), "apply-to", apply_to);
    json_object_update(properties, settings);
    status = removals_confirm(self, &s, removals_change(&s, "create", kind_of(is_operator), properties), yes);
    if (status != CLI_OK) {
        json_decref(settings);
        return status;
    }
    json_t *body = json_pack("{so ss sI ss sb}", "settings", settings, "pattern", s.rest[1], "priority",
                             (json_int_t)priority, "apply_to", apply_to, "operator", is_operator);
    return cli_finish_operation(self, &s, &put, session_arguments(&s, "policy", body));
}

/* ---- list, describe and delete ---- */

static void settings_cell(struct cli_table *table, const json_t *p)
{
    char text[512] = "", quantity[UNITS_TEXT_SIZE];
    size_t used = 0;
    const char *name;
    json_t *value;
    json_object_foreach (cli_member(p, "settings"), name, value)
        if (used < sizeof(text))
            used += (size_t)snprintf(text + used, sizeof(text) - used, "%s%s=%s", used > 0 ? " " : "", name,
                                     queue_setting_with_unit(name, json_string_value(value), quantity));
    cli_table_cell(table, "%s", text);
}

static void conflicts_cell(struct cli_table *table, const json_t *p)
{
    int64_t count = cli_member_integer(p, "conflict_count");
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", count > 0 ? cli_count(text, sizeof(text), (uint64_t)count) : "");
}

static const struct cli_column columns[] = {
    {"POLICY", .path = "name"},
    {"OPERATOR", .path = "operator"},
    {"PATTERN", .path = "pattern"},
    {"PRIORITY", .path = "priority", .format = COLUMN_NUMBER},
    {"APPLY TO", .path = "apply_to"},
    {"QUEUES", .path = "queue_count", .format = COLUMN_COUNT},
    {"EXCHANGES", .path = "exchange_count", .format = COLUMN_COUNT},
    {"CONFLICTS", .format = COLUMN_COUNT, .cell = conflicts_cell},
    {"SETTINGS", .cell = settings_cell},
    {0},
};

static void print_hint(const json_t *list)
{
    if (cli_member_integer(list, "total") == 0)
        cli_hint(
            "there are no policies; create one with `flotilla policy set NAME PATTERN --max-length 10000`");
}

static const struct cli_operation list_policies = {"listPolicies", .is_paged = true, .columns = columns,
                                                   .print = print_hint};

static void print_names(const char *label, const json_t *names, int64_t total)
{
    enum { NAMES_SHOWN = 20 };
    size_t shown = 0;
    for (; shown < json_array_size(names) && shown < NAMES_SHOWN; shown++)
        display_field(shown == 0 ? label : "", "%s", json_string_value(json_array_get(names, shown)));
    if (total > (int64_t)shown)
        display_field(shown == 0 ? label : "", "and %" PRId64 " more", total - (int64_t)shown);
}

static void print_description(const json_t *p)
{
    static const struct cli_column conflict_columns[] = {
        {"QUEUE", .path = "queue"}, {"CONFLICT", .path = "reason"}, {0}};
    char quantity[UNITS_TEXT_SIZE];
    const char *name, *label = "Settings";
    json_t *value;
    display_field("Policy", "%s%s", cli_member_text(p, "name"),
                  cli_member_is_true(p, "operator") ? " (an operator policy)" : "");
    display_field("Pattern", "%s", cli_member_text(p, "pattern"));
    display_field("Priority", "%" JSON_INTEGER_FORMAT, json_integer_value(cli_member(p, "priority")));
    display_field("Applies to", "%s", cli_member_text(p, "apply_to"));
    json_object_foreach (cli_member(p, "settings"), name, value) {
        display_field(label, "%s=%s", name,
                      queue_setting_with_unit(name, json_string_value(value), quantity));
        label = "";
    }
    print_names("Queues", cli_member(p, "queues"), cli_member_integer(p, "queue_count"));
    print_names("Exchanges", cli_member(p, "exchanges"), cli_member_integer(p, "exchange_count"));
    if (json_array_size(cli_member(p, "conflicts")) > 0) {
        putchar('\n');
        cli_print_table(cli_member(p, "conflicts"), conflict_columns);
    }
}

static const struct cli_operation get_policy = {"getPolicy", {"policy"}, .print = print_description};

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool is_operator = false;
    const struct cli_option options[] = {OPERATOR_OPTION(is_operator), QUEUE_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK)
        return status;

    return cli_finish_operation(self, &s, &get_policy, policy_arguments(&s, is_operator));
}

static int delete_policy(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "policy", .missing = FLOTILLA_ERR_NOT_FOUND};
    bool is_operator = false;
    const struct cli_option options[] = {OPERATOR_OPTION(is_operator), DELETION_OPTIONS(d),
                                         QUEUE_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK)
        status = deletion_open(self, &s, &d);
    if (status == CLI_OK)
        status = removals_confirm(self, &s, removals_change(&s, "delete", kind_of(is_operator), NULL), d.yes);
    if (status != CLI_OK)
        return status;

    json_t *arguments = session_arguments(&s, "policy", json_pack("{sb}", "operator", is_operator));
    return deletion_end(self, &s, &d, cli_call(&s, "deletePolicy", arguments, NULL));
}

const struct cli_command policy_commands[] = {
    {
        .name = "policy set",
        .arguments = "NAME PATTERN",
        .summary = "Give settings to the present and future queues or exchanges that match",
        .common = "max-attempts ttl max-length dead-letter-exchange priority operator",
        .examples =
            "  flotilla policy set retries '^orders\\.' --max-attempts 5 --dead-letter-exchange failed\n"
            "  flotilla policy set cap '.*' --operator --max-length 1000000",
        .run = set,
    },
    {
        .name = "policy list",
        .arguments = "",
        .summary = "List the policies and the operator policies, by precedence",
        .examples = "  flotilla policy list --vhost shop",
        .run = session_run_operation,
        .operation = &list_policies,
    },
    {
        .name = "policy describe",
        .arguments = "POLICY",
        .summary = "Show a policy, and the queues and exchanges that have it",
        .examples = "  flotilla policy describe retries",
        .run = describe,
    },
    {
        .name = "policy delete",
        .arguments = "POLICY",
        .summary = "Delete a policy; its queues and exchanges get the next one that matches",
        .examples = "  flotilla policy delete retries",
        .run = delete_policy,
    },
    {0},
};
