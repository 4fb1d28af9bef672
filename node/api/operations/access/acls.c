/* The operations that list, create, delete and explain ACLs. */
#include "node/api/operations/access/access.h"
#include "node/api/values.h"
#include "node/security/roles.h"
#include "node/session/authorize.h"
#include "proto/security/access_json.h"

#define RESOURCES "topic, group, cluster, transactional-id, queue, exchange, role, scope, subject or schema"
#define OPERATIONS                                                                                           \
    "read, write, create, delete, alter, describe, describe-configs, alter-configs, idempotent-write, "      \
    "monitor, operate or assume"

/* ---- rules as JSON ---- */

const struct field acl_fields[] = {
    STRING("principal", REQUIRED,
           "User:NAME, User:* for every user, Role:NAME, or User:Scope:SCOPE to deny something to a team."),
    STRING("permission", OPTIONAL, "allow, which is the default, or deny."),
    STRING("operation", REQUIRED, "all, " OPERATIONS "."),
    STRING("resource", REQUIRED, RESOURCES "."),
    STRING("name", OPTIONAL, "The resource's name, a prefix, or *. Only the cluster needs none."),
    STRING("pattern", OPTIONAL, "literal, which is the default, or prefixed."),
    STRING("host", OPTIONAL, "The client's IP address. The default is *."),
    NAMED("AclRule"),
};

static const struct acl rule_defaults = {
    .pattern = ACL_LITERAL, .host = ACL_WILDCARD, .permission = ACL_ALLOW};
static const struct acl filter_defaults = {.resource = ACL_RESOURCE_ANY,
                                           .pattern = ACL_PATTERN_ANY,
                                           .operation = ACL_OPERATION_ANY,
                                           .permission = ACL_PERMISSION_ANY};

static struct acl decode_rule(json_t *object)
{
    struct acl rule = acl_from_json(object, &rule_defaults);
    if (rule.name == NULL)
        rule.name = rule.resource == ACL_CLUSTER ? ACL_CLUSTER_NAME : "";
    return rule;
}

/* ---- reading ---- */

/* A filter that deletes must name each enum, so that an empty object cannot delete every rule. */
#define FILTER_FIELDS(enum_flags)                                                                            \
    STRING_IN("principal", OPTIONAL, 1, 1024, "Selects the rules with this principal, such as User:alice."), \
        STRING("permission", enum_flags, "Selects the rules that allow, those that deny, or any."),          \
        STRING("operation", enum_flags, "Selects the rules with this operation, or any."),                   \
        STRING("resource", enum_flags, "Selects the rules with this type of resource, or any."),             \
        STRING_IN("name", OPTIONAL, 1, 1024, "Selects the rules with this resource name."),                  \
        STRING("pattern", enum_flags,                                                                        \
               "literal, prefixed or any; or match, for all rules that apply to the name."),                 \
        STRING_IN("host", OPTIONAL, 1, 1024, "Selects the rules with this host.")

static const struct field question_fields[] = {
    STRING_IN("user", OPTIONAL, 1, USER_NAME_MAX, "The user's name. The default is the client's own."),
    STRING("operation", REQUIRED, OPERATIONS "."),
    STRING("resource", REQUIRED, RESOURCES "."),
    STRING("name", OPTIONAL, "The resource's name. Only the cluster needs none."),
    STRING_IN("host", OPTIONAL, 1, 1024, "The user's IP address. The default is the client's own."),
    STRING_IN("roles", OPTIONAL | LIST, 1, ROLE_NAME_MAX,
              "The roles in the user's token. The default is those of the client's token for its own user, "
              "and otherwise none."),
    {0},
};

static const struct field explanation_fields[] = {
    BOOLEAN("allowed", REQUIRED, "True if the request would be allowed."),
    BOOLEAN("denied_by_rule", REQUIRED, "True if a deny rule applies, so that no allow rule can help."),
    BOOLEAN("needs_super_user", OPTIONAL, "True if the resource is internal, so that no rule can help."),
    STRING("reason", REQUIRED, "Names the deciding rule, or the rule that is missing."),
    STRING("user", REQUIRED, "The user that was checked."),
    STRING("host", REQUIRED, "The address that was checked."),
    {0},
};

void api_add_acl(void *data, const struct acl *rule)
{
    struct api_page *page = data;
    if (api_page_includes_next(page))
        json_array_append_new(page->items, acl_to_json(rule));
}

static void list_acls(struct api_call *call)
{
    const struct acl filter = acl_from_json(call->arguments, &filter_defaults);
    struct api_page page = api_page_start(call);
    int rv = admin_describe_acls(call->session, &filter, api_add_acl, &page);
    api_finish_page(call, &page, rv, rv == ERR_INVALID_ARGUMENT ? acl_check_filter(&filter) : NULL);
}

