/* Tests a log's list of aborted transactions against the markers in the fixture's model. */
#include "node/storage/log/log_aborts.h"
#include "node/storage/log/log_rewrite.h"
#include "tests/unit/storage/helper_log.h"

enum { ABORTS_MAX = 8192 };

struct found {
    struct log_abort aborts[ABORTS_MAX];
    size_t n;
};

static void collect(void *data, const struct log_abort *abort)
{
    struct found *found = data;

    assert_true(found->n < ABORTS_MAX);
    found->aborts[found->n++] = *abort;
}

static void model_each_abort(const struct model *m, int64_t from, int64_t to, struct found *found)
{
    for (size_t i = 0; i < m->n; i++) {
        const struct model_entry *e = &m->entries[i];
        struct marker marker;
        if (e->entry.kind == LOG_DATA &&
            marker_decode(e->entry.bytes.data, e->entry.bytes.size, &marker) == 0 && !marker.commits &&
            marker.first_offset >= 0 && marker.first_offset < to && e->base_offset >= from)
            collect(found, &(struct log_abort){marker.producer_id, marker.first_offset, e->base_offset});
    }
}

/* Returns the number of aborted transactions in the range. */
static size_t check_range(struct fixture *f, int64_t from, int64_t to)
{
    static struct found actual, expected;

    actual.n = expected.n = 0;
    log_each_abort(f->log, from, to, collect, &actual);
    model_each_abort(&f->model, from, to, &expected);
    assert_int_equal(actual.n, expected.n);
    assert_memory_equal(actual.aborts, expected.aborts, actual.n * sizeof(actual.aborts[0]));
    return actual.n;
}

static size_t check_aborts(struct fixture *f)
{
    int64_t start = log_start_offset(f->log);

    for (int i = 0; i < 10; i++) {
        int64_t from = start + (int64_t)prng_below(&f->prng, (uint64_t)(log_end_offset(f->log) - start + 1));
        check_range(f, from, from + 1 + (int64_t)prng_below(&f->prng, 20));
    }
    return check_range(f, start, INT64_MAX);
}

static void append_random_markers(struct fixture *f, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        fixture_data(f, 1, 10);
        uint64_t end = (uint64_t)model_end_offset(&f->model);
        uint64_t length = prng_below(&f->prng, prng_below(&f->prng, 8) == 0 || end < 6 ? end + 1 : 6);
        fixture_marker(f, &(struct marker){.producer_id = (int64_t)prng_below(&f->prng, 5),
                                           .commits = prng_below(&f->prng, 4) == 0,
                                           .first_offset = (int64_t)(end - length) - 1});
    }
    fixture_sync(f);
}

static void open_log(struct fixture *f, uint64_t segment_bytes)
{
    f->options.segment_bytes = segment_bytes;
    fixture_open(f);
    fixture_barrier(f, 1);
}

static void match_producer(void *producer_id, const struct log_abort *abort)
{
    if (abort->producer_id == *(int64_t *)producer_id)
        *(int64_t *)producer_id = -1;
}

static bool is_aborted(const struct log *log, int64_t producer_id, int64_t offset)
{
    log_each_abort(log, offset, offset + 1, match_producer, &producer_id);
    return producer_id == -1;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_batch_is_aborted_only_between_first_offset_and_marker)
{
    struct fixture *f = *state;

    open_log(f, 4096);
    fixture_data(f, 5, 10);
    fixture_marker(f, &(struct marker){.producer_id = 7, .first_offset = 2});
    fixture_data(f, 1, 10);
    fixture_marker(f, &(struct marker){.producer_id = 7, .first_offset = 6, .commits = true});
    fixture_marker(f, &(struct marker){.producer_id = 7, .first_offset = -1});
    for (int64_t offset = 0; offset < 9; offset++) {
        assert_int_equal(is_aborted(f->log, 7, offset), offset >= 2 && offset <= 5);
        assert_false(is_aborted(f->log, 8, offset));
    }
}

