/* The operations on permissions in RabbitMQ's form, each of which stands for a set of ACLs. */
#include "node/api/permissions/permissions.h"
#include "node/api/operations.h"
#include "node/api/operations/access/access.h"
#include "node/api/values.h"
#include "node/service/access/imported_users.h"
#include <stdlib.h>

#define USER_FIELD(flags) STRING_IN("user", flags, 1, USER_NAME_MAX, "The user's name.")
#define SCOPE_FIELDS                                                                                         \
    STRING_IN("vhost", OPTIONAL, 1, ACL_NAME_MAX, "The virtual host. Absent for the user's tags."),          \
        STRING_IN("exchange", OPTIONAL, 1, ACL_NAME_MAX,                                                     \
                  "Only for a topic permission, which lacks configure.")
#define PATTERN_FIELD(name) STRING_IN(name, OPTIONAL, 0, PERMISSION_PATTERN_MAX, "A regular expression.")
#define PERMISSION_FIELDS                                                                                    \
    SCOPE_FIELDS, PATTERN_FIELD("configure"), PATTERN_FIELD("write"), PATTERN_FIELD("read"),                 \
        STRING("tags", OPTIONAL | LIST, "Such as administrator and monitoring.")

static const struct field permission_fields[] = {
    USER_FIELD(REQUIRED),
    PERMISSION_FIELDS,
    BOOLEAN("modified", OPTIONAL, "True if one of its ACLs has been deleted since it was set."),
    NAMED("Permission"),
};

static void add_permission(void *data, const Flotilla__PermissionRecord *record, bool is_modified)
{
    struct api_page *page = data;
    if (!api_page_includes_next(page))
        return;
    json_t *item = json_pack("{so}", "user", value_of_text(record->user));
    json_object_update_new(item, permission_from_record(record));
    if (is_modified)
        json_object_set_new(item, "modified", json_true());
    json_array_append_new(page->items, item);
}

static void list_permissions(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    api_finish_page(
        call, &page,
        admin_describe_permissions(call->session, api_string(call, "user", NULL), add_permission, &page),
        NULL);
}

static void on_changed(struct admin_req *req, int status)
{
    const struct api_call *call = req->data;
    api_finish_access(req, status, json_pack("{sO*}", "differences", call->state));
}

static void submit(struct api_call *call, const json_t *permission, const struct acl_table *rules,
                   const char *text)
{
    char name[PERMISSION_NAME_SIZE], detail[PERMISSION_PATTERN_MAX], *tags[PERMISSION_TAGS_MAX];
    const Flotilla__PermissionRecord record =
        permission_to_record(api_string(call, "user", NULL), permission, tags);
    snprintf(detail, sizeof(detail), "%s %s", permission_name(permission, name), text);
    admin_set_permission(call->session, api_access_req(call), &record, rules, detail, on_changed);
}

static void set_permission(struct api_call *call)
{
    const char *user = api_string(call, "user", NULL);
    json_t *permission = api_keep(call, permission_normalize(call->arguments));
    struct acl_table *rules = acl_table_create();
    call->state = api_keep(call, json_array());
    if (permission == NULL || json_object_size(permission) + 1 != api_access_argument_count(call)) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "give either tags; or vhost, configure, write and read; or vhost, exchange, write and read");
    } else if (!permission_translate(user, permission, rules, call->state)) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "no ACL can name this user, or this exchange with its virtual host");
    } else {
        char *text = json_dumps(permission, JSON_COMPACT);
        submit(call, permission, rules, text);
        free(text);
    }
    acl_table_destroy(rules);
}

static void delete_permission(struct api_call *call)
{
    if (api_string(call, "vhost", NULL) == NULL && api_string(call, "exchange", NULL) != NULL)
        api_fail(call, ERR_INVALID_ARGUMENT, "exchange needs vhost");
    else
        submit(call, call->arguments, NULL, "deleted");
}

const struct api_operation permission_operations[] = {
    {"listPermissions", "GET", "/v1/permissions", "List the permissions that were set in RabbitMQ's form",
     "describe on the cluster or alter on the scope, except for the client's own",
     .parameters = (const struct field[]){USER_FIELD(OPTIONAL), PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(permission_fields), {0}}, .run = list_permissions},
    {"setPermission", "PUT", "/v1/users/{user}/permissions",
     "Replace a user's tags, or a permission in RabbitMQ's form, with the ACLs that stand for it",
     "alter on the cluster or the scope", .parameters = (const struct field[]){USER_FIELD(REQUIRED), {0}},
     .body = (const struct field[]){PERMISSION_FIELDS, ACCESS_DRY_RUN_FIELD, {0}},
     .result = (const struct field[]){STRING("differences", REQUIRED | LIST,
                                             "Where the ACLs differ from RabbitMQ's rights."),
                                      ACCESS_CHANGE_FIELDS,
                                      {0}},
     .run = set_permission},
    {"deletePermission", "DELETE", "/v1/users/{user}/permissions", "Delete such a permission with its ACLs",
     "alter on the cluster or the scope",
     .parameters = (const struct field[]){USER_FIELD(REQUIRED), SCOPE_FIELDS, {0}},
     .result = (const struct field[]){ACCESS_CHANGE_FIELDS, {0}}, .error_if_done = ERR_NOT_FOUND,
     .run = delete_permission},
    {0},
};
