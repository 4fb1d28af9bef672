/* Tests how logs use the WAL: shared syncs, checkpoints, fences, limits and failures. */
#include "tests/unit/storage/helper_wal.h"

#include "tests/runner/c_test.h"

static void crash_and_check(struct wal_test *t)
{
    sim_host_crash(t->host);
    wal_test_start(t);
    wal_test_check_logs(t);
}

static uint64_t frames(const struct wal_test *t)
{
    return wal_stats(t->wal)->sync_ns.count;
}

TEST_FIXTURE(wal_test_create, wal_test_destroy);

TEST(test_appends_to_all_logs_share_one_sync_and_create_no_file)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, WAL_TEST_LOGS, 3);
    assert_int_equal(frames(t), 3);
    assert_int_equal(flusher_stats(t->flusher)->flushes, 0);
    assert_int_equal(wal_test_count_files(t, "/data/groups", ""), 0);
    wal_test_check_logs(t);
    crash_and_check(t);
}

TEST(test_large_append_bypasses_the_wal_and_syncs_the_earlier_ones)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, 1, 2);
    uint64_t wal_bytes = wal_stats(t->wal)->bytes;
    wal_test_append(t, 0, 1, wal_record_max(t->wal));
    wal_test_settle(t);
    assert_int_equal(wal_stats(t->wal)->bytes, wal_bytes);
    assert_int_equal(flusher_stats(t->flusher)->flushes, 1);
    wal_test_fill(t, 1, 1);
    assert_true(wal_stats(t->wal)->bytes > wal_bytes);
    crash_and_check(t);
}

TEST(test_replay_neither_revives_truncated_entries_nor_overwrites_newer_ones)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, 2, 6); /* The second log keeps the frames in use. */
    log_truncate_suffix(t->logs[0].log, 3);
    wal_test_append(t, 0, 2, WAL_TEST_ENTRY_BYTES);
    wal_test_settle(t);
    crash_and_check(t);
    assert_int_equal(log_last_term(t->logs[0].log), 2);
}

TEST(test_checkpoints_keep_a_steady_load_within_a_few_recycled_files)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    for (unsigned i = 0; i < 300; i++) {
        wal_test_fill(t, WAL_TEST_LOGS, 1);
        sim_run_for(t->sim, 20 * NS_PER_MS);
    }
    const struct wal_stats *stats = wal_stats(t->wal);
    assert_true(stats->bytes > 3 * stats->limit_bytes);
    assert_int_equal(stats->records, 300 * WAL_TEST_LOGS);
    assert_true(flusher_stats(t->flusher)->flushes < stats->records / 10);
    assert_true(wal_test_count_files(t, "/data/wal", ".wal") <= 16);
    crash_and_check(t);
}

TEST(test_idle_wal_is_checkpointed_by_age_and_keeps_its_spare_files)
{
    struct wal_test *t = *state;

    t->checkpoint_ms = 5000;
    wal_test_start(t);
    wal_test_fill(t, WAL_TEST_LOGS, 15);
    assert_int_equal(wal_stats(t->wal)->checkpoints, 0);
    assert_true(wal_test_count_files(t, "/data/wal", ".wal") > 2);
    sim_run_for(t->sim, 200 * NS_PER_S);
    assert_int_equal(flusher_stats(t->flusher)->flushes, WAL_TEST_LOGS);
    assert_true(wal_test_count_files(t, "/data/wal", ".wal") > 2);
    crash_and_check(t);
}

TEST(test_memory_and_open_files_stay_within_their_limits)
{
    enum { OTHER_FILES = 3 + 3 + 6 }; /* The lock and the journal, the WAL, and the running flushes. */
    struct wal_test *t = *state;

    t->cache_bytes = 128 * 1024;
    t->files_max = 3;
    wal_test_start(t);
    for (unsigned i = 0; i < 100; i++) {
        wal_test_fill(t, WAL_TEST_LOGS, 1);
        assert_true(log_cache_bytes(t->cache) <= t->cache_bytes * 5 / 4);
        assert_true(sim_host_open_files(t->host) <= t->files_max + OTHER_FILES);
    }
    assert_true(wal_stats(t->wal)->records > 0);
    crash_and_check(t);
}