TEST(test_aborts_follow_random_changes_of_the_log)
{
    struct fixture *f = *state;
    size_t checked = 0;

    open_log(f, 8192);
    for (int step = 0; step < 40; step++) {
        append_random_markers(f, 1 + (unsigned)prng_below(&f->prng, 40));
        checked += check_aborts(f);
        uint64_t count = log_last_index(f->log) - log_first_index(f->log);
        if (step % 4 == 0)
            fixture_truncate(f, log_last_index(f->log) - prng_below(&f->prng, count < 60 ? count : 60));
        fixture_sync(f);
        check_aborts(f);
        if (step % 3 == 0) {
            fixture_reopen(f, true);
        } else if (step % 3 == 1) {
            fixture_crash(f);
            fixture_open(f);
        }
        check_aborts(f);
    }
    assert_true(checked > 1000);
    log_truncate_prefix(f->log, log_end_offset(f->log) / 2, log_last_index(f->log));
    assert_true(log_start_offset(f->log) > 0 && check_aborts(f) > 0);
    fixture_reset(f, log_last_index(f->log) + 10, 1, log_end_offset(f->log) + 10);
    assert_int_equal(check_range(f, 0, INT64_MAX), 0);
}

TEST(test_restart_loads_many_aborts_without_a_scan)
{
    struct fixture *f = *state;

    open_log(f, 64 << 20);
    for (int i = 0; i < 5000; i++) /* They make the index larger than one without aborts can be. */
        fixture_marker(f, &(struct marker){.producer_id = i, .first_offset = i / 2});
    fixture_sync(f);
    fixture_reopen(f, true);
    assert_int_equal(f->recovery.scanned_bytes, 0);
    assert_int_equal(check_aborts(f), 5000);
}

TEST(test_corrupt_or_missing_index_is_rebuilt_with_its_aborts)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX + 32];

    open_log(f, 8192);
    append_random_markers(f, 200);
    size_t count = check_aborts(f);
    fixture_segment_path(f, 1, ".idx", path);
    for (int damage = 0; damage < 3; damage++) {
        fixture_close(f, true);
        if (damage == 0)
            helper_flip(path, helper_file_size(path) - 6, 1);
        else
            helper_truncate(path, damage == 1 ? helper_file_size(path) - 24 : 0);
        fixture_open(f);
        assert_true(f->recovery.scanned_bytes > 0);
        assert_int_equal(check_aborts(f), count);
    }
}

static enum log_verdict drop_even_producers(void *data, const struct batch_header *header, const void *batch,
                                            struct bytes *replacement)
{
    (void)data, (void)batch, (void)replacement;
    return header->producer_id % 2 == 0 ? LOG_DROP : LOG_KEEP;
}

static void on_rewritten(struct log_rewrite_req *req, int status)
{
    assert_int_equal(status, 0);
    *(bool *)req->data = true;
}

TEST(test_abort_disappears_exactly_when_rewrite_removes_its_marker)
{
    struct fixture *f = *state;
    bool done = false;
    struct log_rewrite_req req = {
        .data = &done, .below_offset = INT64_MAX, .limit_index = UINT64_MAX, .filter = drop_even_producers};

    open_log(f, 1024);
    for (int64_t id = 0; id < 50; id++) {
        fixture_data(f, 1, 10);
        fixture_marker(f, &(struct marker){.producer_id = id, .first_offset = 2 * id});
    }
    fixture_sync(f);
    int64_t sealed = log_rewritable_offset(f->log, UINT64_MAX);
    log_configure(f->log, 4096, 0);
    log_rewrite(f->log, &req, on_rewritten);
    RUN_UNTIL(f->env, done);
    for (int opens = 0; opens < 2; opens++) {
        for (int64_t id = 0; id < 50; id++)
            assert_int_equal(is_aborted(f->log, id, 2 * id), id % 2 == 1 || 2 * id + 1 >= sealed);
        fixture_reopen(f, true);
    }
}
