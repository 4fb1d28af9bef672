/* Compares reads, searches and walks of a random remote log with a model. */
#include "node/remote/chunk.h"
#include "node/remote/walk.h"
#include "proto/util/minmax.h"
#include "tests/unit/remote/helper_store.h"
#include "tests/unit/seed.h"

enum { CHUNKS = 41, BLOCKS_EACH = 4, TRIMMED = 4, ROUNDS = 500 };

static struct request r;

/* The trim ends inside pages of two levels. Half of the runs have a cache that holds one range at a time. */
static int set_up_log(void **state)
{
    set_up(state);
    add_chunks(CHUNKS, BLOCKS_EACH, 0);
    trim(TRIMMED);
    reopen(*state != NULL ? 1 : MIB);
    return 0;
}

TEST_FIXTURE(set_up_log, tear_down);

static int64_t random_from(int64_t from, int64_t end)
{
    return from + (int64_t)sim_random(f.sim, (uint64_t)(end - from));
}

static int64_t block_of(int64_t offset)
{
    int64_t block = 0;
    while (f.blocks[block].end_offset <= offset)
        block++;
    return block;
}

/* Checks that the result has exactly the model's records, and that the reader can advance by its batches. */
static void check_batches(int64_t offset, size_t max_bytes)
{
    const struct slice bytes = r.req.bytes;
    int64_t next = offset;
    struct batch_header h;
    for (size_t at = 0; at < bytes.size; at += h.size) {
        struct batch_reader reader;
        struct record record;
        assert_int_equal(batch_header_decode(bytes.data + at, bytes.size - at, bytes.size - at, &h), 0);
        assert_true(batch_crc_ok(bytes.data + at, &h) && !batch_is_control(&h));
        assert_true(at == 0 || at + h.size <= max_bytes);
        assert_int_equal(batch_reader_init(&reader, bytes.data + at, h.size, MIB), 0);
        while (batch_reader_next(&reader, &record) == 1) {
            for (; next < record.offset; next++)
                assert_false(f.records[next].exists);
            assert_true(f.records[record.offset].exists);
            assert_int_equal(record.timestamp_ms, f.records[record.offset].timestamp_ms);
            next = max_i64(next, record.offset + 1);
        }
        batch_reader_close(&reader);
        assert_true(next > offset || h.size == bytes.size);
        assert_true(next > offset || h.record_count == 0);
    }
    assert_int_equal(r.req.offset, bytes.size > 0 ? batch_next_offset(&h) : offset);
    for (; next < r.req.offset; next++)
        assert_false(f.records[next].exists);
}

