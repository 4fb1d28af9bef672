/* Tests the log against a model: append, read, roll, truncate, reset, retention and reopen. */
#include "node/env/limit_usage.h"
#include "tests/unit/storage/helper_log.h"

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_new_log_is_empty)
{
    struct fixture *f = *state;

    fixture_open(f);
    assert_int_equal(log_first_index(f->log), 1);
    assert_int_equal(log_last_index(f->log), 0);
    assert_int_equal(log_start_offset(f->log), 0);
    assert_int_equal(log_end_offset(f->log), 0);
    assert_int_equal(log_size_bytes(f->log), 0);
    assert_false(f->recovery.corrupt);
    fixture_reopen(f, true);
    assert_int_equal(log_last_index(f->log), 0);
    fixture_barrier(f, 1);
    fixture_sync(f);
    fixture_check(f);
}

static void random_entries_survive(void **state, bool clean)
{
    struct fixture *f = *state;

    fixture_open(f);
    for (int i = 0; i < 5; i++) {
        fixture_random(f, 60);
        fixture_check_state(f);
        fixture_sync(f);
        fixture_check(f);
        fixture_reopen(f, clean);
        assert_int_equal(f->recovery.clean, clean);
        assert_int_equal(f->recovery.corrupt, false);
        assert_int_equal(f->recovery.torn_bytes, 0);
        fixture_check(f);
    }
    assert_true(fixture_count_files(f, ".log") > 2);
}

TEST(test_log_entries_survive_clean_restart)
{
    random_entries_survive(state, true);
}

TEST(test_log_entries_survive_unclean_restart)
{
    random_entries_survive(state, false);
}

TEST(test_log_entries_survive_kill_9)
{
    struct fixture *f = *state;

    fixture_open(f);
    for (int i = 0; i < 5; i++) {
        fixture_random(f, 60);
        fixture_sync(f);
        fixture_crash(f);
        fixture_open(f);
        assert_false(f->recovery.clean);
        fixture_check(f);
    }
}

TEST(test_log_load_includes_entries_in_flight)
{
    struct fixture *f = *state;

    fixture_open(f);
    fixture_random(f, 20);
    assert_true(log_durable_index(f->log) < log_last_index(f->log));
    fixture_check_load(f);
    fixture_sync(f);
    fixture_check_load(f);
}

TEST(test_log_scans_no_segment_after_clean_restart)
{
    struct fixture *f = *state;

    fixture_open_with(f, 300);
    fixture_close(f, true);
    f->faults.bytes_read = 0;
    fixture_open(f);
    assert_true(f->recovery.clean);
    assert_int_equal(f->recovery.scanned_bytes, 0);
    assert_true(f->faults.bytes_read < log_size_bytes(f->log) / 2);
    /* The clean shutdown marker stays valid across a kill as long as nothing is written. */
    fixture_crash(f);
    fixture_open(f);
    assert_true(f->recovery.clean);
    fixture_data(f, 1, 10);
    fixture_sync(f);
    fixture_crash(f);
    fixture_open(f);
    assert_false(f->recovery.clean);
    fixture_check(f);
}

TEST(test_log_append_callbacks_run_in_order)
{
    struct fixture *f = *state;
    uint64_t last = 0;
    unsigned calls = 200;

    fixture_open(f);
    fixture_random(f, calls);
    while (f->appended < calls) {
        helper_run_once(f->env);
        assert_true(f->append_index >= last);
        assert_true(f->append_index <= log_durable_index(f->log));
        last = f->append_index;
    }
    assert_int_equal(f->append_status, 0);
    assert_int_equal(last, log_last_index(f->log));
    /* Group commit needs far fewer flushes than appends. */
    assert_true(flusher_stats(f->flusher)->flushes < calls / 4);
}

