/* Tests that the unread records of a released batch are delivered again, and that no commit passes them. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"

/* Starts a consumer that has prefetched three batches of ten records. */
static struct consumer *start(void)
{
    static const char *const options[] = {"group", "g1", NULL};
    struct consumer *c = consumer_start(1, options);

    for (int i = 0; i < 3; i++)
        consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_COMMITTED, 0);
    network_run(&c->n, 100 * MS);
    return c;
}

/* Polls a batch and reads the offsets from `first` up to `end`. */
static struct flotilla_batch *read_range(struct consumer *c, int64_t first, int64_t end)
{
    struct flotilla_batch *batch = inbox_poll(c->n.inbox, 0);

    assert_non_null(batch);
    assert_int_equal(flotilla_batch_offset(batch), first);
    for (int64_t offset = first; offset < end; offset++)
        assert_int_equal(flotilla_batch_next(batch)->offset, offset);
    return batch;
}

static void expect_progress(struct consumer *c, int64_t offset)
{
    struct inbox_progress progress;

    consumer_commit(c);
    assert_int_equal(c->n.broker.partitions[0].committed[1], offset);
    assert_true(inbox_progress(c->n.inbox, "orders", 0, &progress));
    assert_int_equal(progress.position, offset);
    assert_int_equal(progress.lag, 30 - offset);
}

TEST(test_batch_released_at_any_record_continues_there)
{
    struct consumer *c = start();

    for (int64_t offset = 0; offset < 30; offset++) {
        flotilla_batch_release(read_range(c, offset, offset));
        flotilla_batch_release(read_range(c, offset, offset + 1));
        expect_progress(c, offset + 1);
    }
    assert_null(inbox_poll(c->n.inbox, 0));
    consumer_stop(c);
}

TEST(test_batches_released_out_of_order_return_in_order)
{
    struct consumer *c = start();
    struct flotilla_batch *first = read_range(c, 0, 3), *second = read_range(c, 10, 15);

    flotilla_batch_release(read_range(c, 20, 30));
    flotilla_batch_release(first);
    expect_progress(c, 3);
    first = read_range(c, 3, 4);
    consumer_commit(c);
    assert_int_equal(c->n.broker.partitions[0].committed[1], 3);
    flotilla_batch_release(second);
    flotilla_batch_release(first);
    flotilla_batch_release(read_range(c, 4, 10));
    expect_progress(c, 15);
    flotilla_batch_release(read_range(c, 15, 20));
    expect_progress(c, 30);
    consumer_stop(c);
}

TEST(test_corrupt_batch_stops_its_partition_until_a_seek)
{
    struct consumer *c = start();
    struct flotilla_batch *batch = read_range(c, 0, 0);

    memset((void *)(uintptr_t)(batch->data + BATCH_HEADER_SIZE), 0xff, 12);
    assert_null(flotilla_batch_next(batch));
    flotilla_batch_release(batch);
    consumer_take_all(c);
    assert_int_equal(c->errors, 1);
    assert_int_equal(c->last_error, ERR_CORRUPT);
    expect_progress(c, 0);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, c->next[0] = 10);
    consumer_await(c, &c->count, 20);
    consumer_stop(c);
}

TEST(test_record_that_is_put_back_is_delivered_again)
{
    struct consumer *c = start();

    for (int64_t first = 0; first < 10; first += 9) {
        struct flotilla_batch *batch = read_range(c, first, 10);
        flotilla_batch_put_back(batch);
        flotilla_batch_release(batch);
        expect_progress(c, 9);
    }
    flotilla_batch_release(read_range(c, 9, 10));
    expect_progress(c, 10);
    consumer_stop(c);
}

TEST(test_unread_records_before_a_corrupt_batch_are_delivered)
{
    struct consumer *c = start();
    struct flotilla_batch *first = read_range(c, 0, 3), *second = read_range(c, 10, 10);

    memset((void *)(uintptr_t)(second->data + BATCH_HEADER_SIZE), 0xff, 12);
    assert_null(flotilla_batch_next(second));
    flotilla_batch_release(second);
    consumer_take_all(c);
    flotilla_batch_release(first);
    c->next[0] = 3;
    consumer_take_all(c);
    assert_int_equal(c->count, 7);
    expect_progress(c, 10);
    consumer_stop(c);
}

TEST(test_denied_commit_of_a_later_batch_keeps_unread_records)
{
    struct consumer *c = start();
    struct flotilla_batch *first = read_range(c, 0, 3), *second = read_range(c, 10, 10);

    assert_true(core_consumer_redeliver(c->n.consumer, second, ERR_GROUP_DENIED, "denied"));
    flotilla_batch_release(second);
    flotilla_batch_release(first);
    c->next[0] = 3;
    consumer_await(c, &c->count, 27);
    consumer_stop(c);
}
