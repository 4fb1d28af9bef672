/* The operation that lists the limits of env/limit_table.h with their usage on all nodes. */
#include "node/api/gather.h"
#include "node/api/operations.h"
#include "node/config/config.h"
#include "node/env/limit_usage.h"
#include "node/monitor/limit_gauges.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/node_id.h"
#include <stdlib.h>

enum { MEASURE_TIMEOUT_MS = 2000 };

static const struct field limit_fields[] = {
    STRING("name", REQUIRED, "The name that errors, alerts and metrics use."),
    STRING("unit", REQUIRED, "What is counted."),
    STRING("scope", REQUIRED, "What has one such table or pool."),
    STRING("effect", REQUIRED, "What happens at the limit: rejects, degrades, waits or evicts."),
    STRING("remedy", REQUIRED, "The next step at the limit."),
    INTEGER("used", REQUIRED, "The usage of the fullest table, or a recent peak for work in flight."),
    INTEGER("capacity", OPTIONAL, "The limit of that table. It is absent if no node has needed it yet."),
    INTEGER("node", OPTIONAL, "The node that has that table, unless all are empty."),
    INTEGER("reached", REQUIRED, "The times that it took effect since the nodes started."),
    STRING("users_at_share", OPTIONAL | LIST, "The users who were at their share in the last minute."),
    NAMED("Limit"),
};
static const struct field limits_result[] = {
    OBJECT("items", REQUIRED | LIST, limit_fields, "All limits, the fullest first."),
    BOOLEAN("incomplete", REQUIRED, "True if a node is down or did not respond."),
    {0},
};

static bool check_right(struct api_call *call)
{
    int denial = authorize(call->session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        api_fail(call, denial, NULL);
    return denial == 0;
}

/* Returns an object whose keys are the names. */
static json_t *users_at_share(const struct service *s, enum limit_id id)
{
    const char *users[LIMIT_NAMED_USERS];
    json_t *names = json_object();
    for (unsigned i = limit_gauges_users(s, id, false, users); i > 0; i--)
        json_object_set_new(names, users[i - 1], json_true());
    return names;
}

/* The result is keyed by name, because the ids differ between versions. */
static void measure_limits(struct api_call *call)
{
    struct env *env = call->service->env;
    if (!check_right(call))
        return;
    json_t *result = json_pack("{sI}", "node", (json_int_t)host_of_node(call->service->config->node_id));
    for (enum limit_id id = 0; id < LIMIT_IDS; id++)
        if (limit_value(env, id) <= INT64_MAX)
            json_object_set_new(result, limit_spec(id)->name,
                                json_pack("[IIIo]", (json_int_t)limit_used(env, id),
                                          (json_int_t)limit_value(env, id), (json_int_t)*limit_hits(env, id),
                                          limit_gauges_may_name_users(call->session)
                                              ? users_at_share(call->service, id)
                                              : json_object()));
    api_respond(call, result);
}

struct ranked_limit {
    double fullness;
    enum limit_id id;
    json_t *item;
};

static struct ranked_limit combine(enum limit_id id, const json_t *results)
{
    const struct limit_spec *spec = limit_spec(id);
    struct ranked_limit r = {-1, id,
                             json_pack("{ss ss ss ss ss si si}", "name", spec->name, "unit", spec->unit,
                                       "scope", spec->scope, "effect", limit_effect_name(spec->effect),
                                       "remedy", spec->remedy, "used", 0, "reached", 0)};
    json_t *all_users = json_object(), *users;
    for (size_t i = 0; i < json_array_size(results); i++) {
        json_int_t node, used, capacity, hits;
        if (json_unpack(json_array_get(results, i), "{sI s[IIIo]}", "node", &node, spec->name, &used,
                        &capacity, &hits, &users) != 0)
            continue;
        json_object_update(all_users, users);
        row_set_integer(r.item, "reached", row_integer(r.item, "reached") + hits);
        double fullness = capacity > 0 ? (double)used / (double)capacity : 0;
        if (fullness <= r.fullness)
            continue;
        r.fullness = fullness;
        row_set_integer(r.item, "used", used);
        row_set_integer(r.item, "capacity", capacity);
        if (used > 0)
            row_set_integer(r.item, "node", node);
    }
    if (json_object_size(all_users) > 0)
        json_object_set_new(r.item, "users_at_share", json_array());
    for (void *at = json_object_iter(all_users); at != NULL; at = json_object_iter_next(all_users, at))
        json_array_append_new(json_object_get(r.item, "users_at_share"),
                              json_string(json_object_iter_key(at)));
    json_decref(all_users);
    return r;
}

static int compare_fullness(const void *left, const void *right)
{
    const struct ranked_limit *a = left, *b = right;
    return a->fullness != b->fullness ? (a->fullness < b->fullness ? 1 : -1) : (int)a->id - (int)b->id;
}

static void on_measured(struct api_call *call, json_t *results)
{
    struct ranked_limit limits[LIMIT_IDS];
    struct node_view *nodes = api_allocate(call, view_max_nodes(call->service) * sizeof(*nodes));
    bool is_incomplete =
        json_array_size(results) == 0 || json_array_size(results) < view_nodes(call->service, nodes);
    for (size_t i = 0; i < json_array_size(results); i++)
        is_incomplete |= json_is_null(json_array_get(results, i));
    for (enum limit_id id = 0; id < LIMIT_IDS; id++)
        limits[id] = combine(id, results);
    qsort(limits, LIMIT_IDS, sizeof(limits[0]), compare_fullness);
    json_t *items = json_array();
    for (size_t i = 0; i < LIMIT_IDS; i++)
        json_array_append_new(items, limits[i].item);
    api_respond(call, json_pack("{so sb}", "items", items, "incomplete", is_incomplete));
}

const struct api_operation limit_node_operations[] = {
    {"measureNodeLimits", .status = 200, .relay_timeout_ms = MEASURE_TIMEOUT_MS, .gate = API_GATE_NONE,
     .run = measure_limits},
    {0},
};

static void list_limits(struct api_call *call)
{
    if (check_right(call))
        gather_from_live_nodes(call, limit_node_operations, json_object(), on_measured);
}

const struct api_operation limit_operations[] = {
    {"listLimits", "GET", "/v1/limits", "List the limits on tables and pools, with their usage",
     "monitor on the cluster", .result = limits_result, .gate = API_GATE_NONE, .run = list_limits},
    {0},
};
