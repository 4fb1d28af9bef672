/* The operations that list and change quotas. */
#include "node/api/operations/access/access.h"
#include "node/api/values.h"
#include "node/service/storage_quota.h"
#include "node/session/authorize.h"
#include "proto/queue/message.h"
#include <string.h>

#define QUOTA_FIELDS                                                                                         \
    STRING("user", OPTIONAL, "Selects the clients of this user; Scope:SCOPE, those of a scope."),            \
        BOOLEAN("default_user", OPTIONAL, "Selects each user that has no quota of its own."),                \
        STRING("client_id", OPTIONAL, "Selects the clients with this client id."),                           \
        BOOLEAN("default_client_id", OPTIONAL, "Selects each client id that has no quota of its own."),      \
        INTEGER_IN("produce_bytes_per_s", OPTIONAL, 0, INT64_MAX, "The limit on each node, or 0 for none."), \
        INTEGER_IN("fetch_bytes_per_s", OPTIONAL, 0, INT64_MAX, "The limit on each node, or 0 for none."),   \
        INTEGER_IN("storage_bytes", OPTIONAL, 0, INT64_MAX,                                                  \
                   "The limit on all replicas of the user's topics and queues, or 0 for none.")

const struct field quota_fields[] = {
    QUOTA_FIELDS,
    INTEGER("storage_used_bytes", OPTIONAL,
            "What counts against storage_bytes, if known; for default_user, the most of any user."),
    NAMED("Quota"),
};

static const char *const limit_names[QUOTA_KINDS] = {
    [QUOTA_PRODUCE] = "produce_bytes_per_s", [QUOTA_FETCH] = "fetch_bytes_per_s"};

static json_t *describe_entity(const struct quota_entity *e)
{
    return json_pack("{so* so* so* so*}", "user", e->user != NULL ? value_of_text(e->user) : NULL,
                     "default_user", e->user_scope == QUOTA_DEFAULT ? json_true() : NULL, "client_id",
                     e->client_id != NULL ? value_of_text(e->client_id) : NULL, "default_client_id",
                     e->client_id_scope == QUOTA_DEFAULT ? json_true() : NULL);
}

/* Includes the usage of `user`; see storage_quota_used_bytes. */
static json_t *describe_quota(const struct service *s, const struct quota_meta *quota, const char *user)
{
    json_t *item = describe_entity(&quota->entity);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++)
        json_object_set_new(item, limit_names[kind], json_integer((json_int_t)quota->bytes_per_s[kind]));
    if (quota->storage_bytes == 0)
        return item;
    int64_t used_bytes = storage_quota_used_bytes(s, user);
    json_object_set_new(item, "storage_bytes", json_integer((json_int_t)quota->storage_bytes));
    if (used_bytes >= 0)
        json_object_set_new(item, "storage_used_bytes", json_integer(used_bytes));
    return item;
}

struct listing {
    struct api_page *page;
    const char *user;
    const struct service *service;
};

static void add_quota(void *data, const struct quota_meta *quota)
{
    const struct listing *l = data;
    if (api_page_includes_next(l->page))
        json_array_append_new(l->page->items, describe_quota(l->service, quota, quota->entity.user));
}

int api_add_quotas(struct api_call *call, const char *user, struct api_page *page)
{
    const struct quota_entity selected = {QUOTA_NAMED, .user = user};
    return admin_describe_quotas(call->session, user != NULL ? &selected : NULL, add_quota,
                                 &(struct listing){page, user, call->service});
}

static void add_own_quota(void *data, const struct quota_meta *quota)
{
    const struct listing *l = data;
    if (api_page_includes_next(l->page))
        json_array_append_new(
            l->page->items,
            describe_quota(l->service, quota, quota->entity.user != NULL ? quota->entity.user : l->user));
}

static void list_quotas(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    const char *user = api_string(call, "user", NULL);
    bool sees_only_own =
        user != NULL && strcmp(user, call->session->user) == 0 &&
        !authorize_permits(call->session, ACL_DESCRIBE_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME);
    int status = sees_only_own ? admin_describe_own_quotas(call->session, add_own_quota,
                                                           &(struct listing){&page, user, call->service})
                               : api_add_quotas(call, user, &page);
    api_finish_page(call, &page, status, NULL);
}

static void copy_limits(void *data, const struct quota_meta *quota)
{
    struct quota_meta *wanted = data;
    if (quota->entity.client_id_scope == wanted->entity.client_id_scope) {
        memcpy(wanted->bytes_per_s, quota->bytes_per_s, sizeof(quota->bytes_per_s));
        wanted->storage_bytes = quota->storage_bytes;
    }
}

static void on_altered(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    const struct quota_meta *stored = call->state;
    bool is_known =
        status == 0 && admin_describe_quotas(call->session, &stored->entity, copy_limits, call->state) == 0;
    api_finish_access(
        req, status,
        json_pack("{so*}", "quota",
                  is_known ? describe_quota(call->service, stored, stored->entity.user) : NULL));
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
    struct quota_change change = {.changes_storage =
                                      json_object_get(call->arguments, "storage_bytes") != NULL,
                                  .storage_bytes = (uint64_t)api_integer(call, "storage_bytes", 0)};
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++) {
        change.changes[kind] = json_object_get(call->arguments, limit_names[kind]) != NULL;
        change.bytes_per_s[kind] = (uint64_t)api_integer(call, limit_names[kind], 0);
    }
    struct quota_meta *stored = call->state = api_allocate(call, sizeof(*stored));
    stored->entity = e;
    admin_alter_quota(call->session, api_admin_req(call), &e, &change, on_altered);
}

static void on_assigned(struct admin_req *req, int status)
{
    api_finish_access(req, status, json_object());
}

static void assign_owner(struct api_call *call)
{
    admin_assign_owner(call->session, api_admin_req(call), api_string(call, "topic", NULL),
                       api_string(call, "vhost", VHOST_DEFAULT), api_string(call, "queue", NULL),
                       api_string(call, "user", ""), on_assigned);
}

const struct api_operation quota_operations[] = {
    {"listQuotas", "GET", "/v1/quotas", "List the quotas",
     "describe-configs on the cluster or alter on a scope, unless user is the caller",
     .parameters = (const struct field[]){STRING("user", OPTIONAL, "Selects the quotas that name this user."),
                                          PAGE_PARAMETERS,
                                          {0}},
     .result = (const struct field[]){PAGE_RESULT(quota_fields), {0}}, .run = list_quotas},
    {"alterQuota", "PATCH", "/v1/quotas", "Set or remove limits; an omitted limit stays as it is",
     "alter-configs on the cluster, or alter on the scope", .body = (const struct field[]){QUOTA_FIELDS, {0}},
     .result = (const struct field[]){OBJECT("quota", OPTIONAL, quota_fields, "The limits after the change."),
                                      ACCESS_CHANGE_FIELDS,
                                      {0}},
     .run = alter_quota},
    {"assignOwner", "POST", "/v1/quotas/owner", "Charge a topic or a queue to a user's storage quota",
     "alter-configs on the cluster",
     .body = (const struct field[]){STRING("user", OPTIONAL, "The new owner. Without it, no quota applies."),
                                    STRING("topic", OPTIONAL, "The topic, unless a queue is given."),
                                    STRING("queue", OPTIONAL, "The queue."),
                                    STRING("vhost", OPTIONAL, "The queue's virtual host."),
                                    {0}},
     .result = (const struct field[]){ACCESS_CHANGE_FIELDS, {0}}, .run = assign_owner},
    {0},
};
