/* Tests the scrubber, which periodically reads and verifies all stored data at a limited rate. */
#include "node/partition/internal.h"
#include "tests/unit/partition/helper_partition.h"

#include "proto/util/memory.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { INTERVAL_MS = 100000, BATCHES = 8, VALUE_SIZE = 256 * 1024, PER_SECOND = 1024 * 1024 };

static int setup(void **state)
{
    struct fixture *f = memory_zalloc(sizeof *f);
    fixture_init(f);
    f->options.scrub_interval_ms = INTERVAL_MS;
    f->options.scrub_bytes_per_s = PER_SECOND;
    f->topic.config.max_message_bytes = 2 * VALUE_SIZE;
    fixture_start(f);
    *state = f;
    return 0;
}

TEST_FIXTURE(setup, fixture_teardown);

static void add(struct fixture *f, unsigned batches)
{
    const struct batch_spec spec = {.producer_id = -1, .epoch = -1, .sequence = -1, .value_size = VALUE_SIZE};
    for (unsigned i = 0; i < batches; i++) {
        struct produce p;
        produce(f, &p, &spec, -1);
        commit_all(f);
        assert_int_equal(p.status, 0);
    }
}

static const struct scrub *scrub(const struct fixture *f)
{
    return &f->broker->scrub;
}

static size_t stored_bytes(const struct fixture *f)
{
    size_t size = 0;
    for (unsigned i = 0; i < f->group->count; i++)
        size += f->group->batches[i].bytes.size;
    return size;
}

static void advance(struct fixture *f, uint64_t ms)
{
    fake_env_advance(&f->env, ms);
}

TEST(test_scrub_pass_reads_all_data_once_at_configured_rate)
{
    struct fixture *f = *state;
    add(f, BATCHES);
    advance(f, INTERVAL_MS / 10 - 1);
    assert_int_equal(f->group->ranges, 0);
    advance(f, 1);
    assert_int_equal(f->group->ranges, 1);
    unsigned steps = 0;
    for (; scrub(f)->passes == 0 && steps < 10000; steps++)
        advance(f, 1);
    assert_int_equal(scrub(f)->bytes, stored_bytes(f));
    size_t least_ms = stored_bytes(f) * 1000 / PER_SECOND;
    /* Each pause is rounded up to a whole clock step. */
    assert_in_range(steps, least_ms, least_ms + BATCHES);
    assert_int_equal(f->group->ranges, BATCHES); /* Each read holds only one batch. */
}

/* A replica whose disk has failed is not reopened, so the file stays missing. */
TEST(test_scrub_skips_partition_with_missing_file)
{
    struct fixture *f = *state;
    add(f, BATCHES);
    f->group->range_status = ERR_NOT_FOUND;
    advance(f, INTERVAL_MS / 10);
    for (unsigned i = 0; i < 100; i++)
        advance(f, 1);
    assert_int_equal(f->group->ranges, 1);
    assert_int_equal(scrub(f)->passes, 1);
}

TEST(test_scrub_repeats_after_interval_and_includes_new_data)
{
    struct fixture *f = *state;
    add(f, 2);
    advance(f, INTERVAL_MS / 10);
    for (unsigned i = 0; i < 1000; i++)
        advance(f, 1);
    assert_int_equal(scrub(f)->passes, 1);
    size_t first = stored_bytes(f);
    add(f, 1);
    advance(f, INTERVAL_MS - 1001);
    assert_int_equal(scrub(f)->bytes, first);
    advance(f, 1);
    for (unsigned i = 0; i < 1000; i++)
        advance(f, 1);
    assert_int_equal(scrub(f)->passes, 2);
    assert_int_equal(scrub(f)->bytes, first + stored_bytes(f));
}

/* A producer that writes faster than the scrubber reads must not keep it from reaching other partitions. */
TEST(test_scrub_pass_ignores_data_appended_after_it_started)
{
    struct fixture *f = *state;
    add(f, 3);
    size_t stored = stored_bytes(f);
    advance(f, INTERVAL_MS / 10);
    for (unsigned i = 0; i < 100 && scrub(f)->passes == 0; i++) {
        add(f, 2);
        advance(f, 1000);
    }
    assert_int_equal(scrub(f)->passes, 1);
    assert_int_equal(scrub(f)->bytes, stored);
}

TEST(test_scrub_pass_completes_despite_corrupt_partition)
{
    struct fixture *f = *state;
    add(f, BATCHES);
    f->group->range_status = ERR_CORRUPT;
    advance(f, INTERVAL_MS / 10);
    advance(f, 1);
    assert_int_equal(f->group->ranges, 1); /* The rest of this partition is skipped. */
    assert_int_equal(scrub(f)->passes, 1);
    assert_int_equal(scrub(f)->bytes, 0);
}

TEST(test_scrub_resumes_at_log_start_after_retention_deletes_its_range)
{
    struct fixture *f = *state;
    add(f, 2);
    f->group->range_status = ERR_NOT_FOUND;
    f->group->deletes_range = true;
    advance(f, INTERVAL_MS / 10);
    assert_int_equal(scrub(f)->passes, 0);
    f->group->range_status = 0;
    f->group->deletes_range = false;
    advance(f, 1);
    assert_int_equal(scrub(f)->bytes, f->group->batches[1].bytes.size);
}

TEST(test_partition_closes_cleanly_during_scrub_read)
{
    struct fixture *f = *state;
    add(f, BATCHES);
    f->env.now_ns += INTERVAL_MS / 10 * UINT64_C(1000000);
    env_run_timers(&f->env.env.timers, f->env.now_ns);
    assert_true(scrub(f)->is_reading);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    assert_false(scrub(f)->is_reading);
    assert_int_equal(f->cluster.stopped, 1);
    advance(f, INTERVAL_MS); /* The next pass must cope with having no partitions. */
}

TEST(test_scrub_with_frequent_restarts_completes_a_pass)
{
    struct fixture *f = *state;
    unsigned starts = 0;
    add(f, BATCHES);
    for (; scrub(f)->passes == 0 && starts < BATCHES; starts++) {
        scrub_stop(f->broker);
        f->broker->scrub = (struct scrub){0};
        scrub_start(f->broker);
        for (unsigned reads = 0; reads < 3 && scrub(f)->passes == 0; reads++)
            advance(f, INTERVAL_MS / 10);
    }
    assert_int_equal(scrub(f)->passes, 1);
    assert_int_equal(f->group->ranges, BATCHES + starts - 1); /* Each restart repeats one read. */
    assert_int_equal(f->cluster.scrub.index, 0);
}
