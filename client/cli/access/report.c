/* Prints ACLs, quotas and the warnings about their changes. */
#include "client/cli/access/report.h"

#include "proto/security/access_json.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* ---- ACLs ---- */

void rules_deduplicate(json_t *rules)
{
    json_t *unique = json_object(), *rule;
    const char *key;
    for (size_t i = 0; (rule = json_array_get(rules, i)) != NULL; i++) {
        char *text = json_dumps(rule, JSON_COMPACT);
        json_object_set(unique, text, rule);
        free(text);
    }
    json_array_clear(rules);
    json_object_foreach (unique, key, rule) {
        json_array_append(rules, rule);
    }
    json_decref(unique);
}

/* Orders rules by all fields except the operation. */
static int compare_rows(const struct acl *a, const struct acl *b)
{
    const int order[] = {strcmp(a->principal, b->principal),
                         (int)a->resource - (int)b->resource,
                         strcmp(a->name, b->name),
                         (int)a->pattern - (int)b->pattern,
                         (int)a->permission - (int)b->permission,
                         strcmp(a->host, b->host)};
    for (size_t i = 0; i < CLI_COUNT(order); i++) {
        if (order[i] != 0) {
            return order[i];
        }
    }
    return 0;
}

static int compare_rules(const void *left, const void *right)
{
    const struct acl *a = left, *b = right;
    int order = compare_rows(a, b);
    return order != 0 ? order : (int)a->operation - (int)b->operation;
}

/* A newer node may report a value that this version has no name for. */
static const char *or_unknown(const char *name)
{
    return name != NULL ? name : "unknown";
}

/* Adds the row that begins with `rule`. Returns the next row's first rule. */
static const struct acl *add_rule_row(struct cli_table *table, const struct acl *rule, const struct acl *end)
{
    const struct acl *next = rule;
    char operations[256];
    size_t used = 0, prefix = strlen(ACL_USER_PREFIX);
    for (; next < end && compare_rows(rule, next) == 0 && used < sizeof(operations); next++) {
        used += (size_t)snprintf(operations + used, sizeof(operations) - used, "%s%s", used > 0 ? "," : "",
                                 or_unknown(acl_operation_name(next->operation)));
    }
    cli_table_cell(table, "%s",
                   rule->principal + (strncmp(rule->principal, ACL_USER_PREFIX, prefix) == 0 ? prefix : 0));
    cli_table_cell(table, "%s", or_unknown(acl_permission_name(rule->permission)));
    cli_table_cell(table, "%s", operations);
    cli_table_cell(table, "%s", or_unknown(acl_resource_name(rule->resource)));
    cli_table_cell(table, "%s", rule->resource == ACL_CLUSTER ? "-" : rule->name);
    cli_table_cell(table, "%s", or_unknown(acl_pattern_name(rule->pattern)));
    cli_table_cell(table, "%s", rule->host);
    return next;
}

