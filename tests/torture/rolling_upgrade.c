/* Upgrades three nodes with two cores each to the test build of the next feature level, as
 * docs/how-to/upgrade.md describes, under the load of all clients of the torture test. The cluster has a
 * backup and two standbys. One is upgraded first, and is promoted at the end. The other is upgraded too late.
 *
 *     rolling_upgrade [--java CLASSPATH]
 *
 * It prints the longest pause of each kind of client in each step. The clients have their libraries' default
 * timeouts. A probe that is bound to one node is not measured while that node restarts. */
#include "client/cli/init/cluster_files.h"
#include "client/cli/util/operation.h"
#include "node/base/feature_level.h"
#include "node/config/config.h"
#include "tests/cluster/support/membership.h"
#include "tests/torture/pause_table.h"

#include <stdlib.h>
#include <string.h>

/* At a lower rate, the gaps between the records of one partition would look like pauses. */
enum { RATE = 500, MINUTES = 30, CORES = 2, REST_MS = 2000, TARGET_MS = 2000, TIMEOUT_MS = 120000 };
enum { OLD_LEVEL = FEATURE_LEVEL_MAX, NEW_LEVEL };
enum program { OLD, NEW };

/* Static, because threads still use them after a failed assertion. */
static struct torture t;
static struct queues queues;
static struct bank bank;
static struct probes probes;
static struct pause_table pauses;
static struct scenario *primary, *standby, *late_standby;
static char directory[1024]; /* Has the archive, its key, and the files that the test compares. */
static const char *java_class_path;
static struct node_config defaults;

/* Runs a command that must succeed in `directory`. */
__attribute__((format(printf, 1, 2))) static void shell(const char *format, ...)
{
    char command[3 * CORRUPTION_PATH_MAX];
    size_t used = (size_t)snprintf(command, sizeof(command), "cd '%s' && ", directory);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(command + used, sizeof(command) - used, format, arguments);
    va_end(arguments);
    if (system(command) != 0)
        fail_msg("%s failed", command);
}

/* ---- observations ---- */

struct expected_metric {
    struct scenario *scenario;
    unsigned node;
    const char *series;
    double least;
};

static bool has_reached(void *data)
{
    const struct expected_metric *m = data;
    return scenario_metric(m->scenario, m->node, m->series) >= m->least;
}

static void wait_metric(struct scenario *s, unsigned node, const char *series, double least)
{
    wait_until(has_reached, &(struct expected_metric){s, node, series, least}, TIMEOUT_MS, series);
}

static void check_level(struct scenario *s, unsigned level)
{
    for (unsigned node = 1; node <= s->cluster.count; node++) {
        wait_metric(s, node, "flotilla_feature_level", level);
        assert_int_equal(scenario_metric(s, node, "flotilla_feature_level"), level);
    }
}

/* The next level adds a metadata command (marks), a peer message (greetings) and a line of the identity. */
static void check_additions_unused(struct scenario *s)
{
    check_level(s, OLD_LEVEL);
    assert_int_equal(scenario_metric(s, 0, "flotilla_next_marks"), 0);
    assert_int_equal(scenario_metric(s, 0, "flotilla_next_greetings_total"), 0);
    shell("! grep ^prepared_by= '%s'/node-*/data/identity", s->cluster.directory);
}

static void check_additions_used(struct scenario *s)
{
    check_level(s, NEW_LEVEL);
    for (unsigned node = 1; node <= NODES; node++) {
        wait_metric(s, node, "flotilla_next_marks", NODES * CORES);
        wait_metric(s, node, "flotilla_next_greetings_total", 1);
        shell("grep -q ^prepared_by= '%s/node-%u/data/identity'", s->cluster.directory, node);
    }
}

struct expected_standby {
    struct scenario *scenario;
    int64_t restore_point_ms; /* The earliest that is accepted. */
    const char *obstacle;     /* A part of the text. */
};

static bool has_status(void *data)
{
    const struct expected_standby *e = data;
    json_t *status;
    cli_client_call(e->scenario->client, "getRestore", json_object(), false, TIMEOUT_MS, &status, NULL);
    bool has_it = strcmp(cli_member_text(status, "phase"), "following") == 0 &&
                  cli_member_integer(status, "restore_point_ms") >= e->restore_point_ms &&
                  strstr(cli_member_text(status, "obstacle"), e->obstacle) != NULL;
    json_decref(status);
    return has_it;
}

static void wait_following(struct scenario *s)
{
    wait_until(has_status, &(struct expected_standby){s, cli_wall_ms(), ""}, TIMEOUT_MS,
               "a standby reaches a new restore point");
}

/* ---- restarts ---- */

static void select_program(enum program program)
{
    char path[CORRUPTION_PATH_MAX];
    local_program(program == NEW ? "next/flotillad" : "flotillad", path, sizeof(path));
    setenv(LOCAL_NODE_PROGRAM, path, 1);
}

