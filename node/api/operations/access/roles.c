/* The operations on roles. A role and its memberships are ACLs, so these only select and build rules. */
#include "node/security/roles.h"
#include "node/api/operations/access/access.h"
#include "node/api/values.h"
#include "node/service/access/role_view.h"
#include <stdio.h>

enum { PRINCIPAL_SIZE = sizeof(ACL_USER_PREFIX) + USER_NAME_MAX, LISTED_USERS_MAX = 20 };

/* ---- reading ---- */

#define ROLE_FIELDS                                                                                          \
    STRING("name", REQUIRED, "The role's name."),                                                            \
        BOOLEAN("builtin", REQUIRED, "True for viewer, operator and admin, which cannot be changed."),       \
        INTEGER("rule_count", REQUIRED, "The number of its rules."),                                         \
        STRING("users", REQUIRED | LIST,                                                                     \
               "The first 1,000 users that have it by name, or in a list the first 20."),                    \
        INTEGER("user_count", REQUIRED, "The number of those users.")

static const struct field role_fields[] = {ROLE_FIELDS, NAMED("RoleSummary")};
static const struct field description_fields[] = {
    ROLE_FIELDS, OBJECT("rules", REQUIRED | LIST, acl_fields, "Its first 1,000 rules."), NAMED("Role")};

static json_t *summarize(const struct role_view *role, size_t users_max)
{
    json_t *users = json_array();
    for (size_t i = 0; i < role->membership_count && i < users_max; i++)
        json_array_append_new(users, value_of_text(acl_user_of(role->memberships[i]->principal)));
    return json_pack("{so sb sI so sI}", "name", value_of_text(role->name), "builtin",
                     role_is_builtin(role->name), "rule_count", (json_int_t)role->rule_count, "users", users,
                     "user_count", (json_int_t)role->membership_count);
}

static void add_role(void *data, const struct role_view *role)
{
    struct api_page *page = data;
    if (api_page_includes_next(page))
        json_array_append_new(page->items, summarize(role, LISTED_USERS_MAX));
}

static void list_roles(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    api_finish_page(call, &page, admin_describe_roles(call->session, NULL, add_role, &page), NULL);
}

static void describe_role(void *data, const struct role_view *role)
{
    json_t **result = data;
    struct api_page rules = {.items = json_array(), .limit = API_PAGE_MAX};
    for (size_t i = 0; i < role->rule_count; i++)
        api_add_acl(&rules, role->rules[i]);
    *result = summarize(role, API_PAGE_MAX);
    json_object_set_new(*result, "rules", rules.items);
}

/* Returns the description of the call's role, which lives as long as the call, or fails the call. */
static json_t *find_role(struct api_call *call)
{
    char detail[2 * ROLE_NAME_MAX + 96];
    const char *name = api_string(call, "role", NULL);
    json_t *role = NULL;
    int status = admin_describe_roles(call->session, name, describe_role, &role);
    if (role != NULL)
        return api_keep(call, role);
    snprintf(detail, sizeof(detail),
             "there is no role \"%s\"; a first rule for " ACL_ROLE_PREFIX "%s creates it", name, name);
    api_fail(call, status != 0 ? status : ERR_NOT_FOUND, status != 0 ? NULL : detail);
    return NULL;
}

static void get_role(struct api_call *call)
{
    json_t *role = find_role(call);
    if (role != NULL)
        api_respond(call, json_incref(role));
}

/* ---- changing ---- */

static void on_changed(struct admin_req *req, int status)
{
    api_finish_access(req, status, json_object());
}

static const char *principal_of(struct api_call *call, const char *prefix, const char *argument)
{
    char *principal = api_allocate(call, PRINCIPAL_SIZE);
    snprintf(principal, PRINCIPAL_SIZE, "%s%s", prefix, api_string(call, argument, NULL));
    return principal;
}

static void note_rule(void *has_rule, const struct acl *rule)
{
    (void)rule;
    *(bool *)has_rule = true;
}

/* Fails the call unless the role exists. Only a role without rules needs find_role, which searches all ACLs
 * for members. */
static bool check_role(struct api_call *call)
{
    const struct acl filter = {
        ACL_RESOURCE_ANY,  ACL_PATTERN_ANY,   NULL, principal_of(call, ACL_ROLE_PREFIX, "role"), NULL,
        ACL_OPERATION_ANY, ACL_PERMISSION_ANY};
    bool has_rule = role_is_builtin(api_string(call, "role", NULL));
    const int status = admin_describe_acls(call->session, &filter, note_rule, &has_rule);
    if (status != 0)
        api_fail(call, status, NULL);
    return status == 0 && (has_rule || find_role(call) != NULL);
}

