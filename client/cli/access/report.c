/* Prints ACLs and quotas as tables and as JSON. */
#include "client/cli/access/report.h"

#include "proto/security/acl.h"
#include <stdlib.h>
#include <string.h>

/* ---- ACLs ---- */

/* Orders rules by all fields except the operation. */
static int compare_rows(const struct flotilla_acl *a, const struct flotilla_acl *b)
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
    const struct flotilla_acl *a = *(const struct flotilla_acl *const *)left;
    const struct flotilla_acl *b = *(const struct flotilla_acl *const *)right;
    int order = compare_rows(a, b);
    return order != 0 ? order : (int)a->operation - (int)b->operation;
}

void rule_set_add(struct rule_set *set, const struct flotilla_acl *const *rules, size_t count)
{
    size_t total = set->count + count;
    set->rules = reallocarray(set->rules, total + 1, sizeof(*set->rules));
    if (set->rules == NULL) {
        abort();
    }
    for (size_t i = 0; i < count; i++) {
        set->rules[set->count + i] = rules[i];
    }
    qsort(set->rules, total, sizeof(*set->rules), compare_rules);
    set->count = 0;
    for (size_t i = 0; i < total; i++) {
        if (i == 0 || compare_rules(&set->rules[set->count - 1], &set->rules[i]) != 0) {
            set->rules[set->count++] = set->rules[i];
        }
    }
}

void rule_set_take(struct rule_set *set, const struct flotilla_acls *result)
{
    if (result == NULL) {
        return;
    }
    set->results = reallocarray(set->results, set->result_count + 1, sizeof(*set->results));
    if (set->results == NULL) {
        abort();
    }
    set->results[set->result_count++] = result;
    set->omitted += result->omitted;
    rule_set_add(set, result->rules, result->count);
}

void rule_set_close(struct rule_set *set)
{
    for (size_t i = 0; i < set->result_count; i++) {
        flotilla_result_free(set->results[i]);
    }
    free(set->results);
    free(set->rules);
}

/* A newer node may report a value that this version has no name for. */
static const char *or_unknown(const char *name)
{
    return name != NULL ? name : "unknown";
}

struct rule_names {
    const char *user, *permission, *operation, *resource, *pattern;
};

static struct rule_names names_of(const struct flotilla_acl *rule)
{
    size_t prefix = strlen(ACL_USER_PREFIX);
    return (struct rule_names){
        .user = rule->principal + (strncmp(rule->principal, ACL_USER_PREFIX, prefix) == 0 ? prefix : 0),
        .permission = or_unknown(acl_permission_name((enum acl_permission)rule->permission)),
        .operation = or_unknown(acl_operation_name((enum acl_operation)rule->operation)),
        .resource = or_unknown(acl_resource_name((enum acl_resource)rule->resource)),
        .pattern = or_unknown(acl_pattern_name((enum acl_pattern)rule->pattern)),
    };
}

/* Adds the row that begins with rule `first`. Returns the index of the next row's first rule. */
static size_t add_rule_row(struct cli_table *table, const struct rule_set *set, size_t first)
{
    const struct flotilla_acl *rule = set->rules[first];
    const struct rule_names names = names_of(rule);
    char operations[256];
    size_t used = 0, next = first;
    for (; next < set->count && compare_rows(rule, set->rules[next]) == 0 && used < sizeof(operations);
         next++) {
        used += (size_t)snprintf(operations + used, sizeof(operations) - used, "%s%s", used > 0 ? "," : "",
                                 names_of(set->rules[next]).operation);
    }
    cli_table_cell(table, "%s", names.user);
    cli_table_cell(table, "%s", names.permission);
    cli_table_cell(table, "%s", operations);
    cli_table_cell(table, "%s", names.resource);
    cli_table_cell(table, "%s", rule->resource == FLOTILLA_ACL_CLUSTER ? "-" : rule->name);
    cli_table_cell(table, "%s", names.pattern);
    cli_table_cell(table, "%s", rule->host);
    return next;
}

