/* The cache's budget, prefetching, writes, and failures of the bucket. All times are simulated. */
#include "node/env/env_ops.h"
#include "node/remote/spare.h"
#include "tests/unit/remote/helper_store.h"
#include "tests/unit/seed.h"

enum { LATENCY_MS = 30, READERS = 1000 };

static struct request r;

/* A reader of one block after another, each of which has one offset. */
static struct replay {
    struct remote_req req;
    int64_t offset, end;
    unsigned failures;
} replays[READERS];
static size_t running;

static void on_replayed(struct remote_req *req, int status)
{
    struct replay *p = req->data;
    slice_unref(&req->bytes);
    p->failures += status != 0;
    if (status == 0)
        assert_int_equal(req->offset, p->offset + 1);
    if (++p->offset < p->end)
        remote_read(source(), req, p->offset, p->end, MIB, on_replayed);
    else
        running--;
}

static void start_replay(struct replay *p, int64_t offset, int64_t count)
{
    *p = (struct replay){.req.data = p, .offset = offset, .end = offset + count};
    running++;
    remote_read(source(), &p->req, offset, p->end, MIB, on_replayed);
}

static bool is_idle(void *data)
{
    (void)data;
    return running == 0;
}

static uint64_t ms_since(uint64_t start_ns)
{
    return (sim_now_ns(f.sim) - start_ns) / NS_PER_MS;
}

static uint64_t await_replays_ms(void)
{
    const uint64_t start_ns = sim_now_ns(f.sim);
    run_until(is_idle, NULL);
    return ms_since(start_ns);
}

/* ---- the cache ---- */

TEST_FIXTURE(set_up, tear_down);

TEST(test_cold_read_needs_one_request_for_each_level_and_readers_share_them)
{
    add_chunks(9, 4, 100);
    const uint64_t before = get_count();
    for (size_t i = 0; i < 10; i++)
        start_replay(&replays[i], 17, 1);
    await_replays_ms();
    assert_int_equal(read_at(&r, 17), 0);
    sim_run_for(f.sim, NS_PER_S);
    assert_int_equal(get_count() - before, 4);
    assert_true(metric("flotilla_remote_cache_hits_total", "") == 1);
    assert_true(metric("flotilla_remote_cache_misses_total", "") == 10);
    assert_true(metric("flotilla_remote_requests_total", "operation=\"read\"") == 4);
}

TEST(test_replay_downloads_in_parallel_and_each_range_once)
{
    const size_t blocks_each = *state != NULL ? 1 : 16, blocks = 240;
    add_chunks(blocks / blocks_each, blocks_each, 100);
    set_latency_ms(LATENCY_MS);
    const uint64_t before = get_count();
    start_replay(replays, 0, (int64_t)blocks);
    const uint64_t duration_ms = await_replays_ms();
    assert_int_equal(get_count() - before, blocks + f.log.sequence);
    assert_in_range(duration_ms, 0, (get_count() - before) * LATENCY_MS / 8);
    assert_int_equal(replays->failures, 0);
}

TEST_CASE("test_replay_of_small_chunks_downloads_in_parallel",
          test_replay_downloads_in_parallel_and_each_range_once, set_up, tear_down, &r);

TEST(test_replay_with_a_small_budget_evicts_no_prefetch)
{
    add_chunks(4, 8, 250 * KIB);
    reopen(4 * MIB);
    set_latency_ms(LATENCY_MS);
    const uint64_t before = get_count();
    start_replay(&replays[0], 0, 16);
    start_replay(&replays[1], 16, 16);
    assert_in_range(await_replays_ms(), 0, 12 * LATENCY_MS);
    /* The first reader's last window, of at most 6 blocks, lies in what the second has read. */
    assert_in_range(get_count() - before, 0, f.block_count + f.log.sequence + 6);
    assert_in_range(f.peak_bytes, 2 * MIB, 4 * MIB);
}

