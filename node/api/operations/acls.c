/* The operations that list, create, delete and explain ACLs. */
#include "node/api/operations/admin.h"
#include "node/api/values.h"
#include "node/service/access/access_admin.h"
#include "node/service/access/authorize.h"
#include <string.h>

#define RESOURCES "topic, group, cluster, transactional-id, queue, exchange, subject or schema"
#define OPERATIONS                                                                                           \
    "read, write, create, delete, alter, describe, describe-configs, alter-configs or idempotent-write"

/* ---- rules as JSON ---- */

static const struct field rule_fields[] = {
    STRING("principal", REQUIRED, "User:NAME, or User:* for every user."),
    STRING("permission", OPTIONAL, "allow, which is the default, or deny."),
    STRING("operation", REQUIRED, "all, " OPERATIONS "."),
    STRING("resource", REQUIRED, RESOURCES "."),
    STRING("name", OPTIONAL, "The resource's name, a prefix, or *. Only the cluster needs none."),
    STRING("pattern", OPTIONAL, "literal, which is the default, or prefixed."),
    STRING("host", OPTIONAL, "The client's IP address. The default is *."),
    {0},
};

static const struct acl rule_defaults = {
    .pattern = ACL_LITERAL, .host = ACL_WILDCARD, .permission = ACL_ALLOW};
static const struct acl filter_defaults = {.resource = ACL_RESOURCE_ANY,
                                           .pattern = ACL_PATTERN_ANY,
                                           .operation = ACL_OPERATION_ANY,
                                           .permission = ACL_PERMISSION_ANY};

static const char *text_of(json_t *object, const char *member, const char *fallback)
{
    const char *text = json_string_value(json_object_get(object, member));
    return text != NULL ? text : fallback;
}

static bool has_text(json_t *object, const char *member, const char *text)
{
    return text != NULL && strcmp(text_of(object, member, ""), text) == 0;
}

/* An unknown name becomes the value 0, which the service rejects. */
static struct acl decode_acl(json_t *object, const struct acl *defaults)
{
    struct acl acl = {.resource = json_object_get(object, "resource") ? 0 : defaults->resource,
                      .pattern = json_object_get(object, "pattern") ? 0 : defaults->pattern,
                      .operation = json_object_get(object, "operation") ? 0 : defaults->operation,
                      .permission = json_object_get(object, "permission") ? 0 : defaults->permission,
                      .name = text_of(object, "name", defaults->name),
                      .principal = text_of(object, "principal", defaults->principal),
                      .host = text_of(object, "host", defaults->host)};
    /* Kafka's protocol has a signed byte for each of the enums. */
    for (unsigned value = 1; value <= INT8_MAX; value++) {
        if (has_text(object, "resource", acl_resource_name(value)))
            acl.resource = value;
        if (has_text(object, "pattern", acl_pattern_name(value)))
            acl.pattern = value;
        if (has_text(object, "operation", acl_operation_name(value)))
            acl.operation = value;
        if (has_text(object, "permission", acl_permission_name(value)))
            acl.permission = value;
    }
    return acl;
}

static struct acl decode_rule(json_t *object)
{
    struct acl rule = decode_acl(object, &rule_defaults);
    if (rule.name == NULL)
        rule.name = rule.resource == ACL_CLUSTER ? ACL_CLUSTER_NAME : "";
    return rule;
}

static json_t *describe_rule(const struct acl *rule)
{
    return json_pack("{so ss ss ss so ss so}", "principal", value_of_text(rule->principal), "permission",
                     acl_permission_name(rule->permission), "operation", acl_operation_name(rule->operation),
                     "resource", acl_resource_name(rule->resource), "name", value_of_text(rule->name),
                     "pattern", acl_pattern_name(rule->pattern), "host", value_of_text(rule->host));
}

/* ---- reading ---- */

static const struct field filter_parameters[] = {
    STRING("principal", OPTIONAL, "Selects the rules with this principal, such as User:alice."),
    STRING("permission", OPTIONAL, "Selects the rules that allow, or those that deny."),
    STRING("operation", OPTIONAL, "Selects the rules with this operation."),
    STRING("resource", OPTIONAL, "Selects the rules with this type of resource."),
    STRING("name", OPTIONAL, "Selects the rules with this resource name."),
    STRING("pattern", OPTIONAL, "literal or prefixed; or match, for all rules that apply to the name."),
    STRING("host", OPTIONAL, "Selects the rules with this host."),
    PAGE_PARAMETERS,
    {0},
};

