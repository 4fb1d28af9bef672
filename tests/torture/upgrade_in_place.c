/* Tests that data directories of feature level 5, the last one without a WAL, are upgraded in place under
 * load. The WAL must stay unused until `flotilla cluster upgrade`, so the old version can still read the
 * files.
 *
 *     upgrade_in_place OLD_BINARIES
 *
 * OLD_BINARIES is a directory with a flotillad of that level. with_old_version.sh provides it. */
#include "node/base/feature_level.h"
#include "tests/torture/torture.h"

#include <stdlib.h>
#include <unistd.h>

enum { RATE = 2000, TIMEOUT_MS = 60000 };

static char old_flotillad[4200];

/* Restarts all nodes with `program`, or with the current version if it is "". */
static void restart_all(struct scenario *s, bool kills, const char *program)
{
    local_stop(&s->cluster, kills, TIMEOUT_MS);
    setenv(LOCAL_NODE_PROGRAM, program, 1);
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_verify_files(s, node);
        scenario_start_node(s, node);
    }
    scenario_wait_settled(s);
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + RATE);
}

static void expect_no_wal(struct scenario *s)
{
    char wal[CORRUPTION_PATH_MAX];
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_data_path(s, node, "wal", wal);
        assert_int_not_equal(access(wal, F_OK), 0);
        assert_true(scenario_metric(s, node, "flotilla_feature_level") == FEATURE_WAL - 1);
        assert_true(scenario_metric(s, node, "flotilla_wal_records_total") == 0);
    }
}

static bool all_use_wal(void *s)
{
    for (unsigned node = 1; node <= NODES; node++) {
        if (scenario_metric(s, node, "flotilla_wal_records_total") <= 0) {
            return false;
        }
    }
    return true;
}

static void raise_level(struct scenario *s)
{
    char tool[4200], command[4600];
    local_program("flotilla", tool, sizeof(tool));
    snprintf(command, sizeof(command), "'%s' cluster upgrade --bootstrap %s --timeout 30s", tool,
             s->bootstrap);
    assert_int_equal(system(command), 0);
    wait_until(all_use_wal, s, TIMEOUT_MS, "all nodes use the WAL");
}

static void upgrade(bool kills)
{
    setenv(LOCAL_NODE_PROGRAM, old_flotillad, 1);
    struct scenario *s = scenario_start("upgraded", PARTITIONS, SCENARIO_ENDLESS, RATE);
    scenario_wait_acknowledged(s, RATE);
    restart_all(s, kills, "");
    expect_no_wal(s);
    restart_all(s, kills, old_flotillad);
    restart_all(s, kills, "");
    raise_level(s);
    restart_all(s, true, "");
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    for (unsigned node = 1; node <= NODES; node++) {
        assert_true(scenario_log_has(s, node, 0, "WAL replayed"));
        assert_false(scenario_log_has(s, node, 0, "corrupt"));
    }
    scenario_end(s);
}

static void test_upgrade_after_clean_stop_loses_no_record(void **state)
{
    (void)state;
    upgrade(false);
}

static void test_upgrade_after_kill_loses_no_record(void **state)
{
    (void)state;
    upgrade(true);
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: upgrade_in_place OLD_BINARIES\n");
        return 2;
    }
    snprintf(old_flotillad, sizeof(old_flotillad), "%s/flotillad", argv[1]);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_upgrade_after_clean_stop_loses_no_record),
        cmocka_unit_test(test_upgrade_after_kill_loses_no_record),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