/* Entries from a peer cannot be trusted. */
TEST(test_log_continuity_check_stops_at_first_invalid_entry)
{
    struct fixture *f = *state;
    fixture_open(f);
    fixture_barrier(f, 5);
    fixture_data(f, 10, 100);
    const struct log_entry next = {.index = 3, .term = 5, .kind = LOG_DATA};
    const struct log_entry barrier = {.index = 3, .term = 6, .kind = LOG_BARRIER};
    struct slice good = helper_batch(f, 10, 5, 3, 100, 1), newer = helper_batch(f, 13, 6, 3, 100, 1),
                 gap = helper_batch(f, 11, 5, 3, 100, 1);
    struct log_entry two[2] = {next, barrier};
    two[0].bytes = good;
    two[1].index = 4;
    assert_int_equal(log_continues(f->log, two, 2), 2);
    two[1].term = 4; /* Terms must not decrease. */
    assert_int_equal(log_continues(f->log, two, 2), 1);
    two[1] = (struct log_entry){.index = 4, .term = 6, .kind = LOG_DATA, .bytes = newer};
    assert_int_equal(log_continues(f->log, two, 2), 1); /* A new term must start with a barrier. */
    two[0].index = 2;
    assert_int_equal(log_continues(f->log, two, 2), 0);
    two[0] = next;
    two[0].bytes = gap;
    assert_int_equal(log_continues(f->log, two, 1), 0);
    two[0].bytes = (struct slice){good.owner, good.data, good.size - 1};
    assert_int_equal(log_continues(f->log, two, 1), 0);
    two[0].bytes = good;
    two[0].term = 6; /* This differs from the term in the batch. */
    assert_int_equal(log_continues(f->log, two, 1), 0);
    slice_unref(&good);
    slice_unref(&newer);
    slice_unref(&gap);
}

TEST(test_log_matches_model_when_truncated_during_appends)
{
    struct fixture *f = *state;

    fixture_open(f);
    for (int i = 0; i < 60; i++) {
        fixture_random(f, 1 + (unsigned)prng_below(&f->prng, 30));
        if (prng_below(&f->prng, 2) == 0)
            fixture_sync(f);
        else if (prng_below(&f->prng, 2) == 0)
            helper_run_once(f->env);
        uint64_t back = prng_below(&f->prng, prng_below(&f->prng, 4) == 0 ? f->model.n : 20);
        if (back < f->model.n)
            fixture_truncate(f, model_last_index(&f->model) - back);
        fixture_check_state(f);
        fixture_check_reads(f);
        if (prng_below(&f->prng, 5) == 0) {
            fixture_sync(f);
            fixture_check(f);
            fixture_crash(f);
            fixture_open(f);
            assert_false(f->recovery.corrupt);
            fixture_check(f);
        } else if (prng_below(&f->prng, 8) == 0) {
            fixture_sync(f);
            fixture_reopen(f, true);
            fixture_check(f);
        }
    }
    assert_int_equal(f->failures, 0);
}

TEST(test_log_truncation_at_first_index_removes_all_entries)
{
    struct fixture *f = *state;

    fixture_open(f);
    fixture_random(f, 200);
    fixture_truncate(f, 1);
    fixture_sync(f);
    assert_int_equal(fixture_count_files(f, ".log"), 1);
    fixture_random(f, 10);
    fixture_sync(f);
    fixture_check(f);
    fixture_reopen(f, false);
    fixture_check(f);
}

/* The old suffix must be removed from the file before the new one is written, or it could reappear after a
 * crash. */
TEST(test_truncated_log_suffix_is_removed_from_file)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    struct log_recovery *r = &f->recovery;

    fixture_open_filled(f, 50, 1, 100);
    fixture_truncate(f, 10);
    fixture_sync(f);
    uint64_t size = log_size_bytes(f->log);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".log", path);
    assert_true(helper_file_size(path) >= size);
    fixture_open(f);
    assert_int_equal(r->torn_bytes, 0);
    fixture_check(f);
}

TEST(test_log_reset_restarts_at_given_position)
{
    struct fixture *f = *state;

    fixture_open(f);
    fixture_random(f, 100);
    fixture_reset(f, 5000, 7, 123456);
    assert_int_equal(log_first_index(f->log), 5000);
    assert_int_equal(log_last_index(f->log), 4999);
    assert_int_equal(log_durable_index(f->log), 4999);
    assert_int_equal(log_start_offset(f->log), 123456);
    assert_int_equal(log_last_term(f->log), 7);
    fixture_data(f, 3, 100); /* Continue in the same term. */
    fixture_random(f, 50);
    fixture_sync(f);
    fixture_check(f);
    fixture_crash(f);
    fixture_open(f);
    assert_false(f->recovery.corrupt);
    assert_int_equal(log_first_index(f->log), 5000);
    fixture_check(f);
    /* A reset can also move backwards, and an empty log keeps its position across a restart. */
    fixture_reset(f, 20, 3, 7);
    RUN_UNTIL(f->env, fixture_count_files(f, ".log") == 1);
    fixture_reopen(f, false);
    assert_int_equal(log_first_index(f->log), 20);
    assert_int_equal(log_last_term(f->log), 3);
    assert_int_equal(log_end_offset(f->log), 7);
    assert_false(f->recovery.corrupt);
}

