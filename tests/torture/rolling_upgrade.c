/* Upgrades three nodes with two cores each, rolls them back and upgrades them again, as
 * docs/how-to/upgrade.md describes, under the load of all clients of the torture test. The cluster has a
 * backup and two standbys. One is upgraded first, and is promoted at the end. The other is upgraded last.
 *
 *     rolling_upgrade [--java CLASSPATH] [--from DIRECTORY VERSION]
 *
 * With --from, the upgrade goes from the programs of an earlier release in DIRECTORY to this build, whose
 * feature level may be the same or higher. Otherwise it goes from this build to the test build of the next
 * feature level.
 *
 * It prints the longest pause of each kind of client in each step. The clients have their libraries' default
 * timeouts. Each node has probes of its own when it stops, whose failover counts as a pause. */
#include "client/cli/init/cluster_files.h"
#include "client/cli/util/operation.h"
#include "node/base/feature_level.h"
#include "node/config/config.h"
#include "proto/version.h"
#include "tests/cluster/support/membership.h"
#include "tests/torture/pause_table.h"

#include <stdlib.h>
#include <string.h>

/* At a lower rate, the gaps between the records of one partition would look like pauses. */
enum { RATE = 500, MINUTES = 30, CORES = 2, REST_MS = 2000, TARGET_MS = 2000, TIMEOUT_MS = 120000 };

struct program {
    char path[CORRUPTION_PATH_MAX];
    char version[VERSION_TEXT_MAX];
    unsigned level; /* The highest feature level that it supports. */
};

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
static struct program old, new;
static char old_tool[CORRUPTION_PATH_MAX];
static bool new_is_test_build;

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

static bool adds_level(void)
{
    return new.level > old.level;
}

/* ---- observations ---- */

/* Two builds can have the same version and level, so this checks the process too. */
static void check_program(struct scenario *s, unsigned node, const struct program *program)
{
    char series[64 + VERSION_TEXT_MAX];
    pid_t pid;
    assert_int_equal(local_node_state(&s->cluster, node, &pid), LOCAL_RUNNING);
    shell("head -zn1 /proc/%d/cmdline | grep -qzxF '%s'", (int)pid, program->path);
    snprintf(series, sizeof(series), "flotilla_build_info{version=\"%s\"", program->version);
    if (scenario_metric(s, node, series) != 1)
        fail_msg("node %u runs %s, but does not report the version %s", node, program->path,
                 program->version);
    assert_int_equal(scenario_metric(s, node, "flotilla_feature_level_supported"), program->level);
}

static void check_programs(struct scenario *s, const struct program *program)
{
    for (unsigned node = 1; node <= s->cluster.count; node++)
        check_program(s, node, program);
}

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

/* The test build adds a metadata command (marks), a peer message (greetings) and a line of the identity. */
static void check_additions_unused(struct scenario *s)
{
    check_level(s, old.level);
    assert_int_equal(scenario_metric(s, 0, "flotilla_next_marks"), 0);
    assert_int_equal(scenario_metric(s, 0, "flotilla_next_greetings_total"), 0);
    shell("! grep ^prepared_by= '%s'/node-*/data/identity", s->cluster.directory);
}

