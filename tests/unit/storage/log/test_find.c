/* Tests the lookup of offsets by timestamp against the model. */
#include "tests/unit/storage/helper_log.h"

#include "node/storage/log/flusher.h"
#include "proto/batch.h"

struct find_wait {
    bool done;
    int status;
};

static void on_find(struct log_find_req *req, int status)
{
    struct find_wait *w = req->data;

    w->done = true;
    w->status = status;
}

static int64_t find_from(struct fixture *f, int64_t target_ms, int64_t from, int64_t limit,
                         int64_t *timestamp_ms)
{
    struct find_wait w = {0};
    struct log_find_req req = {.data = &w};

    assert_int_equal(log_find_timestamp(f->log, &req, target_ms, from, limit, on_find), 0);
    assert_false(w.done);
    RUN_UNTIL(f->env, w.done);
    assert_int_equal(w.status, 0);
    *timestamp_ms = req.timestamp_ms;
    return req.offset;
}

static int64_t find(struct fixture *f, int64_t target_ms, int64_t limit, int64_t *timestamp_ms)
{
    return find_from(f, target_ms, 0, limit, timestamp_ms);
}

/* Returns the expected offset. In the model, all records of a batch have the same timestamp. */
static int64_t model_find(const struct fixture *f, int64_t target_ms, int64_t limit)
{
    for (size_t i = 0; i < f->model.n; i++) {
        const struct model_entry *e = &f->model.entries[i];
        if (e->entry.kind != LOG_DATA || e->timestamp_ms < target_ms ||
            e->next_offset <= log_start_offset(f->log))
            continue;
        int64_t first = e->base_offset < log_start_offset(f->log) ? log_start_offset(f->log) : e->base_offset;
        return first < limit ? first : -1;
    }
    return -1;
}

static int64_t model_greatest(const struct fixture *f, int64_t limit)
{
    int64_t greatest = -1;

    for (size_t i = 0; i < f->model.n; i++) {
        const struct model_entry *e = &f->model.entries[i];
        if (e->entry.kind == LOG_DATA && e->next_offset <= limit &&
            e->next_offset > log_start_offset(f->log) && e->timestamp_ms > greatest)
            greatest = e->timestamp_ms;
    }
    return greatest;
}

static void check_finds(struct fixture *f)
{
    int64_t end = log_end_offset(f->log);
    int64_t start = log_start_offset(f->log);

    for (int i = 0; i < 30; i++) {
        int64_t timestamp_ms;
        int64_t target_ms = 900 + (int64_t)prng_below(&f->prng, (uint64_t)end + 300);
        const struct model_entry *e = &f->model.entries[prng_below(&f->prng, f->model.n)];
        int64_t limit = e->next_offset > start ? e->next_offset : end;
        int64_t offset = find(f, target_ms, limit, &timestamp_ms);
        assert_int_equal(offset, model_find(f, target_ms, limit));
        assert_true(offset == -1 ? timestamp_ms == -1 : timestamp_ms >= target_ms);
        offset = find(f, -3, limit, &timestamp_ms);
        assert_int_equal(timestamp_ms, model_greatest(f, limit));
        assert_int_equal(offset, model_find(f, model_greatest(f, limit), limit));
    }
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_timestamp_lookup_matches_model)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 30000;
    fixture_open(f);
    for (int i = 0; i < 6; i++) {
        fixture_random(f, 60);
        check_finds(f); /* Appends are still in flight. */
        if (i % 2 == 0)
            fixture_reopen(f, i % 4 == 0);
        else
            log_truncate_prefix(f->log, log_start_offset(f->log) + (int64_t)prng_below(&f->prng, 100),
                                UINT64_MAX);
        check_finds(f);
    }
}

TEST(test_timestamp_lookup_finds_nothing_in_empty_log)
{
    struct fixture *f = *state;
    int64_t timestamp_ms;

    fixture_open(f);
    assert_int_equal(find(f, 0, 0, &timestamp_ms), -1);
    assert_int_equal(find(f, -3, 0, &timestamp_ms), -1);
    fixture_barrier(f, 1);
    fixture_sync(f);
    assert_int_equal(find(f, 0, 0, &timestamp_ms), -1);
}

/* Returns a batch of 100 records whose timestamps are `step_ms` apart. */
static struct slice spread_batch(enum batch_codec codec, int step_ms)
{
    struct batch_options options = {
        .codec = codec, .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct batch_builder builder;
    struct bytes out;

    batch_builder_init(&builder);
    bytes_init(&out);
    for (int i = 0; i < 100; i++)
        batch_builder_add(&builder, 5000 + step_ms * i, NULL, 0, "the same value again", 20, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &out), 0);
    batch_stamp(out.data, 0, 1);
    struct slice batch = slice_copy(out.data, out.size);
    batch_builder_close(&builder);
    bytes_close(&out);
    return batch;
}

static void on_append(struct log_append_req *req, int status)
{
    *(int *)req->data = status;
}

static void only_batch(struct fixture *f, struct slice batch)
{
    int appended = 1;
    struct log_append_req req = {.data = &appended};
    struct log_entry entry = {.index = 1, .term = 1, .kind = LOG_DATA, .bytes = batch};

    log_reset(f->log, 1, 1, 0);
    log_append(f->log, &req, &entry, 1, on_append);
    slice_unref(&batch);
    RUN_UNTIL(f->env, appended == 0);
}