TEST(test_log_segment_rolls_at_size_limit)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 10000;
    fixture_open_filled(f, 100, 1, 1000);
    assert_in_range(fixture_count_files(f, ".log"), 11, 13);
    log_configure(f->log, 1000000, 0);
    for (int i = 0; i < 100; i++)
        fixture_data(f, 1, 1000);
    fixture_sync(f);
    assert_in_range(fixture_count_files(f, ".log"), 11, 13);
    fixture_check(f);
    /* A batch larger than the segment size gets its own segment. */
    log_configure(f->log, 1000, 0);
    fixture_data(f, 1, 50000);
    fixture_data(f, 1, 50000);
    fixture_sync(f);
    assert_in_range(fixture_count_files(f, ".log"), 13, 15);
    fixture_check(f);
}

TEST(test_log_segment_rolls_at_age_limit)
{
    struct fixture *f = *state;
    uint64_t start_ms;

    f->options.segment_ms = 30;
    fixture_open(f);
    fixture_barrier(f, 1);
    fixture_sync(f);
    start_ms = env_clock_ns(f->env) / MS;
    RUN_UNTIL(f->env, env_clock_ns(f->env) / MS > start_ms + 60);
    fixture_data(f, 1, 10);
    fixture_sync(f);
    assert_int_equal(fixture_count_files(f, ".log"), 2);
    fixture_check(f);
}

TEST(test_log_with_one_entry_uses_little_disk_space)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    f->options.segment_bytes = 1 << 30;
    fixture_open(f);
    fixture_barrier(f, 1);
    fixture_sync(f);
    fixture_segment_path(f, 1, ".log", path);
    assert_in_range(helper_file_size(path), 1, 128 * 1024);
    fixture_close(f, true);
    assert_in_range(helper_file_size(path), 1, 1024);
}

TEST(test_log_prefix_truncation_deletes_only_entire_segments)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 10000;
    fixture_open_filled(f, 100, 2, 500);
    unsigned before = fixture_count_files(f, ".log");
    log_truncate_prefix(f->log, 101, UINT64_MAX);
    assert_int_equal(log_start_offset(f->log), 101);
    assert_true(log_first_index(f->log) > 30 && log_first_index(f->log) <= 52);
    RUN_UNTIL(f->env, fixture_count_files(f, ".log") < before - 3);
    fixture_check(f);
    struct log_read_req req = {0};
    assert_int_equal(fixture_read(f, &req, 100, 200, 1000), ERR_OFFSET_OUT_OF_RANGE);
    /* The entry at the limit and all later ones must be kept. */
    uint64_t limit = 60;
    log_truncate_prefix(f->log, 200, limit);
    assert_true(log_first_index(f->log) <= limit);
    assert_true(log_start_offset(f->log) <= 2 * (int64_t)limit);
    fixture_check(f);
    fixture_reopen(f, false);
    assert_true(log_start_offset(f->log) <= 120);
    fixture_check(f);
    log_truncate_prefix(f->log, 200, UINT64_MAX);
    fixture_sync(f);
    fixture_reopen(f, true);
    fixture_check_state(f);
}

/* Compaction leaves segments that span offsets but have no timestamp. */
TEST(test_log_retention_keeps_segment_without_age_until_its_successor_expires)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 10000;
    fixture_open(f);
    fixture_barrier(f, 1);
    for (int i = 0; i < 60; i++)
        fixture_data_at(f, 1, 950, i < 30 ? BATCH_NO_TIMESTAMP : 1000);
    fixture_sync(f);
    assert_int_equal(log_retention_offset(f->log, -1, 1000, 60), 0);
    assert_int_equal(log_retention_offset(f->log, -1, 1001, 60), 60);
    assert_in_range(log_retention_offset(f->log, 40000, 1000, 60), 10, 20);
}

