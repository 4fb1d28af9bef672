/* The routes of users, their permissions and their topic permissions. */
#include "node/api/definitions/definitions.h"
#include "node/api/definitions/rabbitmq_translate.h"
#include "node/api/permissions/permissions.h"
#include "node/frontend/management/routes.h"
#include "proto/security/scram.h"
#include <string.h>

/* What a route knows about the user of its path, or about all users. */
struct directory {
    json_t *users;       /* RabbitMQ's objects, by name. */
    json_t *super_users; /* Only the keys count. */
    json_t *vhosts;
    json_t *permissions, *topic_permissions;
    void (*next)(struct api_call *call, struct directory *d);
    bool is_new;
    bool is_off; /* Without access control, there are no users and no permissions. */
};

/* ---- reading ---- */

static void add_administrator_tag(json_t *user)
{
    json_t *tags = json_object_get(user, "tags");
    for (size_t i = 0; i < json_array_size(tags); i++)
        if (strcmp(json_string_value(json_array_get(tags, i)), "administrator") == 0)
            return;
    json_array_append_new(tags, json_string("administrator"));
}

/* No permission limits a super user. */
static void add_super_user(struct directory *d, const char *name)
{
    add_administrator_tag(json_object_get(d->users, name));
    for (size_t i = 0; i < json_array_size(d->vhosts); i++)
        json_array_append_new(d->permissions, json_pack("{ss ss ss ss ss}", "user", name, "vhost",
                                                        management_text(json_array_get(d->vhosts, i), "name"),
                                                        "configure", ".*", "write", ".*", "read", ".*"));
}

static void on_permissions(struct api_call *call, json_t *result)
{
    struct directory *d = call->state;
    json_t *item;
    const char *name;
    for (size_t i = 0; (item = json_array_get(json_object_get(result, "items"), i)) != NULL; i++) {
        name = management_text(item, "user");
        if (json_object_get(item, "vhost") == NULL)
            management_copy(json_object_get(d->users, name), "tags", item, "tags");
        else if (json_object_get(item, "exchange") != NULL)
            json_array_append(d->topic_permissions, item);
        else if (json_object_get(d->super_users, name) == NULL)
            json_array_append(d->permissions, item);
    }
    json_object_foreach (d->super_users, name, item)
        add_super_user(d, name);
    d->next(call, d);
}

static json_t *user_argument(const struct api_call *call)
{
    return json_pack("{ss*}", "user", api_string(call, "user", NULL));
}

static void on_vhosts(struct api_call *call, json_t *result)
{
    struct directory *d = call->state;
    d->vhosts = json_object_get(result, "items");
    if (d->is_off)
        d->next(call, d);
    else
        management_run(call, "listPermissions", user_argument(call), on_permissions);
}

static void add_user(struct directory *d, const json_t *user)
{
    const char *name = management_text(user, "name");
    bool has_password = strcmp(management_text(user, "imported"), "none") != 0;
    json_object_set_new(d->users, name,
                        json_pack("{ss ss ss s[] s{}}", "name", name, "password_hash",
                                  has_password ? RABBITMQ_HIDDEN_HASH : "", "hashing_algorithm",
                                  "rabbit_password_hashing_sha256", "tags", "limits"));
    if (json_is_true(json_object_get(user, "super_user")))
        json_object_set_new(d->super_users, name, json_true());
}

static void on_users(struct api_call *call, json_t *result)
{
    struct directory *d = call->state;
    const json_t *items = json_object_get(result, "items");
    d->is_off = management_error(result) == ERR_SECURITY_DISABLED && operation_is_read(call->operation);
    if (!d->is_off && management_failed(call, result))
        return;
    if (d->is_off && api_string(call, "user", NULL) != NULL) {
        management_respond_item(call, NULL);
        return;
    }
    if (!d->is_off && items == NULL)
        add_user(d, result);
    for (size_t i = 0; i < json_array_size(items); i++)
        add_user(d, json_array_get(items, i));
    management_run(call, "listVhosts", NULL, on_vhosts);
}

