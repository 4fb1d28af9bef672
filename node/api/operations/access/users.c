/* The operations on users, their passwords and their access keys. */
#include "node/api/operations/access/access.h"
#include "node/api/operations/routes.h"
#include "node/api/values.h"
#include "node/security/roles.h"
#include "node/service/access/authority.h"
#include "node/service/access/imported_users.h"
#include "node/service/access/role_view.h"
#include "node/service/backup/backup_state.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/security/base64.h"
#include <stdio.h>
#include <string.h>

/* ---- reading ---- */

#define USER_FIELDS                                                                                          \
    STRING("name", REQUIRED, "The user's name."),                                                            \
        BOOLEAN("super_user", REQUIRED, "True if the setting super-users names the user."),                  \
        STRING("roles", REQUIRED | LIST, "The roles that are assigned to it or to all users."),              \
        INTEGER("sha256_iterations", REQUIRED, "The iterations of its SCRAM-SHA-256 credential, or 0."),     \
        INTEGER("sha512_iterations", REQUIRED, "The iterations of its SCRAM-SHA-512 credential, or 0."),     \
        STRING("imported", OPTIONAL,                                                                         \
               "While it has neither: md5, sha256 or sha512, or none for no password.")

static const struct field user_fields[] = {USER_FIELDS, NAMED("UserSummary")};

static const struct field description_fields[] = {
    USER_FIELDS,
    OBJECT("rules", REQUIRED | LIST, acl_fields, "The first 1,000 rules for this user and for all users."),
    INTEGER("rule_count", REQUIRED, "The number of those rules."),
    OBJECT("quotas", OPTIONAL | LIST, quota_fields,
           "The first 1,000 quotas that name the user, if the client may read them."),
    NAMED("User"),
};

static const struct field key_fields[] = {
    STRING("user", REQUIRED, "The user as which the key's clients act."),
    STRING("access_key_id", REQUIRED, "The key's id."),
    INTEGER("created_ms", REQUIRED | CLUSTER_TIME, "The time of its creation, in milliseconds since 1970."),
    NAMED("AccessKey"),
};

static const struct field session_fields[] = {
    STRING("user", REQUIRED, "The client's user."),
    BOOLEAN("authenticated", REQUIRED, "True if the client has logged in."),
    BOOLEAN("super_user", REQUIRED, "True if the setting super-users names the user."),
    STRING("roles", REQUIRED | LIST, "The roles that apply, by name or from the token."),
    STRING("token_roles", REQUIRED | LIST, "The roles that the token names, which need not exist."),
    STRING("host", REQUIRED, "The client's address, as ACLs see it."),
    STRING("scopes", OPTIONAL | LIST, "The scopes that the client administers as a delegate."),
    STRING("listener", REQUIRED, "The listener that has accepted the request."),
    STRING("cluster_mode", OPTIONAL,
           "Absent on an ordinary primary. Otherwise paused, restoring, standby, demoted, resuming, "
           "waiting, outdated, unassigned or superseded."),
    {0},
};

static void add_role(void *roles, const char *role)
{
    for (size_t i = 0; i < json_array_size(roles); i++)
        if (strcmp(json_string_value(json_array_get(roles, i)), role) == 0)
            return;
    json_array_append_new(roles, value_of_text(role));
}

struct user_page {
    const struct session *session;
    struct api_page *page;
};

static void add_user(void *data, const struct user_view *user)
{
    const struct user_page *users = data;
    if (!api_page_includes_next(users->page))
        return;
    json_t *roles = json_array();
    admin_each_role_of(users->session, user, add_role, roles);
    json_array_append_new(users->page->items,
                          json_pack("{so sb sI sI ss* so}", "name", value_of_text(user->name), "super_user",
                                    user->is_super_user, "sha256_iterations",
                                    (json_int_t)user->iterations[SCRAM_SHA_256 - 1], "sha512_iterations",
                                    (json_int_t)user->iterations[SCRAM_SHA_512 - 1], "imported",
                                    password_algorithm_name(user->imported), "roles", roles));
}

static void list_users(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    api_finish_page(
        call, &page,
        admin_describe_users(call->session, NULL, add_user, &(struct user_page){call->session, &page}), NULL);
}