void report_rules(const json_t *rules, int64_t total)
{
    static const char *const headings[] = {"USER", "PERMISSION", "OPERATIONS", "RESOURCE",
                                           "NAME", "PATTERN",    "HOST"};
    size_t count = json_array_size(rules);
    struct acl *sorted = memory_zalloc((count + 1) * sizeof(*sorted));
    for (size_t i = 0; i < count; i++) {
        sorted[i] = acl_from_json(json_array_get(rules, i), &acl_blank);
    }
    qsort(sorted, count, sizeof(*sorted), compare_rules);
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (const struct acl *rule = sorted; rule < sorted + count;) {
        rule = add_rule_row(table, rule, sorted + count);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    free(sorted);
    if (total > (int64_t)count) {
        printf("and %" PRId64 " more\n", total - (int64_t)count);
    }
}

/* ---- quotas ---- */

static void add_scope_cell(struct cli_table *table, const json_t *name, bool is_default)
{
    if (!json_is_string(name)) {
        cli_table_cell(table, "%s", is_default ? "(default)" : "-");
    } else {
        cli_table_cell(table, "%s", json_string_length(name) > 0 ? json_string_value(name) : "(empty)");
    }
}

static void user_cell(struct cli_table *table, const json_t *quota)
{
    add_scope_cell(table, cli_member(quota, "user"), cli_member_is_true(quota, "default_user"));
}

static void client_id_cell(struct cli_table *table, const json_t *quota)
{
    add_scope_cell(table, cli_member(quota, "client_id"), cli_member_is_true(quota, "default_client_id"));
}

static void add_limit_cell(struct cli_table *table, int64_t bytes_per_s)
{
    char text[32];
    if (bytes_per_s > 0) {
        cli_table_cell(table, "%s/s", cli_bytes(text, sizeof(text), (uint64_t)bytes_per_s));
    } else {
        cli_table_cell(table, "-");
    }
}

static void produce_cell(struct cli_table *table, const json_t *quota)
{
    add_limit_cell(table, cli_member_integer(quota, "produce_bytes_per_s"));
}

static void fetch_cell(struct cli_table *table, const json_t *quota)
{
    add_limit_cell(table, cli_member_integer(quota, "fetch_bytes_per_s"));
}

static void storage_cell(struct cli_table *table, const json_t *quota)
{
    char limit[32], used[32] = "?";
    int64_t limit_bytes = cli_member_integer(quota, "storage_bytes"),
            used_bytes = cli_member_integer(quota, "storage_used_bytes");
    if (limit_bytes <= 0) {
        cli_table_cell(table, "-");
        return;
    }
    cli_table_cell(table, "%s of %s",
                   used_bytes >= 0 ? cli_bytes(used, sizeof(used), (uint64_t)used_bytes) : used,
                   cli_bytes(limit, sizeof(limit), (uint64_t)limit_bytes));
}

const struct cli_column quota_columns[] = {
    {"USER", .cell = user_cell},
    {"CLIENT ID", .cell = client_id_cell},
    {"PRODUCE", .format = COLUMN_BYTES, .cell = produce_cell},
    {"FETCH", .format = COLUMN_BYTES, .cell = fetch_cell},
    {"STORAGE", .format = COLUMN_BYTES, .cell = storage_cell},
    {0},
};

/* ---- warnings ---- */

void report_late_nodes(const json_t *outcome)
{
    if (cli_member(outcome, "warning") != NULL) {
        cli_line(stderr, "warning: %s", cli_member_text(outcome, "warning"));
    } else if (cli_member(outcome, "metadata_version") == NULL) { /* A repeated deletion. */
        cli_line(stderr, "warning: the change is stored, but not every node has confirmed it");
    }
}

int access_change(struct cli_session *s, const char *operation, json_t *arguments, json_t **result)
{
    json_t *outcome;
    int rc = cli_call(s, operation, arguments, &outcome);
    if (rc == 0) {
        report_late_nodes(outcome);
    }
    if (result != NULL) {
        *result = json_incref(outcome);
    }
    json_decref(outcome);
    return rc;
}

int access_check_deletion(struct cli_session *s, const struct acl *filter)
{
    json_t *arguments = acl_to_json(filter), *result;
    json_object_set_new(arguments, "dry_run", json_true());
    int rc = cli_call(s, "deleteAcls", arguments, &result);
    json_decref(result);
    return rc;
}

void report_unknown_user(const struct cli_session *s, const char *user)
{
    if (strcmp(user, ACL_WILDCARD) != 0 && strcmp(user, "ANONYMOUS") != 0 &&
        strncmp(user, ACL_SCOPE_PREFIX, strlen(ACL_SCOPE_PREFIX)) != 0 && acl_role_of(user) == NULL &&
        cli_client_call(s->client, "getUser", json_pack("{ss}", "user", user), false,
                        (int)s->target.timeout_ms, NULL, NULL) == FLOTILLA_ERR_NOT_FOUND) {
        cli_line(stderr,
                 "warning: there is no user \"%s\" with a password. Check the name, unless the user logs in "
                 "with a certificate or a token.",
                 user);
    }
}
