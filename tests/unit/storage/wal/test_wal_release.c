/* Tests the pace of checkpoints, and relogging. */
#include "node/storage/directory/core_dirs.h"
#include "node/storage/inspect/inspect.h"
#include "node/storage/inspect/vacancy.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/wal/wal_internal.h"
#include "tests/unit/storage/helper_wal.h"

#include "tests/runner/c_test.h"

/* The logs below BUSY are slow. One turn of appends to BUSY fills the whole WAL. */
enum { BUSY = WAL_TEST_LOGS - 1, BUSY_BYTES = 3000, TURN = 256 };

static void crash_and_check(struct wal_test *t)
{
    sim_host_crash(t->host);
    wal_test_start(t);
    wal_test_check_logs(t);
}

static void keep_busy(struct wal_test *t, unsigned appends)
{
    for (unsigned i = 0; i < appends; i++) {
        wal_test_append(t, BUSY, 1, BUSY_BYTES);
        wal_test_settle(t);
        sim_run_for(t->sim, 10 * NS_PER_MS);
    }
}

static unsigned logs_with_files(struct wal_test *t)
{
    return wal_test_count_files(t, "/data/groups", "");
}

/* ---- pacing ---- */

TEST_FIXTURE(wal_test_create, wal_test_destroy);

TEST(test_old_records_are_synced_evenly_within_the_budget)
{
    struct wal_test *t = *state;

    t->checkpoint_ms = WAL_AGE_SYNCS * 1000;
    wal_test_start(t);
    const struct wal_stats *stats = wal_stats(t->wal);
    for (unsigned round = 0; round < 2; round++) {
        unsigned syncs = round == 0 ? 3 : 1;
        wal_test_fill(t, WAL_TEST_LOGS, 1);
        sim_run_for(t->sim, (t->checkpoint_ms - 500) * NS_PER_MS);
        for (unsigned i = 0; i < WAL_TEST_LOGS; i++) {
            assert_int_equal(stats->checkpoints, round * WAL_TEST_LOGS + i);
            sim_run_for(t->sim, syncs * NS_PER_S);
        }
    }
    crash_and_check(t);
}

TEST(test_logs_too_large_to_relog_are_checkpointed_one_by_one)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    const struct wal_stats *stats = wal_stats(t->wal);
    wal_test_fill(t, BUSY, 10);
    for (unsigned i = 0; i < TURN; i++) {
        uint64_t before = stats->checkpoints;
        keep_busy(t, 1);
        assert_in_range(stats->checkpoints - before, 0, 1);
    }
    assert_int_equal(stats->relogged_bytes, 0);
    assert_int_equal(logs_with_files(t), WAL_TEST_LOGS);
}

TEST(test_few_logs_use_little_of_a_large_wal)
{
    struct wal_test *t = *state;

    t->wal_bytes = 16 << 20;
    wal_test_start(t);
    for (unsigned i = 0; i < 120; i++) {
        wal_test_append(t, i % 2, 1, 60000);
        wal_test_settle(t);
    }
    assert_true(t->wal->state.first_file > 2);
}

/* ---- relogging ---- */

TEST(test_slow_logs_beside_a_busy_one_need_no_file_and_no_frame)
{
    struct wal_test *t = *state;

    t->cache_bytes = 512 * 1024; /* The busy log keeps the caches above their target. */
    wal_test_start(t);
    const struct wal_stats *stats = wal_stats(t->wal);
    for (unsigned turn = 0; turn < 3; turn++) {
        wal_test_fill(t, BUSY, 1);
        keep_busy(t, TURN);
    }
    assert_int_equal(logs_with_files(t), 1);
    assert_true(stats->sync_ns.count <= 3 * (TURN + 2));
    assert_in_range(stats->relogged_bytes, 1, stats->bytes / 4);
    const int64_t created_ms = log_active(t->logs[0].log)->header.created_ms;
    crash_and_check(t);
    assert_int_equal(log_active(t->logs[0].log)->header.created_ms, created_ms);
}

TEST(test_relogging_does_not_postpone_the_checkpoint_by_age)
{
    struct wal_test *t = *state;

    t->checkpoint_ms = 5000;
    wal_test_start(t);
    wal_test_fill(t, 1, 1);
    keep_busy(t, 2 * TURN);
    assert_true(wal_stats(t->wal)->relogged_bytes > 0);
    assert_int_equal(logs_with_files(t), 2);
}

TEST(test_log_with_written_unsynced_bytes_is_not_relogged)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, 1, 1);
    log_request_write(t->logs[0].log);
    sim_run_for(t->sim, NS_PER_S);
    wal_test_fill(t, 1, 1);
    keep_busy(t, TURN);
    crash_and_check(t);
}

static void on_range(struct log_range_req *req, int status)
{
    assert_int_equal(status, 0);
    assert_int_equal(req->bytes.data[req->bytes.size - 1], 1 + req->last_index * 7 + 1);
    slice_unref(&req->bytes);
}

TEST(test_range_of_unwritten_entries_is_read_without_a_file)
{
    struct wal_test *t = *state;
    struct log_range_req two = {0}, one = {0};

    wal_test_start(t);
    wal_test_fill(t, 1, 4);
    assert_int_equal(log_read_range(t->logs[0].log, &two, 2, 3, 4096, on_range), 0);
    assert_int_equal(log_read_range(t->logs[0].log, &one, 1, 4, 1, on_range), 0);
    sim_run_for(t->sim, NS_PER_S);
    assert_true(two.first_index == 2 && two.last_index == 3 && two.previous_term == 1);
    assert_true(one.first_index == 1 && one.last_index == 1 && one.previous_term == 0);
    assert_int_equal(logs_with_files(t), 0);
}