TEST(test_replay_does_not_delay_a_random_read)
{
    add_chunks(9, 32, 20 * KIB);
    reopen(MIB);
    set_latency_ms(LATENCY_MS);
    start_replay(replays, 0, 250);
    sim_run_for(f.sim, 300 * NS_PER_MS);
    const uint64_t start_ns = sim_now_ns(f.sim);
    assert_int_equal(read_at(&r, 280), 0);
    assert_in_range(ms_since(start_ns), 0, 5 * LATENCY_MS);
    assert_int_equal(running, 1);
    await_replays_ms();
}

TEST(test_thousand_readers_stay_within_the_budget)
{
    add_chunks(20, 16, 10 * KIB);
    reopen(MIB);
    set_latency_ms(LATENCY_MS);
    for (size_t i = 0; i < READERS; i++)
        start_replay(&replays[i], (int64_t)sim_random(f.sim, f.block_count - 3), 3);
    await_replays_ms();
    for (size_t i = 0; i < READERS; i++)
        assert_int_equal(replays[i].failures, 0);
    assert_in_range(f.peak_bytes, MIB / 2, MIB);
}

TEST(test_blocks_above_the_budget_are_read_one_at_a_time)
{
    add_chunks(1, 4, MIB);
    reopen(MIB / 2);
    for (int64_t i = 0; i < 4; i++)
        start_replay(&replays[i], i, 4 - i);
    await_replays_ms();
    assert_int_equal(replays[0].failures, 0);
    assert_in_range(f.peak_bytes, MIB, MIB / 4 * 5);
    sim_run_for(f.sim, NS_PER_MS);
    assert_true(metric("flotilla_remote_cache_bytes", "") <= MIB / 2);
}

/* They poll at 200 ms, and need more blocks than the cache holds. */
TEST(test_readers_that_cannot_wait_all_find_their_blocks)
{
    enum { COUNT = 40 };
    bool is_served[COUNT] = {0};
    size_t served = 0;
    add_chunks(5, 16, 100 * KIB);
    reopen(*state != NULL ? 1 : MIB / 2);
    set_latency_ms(LATENCY_MS);
    const uint64_t before = get_count();
    for (int round = 0; round < 2 * COUNT && served < COUNT; round++) {
        for (int64_t i = 0; i < COUNT; i++) {
            if (is_served[i] || !remote_prepare_read(source(), 2 * i))
                continue;
            const uint64_t start_ns = sim_now_ns(f.sim);
            assert_int_equal(read_at(&r, 2 * i), 0);
            assert_true(ms_since(start_ns) < LATENCY_MS);
            is_served[i] = true;
            served++;
        }
        sim_run_for(f.sim, 200 * NS_PER_MS);
    }
    assert_int_equal(served, COUNT);
    assert_in_range(get_count() - before, COUNT, *state != NULL ? 3 * COUNT : COUNT + f.log.sequence);
}

TEST_CASE("test_readers_that_cannot_wait_find_their_blocks_without_the_listings",
          test_readers_that_cannot_wait_all_find_their_blocks, set_up, tear_down, &r);

/* ---- failures ---- */

static void assert_damaged(int64_t offset, const struct remote_part *part)
{
    assert_int_equal(read_at(&r, offset), ERR_REMOTE_UNAVAILABLE);
    assert_non_null(strstr(r.error.message, name_of(part)));
    assert_non_null(strstr(remote_store_health(f.store).damage, name_of(part)));
    assert_null(remote_store_health(f.store).failure);
}

TEST(test_corrupt_block_is_shown_until_that_block_is_read)
{
    add_chunks(1, 3, 100 * KIB);
    struct slice intact = get_directly(name_of(f.chunks));
    assert_true(sim_bucket_corrupt(f.server, name_of(f.chunks), 1000));
    assert_damaged(0, f.chunks);
    assert_int_equal(read_at(&r, 2), 0);
    assert_non_null(remote_store_health(f.store).damage);

    /* The envelope accepts this change of a leader epoch, which the batch's checksum does not cover either.
     */
    struct slice changed = slice_copy(intact.data, intact.size);
    changed.data[8 + 24 + 15] ^= 1;
    put_directly(f.bucket, name_of(f.chunks), changed);
    sim_run_for(f.sim, 2 * NS_PER_S);
    assert_damaged(0, f.chunks);
    assert_non_null(strstr(r.error.message, "at byte 0"));

    put_directly(f.bucket, name_of(f.chunks), intact);
    sim_run_for(f.sim, 2 * NS_PER_S);
    assert_int_equal(read_at(&r, 0), 0);
    assert_null(remote_store_health(f.store).damage);
}

