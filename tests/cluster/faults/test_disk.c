/* Tests corrupt, truncated, swapped and missing segment and index files. The node must detect and log the
 * fault and repair its replica from its peers. No wrong data may be served and no acknowledged record may be
 * lost. */
#include "tests/cluster/support/disk_faults.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

/* Applies the fault to a stopped node and checks the repair. The node is the preferred leader, so the final
 * read is served from the repaired files. */
static void corrupt_and_repair(struct scenario *s, unsigned node, const struct disk_fault *disk_fault)
{
    struct replica_files files;
    long from = scenario_log_size(s, node);
    uint64_t began = cli_now_ns();
    if (disk_fault->planned) {
        scenario_stop_node(s, node);
    } else {
        scenario_kill(s, node);
    }
    scenario_find_files(s, node, &files);
    assert_true(disk_fault->apply(&files));
    scenario_restart_node(s, node);
    scenario_wait_leader(s, node);
    scenario_audit(s);
    scenario_wait_settled(s);
    print_message("%s: %.1f s\n", disk_fault->name, (double)(cli_now_ns() - began) / 1e9);
    if (disk_fault->found && !scenario_log_has(s, node, from, "corrupt")) {
        fail_msg("%s: node %u did not log the corruption; see %s", disk_fault->name, node,
                 s->cluster.directory);
    }
    if (disk_fault->found) {
        scenario_wait_patch_or_repair(s, node, from);
    }
    scenario_stop_node(s, node);
    scenario_verify_files(s, node);
    scenario_restart_node(s, node);
}

TEST(test_corruption_on_stopped_node_is_repaired)
{
    const char *only = getenv("ONLY_FAULT");
    struct scenario *s = scenario_start_files("faulty", 12000, 12000, false);
    unsigned node = scenario_preferred_leader(s);
    scenario_verify(s);
    scenario_wait_settled(s);
    scenario_stop_node(s, node); /* The journal's durable index lags, but a planned stop updates it. */
    scenario_restart_node(s, node);
    scenario_wait_leader(s, node);
    for (size_t i = 0; i < DISK_FAULT_COUNT; i++) {
        if (only == NULL || strstr(disk_faults[i].name, only) != NULL) {
            corrupt_and_repair(s, node, &disk_faults[i]);
        }
    }
    scenario_end(s);
}

/* Corrupts two of three replicas at the same time. Both are patched, and neither truncates its log. */
TEST(test_corruption_on_two_replicas_is_repaired)
{
    struct scenario *s = scenario_start_files("two-faulty", 12000, 12000, false);
    unsigned intact = scenario_random(s, 3) + 1;
    struct replica_files files;
    long from[4];
    scenario_verify(s);
    scenario_wait_settled(s);
    for (unsigned node = 1; node <= 3; node++) {
        from[node] = scenario_log_size(s, node);
        scenario_kill(s, node);
    }
    for (unsigned node = 1; node <= 3; node++) {
        scenario_find_files(s, node, &files);
        if (node != intact) {
            assert_true((node % 2 == 0 ? corrupt_truncate_sealed : corrupt_delete_sealed)(&files));
        }
        scenario_start_node(s, node);
    }
    scenario_wait_settled(s);
    for (unsigned node = 1; node <= 3; node++) {
        if (node != intact) {
            scenario_wait_log(s, node, from[node], LOGGED_PATCH);
            assert_false(scenario_log_has(s, node, from[node], "log is corrupt"));
        }
    }
    scenario_audit(s);
    scenario_kill(s, intact);
    scenario_audit(s);
    scenario_start_node(s, intact);
    scenario_end(s);
}

/* ---- corruption of a running node ---- */

/* Corrupts the files of a running leader. The read that detects the corruption must be served,
 * and the node must repair its log. */
TEST(test_corruption_on_running_leader_is_repaired)
{
    struct scenario *s = scenario_start_files("rotting", 12000, 12000, false);
    struct replica_files files;
    scenario_verify(s);
    for (unsigned round = 0; round < 3; round++) {
        scenario_wait_settled(s);
        unsigned node = scenario_preferred_leader(s);
        long from = scenario_log_size(s, node);
        scenario_find_files(s, node, &files);
        assert_true((round == 0   ? corrupt_flip_sealed
                     : round == 1 ? corrupt_zero_sealed
                                  : corrupt_truncate_sealed)(&files));
        scenario_audit(s);
        scenario_wait_log(s, node, from, LOGGED_PATCH);
        assert_false(scenario_log_has(s, node, from, "log is corrupt"));
        scenario_wait_settled(s);
        scenario_wait_leader(s, node);
        scenario_audit(s);
    }
    scenario_end(s);
}

/* The background scrub must find corruption that no client reads, here in a sealed segment of a follower. */
TEST(test_scrub_finds_corruption_in_unread_data)
{
    struct scenario *s = scenario_start_files("unread", 12000, 12000, true);
    struct replica_files files;
    scenario_verify(s);
    scenario_wait_settled(s);
    unsigned node = scenario_leader(s, 0) % 3 + 1;
    long from = scenario_log_size(s, node);
    scenario_find_files(s, node, &files);
    assert_true(corrupt_flip_sealed(&files));
    scenario_wait_log(s, node, from, LOGGED_PATCH);
    scenario_wait_settled(s);
    scenario_end(s);
}

/* Argument of has_enough_segments. */
struct segment_wait {
    struct scenario *scenario;
    unsigned node;
};

static bool has_enough_segments(void *data)
{
    const struct segment_wait *wait = data;
    char path[CORRUPTION_PATH_MAX];
    struct replica_files files;
    scenario_data_path(wait->scenario, wait->node, "", path);
    return replica_files_find(path, &files) && files.count >= DISK_FAULT_SEGMENTS;
}

/* Kills the node at a moment when it has enough segments to corrupt. A node that is still repairing earlier
 * corruption can remove segments at any time, so the segments are counted again after the kill. */
static void kill_with_enough_segments(struct scenario *s, unsigned node)
{
    struct segment_wait wait = {s, node};
    for (;;) {
        wait_until(has_enough_segments, &wait, 60000, "the node has its segments again");
        scenario_kill(s, node);
        if (has_enough_segments(&wait)) {
            return;
        }
        scenario_restart_node(s, node);
    }
}

/* Corrupts the same node repeatedly under load. The test never corrupts a second node: corruption in unread
 * data is found late, so two replicas could then be corrupt at once. */
TEST(test_repeated_corruption_under_load_loses_nothing)
{
    struct scenario *s = scenario_start_files("faulty-under-load", SCENARIO_ENDLESS, 4000, false);
    struct replica_files files;
    scenario_wait_acknowledged(s, 8000);
    unsigned node = scenario_random(s, 3) + 1;
    for (unsigned round = 0; round < 5; round++) {
        const struct disk_fault *disk_fault = &disk_faults[scenario_random(s, DISK_FAULT_COUNT)];
        print_message("node %u: %s\n", node, disk_fault->name);
        kill_with_enough_segments(s, node);
        scenario_find_files(s, node, &files);
        assert_true(disk_fault->apply(&files));
        scenario_restart_node(s, node);
    }
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}
