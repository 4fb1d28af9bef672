/* Tests the WALs of several cores in one shared file: power losses, changes of the number of cores, a full
 * disk, failed syncs and corruption. */
#include "node/storage/inspect/inspect.h"
#include "node/storage/journal/stagger.h"
#include "node/storage/wal/wal_shared.h"
#include "tests/sim/env/env_sim.h"
#include "tests/sim/env/env_sim_disk.h"
#include "tests/unit/storage/helper_wal.h"

#include "tests/runner/c_test.h"

enum { CORES = 3, LOGS = 4 };
static const char shared_path[] = "/data/" WAL_SHARED_NAME;
static const char *const directories[CORES] = {"/data", "/data/cores/1", "/data/cores/2"};

static struct wal_test cores[CORES];
static struct wal_shared *shared;
static struct sim_host *host;

static int set_up(void **state)
{
    wal_test_create(state);
    for (unsigned k = 0; k < CORES; k++) {
        cores[k] = *(struct wal_test *)*state;
        cores[k].directory = directories[k];
        cores[k].core = k;
    }
    host = cores[0].host;
    return 0;
}

static int tear_down(void **state)
{
    if (shared != NULL)
        wal_shared_destroy(shared);
    shared = NULL;
    return wal_test_destroy(state);
}

TEST_FIXTURE(set_up, tear_down);

static void start_core(unsigned k)
{
    if (k > 0)
        assert_int_equal(env_dir_create(cores[0].env, "/data/cores"), 0);
    if (k > 0)
        assert_int_equal(env_dir_sync(cores[0].env, "/data"), 0);
    cores[k].shared = shared;
    wal_test_start(&cores[k]);
}

/* Starts the first `started` cores of a process that has `count`. */
static void start_process(unsigned count, unsigned started)
{
    if (shared != NULL)
        wal_shared_destroy(shared);
    shared = count > 1 ? wal_shared_create("/data") : NULL;
    for (unsigned k = 0; k < started; k++)
        start_core(k);
}

static void append_to_all(unsigned count)
{
    for (unsigned k = 0; k < count; k++)
        for (unsigned i = 0; i < LOGS; i++)
            wal_test_append(&cores[k], i, 1, WAL_TEST_ENTRY_BYTES);
}

static void fill(unsigned count, unsigned rounds)
{
    for (unsigned round = 0; round < rounds; round++) {
        append_to_all(count);
        for (unsigned k = 0; k < count; k++)
            wal_test_settle(&cores[k]);
    }
}

static void check(unsigned count)
{
    for (unsigned k = 0; k < count; k++)
        wal_test_check_logs(&cores[k]);
}

static void crash_and_check(unsigned count)
{
    sim_host_crash(host);
    start_process(count, count);
    check(count);
}

/* Returns 0 if the file does not exist. */
static uint64_t shared_bytes(void)
{
    struct env_file *file;
    uint64_t size = 0;

    if (env_file_open(cores[0].env, shared_path, ENV_READ, &file) == 0) {
        assert_int_equal(env_file_size(file, &size), 0);
        env_file_close(cores[0].env, file);
    }
    return size;
}

TEST(test_regions_are_recycled_and_survive_power_losses)
{
    start_process(CORES, CORES);
    for (unsigned i = 0; i < 2; i++) {
        fill(CORES, 550);
        assert_true(wal_stats(cores[1].wal)->bytes > 16 * WAL_TEST_FILE_BYTES);
        assert_in_range(shared_bytes(), CORES * WAL_TEST_FILE_BYTES, CORES * 16 * WAL_TEST_FILE_BYTES);
        assert_int_equal(wal_test_count_files(&cores[1], "/data/cores/1/wal", ".wal"), 0);
        assert_int_equal(sim_disk_partial_writes(host, shared_path), 0);
        crash_and_check(CORES);
    }
}

/* An append that was not acknowledged may have survived. */
static void accept_survivors(unsigned count)
{
    for (unsigned k = 0; k < count; k++)
        for (struct wal_test_log *l = cores[k].logs; l < cores[k].logs + LOGS; l++) {
            assert_in_range(log_last_index(l->log), l->acknowledged, l->acknowledged + 1);
            l->acknowledged = log_last_index(l->log);
        }
}

