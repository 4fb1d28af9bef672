/* The operations that list and change quotas. */
#include "node/api/operations/admin.h"
#include "node/api/values.h"
#include "node/service/access/access_admin.h"

static const struct field quota_fields[] = {
    STRING("user", OPTIONAL, "Selects the clients of this user."),
    BOOLEAN("default_user", OPTIONAL, "Selects each user that has no quota of its own."),
    STRING("client_id", OPTIONAL, "Selects the clients with this client id."),
    BOOLEAN("default_client_id", OPTIONAL, "Selects each client id that has no quota of its own."),
    INTEGER_IN("produce_bytes_per_s", OPTIONAL, 0, INT64_MAX, "The limit on each node, or 0 for none."),
    INTEGER_IN("fetch_bytes_per_s", OPTIONAL, 0, INT64_MAX, "The limit on each node, or 0 for none."),
    {0},
};

static const char *const limit_names[QUOTA_KINDS] = {
    [QUOTA_PRODUCE] = "produce_bytes_per_s", [QUOTA_FETCH] = "fetch_bytes_per_s"};

static void add_quota(void *data, const struct quota_meta *quota)
{
    struct api_page *page = data;
    const struct quota_entity *e = &quota->entity;
    if (!api_page_includes_next(page))
        return;
    json_t *item = json_pack("{so* so* so* so*}", "user", e->user != NULL ? value_of_text(e->user) : NULL,
                             "default_user", e->user_scope == QUOTA_DEFAULT ? json_true() : NULL, "client_id",
                             e->client_id != NULL ? value_of_text(e->client_id) : NULL, "default_client_id",
                             e->client_id_scope == QUOTA_DEFAULT ? json_true() : NULL);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++)
        json_object_set_new(item, limit_names[kind], json_integer((json_int_t)quota->bytes_per_s[kind]));
    json_array_append_new(page->items, item);
}

static void list_quotas(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    api_finish_page(call, &page, admin_describe_quotas(call->session, add_quota, &page), NULL);
}

/* Returns false if the client has selected both a name and the default. */
static bool decode_scope(const char *name, bool is_default, enum quota_scope *scope)
{
    *scope = name != NULL ? QUOTA_NAMED : is_default ? QUOTA_DEFAULT : QUOTA_UNUSED;
    return name == NULL || !is_default;
}

static void alter_quota(struct api_call *call)
{
    struct quota_entity e = {.user = api_string(call, "user", NULL),
                             .client_id = api_string(call, "client_id", NULL)};
    if (!decode_scope(e.user, api_boolean(call, "default_user"), &e.user_scope) ||
        !decode_scope(e.client_id, api_boolean(call, "default_client_id"), &e.client_id_scope)) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "user excludes default_user, and client_id excludes default_client_id");
        return;
    }
    struct quota_change change;
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++) {
        change.changes[kind] = json_object_get(call->arguments, limit_names[kind]) != NULL;
        change.bytes_per_s[kind] = (uint64_t)api_integer(call, limit_names[kind], 0);
    }
    admin_alter_quota(call->session, api_admin_req(call), &e, &change, api_finish_admin);
}

const struct api_operation quota_operations[] = {
    {"listQuotas", "GET", "/v1/quotas", "List the quotas", "describe-configs on the cluster",
     .parameters = (const struct field[]){PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(quota_fields), {0}}, .run = list_quotas},
    {"alterQuota", "PATCH", "/v1/quotas", "Set or remove limits; an omitted limit stays as it is",
     "alter-configs on the cluster", .body = quota_fields, .run = alter_quota},
    {0},
};