TEST(test_log_retention_applies_size_and_time_limits)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 10000;
    fixture_open(f);
    fixture_barrier(f, 1);
    for (int i = 0; i < 100; i++)
        fixture_data_at(f, 1, 950, 1000 + i);
    fixture_sync(f);
    assert_int_equal(log_retention_offset(f->log, -1, -1, 100), 0);
    int64_t by_size = log_retention_offset(f->log, 50000, -1, 100);
    assert_in_range(by_size, 40, 51);
    assert_int_equal(log_retention_offset(f->log, 0, -1, 25), log_retention_offset(f->log, -1, 1025, 25));
    int64_t by_time = log_retention_offset(f->log, -1, 1070, 100);
    assert_in_range(by_time, 60, 70);
    assert_true(log_retention_offset(f->log, -1, 1070, 30) <= 30);
    log_truncate_prefix(f->log, by_time, UINT64_MAX);
    assert_int_equal(log_start_offset(f->log), by_time);
    /* All earlier segments can be deleted once the newest record has expired and a command has moved the log
     * start offset past it. */
    assert_int_equal(log_retention_offset(f->log, -1, 5000, 100), 100);
    assert_int_equal(log_retention_offset(f->log, 0, -1, 100), 100);
    fixture_start(f, 99);
    uint64_t last = log_last_index(f->log);
    fixture_start(f, 100);
    fixture_sync(f);
    log_truncate_prefix(f->log, 100, last + 1);
    fixture_check_state(f);
    assert_int_equal(log_start_offset(f->log), 100);
    assert_int_equal(log_first_index(f->log), last + 1);
    fixture_data(f, 1, 10);
    fixture_sync(f);
    fixture_check(f);
}

TEST(test_log_read_respects_offset_limits)
{
    struct fixture *f = *state;
    struct log_read_req req = {0};

    for (int cached = 0; cached < 2; cached++) {
        f->options.cache_bytes = cached == 1 ? 1 << 20 : 0;
        fixture_open(f);
        if (f->model.n == 0)
            fixture_barrier(f, 1);
        for (int i = 0; i < 20; i++)
            fixture_data(f, 3, 100);
        fixture_barrier(f, f->model.term + 1);
        fixture_data(f, 3, 100);
        fixture_sync(f);
        int64_t end = log_end_offset(f->log);
        assert_int_equal(fixture_read(f, &req, end, end, 1000), 0);
        assert_int_equal(req.n, 0);
        assert_int_equal(req.next_offset, end);
        assert_int_equal(fixture_read(f, &req, end + 1, end + 1, 1000), ERR_OFFSET_OUT_OF_RANGE);
        assert_int_equal(fixture_read(f, &req, -1, end, 1000), ERR_OFFSET_OUT_OF_RANGE);
        /* A batch that ends above the limit is not returned. */
        assert_int_equal(fixture_read(f, &req, end - 3, end - 1, 1000), 0);
        assert_int_equal(req.n, 0);
        assert_int_equal(req.next_offset, end - 3);
        /* An offset inside a batch returns the entire batch. Control batches are omitted. */
        assert_int_equal(fixture_read(f, &req, end - 4, end, 100000), 0);
        assert_int_equal(req.size, 2 * f->model.entries[f->model.n - 1].entry.bytes.size);
        assert_int_equal(req.n, cached == 1 ? 2 : 1); /* A file read closes the gap. */
        assert_int_equal(req.next_offset, end);
        helper_read_close(&req);
        fixture_close(f, true);
    }
}

TEST(test_log_read_of_recent_entries_uses_tail_cache)
{
    struct fixture *f = *state;
    struct log_read_req req = {0};

    f->options.cache_bytes = 1 << 20;
    fixture_open(f);
    fixture_barrier(f, 1);
    f->faults.hold_syncs = true;
    fixture_data(f, 1, 1000);
    helper_run_once(f->env);
    /* The entry is not durable here yet, but the other replicas may have committed it. */
    assert_int_equal(log_durable_index(f->log), 0);
    assert_int_equal(log_read(f->log, &req, 0, 1, 1 << 20, NULL), 1);
    assert_int_equal(req.n, 1);
    /* The read returns the appended buffer itself, without a copy. */
    assert_ptr_equal(req.slices[0].data, f->model.entries[1].entry.bytes.data);
    helper_read_close(&req);
    f->faults.hold_syncs = false;
    fixture_sync(f);
    f->faults.reads = 0;
    assert_int_equal(log_read(f->log, &req, 0, 1, 1 << 20, NULL), 1);
    helper_read_close(&req);
    assert_int_equal(f->faults.reads, 0);
}

TEST(test_log_shrinks_tail_cache_when_idle)
{
    struct fixture *f = *state;
    struct log_read_req req = {0};

    f->options.cache_bytes = 1 << 20;
    fixture_open_filled(f, 20, 1, 10000);
    int64_t end = log_end_offset(f->log);
    RUN_UNTIL(f->env, !log_is_cached(f->log, end - 7));
    /* The newest entries stay cached for readers at the end of the log. */
    assert_true(log_is_cached(f->log, end - 5));
    assert_int_equal(fixture_read(f, &req, end - 20, end, 1 << 20), 0);
    assert_true(req.next_offset > end - 20);
    helper_read_close(&req);
    fixture_data(f, 1, 10000);
    fixture_sync(f);
    assert_true(log_is_cached(f->log, end));
}

