/* Tests that a tail cache keeps what its readers are about to read, and little else. */
#include "proto/batch.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/storage/helper_wal.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

/* The load is 100 KB/s. The log may cache 1 MiB, and writes behind in steps of about 280 KiB. */
enum { BATCH_BYTES = 2000, BATCHES_PER_S = 50, SECONDS = 9, KIB = 1024 };

static void on_appended(struct log_append_req *req, int status)
{
    assert_int_equal(status, 0);
    free(req);
}

static void append_batch(struct wal_test *t)
{
    struct log *log = t->logs[0].log;
    const struct batch_header header = {.base_offset = log_end_offset(log),
                                        .size = BATCH_BYTES,
                                        .leader_epoch = 1,
                                        .producer_id = -1,
                                        .record_count = 1};
    static unsigned char batch[BATCH_BYTES];

    batch_seal(batch, &header);
    struct log_entry entry = {log_last_index(log) + 1, 1, LOG_DATA, slice_copy(batch, sizeof(batch))};
    log_append(log, calloc(1, sizeof(struct log_append_req)), &entry, 1, on_appended);
    slice_unref(&entry.bytes);
}

/* Reads to the end of the log, and fails unless the tail cache serves every read. */
static void read_cached(struct log *log, int64_t *offset)
{
    while (*offset < log_end_offset(log)) {
        struct log_read_req req = {0};
        assert_int_equal(log_read(log, &req, *offset, log_end_offset(log), 1 << 20, NULL), 1);
        for (unsigned i = 0; i < req.n; i++)
            slice_unref(&req.slices[i]);
        *offset = req.next_offset;
    }
}

/* A consumer reads after every `poll_batches` batches, or never if that is 0. Returns the peak memory. */
static uint64_t run_load(struct wal_test *t, unsigned poll_batches)
{
    uint64_t peak_bytes = 0;
    int64_t offset = 0;

    t->checkpoint_ms = 30000;
    t->wal_bytes = 16 << 20;
    wal_test_start(t);
    wal_test_fill(t, 1, 1);
    for (unsigned i = 0; i < SECONDS * BATCHES_PER_S; i++) {
        append_batch(t);
        sim_run_for(t->sim, NS_PER_S / BATCHES_PER_S);
        if (poll_batches > 0 && i % poll_batches == 0)
            read_cached(t->logs[0].log, &offset);
        if (log_cache_bytes(t->cache) > peak_bytes)
            peak_bytes = log_cache_bytes(t->cache);
    }
    return peak_bytes;
}

TEST_FIXTURE(wal_test_create, wal_test_destroy);

TEST(test_log_without_readers_caches_only_unwritten_and_new_entries)
{
    struct wal_test *t = *state;

    assert_in_range(run_load(t, 0), 200 * KIB, 320 * KIB);
    const struct flusher_stats *stats = flusher_stats(t->flusher);
    assert_in_range(stats->write_ns.count - stats->flushes, 1, 3); /* The writes behind. */
}

TEST(test_tailing_consumer_reads_from_a_small_cache)
{
    assert_in_range(run_load(*state, 1), 200 * KIB, 400 * KIB);
}

TEST(test_consumer_that_polls_every_four_seconds_reads_from_the_cache)
{
    (void)run_load(*state, 4 * BATCHES_PER_S);
}

TEST(test_log_without_appends_keeps_its_cache_until_the_reads_end)
{
    struct wal_test *t = *state;

    (void)run_load(t, 1);
    struct log *log = t->logs[0].log;
    const int64_t first = log_end_offset(log) - BATCHES_PER_S;
    for (unsigned i = 0; i < 2 * SECONDS; i++) {
        read_cached(log, &(int64_t){first});
        sim_run_for(t->sim, NS_PER_S / 2);
    }
    sim_run_for(t->sim, 3 * NS_PER_S);
    assert_false(log_is_cached(log, first));
}

TEST(test_unused_log_frees_its_cache_after_the_checkpoint)
{
    struct wal_test *t = *state;

    (void)run_load(t, 1);
    sim_run_for(t->sim, 45 * NS_PER_S);
    assert_int_equal(log_cache_bytes(t->cache), 0);
    assert_int_equal(flusher_stats(t->flusher)->flushes, wal_stats(t->wal)->checkpoints);
    int64_t offset = log_end_offset(t->logs[0].log);
    append_batch(t);
    sim_run_for(t->sim, NS_PER_S);
    read_cached(t->logs[0].log, &offset);
}