TEST(test_steady_small_appends_never_fill_the_tail_caches)
{
    enum { APPENDS = 3000 }; /* They need ten times the limit. */
    struct wal_test *t = *state;

    t->cache_bytes = 128 * 1024;
    t->wal_bytes = 64 << 20;
    wal_test_start(t);
    sim_disk_latency(t->host, NS_PER_MS, NS_PER_MS);
    for (unsigned i = 0; i < APPENDS; i++) {
        wal_test_append(t, i % WAL_TEST_LOGS, 1, WAL_TEST_ENTRY_BYTES);
        sim_run_for(t->sim, NS_PER_S / APPENDS);
        assert_true(log_cache_bytes(t->cache) < t->cache_bytes);
    }
    wal_test_settle(t);
    assert_int_equal(flusher_stats(t->flusher)->flushes, 0);
}

TEST(test_checkpoint_preallocates_no_disk_space)
{
    struct wal_test *t = *state;
    uint64_t before, after;

    t->checkpoint_ms = 5000;
    wal_test_start(t);
    wal_test_fill(t, WAL_TEST_LOGS, 1);
    sim_run_for(t->sim, NS_PER_S);
    assert_int_equal(env_free_space(t->env, "/data", &before), 0);
    sim_run_for(t->sim, 10 * NS_PER_S);
    assert_int_equal(flusher_stats(t->flusher)->flushes, WAL_TEST_LOGS);
    assert_int_equal(env_free_space(t->env, "/data", &after), 0);
    assert_true(before - after <= WAL_TEST_LOGS * 2 * 4096);
}

TEST(test_direct_append_after_a_checkpoint_preallocates_only_the_first_step)
{
    struct wal_test *t = *state;
    uint64_t before, after;

    t->checkpoint_ms = 5000;
    wal_test_start(t);
    wal_test_fill(t, 1, 40);
    sim_run_for(t->sim, 10 * NS_PER_S);
    assert_int_equal(env_free_space(t->env, "/data", &before), 0);
    wal_test_append(t, 0, 1, wal_record_max(t->wal));
    wal_test_settle(t);
    assert_int_equal(env_free_space(t->env, "/data", &after), 0);
    assert_in_range(before - after, 1, wal_record_max(t->wal) + (64 + 8) * 1024);
}

TEST(test_clean_stop_leaves_no_wal)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, WAL_TEST_LOGS, 10);
    wal_test_stop(t);
    assert_int_equal(wal_test_count_files(t, "/data/wal", ""), 0);
    crash_and_check(t);
}

/* ---- failures ---- */

static void fail_first_checkpoint(struct wal_test *t)
{
    t->checkpoint_ms = 5000;
    wal_test_start(t);
    wal_test_fill(t, 1, 5);
    sim_run_for(t->sim, 4 * NS_PER_S);
    sim_disk_fail_syncs(t->host, 1000000);
    sim_run_for(t->sim, 2 * NS_PER_S);
    sim_disk_fail_syncs(t->host, 0);
    assert_int_equal(t->logs[0].failure, ERR_IO);
}

/* Appends more than the WAL can hold to the second log, and returns how many appends the WAL took. */
static uint64_t overfill(struct wal_test *t)
{
    uint64_t before = wal_stats(t->wal)->records;

    for (unsigned i = 0; i < 300; i++) {
        wal_test_append(t, 1, 1, 6000);
        wal_test_settle(t);
    }
    return wal_stats(t->wal)->records - before;
}

TEST(test_failed_checkpoint_keeps_the_records_and_a_full_wal_is_bypassed)
{
    struct wal_test *t = *state;

    fail_first_checkpoint(t);
    wal_test_close_log(t, 0);
    assert_true(overfill(t) < 200);
    assert_int_equal(wal_stats(t->wal)->used_bytes, wal_stats(t->wal)->limit_bytes);
    wal_test_stop(t);
    crash_and_check(t);
}

TEST(test_failed_log_is_restored_from_the_wal_when_it_opens_again)
{
    struct wal_test *t = *state;

    fail_first_checkpoint(t);
    wal_test_close_log(t, 0);
    (void)overfill(t);
    wal_test_open_log(t, 0);
    wal_test_check_log(t, 0);
    assert_true(overfill(t) > 250);
    crash_and_check(t);
}

