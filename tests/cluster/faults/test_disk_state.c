/* Tests corrupt, outdated and swapped node state (identity file, journal, metadata log and entire
 * directories), and corruption on a majority. The node must either be repaired from its peers or fail with a
 * message that names the file and the remedy. */
#include "tests/cluster/support/disk_faults.h"

#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

/* ---- the metadata log ---- */

TEST(test_corrupt_metadata_log_is_repaired)
{
    static bool (*const ways[])(struct replica_files *) = {corrupt_flip_active, corrupt_truncate_active,
                                                           corrupt_zero_active, corrupt_delete_all,
                                                           corrupt_delete_indexes};
    struct scenario *s = scenario_start("metadata-corrupt", 3, SCENARIO_ENDLESS, 4000);
    struct replica_files files;
    for (size_t i = 0; i < sizeof(ways) / sizeof(ways[0]); i++) {
        char data[CORRUPTION_PATH_MAX];
        unsigned node = (unsigned)i % 3 + 1;
        long from = scenario_log_size(s, node);
        scenario_stop_node(s, node);
        scenario_data_path(s, node, "", data);
        assert_true(replica_files_find_group(data, 0, &files));
        assert_true(ways[i](&files));
        scenario_restart_node(s, node);
        if (ways[i] != corrupt_delete_indexes) {
            scenario_wait_log(s, node, from, "corrupt");
            scenario_wait_log(s, node, from, "group=metadata/0 ");
            scenario_wait_patch_or_repair(s, node, from);
        }
    }
    scenario_end_load(s);
    scenario_verify(s);
    local_stop(&s->cluster, false, 10000);
    for (unsigned node = 1; node <= 3; node++) {
        scenario_verify_files(s, node);
    }
    scenario_end(s);
}

/* ---- corruption on a majority ---- */

static void run(const char *format, ...) __attribute__((format(printf, 1, 2)));
static void run(const char *format, ...)
{
    char command[4 * CORRUPTION_PATH_MAX];
    va_list values;
    va_start(values, format);
    vsnprintf(command, sizeof(command), format, values);
    va_end(values);
    assert_int_equal(system(command), 0);
}

/* Two of three replicas have lost acknowledged entries and do not know their end. The third has them all. */
TEST(test_corrupt_majority_is_repaired_from_the_last_copy)
{
    struct scenario *s = scenario_start_files("majority", 12000, 12000, false);
    struct replica_files files;
    long from[4];
    scenario_verify(s);
    scenario_wait_settled(s);
    for (unsigned node = 1; node <= 3; node++) {
        from[node] = scenario_log_size(s, node);
        scenario_stop_node(s, node);
    }
    for (unsigned node = 1; node <= 2; node++) {
        scenario_find_files(s, node, &files);
        assert_true(corrupt_truncate_active(&files));
    }
    for (unsigned node = 1; node <= 3; node++) {
        scenario_start_node(s, node);
    }
    for (unsigned node = 1; node <= 2; node++) {
        scenario_wait_log(s, node, from[node], "the replica's log is corrupt");
        scenario_wait_log(s, node, from[node], LOGGED_REPAIR);
    }
    scenario_audit(s);
    scenario_end(s);
}

/* ---- journal and identity file ---- */

struct startup_fault {
    const char *file;
    const char *name;
    void (*apply)(const char *path);
    const char *message;
};

static void flip_first(const char *path)
{
    assert_true(corruption_flip(path, 2));
}

static void flip_middle(const char *path)
{
    assert_true(corruption_flip(path, corruption_used_bytes(path) / 2));
}

static void zero_middle(const char *path)
{
    assert_true(corruption_zero(path, corruption_used_bytes(path) / 2, 64));
}

static void remove_file(const char *path)
{
    assert_int_equal(unlink(path), 0);
}

static void empty_file(const char *path)
{
    assert_true(corruption_truncate(path, 0));
}

/* Replaces the file with the next node's file, which is valid but belongs to the wrong node. */
static void copy_from_next_node(const char *path)
{
    char other[CORRUPTION_PATH_MAX];
    snprintf(other, sizeof(other), "%s", path);
    char *number = strstr(other, "/node-") + strlen("/node-");
    *number = *number == '3' ? '1' : (char)(*number + 1);
    assert_true(corruption_copy(other, path));
}

