/* Holes in the logs of three replicas, on simulated disks. Each test runs for every kind of damage, with and
 * without snapshots, and both on running and on stopped nodes. */
#include "node/consensus/raft_group_internal.h"
#include "node/storage/format.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { NODES = 3, ENTRIES = 150, PAYLOAD = 1000, PAGE = 4096 };
enum damage { FLIPPED_BIT, LOST_WRITE, UNREADABLE_PAGE, DAMAGES };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static struct variant {
    enum damage damage;
    bool has_snapshots, is_stopped, lacks_index;
} variant;

static struct log *log_of(unsigned node)
{
    return raft_group_log(cluster->nodes[node].groups[0].group);
}

static void path_of(unsigned node, const char *suffix, char path[FORMAT_PATH_MAX])
{
    char directory[300];
    snprintf(directory, sizeof directory, "%s/g0", cluster->nodes[node].dir);
    format_segment_path(path, directory, 1, suffix);
}

static void damage(unsigned node, uint64_t position)
{
    struct sim_host *host = simulated.hosts[node];
    char path[FORMAT_PATH_MAX];
    path_of(node, ".log", path);
    assert_int_equal(variant.damage == FLIPPED_BIT ? sim_disk_flip(host, path, position)
                     : variant.damage == LOST_WRITE
                         ? sim_disk_overwrite(host, path, position / PAGE * PAGE, PAGE, NULL, 0)
                         : sim_disk_make_unreadable(host, path, position),
                     0);
    struct env_file *file;
    if (cluster->nodes[node].up && env_file_open(cluster->nodes[node].env, path, ENV_READ, &file) == 0) {
        env_file_drop_cache(file, 0, ENV_TO_THE_END);
        env_file_close(cluster->nodes[node].env, file);
    }
    path_of(node, ".idx", path);
    if (variant.lacks_index)
        assert_int_not_equal(sim_disk_corrupt(host, path, 0, SIM_TRUNCATED_FILE), ERR_NOT_FOUND);
}

/* Damages the first segment of each node, `distance` bytes further on than on the previous one. */
static void damage_all(uint64_t distance)
{
    simulated_propose(&simulated, ENTRIES, PAYLOAD);
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 3000ull * MS); /* The journal is written lazily. */
    if (variant.is_stopped)
        simulated_kill_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        damage(i, 2 * PAGE + 100 + i * distance);
    /* These holes begin earlier, and without an index their replicas cannot count the entries in them. */
    for (unsigned i = 1; i < NODES && distance == 0 && variant.lacks_index && variant.damage != FLIPPED_BIT;
         i++)
        damage(i, PAGE + 100);
    if (variant.is_stopped)
        simulated_start_all(&simulated);
}

static void assert_whole(int64_t end_offset)
{
    for (unsigned i = 0; i < NODES; i++) {
        simulated_await_repair(&simulated, i);
        assert_int_equal(simulated_scrub(&simulated, i), 0);
        simulated_await_repair(&simulated, i);
        assert_int_equal(log_end_offset(log_of(i)), end_offset);
    }
    simulated_propose(&simulated, 5, PAYLOAD);
    simulated_settle(&simulated);
}

static void different_holes_are_patched(void)
{
    damage_all(2 * PAGE);
    assert_whole(ENTRIES);
    assert_int_equal(cluster->hole.first_index, 0);
    for (unsigned i = 0; i < NODES; i++) {
        assert_true(cluster->nodes[i].consensus->counts.patches >= 1);
        assert_in_range(cluster->nodes[i].consensus->counts.catchup_bytes, 0, 8 * PAGE);
    }
}

static void the_same_hole_waits_for_the_owner(void)
{
    damage_all(0);
    for (unsigned i = 0; i < NODES; i++)
        (void)simulated_scrub(&simulated, i);
    sim_run_for(simulated.sim, 5000ull * MS);
    if (!variant.is_stopped && !variant.has_snapshots) {
        assert_int_equal(cluster->hole.first_index, 0); /* libraft's memory has the entries. */
    } else {
        assert_in_range(cluster->hole.end_offset - cluster->hole.first_offset, 1,
                        variant.damage == FLIPPED_BIT ? 1 : PAGE / PAYLOAD + 2);
        assert_true(log_next_hole(log_of(0), 0, &(struct log_hole){0}));
        memset(cluster->hashes, 0, ORACLE_SIZE * sizeof *cluster->hashes);
        cluster->gives_up = true;
        sim_run_for(simulated.sim, 5000ull * MS);
    }
    assert_whole(ENTRIES);
}

static void run_variants(void (*test)(void))
{
    for (unsigned i = 0; i < DAMAGES * 6; i++) {
        variant = (struct variant){(enum damage)(i / 6), i % 2, i % 6 >= 2, i % 6 >= 4};
        print_message("damage=%u snapshots=%d stopped=%d lacks_index=%d\n", variant.damage,
                      variant.has_snapshots, variant.is_stopped, variant.lacks_index);
        simulated_init(&simulated, NODES, 1);
        cluster->entry_memory_bytes = variant.has_snapshots ? 64 * 1024 : 0;
        simulated_bring_up(&simulated);
        test();
        simulated_tear_down(&(void *){&simulated});
    }
}

static void test_entries_with_one_intact_copy_need_no_operator(void **state)
{
    (void)state;
    run_variants(different_holes_are_patched);
}

static void test_only_the_entries_without_a_copy_are_given_up(void **state)
{
    (void)state;
    run_variants(the_same_hole_waits_for_the_owner);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_entries_with_one_intact_copy_need_no_operator),
        cmocka_unit_test(test_only_the_entries_without_a_copy_are_given_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
