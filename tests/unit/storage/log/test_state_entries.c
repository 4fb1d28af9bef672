/* Tests the cost of reading a log in which state entries lie between the records. */
#include "tests/unit/storage/helper_log.h"

enum { MIB = 1 << 20 };

static void open_uncached(struct fixture *f)
{
    f->options.segment_bytes = 64 * MIB;
    f->options.cache_bytes = 0;
    fixture_open(f);
    fixture_barrier(f, 1);
}

static void reset_counters(struct fixture *f)
{
    fixture_sync(f);
    f->faults.reads = 0;
    f->faults.bytes_read = 0;
}

/* Reads once, asserts that the read returns records, and returns the next offset. */
static int64_t read_next(struct fixture *f, int64_t offset, size_t max_bytes)
{
    struct log_read_req req = {0};

    assert_int_equal(fixture_read(f, &req, offset, log_end_offset(f->log), max_bytes), 0);
    assert_true(req.n > 0 && req.next_offset > offset);
    int64_t next = req.next_offset;
    helper_read_close(&req);
    return next;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_read_over_interleaved_state_entries_reads_the_file_once)
{
    struct fixture *f = *state;

    open_uncached(f);
    for (int i = 0; i < 5000; i++) {
        fixture_data(f, 1, 200);
        fixture_state(f, 20);
    }
    reset_counters(f);
    for (int64_t offset = 0; offset < 5000;)
        offset = read_next(f, offset, MIB);
    assert_in_range(f->faults.bytes_read, 1, log_size_bytes(f->log) + 4096);
    assert_in_range(f->faults.reads, 1, 3);
}

TEST(test_read_after_a_run_of_state_entries_of_any_length_skips_the_run)
{
    struct fixture *f = *state;
    static const int runs[] = {1, 30, 100, 1000, 25000};

    open_uncached(f);
    fixture_data(f, 1, 200);
    int64_t offset = 0;
    for (size_t r = 0; r < sizeof(runs) / sizeof(runs[0]); r++, offset++) {
        for (int i = 0; i < runs[r]; i++)
            fixture_state(f, 20);
        fixture_data(f, 1, 200);
        fixture_sync(f);
        assert_int_equal(read_next(f, offset, 1), offset + 1);
        reset_counters(f);
        assert_int_equal(read_next(f, offset + 1, 1), offset + 2);
        assert_in_range(f->faults.reads, 1, 6);
        assert_in_range(f->faults.bytes_read, 1, 32 * 1024);
    }
}

TEST(test_written_state_entries_leave_records_in_the_tail_cache)
{
    struct fixture *f = *state;

    f->options.cache_bytes = 32 * 1024;
    fixture_open_filled(f, 10, 1, 1000);
    for (int i = 0; i < 1000; i++) {
        fixture_state(f, 200);
        if (i % 200 == 0)
            fixture_sync(f);
    }
    fixture_data(f, 1, 1000);
    reset_counters(f);
    assert_int_equal(read_next(f, 0, MIB), 11);
    assert_int_equal(f->faults.reads, 0);
    fixture_truncate(f, 500);
    fixture_sync(f);
    fixture_check(f);
}

TEST(test_many_sequential_readers_do_not_seek)
{
    enum { READERS = 100, BATCHES_EACH = 5 };
    struct fixture *f = *state;

    open_uncached(f);
    for (int i = 0; i < READERS * BATCHES_EACH; i++)
        fixture_data(f, 1, 3000);
    for (int step = 0; step < BATCHES_EACH; step++) {
        reset_counters(f);
        for (int reader = 0; reader < READERS; reader++)
            read_next(f, reader * BATCHES_EACH + step, 4096);
        if (step > 0)
            assert_int_equal(f->faults.reads, READERS);
    }
}

TEST(test_log_start_at_the_end_frees_a_segment_of_state_entries)
{
    struct fixture *f = *state;

    open_uncached(f);
    for (int i = 0; i < 100; i++)
        fixture_state(f, 1000);
    fixture_start(f, 0);
    fixture_sync(f);
    log_truncate_prefix(f->log, 0, log_last_index(f->log));
    assert_int_equal(log_size_bytes(f->log), BATCH_COMMAND_SIZE);
}

TEST(test_side_files_in_the_directory_do_not_disturb_recovery_or_reset)
{
    struct fixture *f = *state;
    static const char *const suffixes[] = {".side", ".side.tmp"};

    fixture_open_with(f, 50);
    for (size_t i = 0; i < 2; i++) {
        char path[HELPER_PATH_MAX];
        struct env_file *file;
        fixture_segment_path(f, 1, suffixes[i], path);
        assert_int_equal(env_file_open(f->env, path, ENV_WRITE | ENV_CREATE, &file), 0);
        env_file_close(f->env, file);
    }
    fixture_reopen(f, false);
    assert_false(f->recovery.corrupt);
    fixture_check(f);
    fixture_reset(f, 1000, 7, 5000);
    fixture_barrier(f, 8);
    fixture_sync(f);
    fixture_reopen(f, true);
    assert_false(f->recovery.corrupt);
    fixture_check(f);
}