static void finish_for_user(struct api_call *call, struct api_page *page, int status)
{
    char detail[USER_NAME_MAX + 32];
    snprintf(detail, sizeof(detail), "there is no user \"%s\"", api_string(call, "user", ""));
    api_finish_page(call, page, status, status == ERR_NOT_FOUND ? detail : NULL);
}

static void add_rules(struct api_call *call, const char *user, struct api_page *page)
{
    char principal[sizeof(ACL_USER_PREFIX) + USER_NAME_MAX];
    snprintf(principal, sizeof(principal), ACL_USER_PREFIX "%s", user);
    const struct acl filter = {ACL_RESOURCE_ANY,  ACL_PATTERN_ANY,   NULL, principal, NULL,
                               ACL_OPERATION_ANY, ACL_PERMISSION_ANY};
    admin_describe_acls(call->session, &filter, api_add_acl, page); /* It needs the same right as the user. */
}

static void get_user(struct api_call *call)
{
    const char *name = api_string(call, "user", NULL);
    struct api_page users = api_page_start(call);
    int rv = admin_describe_users(call->session, name, add_user, &(struct user_page){call->session, &users});
    if (rv != 0) {
        finish_for_user(call, &users, rv);
        return;
    }
    json_t *user = json_array_get(api_keep(call, users.items), 0);
    struct api_page rules = {.items = json_array(), .limit = API_PAGE_MAX};
    struct api_page quotas = {.items = api_keep(call, json_array()), .limit = API_PAGE_MAX};
    add_rules(call, name, &rules);
    add_rules(call, ACL_WILDCARD, &rules);
    json_object_set_new(user, "rules", rules.items);
    json_object_set_new(user, "rule_count", json_integer(rules.total));
    struct delegate *delegate = authority_delegate(call->session, ACL_DESCRIBE_CONFIGS);
    bool sees_quotas = delegate != NULL ? delegate_sees_user(delegate, name)
                                        : authorize_permits(call->session, ACL_DESCRIBE_CONFIGS, ACL_CLUSTER,
                                                            ACL_CLUSTER_NAME);
    delegate_destroy(delegate);
    if (sees_quotas && api_add_quotas(call, name, &quotas) == 0)
        json_object_set(user, "quotas", quotas.items);
    api_respond(call, json_incref(user));
}

static void add_keys(void *data, const struct user_view *user)
{
    struct api_page *page = data;
    for (unsigned i = 0; i < user->key_count; i++)
        if (api_page_includes_next(page))
            json_array_append_new(page->items, json_pack("{so ss sI}", "user", value_of_text(user->name),
                                                         "access_key_id", user->keys[i].id, "created_ms",
                                                         (json_int_t)user->keys[i].created_ms));
}

static void list_keys(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    finish_for_user(call, &page,
                    admin_describe_users(call->session, api_string(call, "user", NULL), add_keys, &page));
}

static json_t *describe_scopes(const struct session *session)
{
    struct delegate *delegate = authority_delegate(session, ACL_ALTER);
    if (delegate == NULL)
        return NULL;
    const struct sorted_set *scopes = &delegate_scopes(delegate)->scopes;
    json_t *names = json_array();
    for (size_t i = 0; i < scopes->count; i++)
        json_array_append_new(names, json_string(((const struct scope *)scopes->items[i])->name));
    delegate_destroy(delegate);
    return names;
}

static void get_session(struct api_call *call)
{
    const struct session *session = call->session;
    char host[SESSION_PEER_SIZE];
    authorize_host(session, host);
    json_t *roles = json_array(), *token_roles = json_array();
    authorize_each_role(session, add_role, roles);
    char role[ROLE_NAME_MAX + 1];
    for (const char *list = session->roles; role_list_next(&list, role);)
        add_role(token_roles, role);
    api_respond(call, json_pack("{so sb sb so so so so ss* so*}", "user", value_of_text(session->user),
                                "authenticated", session->is_authenticated, "super_user",
                                authorize_is_super_user(&call->service->sessions, session->user), "host",
                                value_of_text(host), "listener", value_of_text(session->listener), "roles",
                                roles, "token_roles", token_roles, "cluster_mode",
                                backup_cluster_mode(call->service), "scopes", describe_scopes(session)));
}

