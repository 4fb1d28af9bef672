/* Tests that processing=at-most-once repeats no record, and skips none unless the consumer fails. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/api/consumer.h"
#include "tests/unit/client/helper_server.h"

enum { TIMEOUT_MS = 20000 };

static struct server *server;
static struct flotilla_client *client;
static struct flotilla_consumer *consumer;

static void append_batches(struct broker *b)
{
    for (int first = 0; first < 30; first += 10)
        broker_append(b, 0, first, 10, 0);
}

static void reject_commits(struct broker *b)
{
    append_batches(b);
    b->commit_error = ERR_UNKNOWN_MEMBER;
}

static void subscribe(void)
{
    assert_int_equal(flotilla_consumer_subscribe(consumer, "orders", 0, FLOTILLA_START_COMMITTED, 0, NULL, 0),
                     0);
}

static void restart(void)
{
    flotilla_consumer_destroy(consumer);
    assert_int_equal(flotilla_consumer_create(&consumer, client, NULL, NULL, 0), 0);
    subscribe();
}

static void start(void (*prepare)(struct broker *b))
{
    struct flotilla_options *options = flotilla_options_create();

    server = server_start_prepared(1, prepare);
    flotilla_options_set(options, "group", "g1", NULL, 0);
    flotilla_options_set(options, "processing", "at-most-once", NULL, 0);
    assert_int_equal(flotilla_client_create(&client, server_bootstrap(server), options, NULL, 0), 0);
    flotilla_options_destroy(options);
    restart();
}

static int stop(void **)
{
    flotilla_consumer_destroy(consumer);
    consumer = NULL;
    flotilla_client_destroy(client);
    server_stop(server);
    return 0;
}

TEST_FIXTURE(NULL, stop);

/* Polls a batch and reads the offsets from `first` up to `end`. */
static struct flotilla_batch *read_range(int64_t first, int64_t end)
{
    struct flotilla_batch *batch;

    assert_int_equal(flotilla_consumer_poll(consumer, TIMEOUT_MS, &batch, NULL, 0), 0);
    for (int64_t offset = first; offset < end; offset++)
        assert_int_equal(flotilla_batch_next(batch)->offset, offset);
    return batch;
}

TEST(test_unread_records_survive_destroy_and_unsubscribe)
{
    start(append_batches);
    flotilla_batch_release(read_range(0, 3));
    assert_int_equal(flotilla_consumer_commit(consumer, TIMEOUT_MS, NULL, 0), 0);
    assert_int_equal(flotilla_consumer_committed(consumer, "orders", 0), 10);
    restart();
    flotilla_batch_release(read_range(3, 5));
    assert_int_equal(flotilla_consumer_unsubscribe(consumer, "orders", FLOTILLA_PARTITION_ALL, NULL, 0), 0);
    subscribe();
    flotilla_batch_release(read_range(5, 10));
}

TEST(test_records_after_unread_ones_are_not_repeated)
{
    start(append_batches);
    struct flotilla_batch *first = read_range(0, 3);
    flotilla_batch_release(read_range(10, 15));
    flotilla_batch_release(first);
    restart();
    flotilla_batch_release(read_range(15, 20));
}

TEST(test_late_commit_of_an_earlier_batch_does_not_lower_the_offset)
{
    start(append_batches);
    /* This stands for another thread, which takes the first batch and fails to commit it. */
    struct flotilla_batch *first = inbox_poll(consumer->inbox, TIMEOUT_MS);
    flotilla_batch_release(read_range(10, 20));
    flotilla_batch_release(first);
    flotilla_batch_release(read_range(0, 10));
    restart();
    flotilla_batch_release(read_range(20, 30));
}

TEST(test_rejected_commit_is_reported_and_stops_the_partition)
{
    struct flotilla_batch *batch;

    start(reject_commits);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(flotilla_consumer_poll(consumer, TIMEOUT_MS, &batch, NULL, 0),
                         FLOTILLA_ERR_FENCED_MEMBER);
        assert_int_equal(flotilla_consumer_poll(consumer, 50, &batch, NULL, 0), FLOTILLA_ERR_TIMED_OUT);
        assert_int_equal(flotilla_consumer_partition_error(consumer, "orders", 0, NULL, 0),
                         FLOTILLA_ERR_FENCED_MEMBER);
        subscribe();
    }
}