/* Fails the call if its path names a user that does not exist. */
static void read_directory(struct api_call *call, void (*next)(struct api_call *call, struct directory *d))
{
    struct directory *d = call->state = api_allocate(call, sizeof(*d));
    *d = (struct directory){api_keep(call, json_object()), api_keep(call, json_object()),
                            .permissions = api_keep(call, json_array()),
                            .topic_permissions = api_keep(call, json_array()), .next = next};
    management_try(call, api_string(call, "user", NULL) != NULL ? "getUser" : "listUsers",
                   user_argument(call), on_users);
}

static bool has_vhost(const struct directory *d, const char *vhost)
{
    for (size_t i = 0; i < json_array_size(d->vhosts); i++)
        if (strcmp(management_text(json_array_get(d->vhosts, i), "name"), vhost) == 0)
            return true;
    return false;
}

/* ---- users ---- */

static void respond_users(struct api_call *call, struct directory *d)
{
    json_t *items = json_array(), *user;
    const char *name = api_string(call, "user", NULL);
    if (name != NULL) {
        json_decref(items);
        management_respond_item(call, json_incref(json_object_get(d->users, name)));
        return;
    }
    json_object_foreach (d->users, name, user)
        json_array_append(items, user);
    management_respond_list(call, items, NULL);
}

static void get_users(struct api_call *call)
{
    read_directory(call, respond_users);
}

static void respond_users_without_permissions(struct api_call *call, struct directory *d)
{
    for (size_t i = 0; i < json_array_size(d->permissions); i++)
        json_object_del(d->users, management_text(json_array_get(d->permissions, i), "user"));
    respond_users(call, d);
}

static void list_users_without_permissions(struct api_call *call)
{
    read_directory(call, respond_users_without_permissions);
}

struct user_change {
    json_t *tags, *password; /* The arguments of two operations. The second is NULL if the password stays. */
    bool is_new;
};

static void on_user_stored(struct api_call *call, json_t *result)
{
    (void)result;
    api_respond_with(call, ((struct user_change *)call->state)->is_new ? 201 : 204, NULL);
}

static void on_password_stored(struct api_call *call, json_t *result)
{
    (void)result;
    management_run(call, "setPermission", json_incref(((struct user_change *)call->state)->tags),
                   on_user_stored);
}

/* The dry run of the tags also shows whether the user exists. */
static void on_tags_checked(struct api_call *call, json_t *result)
{
    struct user_change *c = call->state;
    c->is_new = management_error(result) == ERR_NOT_FOUND;
    if (!c->is_new && management_failed(call, result))
        return;
    if (c->password == NULL && c->is_new) {
        api_fail(call, ERR_INVALID_ARGUMENT, "a new user needs password or password_hash");
    } else if (c->password == NULL) {
        on_password_stored(call, NULL);
    } else {
        management_copy(c->password, c->is_new ? "name" : "user", call->arguments, "user");
        management_run(call, c->is_new ? "createUser" : "setPassword", json_incref(c->password),
                       on_password_stored);
    }
}

static void put_user(struct api_call *call)
{
    const json_t *body = json_object_get(call->arguments, ARGUMENT_BODY);
    json_t *tags = json_object_get(body, "tags"), *hash = api_keep(call, rabbitmq_password_hash(body));
    json_t *given =
        api_keep(call, json_pack("{so}", "tags", json_is_null(tags) ? json_array() : json_incref(tags)));
    struct user_change *c = call->state = api_allocate(call, sizeof(*c));
    const char *password = api_string(call, "password", "");
    c->tags = api_keep(call, permission_normalize(given));
    if (c->tags == NULL || (hash == NULL && password[0] == '\0')) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 c->tags == NULL
                     ? "tags must be a list, or a string with commas"
                     : "password_hash must be the base64 of a salt and its hashing_algorithm's digest");
        return;
    }
    management_copy(c->tags, "user", call->arguments, "user");
    if (password[0] != '\0')
        c->password = api_keep(call, json_pack("{ss}", "password", password));
    else if (strcmp(management_text(body, "password_hash"), RABBITMQ_HIDDEN_HASH) != 0)
        /* Like RabbitMQ, a request with neither removes the password. */
        c->password = api_keep(call, json_pack("{ss}", "password_hash",
                                               strcmp(json_string_value(hash), PASSWORD_HASH_UNKNOWN) != 0
                                                   ? json_string_value(hash)
                                                   : "none"));
    json_t *check = json_copy(c->tags);
    json_object_set_new(check, "dry_run", json_true());
    management_try(call, "setPermission", check, on_tags_checked);
}

