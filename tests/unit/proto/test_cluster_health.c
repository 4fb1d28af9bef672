/* Tests how the nodes' status reports are merged. */
#include "proto/cluster_health.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3 };

/* The reports of a healthy cluster in which each node leads one partition. */
static Flotilla__NodeInfo infos[NODES][NODES];
static Flotilla__NodeStatus views[NODES][NODES], *lists[NODES][NODES];
static Flotilla__ClusterStatusResponse statuses[NODES];
static struct health_report reports[NODES];
static json_t *result;

static int set_up(void **)
{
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

static int tear_down(void **)
{
    json_decref(result);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static const char *problem_text(size_t index, const char *name)
{
    return json_string_value(
        json_object_get(json_array_get(json_object_get(result, "problems"), index), name));
}

TEST(test_health_without_report_of_running_leader_has_no_total)
{
    statuses[0].under_replicated = 1;
    reports[2].status = NULL;
    result = cluster_health_describe(reports, NODES, true);
    assert_true(json_is_false(json_object_get(result, "healthy")));
    assert_null(json_object_get(result, "under_replicated"));
    assert_string_equal(problem_text(0, "message"),
                        "up, but sends no report to node 1, so its state is unknown");
    assert_string_equal(problem_text(1, "code"), "under_replicated");
}

TEST(test_core_that_one_node_cannot_reach_is_a_link_problem)
{
    views[0][2].unreachable_cores = 1;
    result = cluster_health_describe(reports, NODES, false);
    assert_string_equal(problem_text(0, "message"),
                        "cannot reach every core of node 3; each has its own peer port");
    assert_null(problem_text(1, "code"));
}

TEST(test_standby_is_not_advised_to_raise_its_level)
{
    static char role[] = "standby";
    for (size_t i = 0; i < NODES; i++) {
        statuses[i].role = role;
        statuses[i].feature_level = 1;
        views[i][i].max_feature_level = i == 0 ? 1 : 2;
    }
    result = cluster_health_describe(reports, NODES, false);
    assert_string_equal(problem_text(0, "advice"), "Install the new version on the other nodes.");
    json_decref(result);
    views[0][0].max_feature_level = 2;
    result = cluster_health_describe(reports, NODES, false);
    assert_null(problem_text(0, "code"));
}

TEST(test_health_without_metadata_has_no_counts)
{
    for (size_t i = 0; i < NODES; i++)
        statuses[i].metadata_missing = true;
    result = cluster_health_describe(reports, NODES, false);
    assert_null(json_object_get(result, "partitions"));
    assert_null(json_object_get(result, "leaderless"));
    assert_int_equal(json_array_size(json_object_get(result, "nodes")), NODES);
    assert_null(json_object_get(json_array_get(json_object_get(result, "nodes"), 0), "leaders"));
}

TEST(test_health_prefers_report_of_node_that_knows_the_controller)
{
    statuses[0].controller_id = 0;
    statuses[0].leaderless = NODES;
    infos[0][1].alive = false;
    result = cluster_health_describe(reports, NODES, false);
    assert_int_equal(json_integer_value(json_object_get(result, "controller")), 2);
    assert_string_equal(problem_text(0, "message"), "cannot reach node 2");
    assert_null(problem_text(1, "code"));
}

/* Returns the only problem of node 3, which supports level 1 and has no link to the others. */
static const char *describe_cut_off_node(uint32_t cluster_level)
{
    for (size_t i = 0; i < NODES; i++) {
        statuses[i].feature_level = cluster_level;
        views[i][2].max_feature_level = 1;
        infos[i][2].alive = infos[2][i].alive = i == 2;
    }
    result = cluster_health_describe(reports, NODES, false);
    assert_null(problem_text(statuses[0].n_problems + 1, "code"));
    return problem_text(statuses[0].n_problems, "message");
}

TEST(test_node_that_is_too_old_is_no_network_fault)
{
    assert_non_null(strstr(describe_cut_off_node(2), "too old"));
}

TEST(test_node_is_too_old_once_an_upgrade_has_begun)
{
    Flotilla__NodeProblem incomplete = FLOTILLA__NODE_PROBLEM__INIT, *problems[] = {&incomplete};
    reports[2].status = NULL;
    assert_string_equal(describe_cut_off_node(1), "down or unreachable");
    json_decref(result);
    incomplete.code = "upgrade_incomplete";
    statuses[0].problems = problems;
    statuses[0].n_problems = 1;
    assert_non_null(strstr(describe_cut_off_node(1), "too old"));
}

TEST(test_report_of_only_the_rejected_node_names_its_version)
{
    Flotilla__NodeProblem rejected = FLOTILLA__NODE_PROBLEM__INIT, *problems[] = {&rejected};
    rejected.code = "version_too_old";
    rejected.message = "the cluster needs feature level 2";
    statuses[0].problems = problems;
    statuses[0].n_problems = 1;
    infos[0][1].alive = infos[0][2].alive = false;
    result = cluster_health_describe(reports, 1, false);
    assert_string_equal(problem_text(0, "message"), rejected.message);
}

TEST(test_tls_failure_is_recognized_by_its_flag_and_not_its_text)
{
    reports[2] = (struct health_report){3, .failure = "certificates.example.org:9000: connection refused"};
    result = cluster_health_describe(reports, NODES, false);
    assert_null(strstr(problem_text(0, "message"), "TLS"));
    json_decref(result);

    reports[2] = (struct health_report){3, .failure = "this port does not use TLS", .has_tls_failed = true};
    result = cluster_health_describe(reports, NODES, false);
    assert_string_equal(problem_text(0, "message"),
                        "up, but TLS fails, so its state is unknown: this port does not use TLS");
}
