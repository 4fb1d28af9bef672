/* Tests that every core of a simulated host shows the cluster by host. */
#include "node/api/operations.h"
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "node/frontend/http/endpoints.h"
#include "node/service/admin/admin.h"
#include "node/service/admin/background_io.h"
#include "node/service/metadata_view.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { HOSTS = 3, CORES = 3, PARTITIONS = 9, WAIT_STEPS = 240 };

/* Runs the simulation until the condition holds. */
#define AWAIT(condition)                                                                                     \
    for (unsigned step = 0; !(condition); step++) {                                                          \
        assert_true(step < WAIT_STEPS);                                                                      \
        sim_run_for(cluster.sim, 250 * NS_PER_MS);                                                           \
    }

static struct local_nodes cluster;

static void use_cores(struct node_config *config)
{
    config->cores = CORES;
    config->allow_fault_injection = true;
}

/* ---- requests to one core ---- */

static void on_resumed(struct http_response *response)
{
    (void)response;
}

static unsigned http_status;

/* Returns the body, which is valid until the next call, and sets http_status. */
static const char *get(struct node *n, const char *path)
{
    static struct http_response response;
    struct http_request request = {.method = "GET"};
    bytes_close(&response.body);
    response = (struct http_response){.status = 200, .max_body_bytes = SIZE_MAX, .resume = on_resumed};
    snprintf(request.path, sizeof(request.path), "%s", path);
    while (response.waits ||
           !endpoints_handle(server_state(&n->server, &http_descriptor), &request, &response))
        sim_run_for(cluster.sim, NS_PER_MS);
    bytes_append(&response.body, "", 1);
    http_status = response.status;
    return (const char *)response.body.data;
}

static double value_in(const char *page, const char *series)
{
    char start[128];
    snprintf(start, sizeof(start), "\nflotilla_%s ", series);
    const char *line = strstr(page, start);
    if (line == NULL)
        fail_msg("no series %s", series);
    assert_null(strstr(line + 1, start));
    return strtod(line + strlen(start), NULL);
}

static unsigned call_status;
static json_t *call_result;

static void on_called(void *data, unsigned status, json_t *body)
{
    (void)data;
    call_status = status;
    json_decref(call_result);
    call_result = json_incref(body);
}

/* Returns the result, which is valid until the next call. */
static json_t *call(struct node *n, const char *operation, const char *arguments)
{
    struct session session;
    session_init_internal(&session, &n->service.sessions);
    call_status = 0;
    api_call_start(monitoring_of(session.service), operation_by_id(operation), &session,
                   json_loads(arguments, 0, NULL), 0, on_called, NULL);
    while (call_status == 0)
        sim_run_for(cluster.sim, NS_PER_MS);
    return call_result;
}

static json_t *item(const json_t *object, const char *list, size_t index)
{
    return json_array_get(json_object_get(object, list), index);
}

static json_int_t integer(const json_t *object, const char *name)
{
    assert_true(json_is_integer(json_object_get(object, name)));
    return json_integer_value(json_object_get(object, name));
}

/* Returns a line "NODE CODE: MESSAGE" for each item that concerns a node. */
static const char *about_nodes(struct node *n, const char *operation, const char *list)
{
    static char text[4096];
    const json_t *result = call(n, operation, "{}"), *p;
    size_t used = 0;
    text[0] = '\0';
    for (size_t i = 0; (p = item(result, list, i)) != NULL && used < sizeof(text); i++)
        if (json_object_get(p, "node") != NULL)
            used += (size_t)snprintf(text + used, sizeof(text) - used, "%d %s: %s\n", (int)integer(p, "node"),
                                     json_string_value(json_object_get(p, "code")),
                                     json_string_value(json_object_get(p, "message")));
    return text;
}

static bool is_settled(void)
{
    for (unsigned i = 0; i < HOSTS; i++)
        if (strcmp(get(cluster.cores[i][0], "/readyz"), "ready\n") != 0)
            return false;
    return json_is_true(json_object_get(call(cluster.cores[0][0], "getCluster", "{}"), "healthy")) &&
           json_array_size(json_object_get(call(cluster.cores[0][0], "listAlerts", "{}"), "items")) == 0;
}