TEST(test_power_loss_during_frames_of_all_cores_loses_nothing_acknowledged)
{
    start_process(CORES, CORES);
    for (unsigned i = 0; i < 8; i++) {
        fill(CORES, (unsigned)sim_random(cores[0].sim, 14));
        append_to_all(CORES);
        sim_run_for(cores[0].sim, sim_random(cores[0].sim, NS_PER_MS));
        sim_host_crash(host);
        start_process(CORES, CORES);
        accept_survivors(CORES);
        check(CORES);
    }
}

static unsigned allocations;

static void allocate_region(struct env_work *job)
{
    struct wal_region region = {.core = allocations++, .bytes = WAL_TEST_FILE_BYTES};
    struct wal_file file;

    (void)job;
    assert_int_equal(wal_shared_allocate(shared, cores[0].env, &region, &file), 0);
    assert_int_equal(env_file_sync(file.file), 0);
    wal_file_close(cores[0].env, &file);
}

static void fail_on_completion(struct env_work *job)
{
    (void)job;
    fail();
}

TEST(test_region_survives_although_the_job_that_created_the_file_never_ends)
{
    cores[0].env = sim_host_env(host) != NULL ? sim_host_env(host) : sim_host_restart(host);
    assert_int_equal(env_dir_create(cores[0].env, "/data"), 0);
    assert_int_equal(env_dir_sync(cores[0].env, "/"), 0);
    sim_disk_latency(host, NS_PER_S, NS_PER_S);
    for (unsigned i = 0; i < 100; i++) {
        struct env_work job = {0};
        start_process(2, 0);
        assert_int_equal(wal_shared_load(shared, cores[0].env), 0);
        allocations = 0;
        env_work(cores[0].env, &job, allocate_region, fail_on_completion);
        while (allocations == 0)
            sim_run_for(cores[0].sim, NS_PER_MS);
        allocate_region(NULL);
        sim_host_crash(host);
        cores[0].env = sim_host_restart(host);
        assert_int_equal(shared_bytes(), 2 * WAL_TEST_FILE_BYTES);
        assert_int_equal(env_remove(cores[0].env, shared_path), 0);
        assert_int_equal(env_dir_sync(cores[0].env, "/data"), 0);
    }
}

TEST(test_core_that_starts_late_finds_its_regions_intact)
{
    start_process(CORES, CORES);
    fill(CORES, 100);
    sim_host_crash(host);
    start_process(CORES, 2);
    fill(2, 400);
    start_core(2);
    check(CORES);
}

TEST(test_replay_works_after_the_number_of_cores_has_changed)
{
    start_process(1, 1);
    fill(1, 50);
    crash_and_check(2);
    fill(2, 50);
    /* The shared file stays while a core that does not run has regions in it. */
    crash_and_check(1);
    fill(1, 50);
    assert_true(shared_bytes() > 0);
    crash_and_check(CORES);
    fill(CORES, 50);
    wal_test_stop(&cores[2]);
    wal_test_stop(&cores[1]);
    fill(1, 50);
    crash_and_check(1);
    fill(1, 1);
    assert_int_equal(shared_bytes(), 0);
}

/* A core that the address book did not list at the start has a WAL of plain files. */
TEST(test_single_core_removes_a_shared_file_without_pointers)
{
    start_process(2, 2);
    fill(2, 50);
    crash_and_check(1);
    fill(1, 1);
    start_core(1);
    check(2);
    fill(2, 1);
    assert_true(shared_bytes() > 0);
    crash_and_check(1);
    fill(1, 1);
    assert_int_equal(shared_bytes(), 0);
}

TEST(test_last_clean_stop_removes_the_shared_file)
{
    start_process(2, 2);
    fill(2, 50);
    wal_test_stop(&cores[0]);
    wal_test_fill(&cores[1], LOGS, 50);
    assert_true(shared_bytes() > 0);
    wal_test_stop(&cores[1]);
    assert_int_equal(shared_bytes(), 0);
    assert_int_equal(sim_host_open_files(host), 0);
    crash_and_check(2);
}

TEST(test_failed_sync_fails_its_core_and_loses_nothing_acknowledged)
{
    start_process(2, 2);
    fill(2, 2);
    sim_disk_latency(host, 10 * NS_PER_MS, 10 * NS_PER_MS);
    wal_test_append(&cores[0], 0, 1, WAL_TEST_ENTRY_BYTES);
    sim_run_for(cores[0].sim, NS_PER_MS);
    sim_disk_fail_next_sync(host, shared_path);
    wal_test_fill(&cores[1], 1, 1);
    wal_test_settle(&cores[0]);
    assert_int_equal(cores[1].wal_failure, ERR_IO);
    assert_int_equal(cores[1].logs[0].acknowledged, 2);
    assert_int_equal(cores[0].logs[0].acknowledged, 3);
    sim_host_crash(host);
    start_process(2, 2);
    accept_survivors(2);
    check(2);
}

