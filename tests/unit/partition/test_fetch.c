/* Tests fetching from a partition. */
#include "tests/unit/partition/helper_partition.h"

#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { MAX_BYTES = 1 << 20 };

struct fetch {
    struct fetch_req req;
    unsigned responses;
    int status;
};

static void on_fetched(struct fetch_req *req, int status)
{
    struct fetch *t = (struct fetch *)req;
    t->responses++;
    t->status = status;
}

static void fetch(struct fixture *f, struct fetch *t, int64_t offset, size_t max_bytes)
{
    *t = (struct fetch){0};
    partition_fetch(f->partition, &t->req, offset, max_bytes, NULL, on_fetched);
    assert_int_equal(t->responses, 0); /* The callback must not run inside the call. */
    fixture_run(f);
}

/* Asserts that the fetch returned `batches` batches and the next offset `next`, and releases the batches. */
static void assert_fetched(struct fetch *t, unsigned batches, int64_t next)
{
    assert_int_equal(t->responses, 1);
    assert_int_equal(t->status, 0);
    assert_int_equal(t->req.read.n, batches);
    assert_int_equal(t->req.read.next_offset, next);
    for (unsigned i = 0; i < t->req.read.n; i++)
        slice_unref(&t->req.read.slices[i]);
}

static void assert_failed_with(const struct fetch *t, int status)
{
    assert_int_equal(t->responses, 1);
    assert_int_equal(t->status, status);
    assert_int_equal(t->req.read.n, 0);
}

static void append_uncommitted(struct fixture *f, struct produce *p, int32_t count)
{
    produce_plain(f, p, count, ACKS_ALL);
    fixture_run(f);
}

/* ---- offsets and sizes ---- */

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_fetch_starts_at_batch_containing_offset)
{
    struct fixture *f = *state;
    for (int i = 0; i < 3; i++)
        append_committed(f, 10);
    struct fetch t = {0};
    fetch(f, &t, 0, MAX_BYTES);
    assert_fetched(&t, 3, 30);
    assert_int_equal(t.req.readable_end, 30);
    assert_int_equal(t.req.start_offset, 0);
    fetch(f, &t, 15, MAX_BYTES); /* An offset inside the second batch returns that whole batch. */
    assert_int_equal(t.responses, 1);
    struct batch_header header;
    assert_int_equal(
        batch_header_decode(t.req.read.slices[0].data, t.req.read.slices[0].size, MAX_BYTES, &header), 0);
    assert_int_equal(header.base_offset, 10);
    assert_fetched(&t, 2, 30);
    fetch(f, &t, 0, 1); /* A fetch returns at least one batch. */
    assert_fetched(&t, 1, 10);
}