static const struct startup_fault startup_faults[] = {
    {"journal", "flip at the journal's beginning", flip_first, "move the directory aside"},
    {"journal", "flip in the journal", flip_middle, "move the directory aside"},
    {"journal", "journal zeroed in the middle", zero_middle, "move the directory aside"},
    {"journal", "journal gone", remove_file, "journal is missing"},
    {"journal", "journal empty", empty_file, "move the directory aside"},
    {"journal", "another node's journal", copy_from_next_node, "journal belongs to node"},
    {"identity", "another node's identity", copy_from_next_node, "belongs to node"},
};

enum { JOURNALS = 6, COPIES = 2 };

/* Copies the file and its ".copy" companion, each only if it exists. */
static void copy_with_companion(const char *from, const char *to)
{
    run("for copy in '' .copy; do ! [ -e %s$copy ] || cp %s$copy %s$copy; done", from, from, to);
}

static void assert_startup_fails(struct scenario *s, unsigned node, const struct startup_fault *r)
{
    char path[CORRUPTION_PATH_MAX], copy[CORRUPTION_PATH_MAX + 8], saved[CORRUPTION_PATH_MAX],
        data[CORRUPTION_PATH_MAX];
    long from;
    scenario_kill(s, node);
    from = scenario_log_size(s, node);
    scenario_data_path(s, node, "", data);
    scenario_data_path(s, node, r->file, path);
    scenario_data_path(s, node, "../saved", saved);
    snprintf(copy, sizeof(copy), "%s.copy", path);
    copy_with_companion(path, saved);
    r->apply(path);
    if (access(copy, F_OK) == 0) {
        r->apply(copy);
    }
    scenario_start_node(s, node);
    if (!local_wait_down(&s->cluster, node, 10000)) {
        fail_msg("%s: the node started despite the fault", r->name);
    }
    if (!scenario_log_has(s, node, from, r->message) || !scenario_log_has(s, node, from, data)) {
        fail_msg("%s: no \"%s\" with the path in %s/node-%u/log", r->name, r->message, s->cluster.directory,
                 node);
    }
    copy_with_companion(saved, path);
    run("rm %s*", saved);
    scenario_restart_node(s, node);
}

TEST(test_startup_fails_with_unusable_journal_or_identity)
{
    struct scenario *s = scenario_start("refused", 3, SCENARIO_ENDLESS, 5000);
    scenario_wait_acknowledged(s, 2000);
    for (size_t i = 0; i < sizeof(startup_faults) / sizeof(startup_faults[0]); i++) {
        assert_startup_fails(s, (unsigned)i % 3 + 1, &startup_faults[i]);
    }
    scenario_end_load(s);
    scenario_end(s);
}

/* When one copy of the journal is corrupt, the node restores it from the other copy. */
TEST(test_journal_with_one_corrupt_copy_is_restored)
{
    struct scenario *s = scenario_start("healed-journal", 3, SCENARIO_ENDLESS, 5000);
    char path[CORRUPTION_PATH_MAX];
    for (unsigned i = 0; i < JOURNALS * COPIES; i++) {
        unsigned node = i % 3 + 1;
        scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 500);
        scenario_kill(s, node);
        long from = scenario_log_size(s, node);
        scenario_data_path(s, node, i / JOURNALS == 0 ? "journal" : "journal.copy", path);
        startup_faults[i % JOURNALS].apply(path);
        scenario_restart_node(s, node);
        if (!scenario_log_has(s, node, from, "restoring a corrupt or missing copy") ||
            !scenario_log_has(s, node, from, path)) {
            fail_msg("%s: not in %s/node-%u/log", startup_faults[i % JOURNALS].name, s->cluster.directory,
                     node);
        }
    }
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}