void report_rules(const struct rule_set *set)
{
    static const char *const headings[] = {"USER", "PERMISSION", "OPERATIONS", "RESOURCE",
                                           "NAME", "PATTERN",    "HOST"};
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < set->count;) {
        i = add_rule_row(table, set, i);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

json_t *report_rules_json(const struct rule_set *set)
{
    json_t *array = json_array();
    for (size_t i = 0; i < set->count; i++) {
        const struct flotilla_acl *rule = set->rules[i];
        const struct rule_names names = names_of(rule);
        json_array_append_new(array, json_pack("{s:o, s:s, s:s, s:s, s:o, s:s, s:o}", "user",
                                               cli_json_text(names.user), "permission", names.permission,
                                               "operation", names.operation, "resource", names.resource,
                                               "name", cli_json_text(rule->name), "pattern", names.pattern,
                                               "host", cli_json_text(rule->host)));
    }
    return array;
}

/* ---- quotas ---- */

static bool quota_is_selected(const struct flotilla_quota *quota, const char *user)
{
    return user == NULL || (quota->user != NULL && strcmp(quota->user, user) == 0);
}

static void add_scope_cell(struct cli_table *table, enum flotilla_quota_scope scope, const char *name)
{
    if (name == NULL) {
        cli_table_cell(table, "%s", scope == FLOTILLA_QUOTA_DEFAULT ? "(default)" : "-");
    } else {
        cli_table_cell(table, "%s", name[0] != 0 ? name : "(empty)");
    }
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

bool report_quotas(const struct flotilla_quotas *list, const char *user)
{
    static const char *const headings[] = {"USER", "CLIENT ID", "PRODUCE", "FETCH"};
    static const bool right[] = {false, false, true, true};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    bool any = false;
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_quota *quota = list->quotas[i];
        if (quota_is_selected(quota, user)) {
            add_scope_cell(table, quota->user_scope, quota->user);
            add_scope_cell(table, quota->client_id_scope, quota->client_id);
            add_limit_cell(table, quota->produce_bytes_per_s);
            add_limit_cell(table, quota->fetch_bytes_per_s);
            any = true;
        }
    }
    if (any) {
        cli_table_print(table, stdout);
    }
    cli_table_destroy(table);
    return any;
}

static json_t *name_json(const char *name)
{
    return name != NULL ? cli_json_text(name) : json_null();
}

static json_t *limit_json(int64_t bytes_per_s)
{
    return bytes_per_s > 0 ? json_integer(bytes_per_s) : json_null();
}

json_t *report_quotas_json(const struct flotilla_quotas *list, const char *user)
{
    json_t *array = json_array();
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_quota *q = list->quotas[i];
        if (quota_is_selected(q, user)) {
            json_array_append_new(array,
                                  json_pack("{s:o, s:b, s:o, s:b, s:o, s:o}", "user", name_json(q->user),
                                            "default_user", q->user_scope == FLOTILLA_QUOTA_DEFAULT,
                                            "client_id", name_json(q->client_id), "default_client_id",
                                            q->client_id_scope == FLOTILLA_QUOTA_DEFAULT,
                                            "produce_bytes_per_second", limit_json(q->produce_bytes_per_s),
                                            "fetch_bytes_per_second", limit_json(q->fetch_bytes_per_s)));
        }
    }
    return array;
}

/* ---- warnings ---- */

int report_change(const struct cli_session *s, int rc)
{
    if (rc == 0 && s->error[0] != 0) {
        cli_line(stderr, "warning: %s", s->error);
    }
    return rc;
}

void report_unknown_user(const struct cli_session *s, const char *user)
{
    const struct flotilla_users *list = NULL;
    if (strcmp(user, ACL_WILDCARD) == 0 || strcmp(user, "ANONYMOUS") == 0) {
        return;
    }
    if (flotilla_user_list(s->client, user, (int)s->target.timeout_ms, &list, NULL, 0) ==
        FLOTILLA_ERR_NOT_FOUND) {
        cli_line(stderr,
                 "warning: there is no user \"%s\" with a password. Check the name, unless the user logs in "
                 "with a "
                 "certificate or a token.",
                 user);
    }
    flotilla_result_free(list);
}