static int set_up(void **)
{
    const char *seed = getenv("SEED");
    local_nodes_open_simulated(&cluster, seed != NULL ? strtoull(seed, NULL, 10) : 1, HOSTS, use_cores);
    local_nodes_await_cores(&cluster);
    AWAIT(is_settled());
    call(cluster.cores[0][0], "createTopic", "{\"name\": \"t\", \"partitions\": 9, \"replicas\": 3}");
    if (call_status != 201)
        fail_msg("%s", json_dumps(call_result, 0));
    sim_run_for(cluster.sim, 12 * NS_PER_S);
    AWAIT(is_settled());
    return 0;
}

static int tear_down(void **)
{
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* ---- tests ---- */

TEST(test_every_core_lists_each_host_once)
{
    for (unsigned core = 0; core < CORES; core++) {
        struct node *n = cluster.cores[1][core];
        const json_t *status = call(n, "getCluster", "{}");
        json_int_t leaders = 0, replicas = 0;
        assert_int_equal(integer(status, "node"), 2);
        assert_int_equal(json_array_size(json_object_get(status, "nodes")), HOSTS);
        for (unsigned i = 0; i < HOSTS; i++) {
            assert_int_equal(integer(item(status, "nodes", i), "id"), i + 1);
            assert_int_equal(integer(item(status, "nodes", i), "cores"), CORES);
            assert_int_equal(integer(item(status, "nodes", i), "wanted_cores"), CORES);
            leaders += integer(item(status, "nodes", i), "leaders");
            replicas += integer(item(status, "nodes", i), "replicas");
        }
        assert_int_equal(leaders, integer(status, "partitions"));
        assert_int_equal(replicas, HOSTS * leaders);

        const json_t *balance = call(n, "getBalance", "{}");
        assert_int_equal(json_array_size(json_object_get(balance, "nodes")), HOSTS);
        for (unsigned i = 0; i < HOSTS; i++) {
            assert_int_equal(integer(item(balance, "nodes", i), "id"), i + 1);
            assert_int_equal(integer(json_object_get(item(balance, "nodes", i), "load"), "replicas"),
                             leaders);
        }

        const json_t *figures = call(n, "listNodes", "{}");
        assert_int_equal(json_array_size(json_object_get(figures, "items")), HOSTS);
        assert_int_equal(integer(item(figures, "items", 0), "cores"), CORES);
        assert_int_equal(integer(item(figures, "items", 0), "disk_bytes"),
                         service_disk_usage(&cluster.cores[0][0]->service).size_bytes);
    }
}

TEST(test_partitions_name_hosts_and_have_their_cores_as_a_detail)
{
    const json_t *placement = call(cluster.cores[2][1], "getPlacement", "{\"topic\": \"t\"}");
    unsigned with_cores = 0;
    for (unsigned i = 0; i < PARTITIONS; i++) {
        const json_t *p = item(placement, "items", i);
        assert_in_range(integer(p, "leader"), 1, HOSTS);
        for (unsigned k = 0; k < HOSTS; k++) {
            assert_in_range(json_integer_value(item(p, "replicas", k)), 1, HOSTS);
            assert_in_range(json_integer_value(item(p, "in_sync", k)), 1, HOSTS);
        }
        with_cores += json_array_size(json_object_get(p, "cores")) == HOSTS;
    }
    assert_true(with_cores > 0);
}

static double own_value(const struct node *n, const char *name)
{
    return metrics_gauge_sum(&n->metrics, name);
}

TEST(test_metrics_of_any_core_describe_the_host)
{
    double replicas = 0, messages = 0;
    for (unsigned core = 0; core < CORES; core++)
        replicas += own_value(cluster.cores[0][core], "flotilla_replicas_running");
    assert_true(replicas > own_value(cluster.cores[0][0], "flotilla_replicas_running"));
    for (unsigned i = 0; i < 2 * CORES; i++) {
        const char *page = get(cluster.cores[0][i % CORES], "/metrics");
        assert_int_equal(value_in(page, "replicas_running"), replicas);
        assert_int_equal(value_in(page, "nodes"), HOSTS);
        assert_int_equal(value_in(page, "nodes_alive"), HOSTS);
        assert_int_equal(value_in(page, "cores"), CORES);
        assert_int_equal(value_in(page, "disk_size_bytes"),
                         own_value(cluster.cores[0][0], "flotilla_disk_size_bytes"));
        assert_in_range(value_in(page, "memory_budget_bytes"), cluster.configs[0].memory_bytes - CORES,
                        cluster.configs[0].memory_bytes);
        assert_true(value_in(page, "raft_messages_sent_total") >= messages);
        messages = value_in(page, "raft_messages_sent_total");
        assert_non_null(strstr(page, "flotilla_event_loop_utilization_ratio{core=\"2\"}"));
        assert_null(strstr(page, "00001\""));
        assert_null(strstr(page, "00002\""));
    }
}

static void on_controlled(struct admin_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_commands_reach_all_cores_of_a_host)
{
    struct session session;
    int status = 1;
    const json_t *limits =
        call(cluster.cores[0][1], "alterThrottle", "{\"node\": 2, \"max_bytes_per_s\": 50000000}");
    assert_int_equal(integer(limits, "max_bytes_per_s"), 50000000);
    assert_int_equal(integer(limits, "bytes_per_s"), 50000000);
    for (unsigned core = 0; core < CORES; core++)
        assert_int_equal(cluster.cores[1][core]->throttle.limits.max, 50000000);
    call(cluster.cores[0][1], "getThrottle", "{\"node\": 100002}");
    assert_int_equal(call_status, 404);

    struct admin_req req = {.data = &status};
    session_init_internal(&session, &cluster.cores[0][2]->service.sessions);
    session_set_local(&session);
    admin_control_node(&session, &req, &(struct node_control){"", true, (const uint32_t[]){2, 3}, 2},
                       on_controlled);
    AWAIT(status == 0);
    for (unsigned core = 0; core < CORES; core++) {
        AWAIT(view_live_core(&cluster.cores[0][core]->service, 2) == 0);
        assert_true(view_node_is_alive(&cluster.cores[0][core]->service, 1));
    }
}

static void on_throttled(struct background_io_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_core_that_starts_late_obeys_earlier_commands)
{
    struct session session;
    int status = 1;
    struct admin_req req = {.data = &status};
    local_nodes_stop_node(&cluster, 0, true);
    cluster.configs[0].cores = CORES + 1;
    sim_host_isolate(cluster.hosts[0]); /* The controller cannot add the core yet. */
    local_nodes_start_node(&cluster, 0);
    sim_run_for(cluster.sim, NS_PER_S);
    session_init_internal(&session, &cluster.cores[0][1]->service.sessions);
    session_set_local(&session);
    admin_control_node(&session, &req, &(struct node_control){.log_level = "warn"}, on_controlled);
    AWAIT(status == 0);
    assert_int_not_equal(cluster.configs[0].log_level, LOG_WARN);
    status = 1;
    struct background_io_req throttle = {.data = &status};
    admin_throttle(&session, &throttle, 3000000, 50000000, on_throttled);
    AWAIT(status == 0);
    assert_null(cluster.cores[0][CORES]);
    sim_host_rejoin(cluster.hosts[0]);
    AWAIT(cluster.cores[0][CORES] != NULL);
    const struct node *late = cluster.cores[0][CORES];
    assert_int_equal(late->throttle.limits.min, 3000000);
    assert_int_equal(late->throttle.limits.max, 50000000);
    assert_int_equal(logger_level(late->logger), LOG_WARN);
}

TEST(test_host_that_is_down_is_one_problem_and_one_alert)
{
    local_nodes_kill_node(&cluster, 2);
    sim_run_for(cluster.sim, 20 * NS_PER_S);
    for (unsigned core = 0; core < CORES; core++) {
        struct node *n = cluster.cores[0][core];
        assert_string_equal(about_nodes(n, "getCluster", "problems"), "3 node_down: down or unreachable\n");
        assert_string_equal(about_nodes(n, "listAlerts", "items"),
                            "3 node_down: the node is down or unreachable\n");
        const json_t *missing = json_object_get(call(n, "listConnections", "{}"), "missing_nodes");
        assert_int_equal(json_array_size(missing), 1);
        assert_int_equal(json_integer_value(json_array_get(missing, 0)), 3);
        assert_int_equal(value_in(get(n, "/metrics"), "nodes_alive"), 2);
    }
}

TEST(test_stuck_core_is_reported_and_keeps_its_counters)
{
    static const char expected[] = "2 core_unresponsive: core 1 does not respond\n";
    struct node *other = cluster.cores[1][2];
    double messages = value_in(get(other, "/metrics"), "raft_messages_sent_total");
    sim_loop_freeze(cluster.cores[1][1]->env);
    assert_true(value_in(get(other, "/metrics"), "raft_messages_sent_total") >= messages);
    sim_run_for(cluster.sim, 20 * NS_PER_S);
    assert_int_equal(value_in(get(other, "/metrics"), "cores"), CORES - 1);
    assert_string_equal(get(other, "/readyz"), "not ready: core 1 does not respond\n");
    assert_int_equal(http_status, 503);
    assert_string_equal(get(other, "/livez"), "the event loop of core 1 is stuck\n");
    assert_string_equal(get(cluster.cores[0][1], "/livez"), "ok\n");
    assert_string_equal(about_nodes(cluster.cores[0][0], "getCluster", "problems"), expected);
    assert_string_equal(about_nodes(cluster.cores[0][1], "listAlerts", "items"), expected);
    call(other, "alterThrottle", "{\"node\": 2, \"max_bytes_per_s\": 50000000}");
    assert_non_null(strstr(json_string_value(json_object_get(call_result, "detail")), "core 1"));
    sim_host_thaw(cluster.hosts[1]);
    AWAIT(is_settled());
}

TEST(test_counters_do_not_decrease_when_surplus_cores_stop)
{
    double messages = 0;
    local_nodes_stop_node(&cluster, 0, true);
    cluster.configs[0].cores = 1;
    local_nodes_start_node(&cluster, 0);
    AWAIT(cluster.cores[0][1] != NULL);
    for (unsigned quiet = 0, step = 0; quiet < 10; step++) {
        double now = value_in(get(cluster.cores[0][0], "/metrics"), "raft_messages_sent_total");
        assert_true(now >= messages && step < 10 * WAIT_STEPS);
        messages = now;
        quiet += cluster.cores[0][1] == NULL && cluster.cores[0][2] == NULL;
        sim_run_for(cluster.sim, 500 * NS_PER_MS);
    }
    AWAIT(is_settled());
    assert_int_equal(value_in(get(cluster.cores[0][0], "/metrics"), "cores"), 1);
}

static const char *text_of(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

TEST(test_fullest_table_of_any_core_is_listed_and_alerted_until_it_shrinks)
{
    struct env *env = cluster.cores[1][2]->env;
    struct node *other = cluster.cores[0][0];
    char first = 0, second = 0;
    json_t *found;
    limit_report(env, LIMIT_STOMP_TRANSACTIONS, &first, 60);
    limit_report(env, LIMIT_STOMP_TRANSACTIONS, &second, 7);
    found = item(call(other, "listLimits", "{}"), "items", 0);
    assert_true(json_is_false(json_object_get(call_result, "incomplete")));
    assert_string_equal(text_of(found, "name"), "stomp_transactions");
    assert_int_equal(integer(found, "used"), 60);
    assert_int_equal(integer(found, "node"), 2);

    /* A limit that passes by itself raises no alert, and its peak expires. */
    assert_false(limit_admits(env, LIMIT_JOINS, 1000));
    assert_int_equal(limit_used(env, LIMIT_JOINS), limit_value(env, LIMIT_JOINS));
    AWAIT((found = item(call(other, "listAlerts", "{}"), "items", 0)) != NULL);
    assert_null(item(call_result, "items", 1));
    assert_string_equal(text_of(found, "subject"), "limit stomp_transactions");
    assert_string_equal(text_of(found, "message"),
                        "node 2 counts 60 of 64 open transactions per connection; end some transactions");

    limit_report(env, LIMIT_STOMP_TRANSACTIONS, &first, 0);
    AWAIT(is_settled() && limit_used(env, LIMIT_JOINS) == 0);
    const char *page = get(cluster.cores[1][0], "/metrics");
    assert_int_equal(value_in(page, "limit_used{limit=\"stomp_transactions\"}"), 7);
    assert_int_equal(value_in(page, "limit_capacity{limit=\"stomp_transactions\"}"), 64);
    assert_int_equal(value_in(page, "limit_reached_total{limit=\"joins\"}"), 1);
    limit_report(env, LIMIT_STOMP_TRANSACTIONS, &second, 0);
}

TEST(test_lowered_limit_of_the_metadata_is_named_with_its_remedy)
{
    for (unsigned i = 0; i < HOSTS * CORES; i++)
        limit_override(cluster.cores[i / CORES][i % CORES]->env, LIMIT_QUEUES, 1);
    call(cluster.cores[2][1], "putQueue", "{\"queue\": \"a\"}");
    assert_true(json_is_true(json_object_get(call_result, "created")));
    const char *detail = text_of(call(cluster.cores[2][1], "putQueue", "{\"queue\": \"b\"}"), "detail");
    assert_non_null(
        strstr(detail, "the limit queues is reached (1 queues per cluster); delete unused queues"));
}