static const struct field question_fields[] = {
    STRING("user", OPTIONAL, "The user's name. The default is the client's own."),
    STRING("operation", REQUIRED, OPERATIONS "."),
    STRING("resource", REQUIRED, RESOURCES "."),
    STRING("name", OPTIONAL, "The resource's name. Only the cluster needs none."),
    STRING("host", OPTIONAL, "The user's IP address. The default is the client's own."),
    {0},
};

static const struct field explanation_fields[] = {
    BOOLEAN("allowed", REQUIRED, "True if the request would be allowed."),
    BOOLEAN("denied_by_rule", REQUIRED, "True if a deny rule applies, so that no allow rule can help."),
    STRING("reason", REQUIRED, "Names the deciding rule, or the rule that is missing."),
    {0},
};

static void add_rule(void *data, const struct acl *rule)
{
    struct api_page *page = data;
    if (api_page_includes_next(page))
        json_array_append_new(page->items, describe_rule(rule));
}

static void list_acls(struct api_call *call)
{
    const struct acl filter = decode_acl(call->arguments, &filter_defaults);
    struct api_page page = api_page_start(call);
    int rv = admin_describe_acls(call->session, &filter, add_rule, &page);
    api_finish_page(call, &page, rv, rv == ERR_INVALID_ARGUMENT ? acl_check_filter(&filter) : NULL);
}

static void explain_access(struct api_call *call)
{
    const struct acl rule = decode_rule(call->arguments);
    const struct access_request question = {.user = api_string(call, "user", NULL),
                                            .host = api_string(call, "host", NULL),
                                            .operation = rule.operation,
                                            .resource = rule.resource,
                                            .name = rule.name};
    struct access_explanation e;
    int rv = authorize_explain(call->session, &question, &e);
    if (rv == ERR_INVALID_ARGUMENT)
        api_fail(call, rv, "invalid operation, resource or name, or the host is not an IP address");
    else if (rv != 0)
        api_fail(call, rv, NULL);
    else
        api_respond(call, json_pack("{sb sb so}", "allowed", e.allowed, "denied_by_rule", e.denied_by_rule,
                                    "reason", value_of_text(e.reason)));
}

/* ---- changing ---- */

static void create_acls(struct api_call *call)
{
    json_t *list = json_object_get(call->arguments, "rules");
    size_t count = json_array_size(list);
    struct acl *rules = api_allocate(call, count * sizeof(*rules));
    for (size_t i = 0; i < count; i++)
        rules[i] = decode_rule(json_array_get(list, i));
    admin_create_acls(call->session, api_admin_req(call), rules, count, api_finish_admin);
}

static void on_rule_deleted(struct admin_req *req, const struct acl *rule)
{
    struct api_call *call = req->data;
    json_array_append_new(call->state, describe_rule(rule));
}

static void on_revoked(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    json_t *rules = call->state;
    if (status != 0)
        api_fail(call, status, req->message);
    else
        api_respond(call, json_pack("{sO}", "rules", rules));
    json_decref(rules);
}

/* The body has the defaults of a rule and not those of a filter, so that an omitted field cannot delete more
 * than the client has named, such as a deny rule. */
static void revoke_acl(struct api_call *call)
{
    const struct acl filter = decode_rule(call->arguments);
    if (filter.name[0] == '\0') {
        api_fail(call, ERR_INVALID_ARGUMENT, "name is required unless the resource is the cluster");
        return;
    }
    call->state = json_array();
    admin_delete_acls(call->session, api_admin_req(call), &filter, on_rule_deleted, on_revoked);
}

const struct api_operation acl_operations[] = {
    {"listAcls", "GET", "/v1/acls", "List the rules that match a filter", "describe on the cluster",
     .parameters = filter_parameters, .result = (const struct field[]){PAGE_RESULT(rule_fields), {0}},
     .run = list_acls},
    {"createAcls", "POST", "/v1/acls", "Add rules that allow or deny, atomically", "alter on the cluster",
     .body = (const struct field[]){OBJECT("rules", REQUIRED | LIST, rule_fields, "The new rules."), {0}},
     .is_idempotent = true, .run = create_acls},
    {"revokeAcl", "POST", "/v1/acls/revoke",
     "Delete a rule; the permission, operation, resource and pattern may be any", "alter on the cluster",
     .body = rule_fields,
     .result =
         (const struct field[]){OBJECT("rules", REQUIRED | LIST, rule_fields, "The deleted rules."), {0}},
     .is_idempotent = true, .run = revoke_acl},
    {"explainAccess", "POST", "/v1/acls/explain", "Explain why a request would be allowed or denied",
     "describe on the cluster, unless the user is the client's own", .body = question_fields,
     .result = explanation_fields, .is_idempotent = true, .run = explain_access},
    {0},
};