/* The search must find the exact record within a batch, with every codec. */
TEST(test_timestamp_lookup_finds_exact_record_inside_batch)
{
    struct fixture *f = *state;
    int64_t timestamp_ms;

    fixture_open(f);
    for (int codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++) {
        only_batch(f, spread_batch((enum batch_codec)codec, 10));
        assert_int_equal(find(f, 5495, 100, &timestamp_ms), 50);
        assert_int_equal(timestamp_ms, 5500);
        assert_int_equal(find(f, 5495, 50, &timestamp_ms), -1);
        assert_int_equal(find(f, -3, 100, &timestamp_ms), 99);
        assert_int_equal(timestamp_ms, 5990);
        assert_int_equal(find_from(f, 5000, 60, 100, &timestamp_ms), 60);
        assert_int_equal(find_from(f, -3, 60, 100, &timestamp_ms), 99);
        assert_int_equal(find_from(f, 5000, 100, 100, &timestamp_ms), -1);
        log_truncate_prefix(f->log, 70, UINT64_MAX);
        assert_int_equal(find_from(f, 5000, 60, 100, &timestamp_ms), 70);
        assert_int_equal(find(f, 5000, 100, &timestamp_ms), 70);
    }
}

TEST(test_timestamp_lookup_returns_start_of_undecodable_batch)
{
    struct fixture *f = *state;
    int64_t timestamp_ms;
    struct slice batch = spread_batch(BATCH_ZSTD, 10);
    struct batch_header header;

    fixture_open(f);
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    memset(batch.data + BATCH_HEADER_SIZE, 0xff, batch.size - BATCH_HEADER_SIZE);
    batch_seal(batch.data, &header);
    only_batch(f, batch);
    assert_int_equal(find(f, 5495, 100, &timestamp_ms), 0);
    assert_int_equal(timestamp_ms, 5990);
    log_truncate_prefix(f->log, 70, UINT64_MAX);
    assert_int_equal(find(f, 5495, 100, &timestamp_ms), 70);
    assert_int_equal(find(f, -3, 100, &timestamp_ms), 70);
}

TEST(test_max_timestamp_lookup_ignores_deleted_records)
{
    struct fixture *f = *state;
    int64_t timestamp_ms;

    fixture_open(f);
    only_batch(f, spread_batch(BATCH_ZSTD, -10));
    assert_int_equal(find_from(f, -3, 60, 100, &timestamp_ms), 60);
    assert_int_equal(timestamp_ms, 4400);
}

TEST(test_max_timestamp_lookup_after_deletion_reads_little)
{
    enum { BATCHES = 2000, BATCH_BYTES = 2000 };
    static const struct {
        int step_ms;
        int64_t start, expected;
    } cases[] = {
        {1, BATCHES / 2, BATCHES - 1}, {0, BATCHES / 2, BATCHES / 2}, {-1, BATCHES - 9, BATCHES - 9}};
    struct fixture *f = *state;
    int64_t timestamp_ms;

    f->options.segment_bytes = 2 * BATCHES * BATCH_BYTES;
    fixture_open(f);
    for (size_t c = 0; c < sizeof cases / sizeof *cases; c++) {
        fixture_reset(f, 1, 1, 0);
        for (int i = 0; i < BATCHES; i++)
            fixture_data_at(f, 1, BATCH_BYTES, 5000 + i * cases[c].step_ms);
        fixture_sync(f);
        fixture_reopen(f, true);
        log_truncate_prefix(f->log, cases[c].start, UINT64_MAX);
        f->faults.bytes_read = 0;
        assert_int_equal(find(f, -3, BATCHES, &timestamp_ms), cases[c].expected);
        assert_in_range(f->faults.bytes_read, 1, BATCHES * BATCH_BYTES / 4);
    }
}

static void count_close(void *data)
{
    ++*(unsigned *)data;
}

/* Closing the log cancels the lookup. In the same loop iteration, another log has already submitted work to
 * the flusher. */
TEST(test_closing_log_cancels_timestamp_lookup_on_full_disk)
{
    struct fixture *f = *state;
    struct find_wait w = {0};
    struct log_find_req req = {.data = &w};
    struct flusher_client other;
    unsigned closed = 0;

    fixture_open_with(f, 1);
    uint64_t flushes = flusher_stats(f->flusher)->flushes;
    f->faults.write_error = ERR_NO_SPACE;
    fixture_data(f, 1, 10);
    assert_int_equal(log_find_timestamp(f->log, &req, 0, 0, INT64_MAX, on_find), 0);
    RUN_UNTIL(f->env, flusher_stats(f->flusher)->flushes > flushes);
    log_close(f->log, false, count_close, &closed);
    f->log = NULL;
    flusher_client_init(&other, NULL);
    flusher_submit(f->flusher, &other);
    flusher_withdraw(f->flusher, &other);
    RUN_UNTIL(f->env, closed > 0);
    f->faults.write_error = 0;
    fixture_open(f);
    assert_int_equal(w.status, ERR_CANCELED);
    assert_int_equal(closed, 1);
}