static void assign_role(struct api_call *call)
{
    const struct acl rule =
        acl_membership(principal_of(call, ACL_USER_PREFIX, "user"), api_string(call, "role", NULL));
    if (check_role(call))
        admin_create_acls(call->session, api_admin_req(call), &rule, 1, on_changed);
}

static void note_deletion(struct admin_req *req, const struct acl *rule)
{
    struct api_call *call = req->data;
    (void)rule;
    *(bool *)call->state = true;
}

/* A NULL principal selects all users. */
static void delete_memberships(struct admin_req *req, const char *principal, admin_cb cb)
{
    const struct api_call *call = req->data;
    struct acl filter = acl_membership(principal, api_string(call, "role", NULL));
    filter.host = NULL;

    admin_delete_acls(call->session, req, &filter, note_deletion, cb);
}

static void finish_deletion(struct admin_req *req, int status, const char *if_missing)
{
    struct api_call *call = req->data;
    if (status == 0 && !*(bool *)call->state)
        api_fail(call, ERR_NOT_FOUND, if_missing);
    else
        on_changed(req, status);
}

static void on_unassigned(struct admin_req *req, int status)
{
    finish_deletion(req, status,
                    "the role is not assigned to this user; only the issuer can remove a token's role");
}

static void on_role_deleted(struct admin_req *req, int status)
{
    finish_deletion(req, status, "there is no such role");
}

static void unassign_role(struct api_call *call)
{
    call->state = api_allocate(call, sizeof(bool));
    delete_memberships(api_admin_req(call), principal_of(call, ACL_USER_PREFIX, "user"), on_unassigned);
}

static void on_rules_deleted(struct admin_req *req, int status)
{
    if (status != 0)
        on_changed(req, status);
    else
        delete_memberships(api_admin_req(req->data), NULL, on_role_deleted);
}

/* The first of the two changes ends the role's effect, also for tokens. */
static void on_memberships_checked(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    const struct acl filter = {
        ACL_RESOURCE_ANY,  ACL_PATTERN_ANY,   NULL, principal_of(call, ACL_ROLE_PREFIX, "role"), NULL,
        ACL_OPERATION_ANY, ACL_PERMISSION_ANY};
    if (status != 0)
        on_changed(req, status);
    else
        admin_delete_acls(call->session, api_admin_req(call), &filter, note_deletion, on_rules_deleted);
}

static void delete_role(struct api_call *call)
{
    struct admin_req *req = api_admin_req(call);
    req->validate_only = true;
    call->state = api_allocate(call, sizeof(bool));
    if (role_is_builtin(api_string(call, "role", NULL)))
        api_fail(call, ERR_INVALID_ARGUMENT, "a built-in role cannot be deleted; unassign it instead");
    else
        delete_memberships(req, NULL, on_memberships_checked);
}

#define ROLE_PARAMETER STRING_IN("role", REQUIRED, 1, ROLE_NAME_MAX, "The role's name.")

static const struct field role_parameter[] = {ROLE_PARAMETER, {0}};
static const struct field membership_parameters[] = {
    ROLE_PARAMETER,
    STRING_IN("user", REQUIRED, 1, USER_NAME_MAX, "A user, who needs no password, or * for all."),
    {0}};
static const struct field change_fields[] = {ACCESS_CHANGE_FIELDS, NAMED("AccessChange")};

const struct api_operation role_operations[] = {
    {"listRoles", "GET", "/v1/roles", "List the roles; createAcls creates one",
     "describe on the cluster or alter on the scope",
     .parameters = (const struct field[]){PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(role_fields), {0}}, .run = list_roles},
    {"getRole", "GET", "/v1/roles/{role}", "Describe a role with its rules and users",
     "describe on the cluster or alter on the scope", .parameters = role_parameter,
     .result = description_fields, .run = get_role},
    {"assignRole", "PUT", "/v1/roles/{role}/users/{user}", "Give a user a role",
     "alter on the cluster or the scope", .parameters = membership_parameters, .result = change_fields,
     .run = assign_role},
    {"unassignRole", "DELETE", "/v1/roles/{role}/users/{user}", "Take a role from a user",
     "alter on the cluster or the scope", .parameters = membership_parameters, .result = change_fields,
     .error_if_done = ERR_NOT_FOUND, .run = unassign_role},
    {"deleteRole", "DELETE", "/v1/roles/{role}", "Delete a role's rules, and take it from all users",
     "alter on the cluster or the scope", .parameters = role_parameter, .result = change_fields,
     .error_if_done = ERR_NOT_FOUND, .run = delete_role},
    {0},
};
