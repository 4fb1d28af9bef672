/* Tests the record cache over a log in an array. */
#include "node/env/limit_usage.h"
#include "node/env/decode_pool.h"
#include "node/queue/records/record_cache.h"
#include "tests/unit/queue/helper_array_log.h"
#include "tests/unit/seed.h"

enum { MIB = 1024 * 1024 };

struct fixture {
    struct array_log log;
    struct record_budget *budget;
    struct record_cache *cache;
    int64_t wanted;
    int status;
    unsigned waits;
};

/* Repeats the pending lookup. Every record's due time is its offset plus 1. */
static void on_loaded(void *data)
{
    struct fixture *f = data;
    struct cached_record cached;
    struct record record;
    f->status = record_cache_get(f->cache, f->wanted, &cached);
    if (f->status != 0)
        return;
    int64_t due_ms;
    record_cache_decode(f->cache, &cached, &record);
    assert_true(message_header_number(message_header(&record, HEADER_DUE), &due_ms));
    assert_int_equal(due_ms, f->wanted + 1);
    assert_int_equal(cached.facts.due_ms, due_ms);
    assert_int_equal(record.offset, f->wanted);
    assert_int_equal(record.timestamp_ms, f->log.time_ms);
}

static bool is_finished(void *data)
{
    return ((struct fixture *)data)->status != RECORD_LOADING;
}

static int get(struct fixture *f, int64_t offset)
{
    f->wanted = offset;
    on_loaded(f);
    f->waits += f->status == RECORD_LOADING;
    if (f->status == RECORD_LOADING)
        sim_run_until(f->log.sim, 1000000000, is_finished, f);
    return f->status;
}

static void start(struct fixture *f, size_t budget_bytes)
{
    *f = (struct fixture){.budget = record_budget_create(budget_bytes)};
    array_log_init(&f->log, unit_seed());
    f->cache = record_cache_create(&f->log.log, f->budget, on_loaded, f);
}

static void stop(struct fixture *f)
{
    record_cache_destroy(f->cache);
    record_budget_destroy(f->budget);
    array_log_close(&f->log);
}

static struct array_batch append(struct fixture *f, int records, size_t body_size, enum batch_codec codec)
{
    for (int i = 0; i < records; i++)
        array_log_add(&f->log, body_size, f->log.end_offset + i + 1, MESSAGE_NO_PRIORITY);
    struct array_batch batch = array_log_append(&f->log, codec);
    f->log.high_watermark = f->log.end_offset;
    return batch;
}

TEST(test_get_two_sequential_cursors_rarely_wait)
{
    struct fixture f;
    start(&f, 8 * MIB);
    for (int i = 0; i < 2000; i++)
        append(&f, 10, 1000, BATCH_NONE);
    for (int64_t offset = 0; offset < 10000; offset++) {
        assert_int_equal(get(&f, offset), 0);
        assert_int_equal(get(&f, offset + 10000), 0);
        array_log_run(&f.log, 1);
        assert_true(record_budget_used_bytes(f.budget) <= 8 * MIB);
    }
    assert_in_range(f.waits, 2, 4);
    assert_true(f.log.reads < 60);
    assert_true(f.log.read_bytes < 24 * MIB);
    stop(&f);
}

TEST(test_get_random_offsets_with_tiny_budget_makes_progress)
{
    struct fixture f;
    start(&f, 1);
    for (int i = 0; i < 100; i++)
        append(&f, 1 + (int)sim_random(f.log.sim, 400), 50, (enum batch_codec)(i % 5));
    for (int i = 0; i < 300; i++)
        assert_int_equal(get(&f, (int64_t)sim_random(f.log.sim, (uint64_t)f.log.end_offset)), 0);
    stop(&f);
}

/* Like a search whose lanes have stopped, it needs the same records again before it reaches the next one. */
static void get_from_several_batches(void *data)
{
    struct fixture *f = data;
    struct cached_record cached;
    f->status = 0;
    for (int64_t offset = 0; offset < f->log.end_offset && f->status == 0; offset += 200)
        f->status = record_cache_get(f->cache, offset, &cached);
    assert_true(f->log.reads < 1000);
}

