/* The operations on users and their passwords. */
#include "node/api/operations/admin.h"
#include "node/api/values.h"
#include "node/base/memory.h"
#include "node/env/env.h"
#include "node/service/access/access_admin.h"
#include "node/service/access/authorize.h"
#include <string.h>

/* ---- reading ---- */

static const struct field user_fields[] = {
    STRING("name", REQUIRED, "The user's name."),
    BOOLEAN("super_user", REQUIRED, "True if the setting super-users names the user."),
    INTEGER("sha256_iterations", REQUIRED, "The iterations of its SCRAM-SHA-256 credential, or 0."),
    INTEGER("sha512_iterations", REQUIRED, "The iterations of its SCRAM-SHA-512 credential, or 0."),
    {0},
};

static const struct field session_fields[] = {
    STRING("user", REQUIRED, "The client's user."),
    BOOLEAN("authenticated", REQUIRED, "True if the client has logged in."),
    BOOLEAN("super_user", REQUIRED, "True if the setting super-users names the user."),
    STRING("host", REQUIRED, "The client's address, as ACLs see it."),
    STRING("listener", REQUIRED, "The listener that has accepted the request."),
    {0},
};

static void add_user(void *data, const struct user_view *user)
{
    struct api_page *page = data;
    if (api_page_includes_next(page))
        json_array_append_new(page->items,
                              json_pack("{so sb sI sI}", "name", value_of_text(user->name), "super_user",
                                        user->is_super_user, "sha256_iterations",
                                        (json_int_t)user->iterations[SCRAM_SHA_256 - 1], "sha512_iterations",
                                        (json_int_t)user->iterations[SCRAM_SHA_512 - 1]));
}

static void list_users(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    api_finish_page(call, &page, admin_describe_users(call->session, NULL, add_user, &page), NULL);
}

static void get_session(struct api_call *call)
{
    const struct session *session = call->session;
    char host[SESSION_PEER_SIZE];
    authorize_host(session, host);
    api_respond(call, json_pack("{so sb sb so so}", "user", value_of_text(session->user), "authenticated",
                                session->is_authenticated, "super_user",
                                authorize_is_super_user(call->service, session->user), "host",
                                value_of_text(host), "listener", value_of_text(session->listener)));
}

/* ---- changing ---- */

#define USER_FIELD(name) STRING_IN(name, REQUIRED, 1, USER_NAME_MAX, "The user's name.")
#define PASSWORD_FIELDS                                                                                      \
    STRING_IN("password", REQUIRED, 1, SCRAM_PASSWORD_MAX, "The new password, for both SCRAM mechanisms."),  \
        INTEGER_IN("iterations", OPTIONAL, SCRAM_ITERATIONS_MIN, SCRAM_ITERATIONS_MAX,                       \
                   "The SCRAM iterations. More make each login slower. The default is the minimum.")

static void store_password(struct api_call *call, const char *user, enum user_condition condition)
{
    const struct password_change change = {user, api_string(call, "password", NULL), condition,
                                           (uint32_t)api_integer(call, "iterations", SCRAM_ITERATIONS_MIN)};
    admin_set_password(call->session, api_admin_req(call), &change, api_finish_admin);
}

static void create_user(struct api_call *call)
{
    store_password(call, api_string(call, "name", NULL), USER_MUST_BE_NEW);
}

static void set_password(struct api_call *call)
{
    store_password(call, api_string(call, "user", NULL), USER_MUST_EXIST);
}

static void delete_user(struct api_call *call)
{
    admin_delete_user(call->session, api_admin_req(call), api_string(call, "user", NULL), api_finish_admin);
}

static const struct field user_parameter[] = {USER_FIELD("user"), {0}};

const struct api_operation user_operations[] = {
    {"whoami", "GET", "/v1/whoami", "Describe the client's own login", "none", .result = session_fields,
     .run = get_session},
    {"listUsers", "GET", "/v1/users", "List the users that have a password", "describe on the cluster",
     .parameters = (const struct field[]){PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(user_fields), {0}}, .run = list_users},
    {"createUser", "POST", "/v1/users", "Create a user with a password", "alter on the cluster",
     .body = (const struct field[]){USER_FIELD("name"), PASSWORD_FIELDS, {0}}, .is_idempotent = true,
     .run = create_user},
    {"setPassword", "PUT", "/v1/users/{user}/password", "Replace a user's password", "alter on the cluster",
     .parameters = user_parameter, .body = (const struct field[]){PASSWORD_FIELDS, {0}}, .run = set_password},
    {"deleteUser", "DELETE", "/v1/users/{user}", "Delete a user, but not its ACLs and quotas",
     "alter on the cluster", .parameters = user_parameter, .error_if_done = ERR_NOT_FOUND,
     .run = delete_user},
    {0},
};