/* ---- logs without files ---- */

TEST(test_core_whose_only_replica_is_in_the_wal_is_not_vacant)
{
    struct wal_test *t = *state;

    assert_int_equal(env_dir_create(sim_host_env(t->host), "/data"), 0);
    assert_int_equal(env_dir_create(sim_host_env(t->host), "/data/cores"), 0);
    t->directory = "/data/cores/1";
    wal_test_start(t);
    sim_run_for(t->sim, NS_PER_S);
    assert_true(core_dir_is_vacant(t->env, "/data", 1));
    wal_test_fill(t, 1, 1);
    sim_host_kill(t->host);
    assert_false(core_dir_is_vacant(sim_host_restart(t->host), "/data", 1));
}

static uint64_t count_corruptions(struct wal_test *t)
{
    struct inspect_summary summary;

    assert_int_equal(inspect_path(t->env, "/data", &(struct inspect_callbacks){0}, NULL, &summary, &t->error),
                     0);
    return summary.corruptions;
}

TEST(test_inspector_tells_a_lost_directory_from_one_that_is_not_created_yet)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, 1, 1);
    crash_and_check(t);
    wal_test_fill(t, 2, 1);
    sim_run_for(t->sim, 3 * NS_PER_S);
    assert_int_equal(logs_with_files(t), 1);
    assert_int_equal(count_corruptions(t), 0);
    assert_int_equal(env_dir_remove(t->env, t->logs[0].log->directory), 0);
    assert_int_equal(count_corruptions(t), 1);
}

/* ---- faults ---- */

static bool frame_is_running(void *data)
{
    return ((struct wal_test *)data)->wal->writer.is_running;
}

/* Returns the running frame, whose last record repeats the two entries of log 0. Log 1 still pins their
 * first frames. */
static struct wal_frame begin_relog(struct wal_test *t)
{
    wal_test_start(t);
    wal_test_fill(t, 2, 2);
    while (!t->logs[0].log->wal.client.is_relogging) {
        wal_test_settle(t);
        assert_true(t->logs[BUSY].acknowledged < TURN);
        wal_test_append(t, BUSY, 1, BUSY_BYTES);
        assert_true(sim_run_until(t->sim, NS_PER_S, frame_is_running, t));
    }
    return t->wal->writer.frame;
}

static void corrupt_and_restart(struct wal_test *t, uint64_t file, uint64_t position)
{
    char path[FORMAT_PATH_MAX];

    sim_run_for(t->sim, 3 * NS_PER_S);
    sim_host_crash(t->host);
    wal_file_path(path, "/data/wal", file);
    assert_int_equal(sim_disk_flip(t->host, path, position), 0);
    wal_test_start(t);
    assert_true(t->wal->inherited.is_damaged);
}

static uint64_t last_byte(const struct wal_frame *frame)
{
    return wal_frame_bytes_position(frame) + frame->record_bytes - 1;
}

TEST(test_corrupt_original_with_an_intact_copy_costs_nothing)
{
    (void)begin_relog(*state);
    corrupt_and_restart(*state, 1, wal_frame_bytes_position(&(struct wal_frame){.record_count = 2}));
    wal_test_check_logs(*state);
}

TEST(test_corrupt_copy_with_intact_originals_costs_nothing)
{
    struct wal_frame frame = begin_relog(*state);

    corrupt_and_restart(*state, frame.file, last_byte(&frame));
    wal_test_check_logs(*state);
}

TEST(test_corrupt_copy_without_its_originals_costs_the_log)
{
    struct wal_frame frame = begin_relog(*state);

    keep_busy(*state, TURN / 8);
    corrupt_and_restart(*state, frame.file, last_byte(&frame));
    assert_true(wal_test_is_corrupt(*state, 0));
    wal_test_check_log(*state, 1);
}

TEST(test_failed_frame_leaves_the_pin)
{
    struct wal_test *t = *state;

    (void)begin_relog(t);
    sim_disk_fail_writes(t->host, 1000000);
    wal_test_settle(t);
    assert_int_equal(t->wal_failure, ERR_IO);
    assert_int_equal(t->logs[0].log->wal.client.pinned_frame, 1);
    crash_and_check(t);
}

TEST(test_truncation_during_a_relog_voids_the_copy)
{
    struct wal_test *t = *state;

    (void)begin_relog(t);
    log_truncate_suffix(t->logs[0].log, 2);
    wal_test_append(t, 0, 2, WAL_TEST_ENTRY_BYTES);
    wal_test_settle(t);
    crash_and_check(t);
    assert_int_equal(log_last_term(t->logs[0].log), 2);
}

TEST(test_failed_log_is_restored_from_its_copy)
{
    struct wal_test *t = *state;

    (void)begin_relog(t);
    log_fail(t->logs[0].log, ERR_IO, "write");
    wal_test_close_log(t, 0);
    keep_busy(t, TURN / 4);
    assert_true(t->wal->state.first_file > 1);
    wal_test_open_log(t, 0);
    wal_test_check_logs(t);
}
