/* Tests that the trace index never excludes a record with the id, whatever has happened to its file. */
#include "tests/unit/storage/helper_log.h"

#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/storage/log/log_trace.h"
#include "node/storage/trace/trace_filter.h"
#include "proto/trace_id.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

/* Each batch has one record. A block covers less than a tenth of them. */
enum { RECORDS = 200, FEW = RECORDS / 5, VALUE_BYTES = 100 };

static struct trace_id id_of(char prefix, int64_t offset)
{
    struct trace_id id;
    id.size = (size_t)snprintf((char *)id.data, sizeof(id.data), "%c%04d", prefix, (int)offset);
    return id;
}

static void on_appended(struct log_append_req *req, int status)
{
    assert_int_equal(status, 0);
    free(req);
}

static void fill(struct fixture *f, char prefix, enum batch_codec codec)
{
    static const char value[VALUE_BYTES];
    for (int64_t offset = log_end_offset(f->log); offset < RECORDS; offset++) {
        struct trace_id id = id_of(prefix, offset);
        const struct record_header header = {"correlation-id", 14, id.data, id.size};
        struct batch_builder b;
        struct bytes batch = {0};
        batch_builder_init(&b);
        batch_builder_add(&b, 1, NULL, 0, value, sizeof(value), &header, 1);
        assert_int_equal(batch_builder_finish(&b, &(struct batch_options){.codec = codec}, &batch), 0);
        batch_stamp(batch.data, offset, 1);
        struct log_entry entry = {log_last_index(f->log) + 1, 1, LOG_DATA,
                                  slice_copy(batch.data, batch.size)};
        log_append(f->log, memory_zalloc(sizeof(struct log_append_req)), &entry, 1, on_appended);
        slice_unref(&entry.bytes);
        bytes_close(&batch);
        batch_builder_close(&b);
    }
    RUN_UNTIL(f->env, log_durable_index(f->log) == log_last_index(f->log));
}

static void open_filled(struct fixture *f, uint64_t segment_bytes, enum batch_codec codec)
{
    f->options.env->small_thresholds = 1u << THRESHOLD_TRACE_BLOCK;
    f->options.segment_bytes = segment_bytes;
    fixture_open(f);
    fixture_barrier(f, 1);
    fill(f, 'a', codec);
}

struct extension {
    bool is_done;
    uint64_t bytes;
};

static void on_extended(void *data, int status, uint64_t bytes)
{
    struct extension *e = data;
    assert_int_equal(status, 0);
    e->is_done = true;
    e->bytes += bytes;
}

/* Returns the number of bytes that were indexed. */
static uint64_t extend(struct fixture *f, uint64_t last_index)
{
    struct extension e = {0};
    int status;
    for (; (status = log_trace_extend(f->log, last_index, on_extended, &e)) == 0; e.is_done = false)
        RUN_UNTIL(f->env, e.is_done);
    assert_int_equal(status, ERR_NOT_FOUND);
    return e.bytes;
}

struct lookup {
    struct log_trace_lookup req;
    bool is_done;
};

static void on_looked_up(struct log_trace_lookup *req)
{
    container_of(req, struct lookup, req)->is_done = true;
}

/* Checks that the record is not excluded. Returns the number of records that a search would read. */
static int64_t look_up(struct fixture *f, char prefix, int64_t offset)
{
    struct trace_id id = id_of(prefix, offset);
    struct lookup l = {0};
    int64_t candidates = 0;
    bool is_included = false;
    while (l.req.end_offset < RECORDS) {
        l.is_done = log_trace_lookup(f->log, &l.req, l.req.end_offset, trace_id_hash(&id), on_looked_up);
        RUN_UNTIL(f->env, l.is_done);
        const struct offset_range *ranges = (const void *)l.req.ranges.data;
        for (size_t i = 0; i < l.req.ranges.size / sizeof(*ranges); i++) {
            candidates += ranges[i].end - ranges[i].first;
            is_included = is_included || (ranges[i].first <= offset && offset < ranges[i].end);
        }
    }
    bytes_close(&l.req.ranges);
    assert_true(is_included);
    return candidates;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_index_narrows_search_of_compressed_segments)
{
    struct fixture *f = *state;
    open_filled(f, 8192, BATCH_LZ4);
    assert_int_equal(look_up(f, 'a', 7), RECORDS);
    extend(f, RECORDS / 2);
    assert_in_range(look_up(f, 'a', 7), RECORDS / 2, RECORDS / 2 + FEW);
    extend(f, UINT64_MAX);
    for (int64_t offset = 0; offset < RECORDS; offset++)
        assert_in_range(look_up(f, 'a', offset), 1, FEW);
}

TEST(test_index_is_reused_after_restart)
{
    struct fixture *f = *state;
    open_filled(f, 8192, BATCH_NONE);
    assert_int_equal(extend(f, UINT64_MAX), log_size_bytes(f->log));
    fixture_reopen(f, false);
    assert_int_equal(extend(f, UINT64_MAX), 0);
    assert_int_equal(log_trace_backlog_bytes(f->log), 0);
}

TEST(test_corrupt_index_is_rebuilt)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    open_filled(f, 1 << 20, BATCH_NONE);
    extend(f, UINT64_MAX);
    fixture_segment_path(f, 1, ".trace", path);
    for (uint64_t at = 0; at < helper_file_size(path); at += 13) {
        if (at % 4 == 0)
            helper_truncate(path, at);
        else
            helper_flip(path, at, 0xff);
        look_up(f, 'a', (int64_t)at % RECORDS);
        assert_true(extend(f, UINT64_MAX) > 0);
        assert_in_range(look_up(f, 'a', (int64_t)at % RECORDS), 1, FEW);
    }
    assert_int_equal(f->failures, 0);
}

TEST(test_index_is_ignored_after_records_of_same_size_replace_others)
{
    struct fixture *f = *state;
    open_filled(f, 1 << 20, BATCH_NONE);
    extend(f, UINT64_MAX);
    log_truncate_suffix(f->log, RECORDS / 2);
    fill(f, 'b', BATCH_NONE);
    assert_int_equal(look_up(f, 'b', RECORDS - FEW), RECORDS);
    extend(f, UINT64_MAX);
    assert_in_range(look_up(f, 'b', RECORDS - FEW), 1, FEW);
}

TEST(test_index_is_deleted_with_its_segment_or_by_recovery)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    open_filled(f, 8192, BATCH_NONE);
    extend(f, UINT64_MAX);
    assert_true(fixture_count_files(f, ".trace") > 1);
    log_truncate_prefix(f->log, RECORDS, log_last_index(f->log));
    fixture_close(f, true);
    assert_int_equal(fixture_count_files(f, ".trace"), 1);

    fixture_segment_path(f, 1, ".trace", path);
    fclose(fopen(path, "w"));
    fixture_open(f);
    assert_false(helper_file_exists(path));
}

/* Chunks in a bucket keep such filters, which have 64 bytes and 3 for each id, up to the maximum. */
TEST_WITH(test_filter_of_first_version_excludes_nothing, NULL, NULL)
{
    static const unsigned char no_ids[TRACE_FILTER_BYTES_MAX];
    for (size_t ids = 0; ids < 1000000; ids = 2 * ids + 1) {
        size_t first_size = 64 + 3 * ids < sizeof(no_ids) ? 64 + 3 * ids : sizeof(no_ids);
        size_t size = trace_filter_size(&(struct bytes){.size = 4 * ids});
        assert_true(trace_filter_may_have(no_ids, first_size, 1));
        assert_in_range(size, 1, sizeof(no_ids));
        assert_false(trace_filter_may_have(no_ids, size, 1));
    }
}
