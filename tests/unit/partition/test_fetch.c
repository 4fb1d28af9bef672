/* Reading a partition, and watching its high watermark. */
#include "tests/unit/partition/helper_partition.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { MAX_BYTES = 1 << 20 };

struct fetch {
    struct fetch_req req;
    unsigned answers;
    int status;
};

static void on_fetched(struct fetch_req *req, int status)
{
    struct fetch *t = (struct fetch *)req;
    t->answers++;
    t->status = status;
}

static void fetch(struct fixture *f, struct fetch *t, int64_t offset, size_t max_bytes)
{
    t->answers = 0;
    partition_fetch(f->partition, &t->req, offset, max_bytes, NULL, on_fetched);
    assert_int_equal(t->answers, 0); /* never from inside */
    fixture_turn(f);
}

/* The answer holds `batches` batches and goes on at `next`; it is released. */
static void assert_got(struct fetch *t, unsigned batches, int64_t next)
{
    assert_int_equal(t->answers, 1);
    assert_int_equal(t->status, 0);
    assert_int_equal(t->req.read.n, batches);
    assert_int_equal(t->req.read.next_offset, next);
    for (unsigned i = 0; i < t->req.read.n; i++)
        slice_unref(&t->req.read.slices[i]);
}

static void assert_failed_with(const struct fetch *t, int status)
{
    assert_int_equal(t->answers, 1);
    assert_int_equal(t->status, status);
    assert_int_equal(t->req.read.n, 0);
}

static void append_uncommitted(struct fixture *f, struct produce *p, int32_t count)
{
    produce_plain(f, p, count, ACKS_ALL);
    fixture_turn(f);
}

/* ---- what is there ---- */

static void test_reads_from_the_batch_that_holds_the_offset(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < 3; i++)
        append_committed(f, 10);
    struct fetch t;
    fetch(f, &t, 0, MAX_BYTES);
    assert_got(&t, 3, 30);
    assert_int_equal(t.req.high_watermark, 30);
    assert_int_equal(t.req.start_offset, 0);
    fetch(f, &t, 15, MAX_BYTES); /* inside the second: the whole of it */
    assert_int_equal(t.answers, 1);
    struct batch_header header;
    assert_int_equal(
        batch_header_decode(t.req.read.slices[0].data, t.req.read.slices[0].size, MAX_BYTES, &header), 0);
    assert_int_equal(header.base_offset, 10);
    assert_got(&t, 2, 30);
    fetch(f, &t, 0, 1); /* at least one */
    assert_got(&t, 1, 10);
}