/* ---- changing ---- */

#define USER_FIELD(name) STRING_IN(name, REQUIRED, 1, USER_NAME_MAX, "The user's name.")
#define ITERATIONS_FIELD(flags, text)                                                                        \
    INTEGER_IN("iterations", flags, SCRAM_ITERATIONS_MIN, SCRAM_ITERATIONS_MAX, text)
#define PASSWORD_FIELDS                                                                                      \
    STRING_IN("password", OPTIONAL, 1, SCRAM_PASSWORD_MAX, "The new password, for both SCRAM mechanisms."),  \
        ITERATIONS_FIELD(OPTIONAL,                                                                           \
                         "The SCRAM iterations. More make each login slower. The default is the minimum."),  \
        OBJECT("credentials", OPTIONAL | LIST, credential_fields,                                            \
               "Replaces those two, so that no node receives the password. The user can log in only with "   \
               "the listed mechanisms."),                                                                    \
        INTEGER_IN("password_length", OPTIONAL, 0, SCRAM_PASSWORD_MAX,                                       \
                   "With credentials: the password's characters, which the node checks against "             \
                   "min-password-length."),                                                                  \
        STRING("password_hash", OPTIONAL,                                                                    \
               "Replaces all others: RabbitMQ's hash after md5:, sha256: or sha512:, or none.")

static const struct field credential_fields[] = {
    STRING("mechanism", REQUIRED, "SCRAM-SHA-256 or SCRAM-SHA-512."),
    ITERATIONS_FIELD(REQUIRED, "The iterations with which the password was salted."),
    STRING("salt_base64", REQUIRED, "1 to 64 random bytes."),
    STRING("salted_password_base64", REQUIRED, "The SaltedPassword of RFC 5802, which suffices to log in."),
    NAMED("Credential"),
};

static const struct field change_fields[] = {ACCESS_CHANGE_FIELDS, NAMED("AccessChange")};

struct admin_req *api_access_req(struct api_call *call)
{
    struct admin_req *req = api_admin_req(call);
    req->validate_only = api_boolean(call, "dry_run");
    return req;
}

size_t api_access_argument_count(const struct api_call *call)
{
    return json_object_size(call->arguments) - (json_object_get(call->arguments, "dry_run") != NULL);
}

void api_finish_access(struct admin_req *req, int status, json_t *result)
{
    struct api_call *call = req->data;
    if (status != 0) {
        json_decref(result);
        api_fail_from(call, status, req->error);
        return;
    }
    json_object_set_new(result, "metadata_version",
                        json_integer((json_int_t)view_metadata_version(call->service)));
    if (req->error->message[0] != '\0')
        json_object_set_new(result, "warning", json_string(req->error->message));
    api_respond(call, result);
}

static void on_changed(struct admin_req *req, int status)
{
    api_finish_access(req, status, json_object());
}

/* Returns the size of the bytes. It is 0, which the service rejects, if they are malformed or too long. */
static size_t decode_bytes(struct api_call *call, const json_t *text, size_t size_max, const uint8_t **bytes)
{
    uint8_t *buffer = api_allocate(call, size_max);
    ssize_t size = base64_decode(json_string_value(text), json_string_length(text), buffer, size_max);
    *bytes = buffer;
    return size > 0 ? (size_t)size : 0;
}

static struct credential_change decode_credential(struct api_call *call, const json_t *object)
{
    struct credential_change c = {.iterations =
                                      (uint32_t)json_integer_value(json_object_get(object, "iterations"))};
    for (enum scram_mechanism m = SCRAM_SHA_256; m <= SCRAM_SHA_512; m++)
        if (strcmp(json_string_value(json_object_get(object, "mechanism")), scram_mechanism_name(m)) == 0)
            c.mechanism = m;
    c.salt_size = decode_bytes(call, json_object_get(object, "salt_base64"), SCRAM_SALT_MAX, &c.salt);
    c.salted_password_size = decode_bytes(call, json_object_get(object, "salted_password_base64"),
                                          SCRAM_KEY_MAX, &c.salted_password);
    return c;
}

