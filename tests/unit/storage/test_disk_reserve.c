/* Tests the disk reserve on a simulated disk. */
#include "node/storage/disk_reserve.h"
#include "node/storage/disk_state.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { DISK = 4 << 20, RESERVE = 64 * 1024, FILE_BYTES = RESERVE / 4 };

struct fixture {
    struct sim *sim;
    struct env *env;
    struct disk_reserve *reserve;
    struct env_file *other; /* The file of another process. */
};

static void on_closed(void *data)
{
    ((struct fixture *)data)->reserve = NULL;
}

static void close_reserve(struct fixture *f)
{
    disk_reserve_close(f->reserve, on_closed, f);
    sim_run_for(f->sim, NS_PER_S);
    assert_null(f->reserve);
}

static int set_up(void **state)
{
    struct fixture *f = *state = memory_zalloc(sizeof *f);
    f->sim = sim_create(1);
    struct sim_host *host = sim_host_create(f->sim, "a");
    f->env = sim_host_env(host);
    sim_disk_capacity(host, DISK);
    assert_int_equal(env_dir_create(f->env, "/data"), 0);
    assert_int_equal(env_file_open(f->env, "/other", ENV_WRITE | ENV_CREATE, &f->other), 0);
    f->reserve = disk_reserve_open(f->env, NULL, "/data", RESERVE);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    close_reserve(f);
    env_file_close(f->env, f->other);
    sim_destroy(f->sim);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static uint64_t free_bytes(struct fixture *f)
{
    uint64_t bytes;
    assert_int_equal(env_free_space(f->env, "/data", &bytes), 0);
    return bytes;
}

/* Lets the other process use all but `bytes` of the disk, and returns the space after a measurement. */
static enum disk_space leave(struct fixture *f, uint64_t bytes)
{
    assert_int_equal(env_file_truncate(f->other, DISK - bytes), 0);
    sim_run_for(f->sim, NS_PER_S);
    return disk_reserve_space(f->reserve);
}

TEST(test_space_falls_by_level_and_recovers_with_a_margin)
{
    struct fixture *f = *state;
    assert_int_equal(leave(f, RESERVE), DISK_SPACE_OK);
    assert_int_equal(leave(f, RESERVE - 1), DISK_SPACE_LOW);
    assert_int_equal(disk_reserve_preallocation_max(f->reserve), 0);
    assert_int_equal(leave(f, RESERVE / 2 - 1), DISK_SPACE_CRITICAL);
    assert_int_equal(leave(f, RESERVE), DISK_SPACE_LOW);
    assert_int_equal(leave(f, RESERVE + RESERVE / 8), DISK_SPACE_OK);
}

TEST(test_disk_filled_by_another_process_releases_the_file)
{
    struct fixture *f = *state;
    assert_int_equal(free_bytes(f), DISK - FILE_BYTES);
    assert_int_equal(leave(f, FILE_BYTES), DISK_SPACE_CRITICAL);
    assert_int_equal(free_bytes(f), FILE_BYTES);
    assert_int_equal(leave(f, DISK), DISK_SPACE_OK);
    assert_int_equal(free_bytes(f), DISK - FILE_BYTES);
}

TEST(test_open_on_a_full_disk_releases_the_file_immediately)
{
    struct fixture *f = *state;
    close_reserve(f);
    assert_int_equal(env_file_truncate(f->other, DISK - FILE_BYTES), 0);
    f->reserve = disk_reserve_open(f->env, NULL, "/data", RESERVE);
    assert_int_equal(free_bytes(f), FILE_BYTES);
}

TEST(test_charged_bytes_count_until_the_next_measurement)
{
    struct fixture *f = *state;
    disk_reserve_charge(f->reserve, DISK - RESERVE);
    assert_int_equal(disk_reserve_space(f->reserve), DISK_SPACE_OK);
    disk_reserve_charge(f->reserve, 1);
    assert_int_equal(disk_reserve_space(f->reserve), DISK_SPACE_LOW);
    assert_int_equal(leave(f, DISK), DISK_SPACE_OK);
}

TEST(test_unwritten_bytes_count_in_every_measurement)
{
    struct fixture *f = *state;
    disk_reserve_note_unwritten(f->reserve, DISK - RESERVE + 1);
    assert_int_equal(leave(f, DISK), DISK_SPACE_LOW);
    disk_reserve_note_unwritten(f->reserve, -(DISK - RESERVE + 1));
    assert_int_equal(leave(f, DISK), DISK_SPACE_OK);
}

TEST(test_setting_is_limited_by_the_disk_and_zero_disables_it)
{
    struct fixture *f = *state;
    close_reserve(f);
    f->reserve = disk_reserve_open(f->env, NULL, "/data", UINT64_C(1) << 30);
    assert_int_equal(disk_reserve_bytes(f->reserve), DISK / 32);
    close_reserve(f);
    f->reserve = disk_reserve_open(f->env, NULL, "/data", 0);
    assert_int_equal(leave(f, 0), DISK_SPACE_OK);
}

static void on_other_closed(void *data)
{
    (void)data;
}

TEST(test_cores_of_a_host_share_one_file_and_their_charges)
{
    struct fixture *f = *state;
    static struct disk_state shared;
    close_reserve(f);
    f->reserve = disk_reserve_open_shared(f->env, NULL, "/data", RESERVE, &shared);
    struct disk_reserve *other = disk_reserve_follow(f->env, &shared);
    assert_int_equal(free_bytes(f), DISK - FILE_BYTES);
    disk_reserve_charge(f->reserve, DISK - RESERVE);
    assert_int_equal(disk_reserve_space(other), DISK_SPACE_OK);
    disk_reserve_charge(other, 1);
    assert_int_equal(disk_reserve_space(f->reserve), DISK_SPACE_LOW);
    assert_int_equal(leave(f, RESERVE / 2 - 1), DISK_SPACE_CRITICAL);
    assert_int_equal(disk_reserve_space(other), DISK_SPACE_CRITICAL);
    disk_reserve_note_unwritten(other, DISK - RESERVE + 1);
    assert_int_equal(leave(f, DISK), DISK_SPACE_LOW);
    disk_reserve_close(other, on_other_closed, NULL);
    assert_int_equal(leave(f, DISK), DISK_SPACE_OK);
}