static void delete_user(struct api_call *call)
{
    management_run(call, "deleteUser", user_argument(call), management_respond_done);
}

static bool deletion_failed(struct api_call *call, json_t *results)
{
    for (size_t i = 0; i < json_array_size(results); i++)
        if (management_error(json_array_get(results, i)) != ERR_NOT_FOUND &&
            management_failed(call, json_array_get(results, i)))
            return true;
    return false;
}

static void on_each_deleted(struct api_call *call, json_t *results)
{
    if (!deletion_failed(call, results))
        management_respond_done(call, NULL);
}

static void delete_each_user(struct api_call *call, bool is_dry_run, management_cb next)
{
    json_t *arguments = json_array(), *name;
    for (size_t i = 0; (name = json_array_get(json_object_get(call->arguments, "users"), i)) != NULL; i++)
        json_array_append_new(arguments, json_pack("{sO sb}", "user", name, "dry_run", is_dry_run));
    management_try_each(call, operation_by_id("deleteUser"), arguments, next);
}

static void on_deletions_checked(struct api_call *call, json_t *results)
{
    if (!deletion_failed(call, results))
        delete_each_user(call, false, on_each_deleted);
}

static void delete_users(struct api_call *call)
{
    delete_each_user(call, true, on_deletions_checked);
}

/* ---- permissions. The path shows whether a route is about topic permissions. ---- */

static bool is_topic_route(const struct api_call *call)
{
    return strstr(call->operation->path, "topic-permissions") != NULL;
}

/* Returns the permissions that the route's virtual host and exchange select. They live as long as the call.
 */
static json_t *select_permissions(struct api_call *call, const struct directory *d)
{
    json_t *all = is_topic_route(call) ? d->topic_permissions : d->permissions, *item;
    json_t *selected = api_keep(call, json_array());
    for (size_t i = 0; (item = json_array_get(all, i)) != NULL; i++) {
        const char *vhost = management_text(item, "vhost"), *exchange = management_text(item, "exchange");
        if (strcmp(api_string(call, "vhost", vhost), vhost) == 0 &&
            strcmp(api_string(call, "exchange", exchange), exchange) == 0)
            json_array_append(selected, item);
    }
    return selected;
}

static void respond_permissions(struct api_call *call, struct directory *d)
{
    json_t *selected = select_permissions(call, d);
    const char *vhost = api_string(call, "vhost", NULL);
    bool is_single = vhost != NULL && api_string(call, "user", NULL) != NULL;
    if (is_single ? json_array_size(selected) == 0 : vhost != NULL && !has_vhost(d, vhost))
        management_respond_item(call, NULL);
    else if (is_single && !is_topic_route(call))
        management_respond_item(call, json_incref(json_array_get(selected, 0)));
    else
        management_respond_list(call, json_incref(selected), NULL);
}

static void get_permissions(struct api_call *call)
{
    read_directory(call, respond_permissions);
}

static void on_permission_set(struct api_call *call, json_t *result)
{
    json_t *differences = json_object_get(result, "differences");
    if (json_array_size(differences) > 0)
        api_respond_with(call, 200, json_pack("{sO}", "warnings", differences));
    else
        api_respond_with(call, ((struct directory *)call->state)->is_new ? 201 : 204, NULL);
}

static void store_permission(struct api_call *call, struct directory *d)
{
    const char *const members[] = {"vhost", is_topic_route(call) ? "exchange" : "configure", "write", "read"};
    if (!has_vhost(d, api_string(call, "vhost", ""))) {
        api_fail(call, ERR_INVALID_ARGUMENT, "vhost_or_user_not_found");
        return;
    }
    json_t *arguments = user_argument(call);
    for (size_t i = 0; i < COUNT_OF(members); i++)
        management_copy(arguments, members[i], call->arguments, members[i]);
    d->is_new = json_array_size(select_permissions(call, d)) == 0;
    management_run(call, "setPermission", arguments, on_permission_set);
}