/* `end` is scenario_stop_node or scenario_kill. */
static void take_down(struct scenario *s, unsigned node, void (*end)(struct scenario *s, unsigned node))
{
    scenario_wait_endpoint(s, node, "/stopz");
    pauses.absent_nodes = s == primary ? node_bit(node) : 0;
    end(s, node);
}

static void bring_up(struct scenario *s, unsigned node, enum program program)
{
    select_program(program);
    scenario_start_node(s, node);
    scenario_wait_endpoint(s, node, "/readyz");
    pauses.absent_nodes = 0;
    assert_int_equal(scenario_metric(s, node, "flotilla_feature_level_supported"),
                     program == NEW ? NEW_LEVEL : OLD_LEVEL);
    if (s == primary)
        cli_sleep_ms((unsigned)defaults.leader_return_delay_ms);
}

static void install(struct scenario *s, unsigned node, enum program program)
{
    take_down(s, node, scenario_stop_node);
    bring_up(s, node, program);
}

/* ---- steps ---- */

static void change_nothing(void)
{
    check_additions_unused(primary);
}

static void upgrade_standby(void)
{
    for (unsigned node = 1; node <= NODES; node++)
        install(standby, node, NEW);
    wait_following(standby);
    check_additions_unused(standby);
}

static void upgrade_halfway(void)
{
    install(primary, 1, NEW);
    install(primary, 2, NEW);
    scenario_command_fails(primary, "node 3 is too old", "cluster upgrade");
    wait_following(late_standby);
    check_additions_unused(primary);
}

static void roll_back(void)
{
    install(primary, 2, OLD);
    install(primary, 1, OLD);
    check_additions_unused(primary);
}

/* Each program must recover the files that the other has left in a crash. */
static void upgrade_with_kills(void)
{
    install(primary, 3, NEW);
    take_down(primary, 3, scenario_kill);
    bring_up(primary, 3, OLD);
    install(primary, 1, NEW);
    install(primary, 2, NEW);
    take_down(primary, 3, scenario_kill);
    scenario_command_fails(primary, "this attempt changed nothing", "cluster upgrade");
    bring_up(primary, 3, NEW);
    wait_following(late_standby);
    check_additions_unused(primary);
}

static void raise_level(void)
{
    scenario_command(primary, "cluster upgrade");
    check_additions_used(primary);
    wait_following(standby);
    check_level(standby, NEW_LEVEL);
}

static void list_files(unsigned node, const char *list)
{
    shell("find '%s/node-%u/data' -printf '%%p %%i %%s %%T@ %%C@\\n' >%s", primary->cluster.directory, node,
          list);
}

static void roll_back_too_late(void)
{
    char end[LOCAL_END_SIZE];
    unsigned node = 1 + random_below(&t, NODES);
    take_down(primary, node, scenario_stop_node);
    list_files(node, "before");
    long from = scenario_log_size(primary, node);
    select_program(OLD);
    scenario_start_node(primary, node);
    assert_true(local_wait_down(&primary->cluster, node, TIMEOUT_MS));
    assert_true(scenario_log_has(primary, node, from, "needs feature level"));
    assert_string_equal(local_describe_end(&primary->cluster, node, end), "exited with status 1");
    list_files(node, "after");
    shell("diff before after");
    bring_up(primary, node, NEW);
    check_additions_used(primary);
}

/* A promotion that cannot succeed must not fence the primary, neither now nor after the upgrade. */
static void upgrade_late_standby(void)
{
    wait_until(has_status, &(struct expected_standby){late_standby, 0, "feature level"}, TIMEOUT_MS,
               "the old standby reports that it cannot follow");
    scenario_command_fails(late_standby, "feature level", "standby promote");
    install(late_standby, 1, NEW);
    wait_following(late_standby);
    scenario_end(late_standby);
}

static void run_step(const char *name, void (*run)(void))
{
    print_message("[%5.1f s] %s\n", (double)(cli_now_ns() - t.began_ns) / 1e9, name);
    fflush(stdout);
    pause_table_begin(&pauses, name);
    run();
    scenario_wait_settled(primary);
    cli_sleep_ms(REST_MS); /* The return of the leaderships belongs to the step. */
    monitor_wait_progress(&t.monitor);
    queues_wait_progress(&queues);
    bank_wait_progress(&bank);
    pause_table_wait_progress(&pauses);
    pause_table_end(&pauses);
}

/* ---- the switchover ---- */

static void dump_topic(struct scenario *s, const char *topic)
{
    scenario_command(s, "consume %s --from beginning --exit-at-end --json >>'%s/dump'", topic, directory);
}

/* Writes the definitions, records and dead letters to a file. */
static void dump(struct scenario *s, const char *file)
{
    scenario_command(s, "export >'%s/dump'", directory);
    scenario_command(s, "queue peek " DEAD_LETTER_QUEUE " --count 0 --json >>'%s/dump'", directory);
    dump_topic(s, primary->topic);
    dump_topic(s, BANK_LEDGER);
    dump_topic(s, "probes");
    for (unsigned i = 0; i < t.kafka_count; i++)
        dump_topic(s, t.kafka[i].name);
    shell("LC_ALL=C sort dump >%s", file);
}