static void explain_access(struct api_call *call)
{
    const struct acl rule = decode_rule(call->arguments);
    char own_host[SESSION_PEER_SIZE];
    authorize_host(call->session, own_host);
    char roles[ROLE_LIST_SIZE] = "";
    const json_t *listed = json_object_get(call->arguments, "roles");
    for (size_t i = 0; i < json_array_size(listed); i++) {
        const char *role = json_string_value(json_array_get(listed, i));
        if (!role_name_is_valid(role) || !role_list_add(roles, role)) {
            api_fail(call, ERR_INVALID_ARGUMENT,
                     "a role's name is invalid, or no token can have so many roles");
            return;
        }
    }
    const struct access_request question = {.user = api_string(call, "user", call->session->user),
                                            .host = api_string(call, "host", NULL),
                                            .operation = rule.operation,
                                            .resource = rule.resource,
                                            .name = rule.name,
                                            .roles = listed != NULL ? roles : NULL};
    struct access_explanation e;
    int rv = authorize_explain(call->session, &question, &e);
    if (rv == ERR_INVALID_ARGUMENT)
        api_fail(call, rv, "invalid operation, resource or name, or the host is not an IP address");
    else if (rv != 0)
        api_fail(call, rv, NULL);
    else
        api_respond(call, json_pack("{sb sb sb so so ss}", "allowed", e.allowed, "denied_by_rule",
                                    e.denied_by_rule, "needs_super_user", e.needs_super_user, "reason",
                                    value_of_text(e.reason), "user", value_of_text(question.user), "host",
                                    api_string(call, "host", own_host)));
}

/* ---- changing ---- */

static const struct field change_fields[] = {
    OBJECT("rules", REQUIRED | LIST, acl_fields, "The first 1,000 rules that were added or deleted."),
    INTEGER("total", REQUIRED, "The number of those rules. A repeated deletion finds none."),
    ACCESS_CHANGE_FIELDS,
    NAMED("AclChange"),
};

static struct admin_req *start_change(struct api_call *call)
{
    struct api_page *page = call->state = api_allocate(call, sizeof(*page));
    *page = (struct api_page){.items = api_keep(call, json_array()), .limit = API_PAGE_MAX};
    return api_access_req(call);
}

static void on_changed(struct admin_req *req, int status)
{
    const struct api_page *page = ((struct api_call *)req->data)->state;
    api_finish_access(req, status,
                      json_pack("{sO sI}", "rules", page->items, "total", (json_int_t)page->total));
}

static void create_acls(struct api_call *call)
{
    json_t *list = json_object_get(call->arguments, "rules");
    size_t count = json_array_size(list);
    struct acl *rules = api_allocate(call, count * sizeof(*rules));
    struct admin_req *req = start_change(call);
    for (size_t i = 0; i < count; i++) {
        rules[i] = decode_rule(json_array_get(list, i));
        api_add_acl(call->state, &rules[i]);
    }
    admin_create_acls(call->session, req, rules, count, on_changed);
}

static void on_rule_deleted(struct admin_req *req, const struct acl *rule)
{
    api_add_acl(((struct api_call *)req->data)->state, rule);
}

static void delete_acls(struct api_call *call)
{
    const struct acl filter = acl_from_json(call->arguments, &filter_defaults);
    admin_delete_acls(call->session, start_change(call), &filter, on_rule_deleted, on_changed);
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
    admin_delete_acls(call->session, start_change(call), &filter, on_rule_deleted, on_changed);
}

const struct api_operation acl_operations[] = {
    {"listAcls", "GET", "/v1/acls", "List the rules that match a filter",
     "describe on the cluster or alter on the scope",
     .parameters = (const struct field[]){FILTER_FIELDS(OPTIONAL), PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(acl_fields), {0}}, .run = list_acls},
    {"createAcls", "POST", "/v1/acls", "Add rules that allow or deny, atomically",
     "alter on the cluster or the scope",
     .body = (const struct field[]){OBJECT("rules", REQUIRED | LIST, acl_fields, "The new rules."), {0}},
     .result = change_fields, .is_idempotent = true, .run = create_acls},
    {"revokeAcl", "POST", "/v1/acls/revoke",
     "Delete a rule; the permission, operation, resource and pattern may be any",
     "alter on the cluster or the scope", .body = acl_fields, .result = change_fields, .is_idempotent = true,
     .run = revoke_acl},
    {"deleteAcls", "POST", "/v1/acls/delete", "Delete all rules that match a filter, atomically",
     "alter on the cluster or the scope",
     .body = (const struct field[]){FILTER_FIELDS(REQUIRED), ACCESS_DRY_RUN_FIELD, {0}},
     .result = change_fields, .is_idempotent = true, .run = delete_acls},
    {"explainAccess", "POST", "/v1/acls/explain", "Explain why a request would be allowed or denied",
     "describe on the cluster or alter on the scope, unless the user is the client's own",
     .body = question_fields, .result = explanation_fields, .is_read = true, .run = explain_access},
    {0},
};