TEST(test_deleting_a_failed_log_frees_the_wal_and_voids_its_records)
{
    struct wal_test *t = *state;

    fail_first_checkpoint(t);
    wal_test_close_log(t, 0);
    assert_int_equal(env_dir_remove(t->env, "/data/groups/0000000000000001"), 0);
    assert_int_equal(env_dir_sync(t->env, "/data/groups"), 0);
    journal_delete_group(t->journal, 1);
    t->logs[0].acknowledged = 0;
    sim_run_for(t->sim, NS_PER_S);
    assert_true(overfill(t) > 250);
    crash_and_check(t);
}

TEST(test_failed_wal_sync_is_fatal_and_acknowledges_nothing)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, 2, 1);
    sim_disk_fail_syncs(t->host, 1000000);
    wal_test_fill(t, 2, 1);
    assert_int_equal(t->wal_failure, ERR_IO);
    assert_int_equal(t->logs[0].acknowledged + t->logs[1].acknowledged, 2);
}

static void note_read_status(struct log_range_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_read_that_waits_for_an_append_ends_when_its_frame_fails)
{
    struct wal_test *t = *state;
    int status = 0;
    struct log_range_req read = {.data = &status};

    wal_test_start(t);
    wal_test_fill(t, 1, 1);
    wal_test_append(t, 0, 1, wal_record_max(t->wal)); /* Leaves no entry to be written behind. */
    wal_test_settle(t);
    sim_disk_fail_syncs(t->host, 1000000);
    wal_test_append(t, 0, 1, WAL_TEST_ENTRY_BYTES);
    assert_int_equal(log_read_range(t->logs[0].log, &read, 3, 3, 4096, note_read_status), 0);
    sim_run_for(t->sim, NS_PER_S);
    assert_int_equal(status, ERR_IO);
}

TEST(test_failed_replay_prevents_the_start_and_loses_nothing)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, WAL_TEST_LOGS, 3);
    sim_host_crash(t->host);
    t->fails_replay = true;
    assert_int_equal(wal_test_try_start(t), ERR_IO);
    t->fails_replay = false;
    crash_and_check(t);
}

/* Returns the number of syncs from the first start until the first append is durable. */
static uint64_t syncs_until_first_append(uint64_t file_bytes, uint64_t sync_ns)
{
    void *state;

    wal_test_create(&state);
    struct wal_test *t = state;
    t->wal_bytes = 16 * file_bytes;
    sim_disk_latency(t->host, sync_ns, sync_ns);
    wal_test_start(t);
    wal_test_fill(t, 1, 1);
    uint64_t syncs = sim_disk_sync_count(t->host);
    crash_and_check(t);
    wal_test_destroy(&state);
    return syncs;
}

static uint64_t extra_syncs_of_large_file(uint64_t sync_ns)
{
    return syncs_until_first_append(8 << 20, sync_ns) - syncs_until_first_append(256 << 10, sync_ns);
}

TEST_WITH(test_new_file_is_synced_in_steps_unless_the_disk_is_slow, NULL, NULL)
{
    assert_int_equal(extra_syncs_of_large_file(NS_PER_MS / 4), 31);
    assert_int_equal(extra_syncs_of_large_file(60 * NS_PER_MS), 4);
}

TEST(test_logs_that_fill_together_write_behind_at_different_times)
{
    enum { ENTRY_BYTES = 4096, ROUNDS = 100 };
    struct wal_test *t = *state;
    uint64_t writes = 0;

    t->wal_bytes = 128 << 20;
    wal_test_start(t);
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = 0; i < WAL_TEST_LOGS; i++)
            wal_test_append(t, i, 1, ENTRY_BYTES);
        wal_test_settle(t);
        sim_run_for(t->sim, 50 * NS_PER_MS);
        assert_in_range(flusher_stats(t->flusher)->write_ns.count - writes, 0, WAL_TEST_LOGS / 8);
        writes = flusher_stats(t->flusher)->write_ns.count;
    }
    assert_in_range(writes, WAL_TEST_LOGS, 2 * WAL_TEST_LOGS);
}