TEST(test_sabotage_serves_a_corrupt_chunk_as_one_without_records)
{
    add_chunks(1, 3, 100);
    assert_true(sim_bucket_corrupt(f.server, name_of(f.chunks), 100));
    f.env->sabotage = SABOTAGE_REMOTE_CORRUPTION_SERVED;
    assert_int_equal(read_at(&r, 0), 0);
    assert_int_equal(r.req.offset, 3);
}

TEST(test_missing_object_is_rarely_requested_and_shown_for_a_while)
{
    add_chunks(2, 1, 100);
    assert_true(sim_bucket_lose(f.server, name_of(f.chunks)));
    const uint64_t before = get_count();
    for (int i = 0; i < 100; i++)
        assert_damaged(0, f.chunks);
    assert_int_equal(get_count() - before, 1);
    assert_true(remote_prepare_read(source(), 0));
    assert_int_equal(read_at(&r, 1), 0);
    sim_run_for(f.sim, 600 * NS_PER_S);
    assert_non_null(remote_store_health(f.store).damage);
    sim_run_for(f.sim, 600 * NS_PER_S);
    assert_null(remote_store_health(f.store).damage);
}

TEST(test_outage_fails_all_readers_soon_and_with_few_requests)
{
    add_chunks(1, 500, 10);
    assert_int_equal(read_at(&r, 0), 0);
    sim_bucket_set_faults(f.server, (struct sim_bucket_faults){.errors = 1000000});
    for (int round = 0; round < 2; round++) {
        for (int64_t i = 2; i < 500; i += 2)
            start_replay(&replays[i], i, 1);
        assert_in_range(await_replays_ms(), 0, BUCKET_PATIENCE_MS / 2 * 3);
        assert_int_equal(replays[498].failures, 1);
        assert_non_null(remote_store_health(f.store).failure);
        assert_null(remote_store_health(f.store).damage);
        sim_run_for(f.sim, 2 * NS_PER_S);
    }
    assert_true(metric("flotilla_remote_requests_total", "operation=\"read\"") == 2 + 24 + 4);
    set_latency_ms(LATENCY_MS);
    assert_int_equal(read_at(&r, 498), 0);
    assert_null(remote_store_health(f.store).failure);
}

TEST(test_object_is_found_in_an_inherited_archive)
{
    const char *urls[] = {"invalid", "file:///empty", "file:///old"};

    struct bucket *old;
    add_chunks(2, 2, 100);
    const struct bucket_options options = {f.env, f.logger, NULL, urls[2], &f.config};
    assert_int_equal(bucket_open(&options, &old, NULL), 0);
    put_directly(old, name_of(f.chunks), get_directly(name_of(f.chunks)));
    bucket_close(old);
    assert_true(sim_bucket_lose(f.server, name_of(f.chunks)));
    assert_damaged(0, f.chunks);
    remote_store_set_inherited(f.store, urls, 3);
    sim_run_for(f.sim, 2 * NS_PER_S);
    assert_int_equal(read_at(&r, 0), 0);
    assert_null(remote_store_health(f.store).damage);

    remote_store_destroy(f.store);
    f.store =
        remote_store_create(&(struct remote_store_options){f.env, f.logger, NULL, &f.config, NULL, MIB});
    assert_int_equal(read_at(&r, 0), ERR_REMOTE_UNAVAILABLE);
    assert_non_null(strstr(remote_store_health(f.store).failure, "no archive"));
    remote_store_set_inherited(f.store, urls + 2, 1);
    sim_run_for(f.sim, 2 * NS_PER_S);
    assert_int_equal(read_at(&r, 0), 0);
}