static const struct credential_change *decode_credentials(struct api_call *call, size_t *count)
{
    const json_t *list = json_object_get(call->arguments, "credentials");
    *count = json_array_size(list);
    struct credential_change *credentials = api_allocate(call, *count * sizeof(*credentials));
    for (size_t i = 0; i < *count; i++)
        credentials[i] = decode_credential(call, json_array_get(list, i));
    return credentials;
}

static const struct field salt_fields[] = {
    STRING("mechanism", REQUIRED, "SCRAM-SHA-256 or SCRAM-SHA-512."),
    INTEGER("iterations", REQUIRED, "The iterations of the stored credential."),
    STRING("salt_base64", REQUIRED, "Its salt."),
    NAMED("Salt"),
};
static const struct field verdict_fields[] = {
    BOOLEAN("matches", REQUIRED, "True if the credentials are those of the user's password."),
    OBJECT("salts", REQUIRED | LIST, salt_fields, "How to salt the password for the comparison."),
    {0},
};

static void check_password(struct api_call *call)
{
    struct password_verdict verdict;
    size_t count;
    const struct credential_change *credentials = decode_credentials(call, &count);
    int status =
        admin_check_password(call->session, api_string(call, "user", NULL), credentials, count, &verdict);
    if (status != 0) {
        api_fail(call, status, status == ERR_NOT_FOUND ? "there is no such user" : NULL);
        return;
    }
    json_t *salts = json_array();
    for (const struct scram_verifier *v = verdict.salts; v < verdict.salts + SCRAM_MECHANISMS; v++) {
        char salt[BASE64_TEXT_SIZE(SCRAM_SALT_MAX)];
        base64_encode(v->salt, v->salt_size, salt);
        if (v->mechanism != 0)
            json_array_append_new(salts,
                                  json_pack("{ss sI ss}", "mechanism", scram_mechanism_name(v->mechanism),
                                            "iterations", (json_int_t)v->iterations, "salt_base64", salt));
    }
    api_respond(call, json_pack("{sb so}", "matches", verdict.matches, "salts", salts));
}

static void import_password(struct api_call *call, const char *user, enum user_condition condition)
{
    struct password_hash hash;
    if (api_access_argument_count(call) != 2)
        api_fail(call, ERR_INVALID_ARGUMENT, "password_hash excludes password, iterations and credentials");
    else if (!password_hash_parse(api_string(call, "password_hash", NULL), &hash))
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "password_hash must be none, or md5:, sha256: or sha512: followed by the salt and the "
                 "digest in base64");
    else
        admin_import_password(call->session, api_access_req(call), user, condition, &hash, on_changed);
}

static void store_password(struct api_call *call, const char *user, enum user_condition condition)
{
    const char *password = api_string(call, "password", NULL);
    const json_t *list = json_object_get(call->arguments, "credentials");
    if (api_string(call, "password_hash", NULL) != NULL) {
        import_password(call, user, condition);
        return;
    }
    if (list != NULL ? password != NULL || api_integer(call, "iterations", 0) != 0 : password == NULL) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "give either password, with optional iterations, or credentials");
        return;
    }
    size_t count;
    const struct credential_change *credentials = decode_credentials(call, &count);
    const struct password_change change = {user,
                                           password,
                                           condition,
                                           (uint32_t)api_integer(call, "iterations", SCRAM_ITERATIONS_MIN),
                                           credentials,
                                           count,
                                           api_integer(call, "password_length", -1)};
    admin_set_password(call->session, api_access_req(call), &change, on_changed);
}

static void create_user(struct api_call *call)
{
    store_password(call, api_string(call, "name", NULL), USER_MUST_BE_NEW);
}

static void set_password(struct api_call *call)
{
    store_password(call, api_string(call, "user", NULL), USER_MUST_EXIST);
}

static const struct field deletion_fields[] = {
    ACCESS_CHANGE_FIELDS,
    OBJECT(
        "routes", OPTIONAL, route_list_fields,
        "The user's webhooks, subscriptions and redrives, which the deletion stops, in their former state."),
    {0},
};

static void on_deleted(struct admin_req *req, int status)
{
    const struct api_call *call = req->data;
    api_finish_access(req, status, json_pack("{sO}", "routes", call->state));
}

