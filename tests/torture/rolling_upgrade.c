/* Tests a rolling upgrade of three real nodes from an older version, followed by `flotilla cluster upgrade`.
 * libflotilla and librdkafka clients run the torture test's load meanwhile. No record may be lost and no
 * client may see an error.
 *
 *     rolling_upgrade OLD_BINARIES
 *
 * OLD_BINARIES is a directory with flotillad and flotilla binaries of feature level 1. with_old_version.sh
 * provides it. */
#include "node/base/feature_level.h"
#include "tests/torture/torture.h"

#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

enum { RATE = 2000, TIMEOUT_MS = 60000, OLD_LEVEL = 1 };

static char old_flotillad[4200], old_flotilla[4200], new_flotilla[4200];

/* Runs a flotilla command against one node, and checks its exit status and its output. */
static void expect(struct scenario *s, const char *tool, unsigned node, const char *arguments, int status,
                   const char *text)
{
    char command[8800], output[4096];
    snprintf(command, sizeof(command), "'%s' %s --bootstrap %s:%u --timeout 30s 2>&1", tool, arguments,
             s->cluster.nodes[node - 1].host, s->cluster.nodes[node - 1].client_port);
    FILE *pipe = popen(command, "r");
    assert_non_null(pipe);
    output[fread(output, 1, sizeof(output) - 1, pipe)] = '\0';
    int result = pclose(pipe);
    print_message("$ flotilla %s\n%s", arguments, output);
    assert_true(WIFEXITED(result));
    assert_int_equal(WEXITSTATUS(result), status);
    assert_non_null(strstr(output, text));
}

/* Restarts the node with `program`, or with the current version if `program` is NULL. */
static void restart_with(struct torture *t, unsigned node, const char *program)
{
    print_message("node %u restarts with the %s version\n", node, program != NULL ? "old" : "new");
    scenario_stop_node(t->scenario, node);
    t->scenario->programs[node - 1] = program;
    scenario_restart_node(t->scenario, node);
    monitor_wait_progress(&t->monitor);
}

static bool metadata_versions_agree(void *data)
{
    double first = scenario_metric(data, 1, "flotilla_metadata_version");
    return first == scenario_metric(data, 2, "flotilla_metadata_version") &&
           first == scenario_metric(data, 3, "flotilla_metadata_version");
}

/* Changes the metadata through every node, with both versions of the tool. */
static void change_metadata(struct scenario *s, const char *prefix)
{
    for (unsigned node = 1; node <= NODES; node++) {
        char arguments[100];
        snprintf(arguments, sizeof(arguments), "topic create %s-%u --partitions 1", prefix, node);
        expect(s, node == 2 ? new_flotilla : old_flotilla, node, arguments, 0, prefix);
    }
    wait_until(metadata_versions_agree, s, TIMEOUT_MS, "the same metadata version on all nodes");
}

static bool all_at_highest_level(void *data)
{
    return scenario_metric(data, 0, "flotilla_feature_level") == NODES * FEATURE_LEVEL_MAX;
}

static void upgrade_binaries(struct torture *t)
{
    struct scenario *s = t->scenario;
    expect(s, new_flotilla, 1, "cluster upgrade", 1,
           "node 1 is too old, node 2 is too old, node 3 is too old");
    restart_with(t, 1, NULL);
    change_metadata(s, "one-new");
    restart_with(t, 2, NULL);
    change_metadata(s, "two-new");
    expect(s, new_flotilla, 1, "cluster upgrade", 1, "version: node 3 is too old");
    expect(s, new_flotilla, 3, "cluster upgrade", 1, "version: node 3 is too old");
    expect(s, new_flotilla, 3, "cluster status", 0, "2 of 3 nodes support");
    restart_with(t, 3, NULL);
    expect(s, new_flotilla, 3, "cluster upgrade --dry-run", 0, "nothing was changed");
    assert_true(scenario_metric(s, 3, "flotilla_feature_level") == OLD_LEVEL);
    assert_true(scenario_metric(s, 3, "flotilla_feature_level_available") == FEATURE_LEVEL_MAX);

    restart_with(t, 1, old_flotillad);
    change_metadata(s, "rolled-back");
    restart_with(t, 1, NULL);
}

static void raise_level(struct torture *t)
{
    struct scenario *s = t->scenario;
    expect(s, new_flotilla, 2, "cluster upgrade --json", 0, "\"previous_feature_level\":1,");
    wait_until(all_at_highest_level, s, TIMEOUT_MS, "the new feature level on all nodes");
    expect(s, new_flotilla, 1, "cluster upgrade", 0, "already");
    change_metadata(s, "upgraded");
    monitor_wait_progress(&t->monitor);
}

/* Checks that the old binary rejects the upgraded data directory, and that it cannot join its peers with an
 * empty directory. */
static void try_old_binary(struct torture *t, unsigned node)
{
    struct scenario *s = t->scenario;
    char data[CORRUPTION_PATH_MAX], saved[CORRUPTION_PATH_MAX + 16], discarded[CORRUPTION_PATH_MAX + 16];
    scenario_stop_node(s, node);
    s->programs[node - 1] = old_flotillad;
    scenario_start_node(s, node);
    scenario_wait_log(s, node, 0, "this flotillad reads version 1");
    assert_true(local_wait_down(&s->cluster, node, TIMEOUT_MS));

    local_node_path(&s->cluster, node, "data", data, sizeof(data));
    snprintf(saved, sizeof(saved), "%s.saved", data);
    snprintf(discarded, sizeof(discarded), "%s.discarded", data);
    assert_int_equal(rename(data, saved), 0);
    scenario_start_node(s, node);
    scenario_wait_log(s, node, 0, "supports only level 1");
    assert_true(scenario_metric(s, node, "flotilla_metadata_version") == 0);
    scenario_kill(s, node);
    assert_int_equal(rename(data, discarded), 0);
    assert_int_equal(rename(saved, data), 0);

    s->programs[node - 1] = NULL;
    scenario_restart_node(s, node);
}

static void use_old_binaries(struct scenario *s)
{
    for (unsigned i = 0; i < NODES; i++) {
        s->programs[i] = old_flotillad;
    }
}

static void test_rolling_upgrade_loses_no_record_under_load(void **state)
{
    (void)state;
    static struct torture t; /* Static, because threads still use it after a failed assertion. */
    static char driver[4200];
    const struct scenario_options options = {.topic = "upgrade",
                                             .partitions = PARTITIONS,
                                             .count = SCENARIO_ENDLESS,
                                             .rate = RATE,
                                             .prepare = use_old_binaries};
    t.scenario = scenario_start_with(&options);
    t.began_ns = cli_now_ns();
    local_program("torture_librdkafka", driver, sizeof(driver));
    t.kafka[t.kafka_count++] = (struct kafka_client){.name = "librdkafka", .command = {driver}};
    clients_start(&t, &options);

    upgrade_binaries(&t);
    raise_level(&t);
    try_old_binary(&t, 3);

    clients_verify(&t);
    scenario_end(t.scenario);
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: rolling_upgrade OLD_BINARIES\n");
        return 2;
    }
    snprintf(old_flotillad, sizeof(old_flotillad), "%s/flotillad", argv[1]);
    snprintf(old_flotilla, sizeof(old_flotilla), "%s/flotilla", argv[1]);
    local_program("flotilla", new_flotilla, sizeof(new_flotilla));
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_rolling_upgrade_loses_no_record_under_load)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