static void check_additions_used(struct scenario *s)
{
    check_level(s, new.level);
    for (unsigned node = 1; new_is_test_build && node <= NODES; node++) {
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

static void select_program(const struct program *program)
{
    setenv(LOCAL_NODE_PROGRAM, program->path, 1);
}

/* `end` is scenario_stop_node or scenario_kill. Every client must continue without the node. */
static void take_down(struct scenario *s, unsigned node, void (*end)(struct scenario *s, unsigned node))
{
    scenario_wait_endpoint(s, node, "/stopz");
    if (s == primary)
        probes_recall(&probes);
    end(s, node);
    if (s == primary)
        pause_table_wait_progress(&pauses);
}

static void bring_up(struct scenario *s, unsigned node, const struct program *program)
{
    select_program(program);
    scenario_start_node(s, node);
    scenario_wait_endpoint(s, node, "/readyz");
    check_program(s, node, program);
    if (s == primary)
        cli_sleep_ms((unsigned)defaults.leader_return_delay_ms);
}

static void install(struct scenario *s, unsigned node, const struct program *program)
{
    take_down(s, node, scenario_stop_node);
    bring_up(s, node, program);
}

static void install_on_standby(struct scenario *s, const struct program *program)
{
    for (unsigned node = 1; node <= s->cluster.count; node++)
        install(s, node, program);
    wait_following(s);
}

/* ---- steps ---- */

static void change_nothing(void)
{
    check_additions_unused(primary);
}

static void upgrade_standby(void)
{
    install_on_standby(standby, &new);
    check_additions_unused(standby);
}

/* The old standby must be able to read what the new nodes write to the archive. */
static void upgrade(void)
{
    install(primary, 1, &new);
    install(primary, 2, &new);
    if (adds_level())
        scenario_command_fails(primary, "node 3 is too old", "cluster upgrade");
    install(primary, 3, &new);
    wait_following(late_standby);
    check_additions_unused(primary);
}

static void roll_back(void)
{
    for (unsigned node = NODES; node >= 1; node--)
        install(primary, node, &old);
    install_on_standby(standby, &old);
    check_additions_unused(primary);
}

/* Each program must recover the files that the other has left in a crash. */
static void upgrade_with_kills(void)
{
    upgrade_standby();
    install(primary, 3, &new);
    take_down(primary, 3, scenario_kill);
    bring_up(primary, 3, &old);
    install(primary, 1, &new);
    install(primary, 2, &new);
    take_down(primary, 3, scenario_kill);
    if (adds_level())
        scenario_command_fails(primary, "this attempt changed nothing", "cluster upgrade");
    bring_up(primary, 3, &new);
    wait_following(late_standby);
    check_additions_unused(primary);
}

/* The command must also succeed if there is no level to raise. */
static void raise_level(void)
{
    scenario_command(primary, "cluster upgrade");
    check_additions_used(primary);
    wait_following(standby);
    check_level(standby, new.level);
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
    select_program(&old);
    scenario_start_node(primary, node);
    assert_true(local_wait_down(&primary->cluster, node, TIMEOUT_MS));
    assert_true(scenario_log_has(primary, node, from, "needs feature level"));
    assert_string_equal(local_describe_end(&primary->cluster, node, end), "exited with status 1");
    list_files(node, "after");
    shell("diff before after");
    bring_up(primary, node, &new);
    check_additions_used(primary);
}

/* A promotion that cannot succeed must not fence the primary, neither now nor after the upgrade. */
static void upgrade_late_standby(void)
{
    if (adds_level()) {
        wait_until(has_status, &(struct expected_standby){late_standby, 0, "feature level"}, TIMEOUT_MS,
                   "the old standby reports that it cannot follow");
        scenario_command_fails(late_standby, "feature level", "standby promote");
    }
    install_on_standby(late_standby, &new);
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

static void choose_test_build(void)
{
    new_is_test_build = true;
    local_program("flotillad", old.path, sizeof(old.path));
    local_program("flotilla", old_tool, sizeof(old_tool));
    local_program("next/flotillad", new.path, sizeof(new.path));
    snprintf(old.version, sizeof(old.version), "%s", version_text);
    snprintf(new.version, sizeof(new.version), "%s+next", version_text);
    new.level = FEATURE_LEVEL_MAX + 1;
}

static void choose_release(const char *programs, const char *version)
{
    new_is_test_build = false;
    snprintf(old.path, sizeof(old.path), "%s/flotillad", programs);
    snprintf(old_tool, sizeof(old_tool), "%s/flotilla", programs);
    local_program("flotillad", new.path, sizeof(new.path));
    snprintf(old.version, sizeof(old.version), "%s", version);
    snprintf(new.version, sizeof(new.version), "%s", version_text);
    new.level = FEATURE_LEVEL_MAX;
}

static void start_clusters(const struct scenario_options *options)
{
    create_archive();
    select_program(&old);
    t.scenario = primary = scenario_start_with(options);
    t.began_ns = cli_now_ns();
    standby = start_standby(NODES, CORES);
    late_standby = start_standby(1, 1);
    old.level = (unsigned)scenario_metric(primary, 1, "flotilla_feature_level_supported");
    assert_in_range(old.level, FEATURE_LEVEL_MIN, FEATURE_LEVEL_MAX);
    check_programs(primary, &old);
    check_programs(standby, &old);
    check_programs(late_standby, &old);
    print_message("from %s (%s, feature level %u)\nto %s (%s, feature level %u)\n", old.path, old.version,
                  old.level, new.path, new.version, new.level);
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
    start_clusters(&options);
    setenv("TORTURE_KAFKA_DEFAULTS", "1", 1);
    clients_choose_kafka(&t, java_class_path);
    clients_start(&t, &options);
    monitor_expect_outage(&t.monitor); /* The pauses depend on the machine, and are only reported. */
    queues_start(&queues, primary, MINUTES, java_class_path);
    bank_start(&bank, primary, MINUTES, false);
    probes.tool = old_tool; /* An old client must work with new nodes. */
    probes.fails_over = true;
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
    run_step("UPGRADE", upgrade);
    run_step("ROLLBACK", roll_back);
    run_step("WITH KILLS", upgrade_with_kills);
    run_step("RAISE", raise_level);
    if (adds_level())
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
    choose_test_build();
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--java") == 0 && i + 1 < argc) {
            java_class_path = argv[++i];
        } else if (strcmp(argv[i], "--from") == 0 && i + 2 < argc) {
            choose_release(argv[i + 1], argv[i + 2]);
            i += 2;
        } else {
            fprintf(stderr, "usage: rolling_upgrade [--java CLASSPATH] [--from DIRECTORY VERSION]\n");
            return 2;
        }
    }
    return test_main(1, argv);
}