static void delete_user(struct api_call *call)
{
    const char *user = api_string(call, "user", NULL);
    call->state = api_keep(call, routes_create_list());
    if (authority_manages_user(call->session, user))
        routes_add_of_account(call, call->state, user);
    admin_delete_user(call->session, api_access_req(call), user, on_deleted);
}

/* The client generates the key, so a retry cannot create a second one, and no node ever returns a secret. A
 * deletion has no secret. */
static void alter_key(struct api_call *call)
{
    admin_alter_access_key(call->session, api_access_req(call), api_string(call, "user", NULL),
                           api_string(call, "access_key_id", NULL),
                           api_string(call, "secret_access_key", NULL), on_changed);
}

static const struct field user_parameter[] = {USER_FIELD("user"), {0}};
static const struct field key_parameters[] = {
    USER_FIELD("user"),
    STRING("access_key_id", REQUIRED, ACCESS_KEY_ID_PREFIX " and 16 random characters of A-Z and 2-7."),
    {0},
};

const struct api_operation user_operations[] = {
    {"whoami", "GET", "/v1/whoami", "Describe the client's own login", "none", .result = session_fields,
     .gate = API_GATE_NONE, .run = get_session},
    {"listUsers", "GET", "/v1/users", "List the users", "describe on the cluster or alter on the scope",
     .parameters = (const struct field[]){PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(user_fields), {0}}, .run = list_users},
    {"getUser", "GET", "/v1/users/{user}", "Describe a user with its ACLs and quotas",
     "describe on the cluster or alter on the scope", .parameters = user_parameter,
     .result = description_fields, .run = get_user},
    {"createUser", "POST", "/v1/users", "Create a user with a password", "alter on the cluster or the scope",
     .body = (const struct field[]){USER_FIELD("name"), PASSWORD_FIELDS, {0}}, .result = change_fields,
     .is_idempotent = true, .run = create_user},
    {"setPassword", "PUT", "/v1/users/{user}/password", "Replace a user's password",
     "alter on the cluster or the scope", .parameters = user_parameter,
     .body = (const struct field[]){PASSWORD_FIELDS, ACCESS_DRY_RUN_FIELD, {0}}, .result = change_fields,
     .run = set_password},
    {"checkPassword", "POST", "/v1/users/{user}/password/check",
     "Test whether a user has a password, without a login", "alter on the cluster or the scope",
     .parameters = user_parameter,
     .body = (const struct field[]){OBJECT("credentials", OPTIONAL | LIST, credential_fields,
                                           "The salted password. Omit it to get the salts."),
                                    {0}},
     .result = verdict_fields, .is_read = true, .run = check_password},
    {"deleteUser", "DELETE", "/v1/users/{user}", "Delete a user with its roles, but not its ACLs and quotas",
     "alter on the cluster or the scope",
     .parameters = (const struct field[]){USER_FIELD("user"), ACCESS_DRY_RUN_FIELD, {0}},
     .result = deletion_fields, .error_if_done = ERR_NOT_FOUND, .run = delete_user},
    {"listAccessKeys", "GET", "/v1/access-keys", "List the access keys, without their secrets",
     "describe on the cluster or alter on the scope",
     .parameters =
         (const struct field[]){STRING_IN("user", OPTIONAL, 1, USER_NAME_MAX, "Selects this user's keys."),
                                PAGE_PARAMETERS,
                                {0}},
     .result = (const struct field[]){PAGE_RESULT(key_fields), {0}}, .run = list_keys},
    {"createAccessKey", "PUT", "/v1/users/{user}/access-keys/{access_key_id}",
     "Give a user a key for AWS signatures, which the client has generated",
     "alter on the cluster or the scope", .parameters = key_parameters,
     .body =
         (const struct field[]){STRING("secret_access_key", REQUIRED, "40 random characters of a-z and 2-7."),
                                {0}},
     .result = change_fields, .run = alter_key},
    {"deleteAccessKey", "DELETE", "/v1/users/{user}/access-keys/{access_key_id}", "Revoke an access key",
     "alter on the cluster or the scope", .parameters = key_parameters, .result = change_fields,
     .error_if_done = ERR_NOT_FOUND, .run = alter_key},
    {0},
};