TEST(test_fetch_below_start_offset_is_out_of_range)
{
    struct fixture *f = *state;
    append_committed(f, 10);
    append_committed(f, 10);
    f->group->start_offset = 10;
    struct fetch t = {0};
    fetch(f, &t, 9, MAX_BYTES);
    assert_failed_with(&t, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(t.req.start_offset, 10);
    assert_int_equal(t.req.readable_end, 20);
    fetch(f, &t, -1, MAX_BYTES);
    assert_failed_with(&t, ERR_OFFSET_OUT_OF_RANGE);
}

/* A deposed leader may still consider itself the leader while it lacks records that its successor has
 * committed. */
TEST(test_fetch_beyond_end_is_rejected_only_after_leadership_check)
{
    struct fixture *f = *state;
    append_committed(f, 20);
    struct fetch t = {0};
    fetch(f, &t, 21, MAX_BYTES);
    assert_int_equal(t.responses, 0);
    fixture_confirm(f, ERR_NOT_LEADER);
    assert_failed_with(&t, ERR_NOT_LEADER);

    fetch(f, &t, 21, MAX_BYTES);
    assert_int_equal(t.responses, 0);
    fixture_confirm(f, 0);
    assert_failed_with(&t, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(t.req.readable_end, 20);
}

TEST(test_fetch_beyond_log_end_succeeds_if_log_grows_during_leadership_check)
{
    struct fixture *f = *state;
    struct fetch t = {0};
    fetch(f, &t, 5, MAX_BYTES);
    append_committed(f, 5);
    fixture_confirm(f, 0);
    assert_fetched(&t, 0, 5);
}

TEST(test_cancel_or_stop_fails_fetch_that_awaits_leadership_check)
{
    struct fixture *f = *state;
    struct fetch t = {0};
    fetch(f, &t, 5, MAX_BYTES);
    partition_fetch_cancel(&t.req);
    fixture_run(f);
    assert_int_equal(t.responses, 0);
    fixture_confirm(f, 0);
    assert_failed_with(&t, ERR_CANCELED);

    fetch(f, &t, 5, MAX_BYTES);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    assert_failed_with(&t, ERR_NOT_LEADER);
}

TEST(test_uncommitted_records_are_not_served)
{
    struct fixture *f = *state;
    append_committed(f, 10);
    struct produce p;
    append_uncommitted(f, &p, 10);
    struct fetch t = {0};
    fetch(f, &t, 0, MAX_BYTES);
    assert_fetched(&t, 1, 10);
    fetch(f, &t, 10, MAX_BYTES);
    assert_fetched(&t, 0, 10);
    /* An offset between the high watermark and the log end is not an error. */
    fetch(f, &t, 15, MAX_BYTES);
    assert_fetched(&t, 0, 15);
    fetch(f, &t, 20, MAX_BYTES);
    assert_fetched(&t, 0, 20);
    commit_all(f);
}

TEST(test_fetch_of_many_batches_stops_at_slice_limit)
{
    struct fixture *f = *state;
    for (int i = 0; i < LOG_READ_MAX_SLICES + 1; i++)
        append_committed(f, 1);
    struct fetch t = {0};
    fetch(f, &t, 0, MAX_BYTES);
    assert_fetched(&t, LOG_READ_MAX_SLICES, LOG_READ_MAX_SLICES);
}

/* ---- watching ---- */

struct watch {
    struct partition_watcher watcher;
    unsigned calls;
    int status;
};

static void on_watch(struct partition_watcher *w, int status)
{
    struct watch *t = (struct watch *)w;
    t->calls++;
    t->status = status;
    partition_unwatch(w);
}

static void watch(struct fixture *f, struct watch *t)
{
    t->calls = 0;
    assert_int_equal(partition_watch(f->partition, &t->watcher, on_watch), 0);
}

static void assert_notified(const struct watch *t, int status)
{
    assert_int_equal(t->calls, 1);
    assert_int_equal(t->status, status);
}

/* ---- cancellation ---- */

TEST(test_canceled_fetch_releases_its_buffers)
{
    struct fixture *f = *state;
    struct fetch t = {0};
    append_committed(f, 1);
    /* First case: the read has finished but the callback is pending. Canceling must release the slices. */
    t.responses = 0;
    partition_fetch(f->partition, &t.req, 0, MAX_BYTES, NULL, on_fetched);
    partition_fetch_cancel(&t.req);
    fixture_run(f);
    assert_failed_with(&t, ERR_CANCELED);
    assert_int_equal(f->group->batches[0].bytes.owner->references, 1);

    f->group->async_reads = true; /* Second case: the read is still in flight. */
    t.responses = 0;
    partition_fetch(f->partition, &t.req, 0, MAX_BYTES, NULL, on_fetched);
    partition_fetch_cancel(&t.req);
    fixture_run(f);
    assert_failed_with(&t, ERR_CANCELED);
    assert_int_equal(f->group->batches[0].bytes.owner->references, 1);
}

/* ---- reads from the disk ---- */

TEST(test_fetch_returns_batch_when_read_is_asynchronous)
{
    struct fixture *f = *state;
    f->group->async_reads = true;
    append_committed(f, 10);
    struct fetch t = {0};
    fetch(f, &t, 0, MAX_BYTES);
    assert_fetched(&t, 1, 10);
}

TEST(test_fetch_of_corrupt_data_returns_replica_failed)
{
    struct fixture *f = *state;
    append_committed(f, 1);
    f->group->async_reads = true;
    f->group->read_status = ERR_CORRUPT;
    struct fetch t = {0};
    fetch(f, &t, 0, MAX_BYTES);
    assert_failed_with(&t, ERR_REPLICA_FAILED);
}

/* ---- leadership ---- */

TEST(test_fetch_on_follower_returns_not_leader)
{
    struct fixture *f = *state;
    append_committed(f, 1);
    fake_group_lose(f->group, 2, 0);
    struct fetch t = {0};
    fetch(f, &t, 0, MAX_BYTES);
    assert_failed_with(&t, ERR_NOT_LEADER);
}

TEST(test_stop_fails_watchers_and_pending_fetches)
{
    struct fixture *f = *state;
    struct watch waiting;
    struct fetch reading = {0};
    append_committed(f, 1);
    watch(f, &waiting);
    f->group->async_reads = true;
    reading.responses = 0;
    partition_fetch(f->partition, &reading.req, 0, MAX_BYTES, NULL, on_fetched);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    assert_notified(&waiting, ERR_NOT_LEADER);
    assert_failed_with(&reading, ERR_NOT_LEADER);
    assert_int_equal(f->cluster.stopped, 1);
}

/* ---- throttled reads ---- */

/* Makes the throttle delay its next request by about 30 ms. */
static void make_busy(struct fixture *f)
{
    enum { RATE = 1000 * 1000 };
    struct throttle_req req = {0};
    throttle_set_limits(&f->throttle, (struct throttle_limits){RATE, RATE});
    assert_true(throttle_acquire(&f->throttle, &req, THROTTLE_NORMAL, 0, NULL));
    throttle_release(&f->throttle, &req, RATE / 30);
    f->group->is_cold = true;
}

TEST(test_fetch_from_disk_waits_for_the_throttle)
{
    struct fixture *f = *state;
    struct fetch old;
    append_committed(f, 1);
    make_busy(f);
    f->group->async_reads = true;
    fetch(f, &old, 0, MAX_BYTES);
    assert_int_equal(old.responses, 0);
    fake_env_advance(&f->env, 1);
    assert_int_equal(old.responses, 0);
    fake_env_advance(&f->env, 40);
    assert_fetched(&old, 1, 1);
    assert_int_equal(f->throttle.wait_ns.count, 1);
}

TEST(test_fetch_from_memory_is_not_throttled)
{
    struct fixture *f = *state;
    struct fetch t = {0};
    append_committed(f, 1);
    make_busy(f);
    uint64_t charged = f->throttle.buckets[THROTTLE_NORMAL].total_bytes;
    fetch(f, &t, 0, MAX_BYTES); /* This read is served from the tail cache. */
    assert_fetched(&t, 1, 1);
    f->group->async_reads = true;
    f->group->is_cold = false;
    fetch(f, &t, 0, MAX_BYTES); /* This read is served from the page cache. */
    assert_fetched(&t, 1, 1);
    assert_int_equal(f->throttle.buckets[THROTTLE_NORMAL].total_bytes, charged);
}

static size_t memory_for_one_batch(struct fetch_req *req, size_t wanted)
{
    (void)req;
    assert_int_equal(wanted, MAX_BYTES);
    return 1;
}

/* Thousands of fetches may wait for the throttle, so the available memory must be checked when the read
 * starts and not when the request arrives. */
TEST(test_fetch_from_disk_is_limited_by_available_memory)
{
    struct fixture *f = *state;
    struct fetch t = {0};
    append_committed(f, 1);
    append_committed(f, 1);
    make_busy(f);
    f->group->async_reads = true;
    t.responses = 0;
    partition_fetch(f->partition, &t.req, 0, MAX_BYTES, memory_for_one_batch, on_fetched);
    fake_env_advance(&f->env, 40);
    assert_fetched(&t, 1, 1);
}

TEST(test_throttled_fetch_fails_on_cancel_or_stop)
{
    struct fixture *f = *state;
    struct fetch canceled, stopped;
    append_committed(f, 1);
    make_busy(f);
    f->group->async_reads = true;
    fetch(f, &canceled, 0, MAX_BYTES);
    fetch(f, &stopped, 0, MAX_BYTES);
    partition_fetch_cancel(&canceled.req);
    fixture_run(f);
    assert_failed_with(&canceled, ERR_CANCELED);
    assert_int_equal(stopped.responses, 0);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    assert_failed_with(&stopped, ERR_NOT_LEADER);
    assert_int_equal(f->cluster.stopped, 1);
}