TEST(test_get_same_records_beyond_budget_makes_progress)
{
    struct fixture f;
    start(&f, 1);
    record_cache_destroy(f.cache);
    f.cache = record_cache_create(&f.log.log, f.budget, get_from_several_batches, &f);
    for (int i = 0; i < 20; i++)
        append(&f, 100, 50, (enum batch_codec)(i % 3));
    get_from_several_batches(&f);
    while (f.status == RECORD_LOADING)
        array_log_run(&f.log, 10);
    assert_int_equal(f.status, 0);
    const size_t peak_bytes = record_budget_used_bytes(f.budget);
    array_log_run(&f.log, 3000);
    assert_true(record_budget_used_bytes(f.budget) < peak_bytes / 4);
    stop(&f);
}

/* Like many queues that each prefetch a little while they await an uncommitted record. */
static void prefetch_from_several_batches(void *data)
{
    struct fixture *f = data;
    struct cached_record cached;
    assert_int_equal(record_cache_get(f->cache, f->log.end_offset - 1, &cached), RECORD_LOADING);
    for (int64_t offset = 100; offset < f->log.high_watermark; offset += 100)
        if (record_cache_prefetch_limit(f->cache) > 0)
            record_cache_prefetch(f->cache, 0, offset);
}

TEST(test_prefetch_beyond_budget_does_not_repeat_forever)
{
    struct fixture f;
    struct cached_record cached;
    start(&f, MIB / 4);
    record_cache_destroy(f.cache);
    f.cache = record_cache_create(&f.log.log, f.budget, prefetch_from_several_batches, &f);
    for (int i = 0; i < 50; i++)
        append(&f, 100, 50, BATCH_NONE);
    f.log.high_watermark -= 100;
    assert_int_equal(record_cache_get(f.cache, 0, &cached), RECORD_LOADING);
    array_log_run(&f.log, 1000);
    assert_in_range(f.log.reads, 2, 50);
    stop(&f);
}

TEST(test_get_batch_of_many_tiny_records_limits_parsed_memory)
{
    struct fixture f;
    start(&f, 64 * MIB);
    struct array_batch batch = append(&f, 200000, 0, BATCH_NONE);
    record_cache_add(f.cache, &batch.header, &batch.bytes);
    assert_true(record_budget_used_bytes(f.budget) < batch.bytes.size + 1000);
    for (int64_t offset = 199999; offset >= 0; offset -= 100)
        assert_int_equal(get(&f, offset), 0);
    assert_true(record_budget_used_bytes(f.budget) < batch.bytes.size + 3 * MIB);
    assert_int_equal(f.log.reads, 0);
    stop(&f);
}

TEST(test_add_small_part_of_large_buffer_does_not_pin_it)
{
    struct fixture f;
    struct cached_record first, second;
    start(&f, MIB);
    struct array_batch batch = append(&f, 2, 10, BATCH_NONE);
    struct buf *large = buf_create(MIB);
    memcpy(large->data, batch.bytes.data, batch.bytes.size);
    record_cache_add(f.cache, &batch.header, &(struct slice){large, large->data, batch.bytes.size});
    assert_int_equal(large->references, 1);
    buf_unref(large);

    assert_int_equal(record_cache_get(f.cache, 0, &first), 0);
    record_cache_release_below(f.cache, 2);
    assert_int_equal(record_cache_get(f.cache, 1, &second), 0);
    assert_ptr_equal(first.encoded.data + first.encoded.size, second.encoded.data);
    array_log_run(&f.log, 1);
    assert_int_equal(record_budget_used_bytes(f.budget), 0);
    stop(&f);
}

