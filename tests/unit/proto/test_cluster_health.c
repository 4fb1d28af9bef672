/* Tests how the nodes' status reports are merged. */
#include "proto/cluster_health.h"
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

enum { NODES = 3 };

/* The reports of a healthy cluster in which each node leads one partition. */
static Flotilla__NodeInfo infos[NODES][NODES];
static Flotilla__NodeStatus views[NODES][NODES], *lists[NODES][NODES];
static Flotilla__ClusterStatusResponse statuses[NODES];
static struct health_report reports[NODES];
static json_t *result;

static int set_up(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < NODES; i++) {
        for (uint32_t k = 0; k < NODES; k++) {
            flotilla__node_info__init(&infos[i][k]);
            flotilla__node_status__init(&views[i][k]);
            infos[i][k].id = k + 1;
            infos[i][k].port = 9000;
            infos[i][k].alive = true;
            views[i][k].node = &infos[i][k];
            views[i][k].leads = 1;
            lists[i][k] = &views[i][k];
        }
        flotilla__cluster_status_response__init(&statuses[i]);
        statuses[i].nodes = lists[i];
        statuses[i].n_nodes = statuses[i].partitions = NODES;
        statuses[i].controller_id = 2;
        reports[i] = (struct health_report){i + 1, .status = &statuses[i]};
    }
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    json_decref(result);
    return 0;
}

static const char *problem_text(size_t index, const char *name)
{
    return json_string_value(
        json_object_get(json_array_get(json_object_get(result, "problems"), index), name));
}

static void test_health_without_report_of_running_leader_has_no_total(void **state)
{
    (void)state;
    statuses[0].under_replicated = 1;
    reports[2].status = NULL;
    result = cluster_health_describe(reports, NODES, true);
    assert_true(json_is_false(json_object_get(result, "healthy")));
    assert_null(json_object_get(result, "under_replicated"));
    assert_string_equal(problem_text(0, "message"),
                        "up, but sends no report to node 1, so its state is unknown");
    assert_string_equal(problem_text(1, "code"), "under_replicated");
}

static void test_core_that_one_node_cannot_reach_is_a_link_problem(void **state)
{
    (void)state;
    views[0][2].unreachable_cores = 1;
    result = cluster_health_describe(reports, NODES, false);
    assert_string_equal(problem_text(0, "message"),
                        "cannot reach every core of node 3; each has its own peer port");
    assert_null(problem_text(1, "code"));
}

static void test_health_without_metadata_has_no_counts(void **state)
{
    (void)state;
    for (size_t i = 0; i < NODES; i++)
        statuses[i].metadata_missing = true;
    result = cluster_health_describe(reports, NODES, false);
    assert_null(json_object_get(result, "partitions"));
    assert_null(json_object_get(result, "leaderless"));
    assert_int_equal(json_array_size(json_object_get(result, "nodes")), NODES);
    assert_null(json_object_get(json_array_get(json_object_get(result, "nodes"), 0), "leaders"));
}

static void test_health_prefers_report_of_node_that_knows_the_controller(void **state)
{
    (void)state;
    statuses[0].controller_id = 0;
    statuses[0].leaderless = NODES;
    infos[0][1].alive = false;
    result = cluster_health_describe(reports, NODES, false);
    assert_int_equal(json_integer_value(json_object_get(result, "controller")), 2);
    assert_string_equal(problem_text(0, "message"), "cannot reach node 2");
    assert_null(problem_text(1, "code"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_health_without_report_of_running_leader_has_no_total, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_health_without_metadata_has_no_counts, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_core_that_one_node_cannot_reach_is_a_link_problem, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_health_prefers_report_of_node_that_knows_the_controller, set_up,
                                        tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