static void test_out_of_range(void **state)
{
    struct fixture *f = *state;
    append_committed(f, 10);
    append_committed(f, 10);
    f->group->start_offset = 10;
    struct fetch t;
    fetch(f, &t, 9, MAX_BYTES);
    assert_failed_with(&t, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(t.req.start_offset, 10);
    assert_int_equal(t.req.high_watermark, 20);
    fetch(f, &t, -1, MAX_BYTES);
    assert_failed_with(&t, ERR_OFFSET_OUT_OF_RANGE);
}

/* A deposed leader that does not know it yet has not got what its successor has committed. */
static void test_beyond_the_end_is_refused_by_a_confirmed_leader_only(void **state)
{
    struct fixture *f = *state;
    append_committed(f, 20);
    struct fetch t;
    fetch(f, &t, 21, MAX_BYTES);
    assert_int_equal(t.answers, 0);
    fixture_confirm(f, ERR_NOT_LEADER);
    assert_failed_with(&t, ERR_NOT_LEADER);

    fetch(f, &t, 21, MAX_BYTES);
    assert_int_equal(t.answers, 0);
    fixture_confirm(f, 0);
    assert_failed_with(&t, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(t.req.high_watermark, 20);
}

static void test_the_log_may_grow_up_to_the_offset_meanwhile(void **state)
{
    struct fixture *f = *state;
    struct fetch t;
    fetch(f, &t, 5, MAX_BYTES);
    append_committed(f, 5);
    fixture_confirm(f, 0);
    assert_got(&t, 0, 5);
}

static void test_cancel_and_stop_while_leadership_is_confirmed(void **state)
{
    struct fixture *f = *state;
    struct fetch t;
    fetch(f, &t, 5, MAX_BYTES);
    partition_fetch_cancel(&t.req);
    fixture_turn(f);
    assert_int_equal(t.answers, 0);
    fixture_confirm(f, 0);
    assert_failed_with(&t, ERR_CANCELED);

    fetch(f, &t, 5, MAX_BYTES);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_turn(f);
    assert_failed_with(&t, ERR_NOT_LEADER);
}

static void test_uncommitted_records_are_not_served(void **state)
{
    struct fixture *f = *state;
    append_committed(f, 10);
    struct produce p;
    append_uncommitted(f, &p, 10);
    struct fetch t;
    fetch(f, &t, 0, MAX_BYTES);
    assert_got(&t, 1, 10);
    fetch(f, &t, 10, MAX_BYTES);
    assert_got(&t, 0, 10);
    fetch(f, &t, 15, MAX_BYTES); /* between high watermark and end: no error */
    assert_got(&t, 0, 15);
    fetch(f, &t, 20, MAX_BYTES);
    assert_got(&t, 0, 20);
    settle(f);
}

static void test_fetch_of_many_batches_is_limited_in_slices(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < LOG_READ_MAX_SLICES + 1; i++)
        append_committed(f, 1);
    struct fetch t;
    fetch(f, &t, 0, MAX_BYTES);
    assert_got(&t, LOG_READ_MAX_SLICES, LOG_READ_MAX_SLICES);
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

static void test_watcher_after_commit_is_notified_outside_apply(void **state)
{
    struct fixture *f = *state;
    struct watch t;
    watch(f, &t);
    struct produce p;
    append_uncommitted(f, &p, 10);
    assert_int_equal(t.calls, 0);
    fake_group_commit(f->group, 1);
    assert_int_equal(t.calls, 0);
    fixture_turn(f);
    assert_notified(&t, 0);
}

static void count_call(struct partition_watcher *w, int status)
{
    (void)status;
    ((struct watch *)w)->calls++;
}

static void test_watcher_after_several_commits_is_notified_once(void **state)
{
    struct fixture *f = *state;
    struct watch t = {0};
    struct produce p[3];
    assert_int_equal(partition_watch(f->partition, &t.watcher, count_call), 0);
    for (int i = 0; i < 3; i++)
        produce_plain(f, &p[i], 1, ACKS_ALL);
    fake_group_commit(f->group, 3);
    fixture_turn(f);
    assert_int_equal(t.calls, 1);
    partition_unwatch(&t.watcher);
}

static void test_thousands_of_watchers_are_notified_over_several_iterations(void **state)
{
    struct fixture *f = *state;
    enum { WATCHERS = 2500, PER_ITERATION = 1000 };
    struct watch *t = calloc(WATCHERS, sizeof *t);
    for (int i = 0; i < WATCHERS; i++)
        watch(f, &t[i]);
    append_committed(f, 1);
    assert_int_equal(t[PER_ITERATION - 1].calls, 1);
    assert_int_equal(t[PER_ITERATION].calls, 0);
    fake_env_advance(&f->env, 1);
    fake_env_advance(&f->env, 1);
    for (int i = 0; i < WATCHERS; i++)
        assert_notified(&t[i], 0);
    free(t);
}

/* ---- cancellation ---- */

static void test_cancel(void **state)
{
    struct fixture *f = *state;
    struct fetch t;
    append_committed(f, 1);
    t.answers = 0; /* answered, callback due: the slices are released */
    partition_fetch(f->partition, &t.req, 0, MAX_BYTES, NULL, on_fetched);
    partition_fetch_cancel(&t.req);
    fixture_turn(f);
    assert_failed_with(&t, ERR_CANCELED);
    assert_int_equal(f->group->batches[0].bytes.owner->references, 1);

    f->group->async_reads = true; /* the log is reading */
    t.answers = 0;
    partition_fetch(f->partition, &t.req, 0, MAX_BYTES, NULL, on_fetched);
    partition_fetch_cancel(&t.req);
    fixture_turn(f);
    assert_failed_with(&t, ERR_CANCELED);
    assert_int_equal(f->group->batches[0].bytes.owner->references, 1);
}

/* ---- reads from the disk ---- */

static void test_asynchronous_read(void **state)
{
    struct fixture *f = *state;
    f->group->async_reads = true;
    append_committed(f, 10);
    struct fetch t;
    fetch(f, &t, 0, MAX_BYTES);
    assert_got(&t, 1, 10);
}

static void test_damage_sends_the_client_to_another_replica(void **state)
{
    struct fixture *f = *state;
    append_committed(f, 1);
    f->group->async_reads = true;
    f->group->read_status = ERR_CORRUPT;
    struct fetch t;
    fetch(f, &t, 0, MAX_BYTES);
    assert_failed_with(&t, ERR_REPLICA_FAILED);
}

/* ---- leadership ---- */

static void test_follower_does_not_serve(void **state)
{
    struct fixture *f = *state;
    append_committed(f, 1);
    fake_group_lose(f->group, 2, 0);
    struct fetch t;
    fetch(f, &t, 0, MAX_BYTES);
    assert_failed_with(&t, ERR_NOT_LEADER);
}

static void test_lost_leadership_ends_the_wait(void **state)
{
    struct fixture *f = *state;
    struct watch t;
    watch(f, &t);
    fake_group_lose(f->group, 2, 0);
    fixture_turn(f);
    assert_notified(&t, ERR_NOT_LEADER);
}

static void test_stop_ends_waits_and_reads(void **state)
{
    struct fixture *f = *state;
    struct watch waiting;
    struct fetch reading;
    append_committed(f, 1);
    watch(f, &waiting);
    f->group->async_reads = true;
    reading.answers = 0;
    partition_fetch(f->partition, &reading.req, 0, MAX_BYTES, NULL, on_fetched);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_turn(f);
    assert_notified(&waiting, ERR_NOT_LEADER);
    assert_failed_with(&reading, ERR_NOT_LEADER);
    assert_int_equal(f->cluster.stopped, 1);
}

/* ---- old records ---- */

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

static void test_fetch_from_disk_waits_for_the_throttle(void **state)
{
    struct fixture *f = *state;
    struct fetch old;
    append_committed(f, 1);
    make_busy(f);
    f->group->async_reads = true;
    fetch(f, &old, 0, MAX_BYTES);
    assert_int_equal(old.answers, 0);
    fake_env_advance(&f->env, 1);
    assert_int_equal(old.answers, 0);
    fake_env_advance(&f->env, 40);
    assert_got(&old, 1, 1);
    assert_int_equal(f->throttle.wait_ns.count, 1);
}

static void test_fetch_from_memory_is_not_throttled(void **state)
{
    struct fixture *f = *state;
    struct fetch t;
    append_committed(f, 1);
    make_busy(f);
    uint64_t charged = f->throttle.buckets[THROTTLE_NORMAL].total_bytes;
    fetch(f, &t, 0, MAX_BYTES); /* from the tail cache */
    assert_got(&t, 1, 1);
    f->group->async_reads = true;
    f->group->is_cold = false;
    fetch(f, &t, 0, MAX_BYTES); /* from the page cache */
    assert_got(&t, 1, 1);
    assert_int_equal(f->throttle.buckets[THROTTLE_NORMAL].total_bytes, charged);
}

static size_t room_for_one_batch(struct fetch_req *req, size_t wanted)
{
    (void)req;
    assert_int_equal(wanted, MAX_BYTES);
    return 1;
}

/* Thousands may wait, each with what there was room for when it came. */
static void test_old_records_are_read_as_far_as_there_is_room(void **state)
{
    struct fixture *f = *state;
    struct fetch t;
    append_committed(f, 1);
    append_committed(f, 1);
    make_busy(f);
    f->group->async_reads = true;
    t.answers = 0;
    partition_fetch(f->partition, &t.req, 0, MAX_BYTES, room_for_one_batch, on_fetched);
    fake_env_advance(&f->env, 40);
    assert_got(&t, 1, 1);
}

static void test_cancel_and_stop_while_giving_way(void **state)
{
    struct fixture *f = *state;
    struct fetch canceled, stopped;
    append_committed(f, 1);
    make_busy(f);
    f->group->async_reads = true;
    fetch(f, &canceled, 0, MAX_BYTES);
    fetch(f, &stopped, 0, MAX_BYTES);
    partition_fetch_cancel(&canceled.req);
    fixture_turn(f);
    assert_failed_with(&canceled, ERR_CANCELED);
    assert_int_equal(stopped.answers, 0);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_turn(f);
    assert_failed_with(&stopped, ERR_NOT_LEADER);
    assert_int_equal(f->cluster.stopped, 1);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, fixture_setup, fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_reads_from_the_batch_that_holds_the_offset),
        TEST(test_out_of_range),
        TEST(test_beyond_the_end_is_refused_by_a_confirmed_leader_only),
        TEST(test_the_log_may_grow_up_to_the_offset_meanwhile),
        TEST(test_cancel_and_stop_while_leadership_is_confirmed),
        TEST(test_uncommitted_records_are_not_served),
        TEST(test_fetch_of_many_batches_is_limited_in_slices),
        TEST(test_watcher_after_commit_is_notified_outside_apply),
        TEST(test_watcher_after_several_commits_is_notified_once),
        TEST(test_thousands_of_watchers_are_notified_over_several_iterations),
        TEST(test_cancel),
        TEST(test_asynchronous_read),
        TEST(test_damage_sends_the_client_to_another_replica),
        TEST(test_follower_does_not_serve),
        TEST(test_lost_leadership_ends_the_wait),
        TEST(test_stop_ends_waits_and_reads),
        TEST(test_fetch_from_disk_waits_for_the_throttle),
        TEST(test_fetch_from_memory_is_not_throttled),
        TEST(test_old_records_are_read_as_far_as_there_is_room),
        TEST(test_cancel_and_stop_while_giving_way),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