#define TEST_BOTH_BUDGETS(name)                                                                              \
    TEST_CASE(#name, name, set_up_log, tear_down, NULL);                                                     \
    TEST_CASE(#name " without a budget", name, set_up_log, tear_down, &r);                                   \
    TEST_FUNCTION(name)

TEST_BOTH_BUDGETS(test_read_at_any_offset_returns_the_next_records_or_spans_the_hole)
{
    const int64_t end = remote_log_end_offset(&f.log);
    for (int64_t offset = f.log.first_offset; offset < end; offset++) {
        const bool is_limited = sim_random(f.sim, 3) == 0;
        const int64_t limit = is_limited ? random_from(offset + 1, offset + 12) : end;
        const size_t max_bytes = sim_random(f.sim, 800);
        remote_read(source(), prepare(&r), offset, limit, max_bytes, on_done);
        assert_int_equal(await(&r), 0);
        assert_in_range(r.req.offset, offset + !is_limited, limit);
        assert_int_equal(r.aborted_producer, block_of(offset));
        check_batches(offset, max_bytes);
        slice_unref(&r.req.bytes);
    }
    assert_int_equal(read_at(&r, f.log.first_offset - 1), ERR_REMOTE_UNAVAILABLE);
    assert_int_equal(read_at(&r, end), ERR_REMOTE_UNAVAILABLE);
    assert_null(remote_store_health(f.store).damage);
}

TEST_BOTH_BUDGETS(test_read_while_retained_results_fill_the_budget_succeeds)
{
    remote_set_retained(f.store, MIB);
    assert_int_equal(read_at(&r, f.log.first_offset), 0);
    remote_set_retained(f.store, 0);
}

TEST_BOTH_BUDGETS(test_find_returns_the_first_part_that_matches)
{
    const int64_t end = remote_log_end_offset(&f.log);
    for (int round = 0; round < ROUNDS; round++) {
        const struct remote_query q = {
            .level = (uint32_t)sim_random(f.sim, 2),
            .from_offset = random_from(0, end + 5),
            .has_timestamp = sim_random(f.sim, 2),
            .timestamp_ms = random_from(0, end + 300),
            .epoch = (int32_t)(sim_random(f.sim, 3) == 0 ? random_from(0, end / 100 + 3) : 0),
            .byte = sim_random(f.sim, 3) == 0 ? sim_random(f.sim, remote_log_end_byte(&f.log) + 100) : 0};
        const struct remote_part *p = q.level == REMOTE_BLOCK ? f.blocks : f.chunks;
        const struct remote_part *last = p + (q.level == REMOTE_BLOCK ? f.block_count : f.chunk_count);
        while (p < last && (p->end_offset <= max_i64(q.from_offset, f.log.first_offset) ||
                            (q.has_timestamp && p->max_timestamp_ms < q.timestamp_ms) ||
                            p->last_epoch < q.epoch || p->end_byte < q.byte))
            p++;
        remote_find(source(), prepare(&r), q, on_done);
        assert_int_equal(await(&r), 0);
        assert_int_equal(r.req.is_found, p < last);
        if (p < last)
            assert_true(r.req.part.level == q.level && r.req.part.first_offset == p->first_offset &&
                        r.req.part.end_byte == p->end_byte);
    }
}

TEST_BOTH_BUDGETS(test_find_timestamp_returns_the_first_record_of_the_range)
{
    const int64_t end = remote_log_end_offset(&f.log);
    for (int round = 0; round < ROUNDS; round++) {
        const int64_t from = random_from(f.log.first_offset, end);
        const int64_t limit = random_from(from, round % 3 == 0 ? from + 10 : end + 10);
        const int64_t target_ms = round % 2 ? -3 : random_from(from - 20, from + 400);
        int64_t wanted_ms = target_ms, offset = from;
        for (int64_t o = from; target_ms == -3 && o < limit; o++)
            wanted_ms = max_i64(wanted_ms, f.records[o].exists ? f.records[o].timestamp_ms : -1);
        while (offset < limit && !(f.records[offset].exists && f.records[offset].timestamp_ms >= wanted_ms))
            offset++;
        remote_find_timestamp(source(), prepare(&r), target_ms, from, limit, on_done);
        assert_int_equal(await(&r), 0);
        assert_int_equal(r.req.is_found, offset < limit);
        assert_int_equal(r.req.offset, offset < limit ? offset : -1);
        assert_int_equal(r.req.timestamp_ms, offset < limit ? f.records[offset].timestamp_ms : -1);
    }
}

TEST_BOTH_BUDGETS(test_filter_is_that_of_the_chunk)
{
    for (size_t i = TRIMMED; i < CHUNKS; i++) {
        remote_read_filter(source(), prepare(&r), f.chunks[i].end_offset - 1, on_done);
        assert_int_equal(await(&r), 0);
        assert_int_equal(r.req.part.first_offset, f.chunks[i].first_offset);
        assert_int_equal(r.req.bytes.size, i % 2);
        assert_true(i % 2 == 0 || r.req.bytes.data[0] == i);
        slice_unref(&r.req.bytes);
    }
}

static void on_dropped(struct remote_req *req, int status)
{
    (void)status;
    assert_non_null(req->data);
    slice_unref(&req->bytes);
}

TEST_BOTH_BUDGETS(test_requests_can_be_canceled_and_the_store_destroyed_at_any_time)
{
    const int64_t end = remote_log_end_offset(&f.log);
    struct remote_req reqs[8] = {0};
    for (int round = 0; round < ROUNDS; round++) {
        for (struct remote_req *req = reqs; req < reqs + 8; req++) {
            const int64_t offset = random_from(f.log.first_offset, end);
            req->data = req;
            if (offset % 3 == 0)
                remote_find_timestamp(source(), req, -3, offset, end, on_dropped);
            else if (offset % 3 == 1 || remote_prepare_read(source(), offset))
                remote_read(source(), req, offset, end, 100, on_dropped);
        }
        sim_run_for(f.sim, sim_random(f.sim, 1u << sim_random(f.sim, 25)));
        if (round % 7 == 0)
            remote_store_set_inherited(f.store, (const char *[]){"file:///old"}, (size_t)round % 2);
        for (struct remote_req *req = reqs; req < reqs + 8; req++) {
            remote_req_stop(req);
            req->data = NULL;
        }
        if (round % 5 == 0)
            reopen(*state != NULL ? 1 : MIB);
    }
    assert_int_equal(read_at(&r, end - 1), 0);
    sim_run_for(f.sim, 100 * NS_PER_S);
    assert_true(metric("flotilla_remote_cache_bytes", "") == 0);
}

/* ---- walks ---- */

static void on_walked(struct remote_walk *w, int status)
{
    ((struct request *)w->data)->status = status;
}

static int walk_next(struct remote_walk *w)
{
    w->data = prepare(&r)->data;
    remote_walk_next(w, on_walked);
    assert_int_equal(r.status, PENDING);
    return await(&r);
}

TEST(test_walk_visits_and_verifies_the_objects_that_are_not_trimmed)
{
    struct remote_walk w = {0};
    size_t chunk = TRIMMED, pages = 0;
    remote_walk_start(&w, f.env, (struct remote_buckets){{f.bucket}, 1}, GROUP, &f.log);
    while (walk_next(&w) == 0 && !w.is_done) {
        struct slice content = get_directly(name_of(&w.part));
        assert_int_equal(remote_object_verify(&w.part, content.data, content.size), 0);
        assert_int_equal(remote_object_verify(&w.part, content.data, content.size - 1), ERR_CORRUPT);
        content.data[0] ^= 1;
        assert_int_equal(remote_object_verify(&w.part, content.data, content.size), ERR_CORRUPT);
        slice_unref(&content);
        assert_true(w.part.first_offset <= f.chunks[chunk].first_offset);
        if (w.part.level == REMOTE_CHUNK)
            assert_int_equal(w.part.object.sequence, f.chunks[chunk++].object.sequence);
        pages += w.part.level > REMOTE_CHUNK;
    }
    assert_true(w.is_done);
    assert_int_equal(chunk, CHUNKS);
    assert_int_equal(pages, CHUNKS / 3 + CHUNKS / 9 + CHUNKS / 27 - TRIMMED / 3);
    remote_walk_close(&w);
}

TEST(test_walk_reports_a_missing_page_and_skips_its_children)
{
    struct remote_walk w = {0};
    assert_true(sim_bucket_lose(f.server, name_of(&f.log.parts[0])));
    remote_walk_start(&w, f.env, (struct remote_buckets){{f.bucket, f.bucket}, 2}, GROUP, &f.log);
    assert_int_equal(walk_next(&w), ERR_NOT_FOUND);
    assert_non_null(strstr(w.error.message, name_of(&f.log.parts[0])));
    assert_int_equal(walk_next(&w), 0);
    assert_int_equal(w.part.first_offset, f.log.parts[0].end_offset);
    remote_walk_next(&w, on_walked);
    remote_walk_close(&w);
}

TEST_WITH(test_chunk_that_ends_with_a_skip_has_its_epoch, NULL, NULL)
{
    unsigned char batches[2][BATCH_HEADER_SIZE];
    struct remote_part chunk;
    batch_empty_encode(batches[0], 0, 1, 1);
    batch_skip_encode(batches[1], 1, 100, 2);
    const struct slice slice = {NULL, (unsigned char *)batches, sizeof batches};
    struct chunk_builder *b = chunk_builder_create((struct remote_object){0}, 0, 0, sizeof batches);
    chunk_builder_add(b, &(struct block_source){.end_offset = 100, .slices = &slice, .slice_count = 1});
    struct slice content = chunk_builder_finish(b, (struct slice){0}, &chunk);
    assert_int_equal(chunk.last_epoch, 2);
    slice_unref(&content);
    chunk_builder_destroy(b);
}

int main(int argc, char **argv)
{
    fixture_seed = unit_seed();
    return test_main(argc, argv);
}
