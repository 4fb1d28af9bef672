#include "node/api/problem.h"
#include "node/session/authorize.h"
#include "tests/unit/api/definitions/fixture.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/seed.h"

struct local_nodes nodes, *const cluster = &nodes;
struct session admin, bob;
unsigned at, controller;
struct pending last;

static void on_done(void *data, unsigned status, json_t *body)
{
    struct pending *p = data;
    *p = (struct pending){{true, status >= 400 ? problem_error(body) : 0}, json_incref(body)};
}

struct api_call *start(struct pending *p, const struct session *session, const char *id, json_t *arguments)
{
    struct error reason;
    json_decref(p->body);
    *p = (struct pending){0};
    assert_true(operation_accepts(operation_by_id(id), arguments, &reason));
    return api_call_start(monitoring_of(session->service), operation_by_id(id), session, arguments, 0,
                          on_done, p);
}

int call(const struct session *session, const char *id, json_t *arguments)
{
    start(&last, session, id, arguments);
    return await_call(cluster, &last.outcome);
}

json_int_t number(const char *name)
{
    assert_non_null(json_object_get(last.body, name));
    return json_integer_value(json_object_get(last.body, name));
}

bool result_has(const char *text)
{
    char *dump = json_dumps(last.body, JSON_COMPACT);
    bool has = strstr(dump, text) != NULL;
    free(dump);
    return has;
}

json_t *document(const char *text, bool prunes)
{
    return json_pack("{ss sb}", "document", text, "prune", prunes);
}

void apply(const struct session *session, const char *text, bool prunes)
{
    assert_int_equal(call(session, "applyDefinitions", document(text, prunes)), 0);
    if (number("remaining") != 0)
        fail_msg("%s", json_dumps(last.body, 0));
}

const struct metadata *metadata(void)
{
    return cluster_metadata(nodes.nodes[at]->cluster);
}

static void allow_webhooks(struct node_config *config)
{
    snprintf(config->webhook_hosts, sizeof config->webhook_hosts, "hook.example");
}

int set_up(void **state)
{
    static const char *const users[] = {"bob", NULL};
    *state = cluster;
    local_nodes_open_with_users(cluster, unit_seed() | 1, NODES, users, allow_webhooks);
    sim_run_for(cluster->sim, 3000 * NS_PER_MS);
    controller = cluster_controller(nodes.nodes[0]->cluster) - 1;
    at = (controller + 1) % NODES;
    session_init_delegated(&admin, &nodes.nodes[at]->service.sessions, LOCAL_NODES_ADMIN, "", "127.0.0.1:1");
    session_init_delegated(&bob, &nodes.nodes[at]->service.sessions, "bob", "", "127.0.0.1:1");
    return 0;
}

int tear_down(void **state)
{
    json_decref(last.body);
    last.body = NULL;
    return local_nodes_tear_down(state);
}

const char *quoted(const char *text)
{
    static char result[2048];
    for (size_t i = 0; i <= strlen(text); i++)
        result[i] = text[i] == '\'' ? '"' : text[i];
    return result;
}

bool app_may(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    return authorize_permits_user(&admin.service->sessions, "app", "", "10.0.0.1", operation, resource, name);
}