/* The journal also records the node's identity, so a corrupt or missing identity file can be restored. */
TEST(test_lost_identity_is_restored_from_journal)
{
    static void (*const ways[])(const char *) = {flip_middle, empty_file, remove_file};
    struct scenario *s = scenario_start("lost-identity", 3, SCENARIO_ENDLESS, 5000);
    char path[CORRUPTION_PATH_MAX];
    scenario_wait_acknowledged(s, 2000);
    for (unsigned node = 1; node <= 3; node++) {
        scenario_kill(s, node);
        long from = scenario_log_size(s, node);
        scenario_data_path(s, node, "identity", path);
        ways[node - 1](path);
        scenario_restart_node(s, node);
        assert_true(scenario_log_has(s, node, from, "identity was corrupt or missing"));
    }
    scenario_end_load(s);
    scenario_end(s);
}

/* Restores an old journal, as from a backup. The node has voted since then and must not vote twice in a term.
 * After a kill, it also has acknowledged entries that are only in WAL files which that journal does not name.
 */
static void restore_outdated_journal(void (*stop_for_backup)(struct scenario *s, unsigned node),
                                     void (*stop_for_restore)(struct scenario *s, unsigned node),
                                     const char *message)
{
    struct scenario *s = scenario_start("old-journal", 1, SCENARIO_ENDLESS, 5000);
    char path[CORRUPTION_PATH_MAX], saved[CORRUPTION_PATH_MAX];
    unsigned node = scenario_leader(s, 0) % 3 + 1;
    scenario_wait_acknowledged(s, 2000);
    stop_for_backup(s, node);
    scenario_data_path(s, node, "journal", path);
    scenario_data_path(s, node, "../saved", saved);
    copy_with_companion(path, saved);
    scenario_restart_node(s, node);
    unsigned leader = scenario_leader(s, 0); /* Killing the leader advances the term. */
    scenario_kill(s, leader);
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 3000);
    scenario_restart_node(s, leader);
    stop_for_restore(s, node);
    long from = scenario_log_size(s, node);
    copy_with_companion(saved, path);
    scenario_restart_node(s, node);
    scenario_wait_log(s, node, from, message);
    scenario_wait_log(s, node, from, LOGGED_REPAIR);
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}

TEST(test_outdated_journal_is_detected_and_repaired)
{
    restore_outdated_journal(scenario_stop_node, scenario_stop_node,
                             "the journal is older than the replica's log");
    restore_outdated_journal(scenario_stop_node, scenario_kill, "the journal is older than the WAL");
    restore_outdated_journal(scenario_kill, scenario_kill, "the journal is older than the WAL");
}

/* Swaps the directories of two partitions. Every batch is valid but belongs to the other partition. */
TEST(test_swapped_partition_directories_are_repaired)
{
    struct scenario *s = scenario_start("swapped", 2, 20000, 10000);
    char a[CORRUPTION_PATH_MAX], b[CORRUPTION_PATH_MAX];
    unsigned node = scenario_preferred_leader(s);
    scenario_verify(s);
    scenario_wait_settled(s);
    scenario_stop_node(s, node);
    scenario_data_path(s, node, "groups/0000000000000011", a);
    scenario_data_path(s, node, "groups/0000000000000012", b);
    assert_true(corruption_swap(a, b));
    scenario_restart_node(s, node);
    scenario_wait_leader(s, node);
    scenario_audit(s);
    scenario_end(s);
}

/* Follows the advice of the startup errors: without its data directory, the node rejoins with empty
 * replicas. */
TEST(test_node_rejoins_after_losing_data_directory)
{
    struct scenario *s = scenario_start_files("lost-disk", 20000, 8000, false);
    char data[CORRUPTION_PATH_MAX], aside[CORRUPTION_PATH_MAX];
    unsigned node = scenario_preferred_leader(s);
    scenario_wait_acknowledged(s, 8000);
    scenario_kill(s, node);
    scenario_data_path(s, node, "", data);
    scenario_data_path(s, node, "../lost", aside);
    assert_int_equal(rename(data, aside), 0);
    scenario_start_node(s, node);
    scenario_verify(s);
    scenario_wait_settled(s);
    scenario_wait_leader(s, node);
    scenario_audit(s);
    scenario_end(s);
}