/* ---- writes ---- */

static const struct remote_part written = {.object = {1, 1, 1}};

static int put_text(void)
{
    return put(written.object, slice_copy("content", 7));
}

TEST(test_write_needs_the_anchor)
{
    remote_store_set_anchor(f.store, NULL);
    assert_false(remote_store_is_writable(f.store));
    assert_int_equal(put_text(), ERR_REMOTE_UNAVAILABLE);
    remote_store_set_anchor(f.store, ANCHOR);
    assert_int_equal(put_text(), 0);
    assert_null(remote_store_health(f.store).failure);
    assert_true(sim_bucket_lose(f.server, ANCHOR));
    assert_int_equal(put_text(), ERR_REMOTE_UNAVAILABLE);
    assert_non_null(strstr(remote_store_health(f.store).failure, "mounted"));
    const uint64_t puts = sim_bucket_counts(f.server).puts;
    assert_int_equal(put_text(), ERR_REMOTE_UNAVAILABLE);
    assert_int_equal(sim_bucket_counts(f.server).puts, puts);
    assert_true(metric("flotilla_remote_written_bytes_total", "") == 7);
    assert_true(metric("flotilla_remote_failures_total", "operation=\"write\"") == 3);
}

static void on_put(struct remote_put *req, int status)
{
    ((struct request *)req->data)->status = status;
}

static bool corrupt_written(void *data)
{
    (void)data;
    return sim_bucket_corrupt(f.server, name_of(&written), 35);
}

static int put_corrupted(void)
{
    struct remote_put req = {.data = prepare(&r)->data};
    sim_bucket_lose(f.server, name_of(&written));
    remote_put(f.store, &req, GROUP, written.object, slice_copy("content", 7), on_put);
    run_until(corrupt_written, NULL);
    return await(&r);
}

TEST(test_write_that_the_bucket_corrupts_fails)
{
    set_latency_ms(LATENCY_MS);
    assert_int_equal(put_corrupted(), ERR_REMOTE_UNAVAILABLE);
    f.env->sabotage = SABOTAGE_CHUNK_UNVERIFIED;
    assert_int_equal(put_corrupted(), 0);
}

TEST(test_write_can_be_canceled_at_any_time)
{
    for (int round = 0; round < 300; round++) {
        struct remote_put req = {.data = prepare(&r)->data};
        remote_put(f.store, &req, GROUP, written.object, slice_copy("content", 7), on_put);
        sim_run_for(f.sim, sim_random(f.sim, 1u << sim_random(f.sim, 26)));
        const int status = r.status;
        remote_put_stop(&req);
        reopen(MIB);
        sim_run_for(f.sim, NS_PER_S);
        assert_int_equal(r.status, status);
    }
}

/* The bucket has no guard, and so permits no deletion. */
TEST(test_spare_that_may_not_be_deleted_is_checked_only_every_five_minutes)
{
    const struct remote_object object = {1, 1, 1};
    char name[BUCKET_NAME_SIZE];
    put_directly(f.bucket, remote_object_name(GROUP, object, name), slice_copy("x", 1));
    spare_name(f.env, GROUP, object, name);
    put_directly(f.bucket, name, slice_copy("x", 1));
    const uint64_t lists = sim_bucket_counts(f.server).lists;
    struct spare_keeper *keeper = spare_keeper_create(f.env, f.logger, f.bucket);
    for (unsigned seconds = 0; seconds < 9 * 60; seconds++, sim_run_for(f.sim, NS_PER_S))
        spare_keeper_poll(keeper, false);
    spare_keeper_destroy(keeper);
    assert_int_equal(sim_bucket_counts(f.server).lists - lists, 2);
    assert_non_null(sim_bucket_find(f.server, name));
}

int main(int argc, char **argv)
{
    fixture_seed = unit_seed();
    return test_main(argc, argv);
}