static void check_commits(struct scenario *s, const struct monitored_client *c)
{
    const struct flotilla_offsets *list;
    assert_int_equal(flotilla_group_offsets(s->client, c->group, c->topic, TIMEOUT_MS, &list, NULL, 0), 0);
    assert_int_equal(list->count, c->partitions);
    for (size_t i = 0; i < list->count; i++)
        assert_int_equal(list->offsets[i]->offset, c->commits->stored[list->offsets[i]->partition]);
    flotilla_result_free(list);
}

static void switch_over(void)
{
    dump(primary, "primary");
    scenario_command(primary, "standby demote");
    scenario_command(standby, "standby promote --planned");
    dump(standby, "standby");
    shell("cmp primary standby && echo the promoted standby has the same $(wc -l <standby) lines of content");
    for (unsigned i = 0; i < t.monitor.count; i++)
        check_commits(standby, &t.monitor.clients[i]);
    check_additions_used(standby);
    assert_true(scenario_metric(standby, 1, "flotilla_next_first_mark") ==
                scenario_metric(primary, 1, "flotilla_next_first_mark"));
    scenario_command(standby, "backup verify");
}

/* ---- the test ---- */

/* All three clusters take these settings from the environment. */
static void create_archive(void)
{
    char value[sizeof(directory) + 32];
    struct error error;
    snprintf(directory, sizeof(directory), "%s/flotilla-XXXXXX", local_scratch_parent());
    assert_non_null(mkdtemp(directory));
    shell("mkdir archive");
    snprintf(value, sizeof(value), "%s/key", directory);
    assert_true(cluster_files_write_key(value, &error));
    setenv("FLOTILLA_ARCHIVE_KEY_FILE", value, 1);
    setenv("FLOTILLA_SECRETS_KEY_FILE", value, 1);
    snprintf(value, sizeof(value), "file://%s/archive", directory);
    setenv("FLOTILLA_ARCHIVE", value, 1);
    setenv("FLOTILLA_ARCHIVE_INTERVAL", "2s", 1);
}

static struct scenario *start_standby(unsigned nodes, unsigned cores)
{
    const char *const options[] = {"--memory-bytes=256MiB", "--start-as=standby"};
    return scenario_start_further(nodes, &(struct scenario_options){.cores = cores,
                                                                    .node_options = options,
                                                                    .node_option_count = COUNT_OF(options)});
}

static void start(void)
{
    char return_delay[64]; /* A local cluster does not have the default by itself. */
    config_defaults(&defaults, &built_protocols);
    snprintf(return_delay, sizeof(return_delay), "--leader-return-delay=%ums",
             (unsigned)defaults.leader_return_delay_ms);
    const char *const node_options[] = {"--memory-bytes=384MiB", return_delay};
    const struct scenario_options options = {.topic = "orders",
                                             .partitions = PARTITIONS,
                                             .count = MINUTES * 60 * RATE,
                                             .rate = RATE,
                                             .cores = CORES,
                                             .node_options = node_options,
                                             .node_option_count = COUNT_OF(node_options)};
    create_archive();
    select_program(OLD);
    t.scenario = primary = scenario_start_with(&options);
    t.began_ns = cli_now_ns();
    standby = start_standby(NODES, CORES);
    late_standby = start_standby(1, 1);
    setenv("TORTURE_KAFKA_DEFAULTS", "1", 1);
    clients_choose_kafka(&t, java_class_path);
    clients_start(&t, &options);
    monitor_expect_outage(&t.monitor); /* The pauses depend on the machine, and are only reported. */
    queues_start(&queues, primary, MINUTES, java_class_path);
    bank_start(&bank, primary, MINUTES, false);
    probes_start(&probes, primary);
    pause_table_init(&pauses, &t.monitor, &queues, &bank, &probes);
    wait_following(standby);
    wait_following(late_standby);
}

TEST(test_rolling_upgrade_loses_and_repeats_nothing)
{
    start();
    run_step("BEFORE", change_nothing);
    run_step("STANDBY", upgrade_standby);
    run_step("HALFWAY", upgrade_halfway);
    run_step("ROLLBACK", roll_back);
    run_step("WITH KILLS", upgrade_with_kills);
    run_step("RAISE", raise_level);
    run_step("LATE ROLLBACK", roll_back_too_late);
    run_step("LATE STANDBY", upgrade_late_standby);
    probes_stop(&probes);
    unsigned missed = pause_table_print(&pauses, TARGET_MS, false);
    print_message("%u pauses exceed the target of %d s\n", missed, TARGET_MS / 1000);
    bank_verify(&bank);
    queues_verify(&queues);
    clients_verify(&t);
    switch_over();
    scenario_end(standby);
    scenario_end(primary);
    shell("rm -r '%s'", directory);
}

int main(int argc, char **argv)
{
    if (argc == 3 && strcmp(argv[1], "--java") == 0) {
        java_class_path = argv[2];
    } else if (argc != 1) {
        fprintf(stderr, "usage: rolling_upgrade [--java CLASSPATH]\n");
        return 2;
    }
    return test_main(1, argv);
}
