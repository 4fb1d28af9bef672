/* Tests that positions and commits pass the offsets for which a consumer receives no records. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"

static struct consumer *start(void)
{
    static const char *const options[] = {"group", "g1", "report.end", "true", NULL};
    struct consumer *c = consumer_start(1, options);

    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_COMMITTED, 0);
    return c;
}

static int64_t position(struct consumer *c)
{
    struct inbox_progress progress;

    assert_true(inbox_progress(c->n.inbox, "orders", 0, &progress));
    return progress.position;
}

static int64_t commit(struct consumer *c)
{
    consumer_commit(c);
    return c->n.broker.partitions[0].committed[1];
}

static struct flotilla_batch *next_batch(struct consumer *c)
{
    network_run(&c->n, 100 * MS);
    struct flotilla_batch *batch = inbox_poll(c->n.inbox, 0);
    assert_non_null(batch);
    return batch;
}

TEST(test_hole_after_unprocessed_records_is_passed_only_with_them)
{
    struct consumer *c = start();

    consumer_append(c, 0, 3);
    broker_append_hole(&c->n.broker, 0, 2);
    network_run(&c->n, 100 * MS);
    assert_int_equal(position(c), 0);
    assert_int_equal(commit(c), 0);
    struct flotilla_batch *batch = next_batch(c);
    broker_append_hole(&c->n.broker, 0, 1);
    assert_int_equal(commit(c), 0);
    assert_int_equal(position(c), 6);
    consumer_take(c, batch);
    assert_int_equal(commit(c), 6);
    assert_true(inbox_wait_finished(c->n.inbox, "orders", 0, 6, 0));
    consumer_stop(c);
}

TEST(test_hole_after_unread_records_is_not_committed)
{
    struct consumer *c = start();

    consumer_append(c, 0, 3);
    broker_append_hole(&c->n.broker, 0, 1);
    struct flotilla_batch *batch = next_batch(c);
    assert_non_null(flotilla_batch_next(batch));
    flotilla_batch_release(batch);
    assert_int_equal(commit(c), 1);
    consumer_stop(c);
}

TEST(test_partition_without_visible_records_reaches_its_end)
{
    struct consumer *c = start();

    consumer_append(c, 0, 4);
    broker_thin_last_batch(&c->n.broker, 0, 0);
    broker_append_hole(&c->n.broker, 0, 3);
    struct flotilla_batch *batch = next_batch(c);
    assert_int_equal(batch->kind, INBOX_END);
    assert_int_equal(flotilla_batch_offset(batch), 7);
    flotilla_batch_release(batch);
    assert_int_equal(position(c), 7);
    assert_int_equal(commit(c), 7);
    consumer_stop(c);
}

TEST(test_thinned_batch_released_at_its_last_record_is_committed_completely)
{
    struct consumer *c = start();

    consumer_append(c, 0, 5);
    broker_thin_last_batch(&c->n.broker, 0, 2);
    struct flotilla_batch *batch = next_batch(c);
    assert_int_equal(flotilla_batch_next(batch)->offset, 0);
    assert_int_equal(flotilla_batch_next(batch)->offset, 1);
    flotilla_batch_release(batch);
    assert_int_equal(commit(c), 5);
    consumer_stop(c);
}