/* A delayed record lies below the cursors, and its reader may have to wait for a turn after the load. */
TEST(test_release_keeps_batch_that_was_loaded_again)
{
    struct fixture f;
    start(&f, MIB);
    for (int i = 0; i < 10; i++)
        append(&f, 1, 10, BATCH_NONE);
    for (int64_t cursor = 1; cursor <= 10; cursor++) {
        assert_int_equal(get(&f, 0), 0);
        record_cache_release_below(f.cache, cursor);
        array_log_run(&f.log, 1);
    }
    assert_int_equal(f.log.reads, 2);

    record_cache_release_below(f.cache, 0); /* A seek. */
    record_cache_release_below(f.cache, 10);
    array_log_run(&f.log, 1);
    assert_int_equal(record_budget_used_bytes(f.budget), 0);
    stop(&f);
}

TEST(test_get_evicted_uncommitted_record_waits_for_commit)
{
    struct fixture f;
    start(&f, MIB);
    append(&f, 1, 10, BATCH_NONE);
    f.log.high_watermark = 0;
    assert_int_equal(get(&f, 0), RECORD_LOADING);
    f.log.high_watermark = 1;
    f.log.failing_reads = 2;
    record_cache_committed(f.cache);
    array_log_run(&f.log, 1000);
    assert_int_equal(f.status, 0);
    stop(&f);
}

TEST(test_get_deleted_or_malformed_record_returns_error)
{
    struct fixture f;
    start(&f, MIB);
    append(&f, 1, 10, BATCH_NONE);
    memset(append(&f, 1, 10, BATCH_NONE).bytes.data + BATCH_HEADER_SIZE, 0xff, 8);
    memset(append(&f, 1, 1000, BATCH_ZSTD).bytes.data + BATCH_HEADER_SIZE, 0xff, 8);
    f.log.start_offset = 1;
    assert_int_equal(get(&f, 0), ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(get(&f, 1), ERR_CORRUPT);
    assert_int_equal(get(&f, 2), ERR_CORRUPT);
    stop(&f);
}

TEST(test_destroy_during_read_and_decompression_reports_nothing)
{
    struct fixture f;
    struct cached_record cached;
    start(&f, MIB);
    append(&f, 1, 1000, BATCH_NONE);
    struct array_batch batch = append(&f, 1, 1000, BATCH_ZSTD);
    record_cache_add(f.cache, &batch.header, &batch.bytes);
    assert_int_equal(record_cache_get(f.cache, 0, &cached), RECORD_LOADING);
    assert_int_equal(record_cache_get(f.cache, 1, &cached), RECORD_LOADING);
    f.status = ERR_CANCELED;
    stop(&f);
    assert_int_equal(f.status, ERR_CANCELED);
}

TEST(test_get_highly_compressed_batches_take_turns_in_decode_pool)
{
    struct fixture f;
    start(&f, MIB);
    for (int i = 0; i < 3; i++)
        append(&f, 70, 60 * 1000, BATCH_ZSTD);
    for (int64_t offset = 0; offset < f.log.end_offset; offset++)
        assert_int_equal(get(&f, offset), 0);
    assert_true(*decode_pool_large_jobs(f.log.log.env) >= 3);
    stop(&f);
}

TEST(test_working_set_beyond_its_limit_is_evicted_and_reported)
{
    enum { BATCHES = 10, BODY_BYTES = 10000, LIMIT_BYTES = 4 * BODY_BYTES };
    struct fixture f;
    start(&f, 1);
    limit_override(f.log.log.env, LIMIT_QUEUE_WORKING_SET, LIMIT_BYTES);
    for (int i = 0; i < 2 * BATCHES; i++)
        append(&f, 1, BODY_BYTES, BATCH_NONE);
    for (int i = 0; i < 100 * BATCHES; i++) {
        assert_int_equal(get(&f, i % BATCHES * 2), 0);
        array_log_run(&f.log, 1);
        assert_in_range(record_budget_used_bytes(f.budget), 0, LIMIT_BYTES + 2 * BODY_BYTES);
    }
    assert_true(*limit_hits(f.log.log.env, LIMIT_QUEUE_WORKING_SET) > 0);
    stop(&f);
}