static void put_permission(struct api_call *call)
{
    read_directory(call, store_permission);
}

static void remove_permissions(struct api_call *call, struct directory *d)
{
    json_t *selected = select_permissions(call, d), *item;
    if (json_array_size(selected) == 0) {
        management_respond_item(call, NULL);
        return;
    }
    if (!is_topic_route(call) && json_object_size(d->super_users) > 0) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "the user has every right, because the setting super-users names it");
        return;
    }
    json_t *arguments = json_array();
    for (size_t i = 0; (item = json_array_get(selected, i)) != NULL; i++)
        json_array_append_new(arguments, json_pack("{sO sO sO*}", "user", json_object_get(item, "user"),
                                                   "vhost", json_object_get(item, "vhost"), "exchange",
                                                   json_object_get(item, "exchange")));
    management_try_each(call, operation_by_id("deletePermission"), arguments, on_each_deleted);
}

static void delete_permissions(struct api_call *call)
{
    read_directory(call, remove_permissions);
}

#define PATTERN(name) STRING(name, REQUIRED, "")

static const struct field names[] = {PATH_NAME("vhost"), PATH_NAME("user"), {0}};
static const struct field lists[] = {PATH_NAME("vhost"), PATH_NAME("user"), LIST_PARAMETERS, {0}};

const struct api_operation management_user_routes[] = {
    ROUTE("GET", "/users", .parameters = lists, .run = get_users),
    ROUTE("GET", "/users/without-permissions", .parameters = lists, .run = list_users_without_permissions),
    ROUTE("POST", "/users/bulk-delete", .body = FIELDS(STRING("users", REQUIRED | LIST, "")),
          .run = delete_users),
    ROUTE("GET", "/users/{user}", .parameters = lists, .run = get_users),
    ROUTE("PUT", "/users/{user}", .parameters = names,
          .body = FIELDS(STRING_IN("password", OPTIONAL, 0, SCRAM_PASSWORD_MAX, "")), .run = put_user),
    ROUTE("DELETE", "/users/{user}", .parameters = names, .run = delete_user),
    ROUTE("GET", "/users/{user}/permissions", .parameters = lists, .run = get_permissions),
    ROUTE("GET", "/users/{user}/topic-permissions", .parameters = lists, .run = get_permissions),
    ROUTE("GET", "/vhosts/{vhost}/permissions", .parameters = lists, .run = get_permissions),
    ROUTE("GET", "/vhosts/{vhost}/topic-permissions", .parameters = lists, .run = get_permissions),
    ROUTE("GET", "/permissions", .parameters = lists, .run = get_permissions),
    ROUTE("GET", "/permissions/{vhost}/{user}", .parameters = lists, .run = get_permissions),
    ROUTE("PUT", "/permissions/{vhost}/{user}", .parameters = names,
          .body = FIELDS(PATTERN("configure"), PATTERN("write"), PATTERN("read")), .run = put_permission),
    ROUTE("DELETE", "/permissions/{vhost}/{user}", .parameters = names, .run = delete_permissions),
    ROUTE("GET", "/topic-permissions", .parameters = lists, .run = get_permissions),
    ROUTE("GET", "/topic-permissions/{vhost}/{user}", .parameters = lists, .run = get_permissions),
    ROUTE("PUT", "/topic-permissions/{vhost}/{user}", .parameters = names,
          .body = FIELDS(STRING("exchange", REQUIRED, ""), PATTERN("write"), PATTERN("read")),
          .run = put_permission),
    ROUTE("DELETE", "/topic-permissions/{vhost}/{user}", .parameters = names, .run = delete_permissions),
    ROUTE("DELETE", "/topic-permissions/{vhost}/{user}/{exchange}",
          .parameters = FIELDS(PATH_NAME("vhost"), PATH_NAME("user"), PATH_NAME("exchange")),
          .run = delete_permissions),
    {0},
};