static void on_cached_read(struct log_read_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = req;
}

TEST(test_cache_only_read_returns_nothing_on_page_cache_miss)
{
    struct fixture *f = *state;
    fixture_open_filled(f, 20, 1, 10000);
    RUN_UNTIL(f->env, !log_is_cached(f->log, 3));
    for (int cold = 1; cold >= 0; cold--) {
        struct log_read_req req = {0};
        f->faults.is_cold = cold;
        f->faults.bytes_read = 0;
        assert_int_equal(log_read_cached(f->log, &req, 3, 4, 1 << 20, on_cached_read), 0);
        RUN_UNTIL(f->env, req.data != NULL);
        assert_int_equal(req.needs_disk, cold);
        assert_int_equal(req.next_offset, cold ? 3 : 4);
        assert_int_equal(f->faults.bytes_read < 1000, cold); /* The index may be read. */
        helper_read_close(&req);
    }
}

static void on_canceled(struct log_read_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_log_close_cancels_reads_and_completes_appends)
{
    struct fixture *f = *state;
    int outcome = 1;
    struct log_read_req req = {.data = &outcome};

    f->options.cache_bytes = 0;
    fixture_open_with(f, 20);
    fixture_random(f, 20);
    assert_int_equal(log_read(f->log, &req, 0, log_end_offset(f->log), 100, on_canceled), 0);
    fixture_close(f, true);
    assert_int_equal(outcome, ERR_CANCELED);
    assert_int_equal(req.n, 0);
    assert_int_equal(f->appended, 40);
    assert_int_equal(f->append_status, 0);
    fixture_open(f);
    assert_true(f->recovery.clean);
    fixture_check(f);
}

static void on_counted(struct log_read_req *req, int status)
{
    assert_int_equal(status, 0);
    assert_int_equal(req->n, 1);
    ++*(unsigned *)req->data;
    req->data = NULL;
    helper_read_close(req);
}

TEST(test_log_reads_beyond_their_memory_do_not_delay_another_owner)
{
    enum { READS = 200 };
    struct fixture *f = *state;
    static struct log_read_req reqs[READS];
    unsigned finished = 0;

    f->options.cache_bytes = 0;
    fixture_open_with(f, 20);
    limit_override(f->env, LIMIT_OUTPUT_BYTES, 1); /* One read at a time makes the order certain. */
    for (unsigned i = 0; i < READS; i++) {
        reqs[i] = (struct log_read_req){.data = &finished, .owner = i < READS - 1 ? 1 : 3};
        assert_int_equal(log_read(f->log, &reqs[i], 0, log_end_offset(f->log), 1, on_counted), 0);
    }
    RUN_UNTIL(f->env, reqs[READS - 1].data == NULL);
    assert_in_range(finished, 1, READS / 2);
    RUN_UNTIL(f->env, finished == READS);
}

/* All appends of one flush share one pwritev and one sync. */
TEST(test_log_flush_uses_one_write_and_one_sync)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 1 << 20;
    fixture_open_filled(f, 1, 1, 30000);
    f->faults.writes = 0;
    f->faults.syncs = 0;
    for (int i = 0; i < 100; i++)
        fixture_data(f, 10, 10);
    fixture_sync(f);
    assert_int_equal(f->faults.writes, 1);
    assert_int_equal(f->faults.syncs, 1);
}

/* Writing beyond a file's written range also updates the file's metadata, which is slow. The log therefore
 * writes zeros ahead, and most small appends overwrite them. */
TEST(test_log_small_appends_rarely_extend_written_range)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 1 << 20;
    fixture_open_filled(f, 1, 1, 10);
    f->faults.writes = f->faults.extending_writes = 0;
    for (int i = 0; i < 300; i++) {
        fixture_data(f, 1, 900);
        fixture_sync(f);
    }
    assert_int_equal(f->faults.writes, 300 + 2); /* The index gets its first checkpoint. */
    /* The log first writes 4 KiB of zeros ahead, and doubles that amount up to 64 KiB. */
    assert_in_range(f->faults.extending_writes, 1, 12);
    f->faults.extending_writes = 0;
    fixture_data(f, 1, 200000);
    fixture_sync(f);
    assert_int_equal(f->faults.extending_writes, 1);
    /* No zeros are written ahead of large writes, because that would double the I/O. */
    fixture_data(f, 1, 200000);
    fixture_sync(f);
    assert_int_equal(f->faults.extending_writes, 2 + 1); /* The index gets another checkpoint. */
    fixture_crash(f);
    fixture_open(f);
    fixture_check(f);
}