TEST(test_full_thin_disk_acknowledges_nothing_and_the_wal_resumes)
{
    start_process(2, 2);
    fill(2, 20);
    sim_disk_thin(host, true);
    sim_disk_capacity(host, 1);
    append_to_all(2);
    sim_run_for(cores[0].sim, 2 * NS_PER_S);
    for (unsigned k = 0; k < 2; k++) {
        assert_int_equal(cores[k].logs[0].acknowledged, 20);
        assert_int_equal(cores[k].wal_failure, 0);
    }
    sim_disk_capacity(host, 1 << 30);
    sim_run_for(cores[0].sim, 3 * NS_PER_S);
    uint64_t records = wal_stats(cores[1].wal)->records;
    /* The logs that had to sync directly have failed. */
    wal_test_append(&cores[1], LOGS, 1, WAL_TEST_ENTRY_BYTES);
    wal_test_settle(&cores[1]);
    assert_int_equal(wal_stats(cores[1].wal)->records, records + 1);
    sim_host_crash(host);
    start_process(2, 2);
    accept_survivors(2);
    check(2);
}

TEST(test_corrupt_pointer_costs_only_its_core)
{
    char path[FORMAT_PATH_MAX];

    start_process(2, 2);
    fill(2, 50);
    sim_host_crash(host);
    format_segment_path(path, "/data/wal", 1, WAL_POINTER_SUFFIX);
    assert_int_equal(sim_disk_flip(host, path, 3), 0);
    start_process(2, 2);
    assert_true(wal_test_is_corrupt(&cores[0], 0) || cores[0].logs[0].recovery.corrupt);
    wal_test_check_logs(&cores[1]);
    sim_run_for(cores[0].sim, NS_PER_S);
    assert_true(wal_test_count_files(&cores[0], "/data/wal", ".damaged") > 0);
}

/* The journals do not know of these frames yet, so only the missing region reveals their loss. */
TEST(test_lost_shared_file_is_noticed_by_a_core_that_starts_late)
{
    start_process(2, 2);
    fill(2, 2);
    sim_host_crash(host);
    assert_int_equal(sim_disk_lose_file(host, shared_path), 0);
    start_process(2, 1);
    assert_true(wal_test_is_corrupt(&cores[0], 0));
    for (unsigned i = 0; i < 200; i++) {
        wal_test_append(&cores[0], LOGS, 1, 2000);
        wal_test_settle(&cores[0]);
    }
    start_core(1);
    assert_true(wal_test_is_corrupt(&cores[1], 0));
}

TEST(test_lazy_flushes_of_the_journals_do_not_coincide)
{
    uint64_t flushed_ms[CORES] = {0}, sequences[CORES];

    start_process(CORES, CORES);
    sim_run_for(cores[0].sim, 3 * NS_PER_S);
    for (unsigned k = 0; k < CORES; k++) {
        journal_stagger(cores[k].journal, k, CORES);
        sequences[k] = journal_durable(cores[k].journal);
        journal_put_durable_index_lazy(cores[k].journal, WAL_TEST_LOGS + 1, 1);
    }
    for (uint64_t ms = 10; ms <= 1020; ms += 10) {
        sim_run_for(cores[0].sim, 10 * NS_PER_MS);
        for (unsigned k = 0; k < CORES; k++)
            if (flushed_ms[k] == 0 && journal_durable(cores[k].journal) > sequences[k])
                flushed_ms[k] = ms;
    }
    for (unsigned k = 0; k < CORES; k++) {
        assert_true(flushed_ms[k] > 0);
        assert_in_range((flushed_ms[k] + 1000 - flushed_ms[(k + 1) % CORES]) % 1000, 300, 370);
    }
}

TEST(test_inspection_reads_regions)
{
    static const char *const paths[] = {"/data/cores/1", "/data/cores/1/wal/"};
    static const struct inspect_callbacks callbacks;

    start_process(2, 2);
    fill(2, 50);
    for (unsigned i = 0; i < 2; i++) {
        struct inspect_summary summary = {0};
        struct error error;
        assert_int_equal(inspect_path(cores[1].env, paths[i], &callbacks, NULL, &summary, &error), 0);
        assert_int_equal(summary.wal_records, 50 * LOGS);
    }
}
