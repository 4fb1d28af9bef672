/* Tests `flotilla cluster decommission` and `flotilla cluster remove --dead` under load. The controller's
 * checks are in tests/unit/cluster/nodes/test_leave.c. */
#include "client/cli/util/operation.h"
#include "tests/cluster/support/harness.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "tests/runner/c_test.h"

enum { WAIT_MS = 60000 };

/* Starts `flotilla cluster ARGUMENTS` with the node `via` as its only bootstrap address. */
static FILE *start_command(struct scenario *s, unsigned via, const char *arguments)
{
    char program[4096], command[4400];
    local_program("flotilla", program, sizeof(program));
    snprintf(command, sizeof(command), "timeout 100 '%s' cluster %s --bootstrap 127.0.0.1:%u 2>&1", program,
             arguments, s->cluster.nodes[via - 1].client_port);
    FILE *pipe = popen(command, "r");
    assert_non_null(pipe);
    return pipe;
}

static void finish_command(FILE *pipe, int expected_status, const char *expected_text)
{
    char output[4096] = "";
    (void)!fread(output, 1, sizeof(output) - 1, pipe);
    int status = WEXITSTATUS(pclose(pipe));
    if (status != expected_status || strstr(output, expected_text) == NULL) {
        fail_msg("expected status %d and \"%s\", got status %d and:\n%s", expected_status, expected_text,
                 status, output);
    }
}

static void run(struct scenario *s, unsigned via, const char *arguments, int status, const char *text)
{
    finish_command(start_command(s, via, arguments), status, text);
}

struct shape {
    struct scenario *scenario;
    size_t nodes, voters;
    uint32_t controller;
};

static bool has_shape(void *data)
{
    struct shape *shape = data;
    json_t *cluster, *node;
    if (cli_cluster_status(shape->scenario->client, 3000, &cluster, NULL) != 0) {
        return false;
    }
    size_t voters = 0, holders = 0, count;
    json_array_foreach(cli_member(cluster, "nodes"), count, node)
    {
        voters += cli_member_is_true(node, "voter");
        holders += cli_member_integer(node, "replicas") > 0 &&
                   strcmp(cli_member_text(node, "state"), "leaving") != 0;
    }
    bool matches = cli_member_is_true(cluster, "healthy") && cli_member_integer(cluster, "moving") == 0 &&
                   count == shape->nodes && holders == shape->nodes && voters == shape->voters;
    shape->controller = (unsigned)cli_member_integer(cluster, "controller");
    json_decref(cluster);
    return matches;
}

/* Waits until the cluster is healthy and at rest, with replicas on all nodes. Returns the controller. */
static unsigned wait_shape(struct scenario *s, size_t nodes, size_t voters)
{
    struct shape shape = {s, nodes, voters, 0};
    wait_until(has_shape, &shape, WAIT_MS, "a healthy cluster with the expected nodes and voters");
    return shape.controller;
}

static struct scenario *start_nodes(const char *topic, unsigned count, size_t voters)
{
    static const char *const options[] = {"--voter-replace-delay=1s", "--balancer-moves-per-node=8"};
    struct scenario *s = scenario_start_with(&(struct scenario_options){.topic = topic,
                                                                        .partitions = 6,
                                                                        .count = SCENARIO_ENDLESS,
                                                                        .rate = 1000,
                                                                        .node_options = options,
                                                                        .node_option_count = 2});
    for (unsigned id = 4; id <= count; id++) {
        assert_true(local_add_node(&s->cluster, NULL, 0) && local_start_node(&s->cluster, id) &&
                    local_wait_joined(&s->cluster, id, WAIT_MS));
    }
    wait_shape(s, count, voters);
    return s;
}

TEST(test_decommission_of_the_controller_survives_crashes)
{
    char arguments[64];
    struct scenario *s = start_nodes("leaving", 6, 5);
    unsigned leaving = wait_shape(s, 6, 5);
    snprintf(arguments, sizeof(arguments), "decommission %u", leaving);
    run(s, leaving, arguments, 0, "has left the cluster");
    assert_true(local_wait_down(&s->cluster, leaving, WAIT_MS));
    run(s, leaving % 6 + 1, arguments, 0, "has left the cluster");

    unsigned controller = wait_shape(s, 5, 5);
    leaving = leaving % 6 + 1 != controller ? leaving % 6 + 1 : controller % 6 + 1;
    snprintf(arguments, sizeof(arguments), "decommission %u", leaving);
    long from = scenario_log_size(s, controller);
    FILE *waiting = start_command(s, controller, arguments);
    scenario_wait_log(s, controller, from, "step=remove");
    scenario_kill(s, controller);
    scenario_kill(s, leaving);
    scenario_start_node(s, controller);
    scenario_start_node(s, leaving);
    finish_command(waiting, 0, "has left the cluster");
    wait_shape(s, 4, 3);
    scenario_end_load(s);
    scenario_end(s);
}

static bool fourth_node_votes(void *data)
{
    return scenario_log_has(data, 1, 0, "step=promote node_id=4") ||
           scenario_log_has(data, 2, 0, "step=promote node_id=4");
}

TEST(test_dead_node_loses_its_vote_and_is_removed)
{
    struct scenario *s = start_nodes("dead", 4, 3);
    run(s, 1, "status", 0, "learner");
    run(s, 1, "remove 3", 2, "--dead");
    run(s, 1, "remove 3 --dead", 1, "node 3 is up");
    run(s, 1, "decommission 9", 1, "there is no node 9");
    scenario_kill(s, 3);
    wait_until(fourth_node_votes, s, WAIT_MS, "the learner replaces the voter that is down");

    /* Partitions cannot move to a node that is down, so this decommission lasts until it is cancelled. */
    run(s, 1, "decommission 4 --no-wait", 0, "node 4 is leaving");
    run(s, 2, "status", 5, "leaving");
    run(s, 2, "decommission 2", 1, "only 2 nodes would remain");
    run(s, 1, "decommission 4 --cancel", 0, "node 4 stays");

    run(s, 2, "remove 3 --dead", 0, "node 3 is removed");
    wait_shape(s, 3, 3);
    scenario_start_node(s, 3);
    assert_true(local_wait_down(&s->cluster, 3, WAIT_MS));
    scenario_end_load(s);
    scenario_end(s);
}

TEST(test_three_nodes_shrink_to_one)
{
    struct scenario *s = start_nodes("shrinking", 3, 3);
    run(s, 3, "decommission 1", 1, "topic shrinking has 3 replicas");
    run(s, 3, "decommission 1 --shrink", 0, "has left the cluster");
    wait_shape(s, 2, 2);
    run(s, 3, "decommission 2 --shrink --json", 0, "\"retired\":true");
    wait_shape(s, 1, 1);
    run(s, 3, "decommission 3 --shrink", 1, "last active node");
    scenario_end_load(s);
    scenario_end(s);
}
