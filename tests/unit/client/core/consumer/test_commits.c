/* Tests which offsets a consumer commits, and how commits behave when the coordinator is unreachable. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"

static const char *const in_a_group[] = {"group", "g1", NULL};

struct committed {
    int count;
    int status;
};

static void on_commit(void *data, int status, const char *message)
{
    struct committed *c = data;

    (void)message;
    c->count++;
    c->status = status;
}

TEST(test_commit_covers_only_processed_records_of_batch)
{
    struct consumer *c = consumer_start(1, in_a_group);
    struct committed committed = {0};
    struct core_commit commit = {.timeout_ns = 1000 * MS, .cb = on_commit, .data = &committed};

    for (int i = 0; i < 3; i++)
        consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_COMMITTED, 0);
    network_run(&c->n, 100 * MS);
    struct flotilla_batch *first = inbox_poll(c->n.inbox, 0);
    struct flotilla_batch *second = inbox_poll(c->n.inbox, 0);
    assert_non_null(first);
    assert_non_null(second);
    consumer_take(c, first);
    assert_int_equal(c->count, 10);
    for (int i = 0; i < 4; i++)
        assert_int_equal(flotilla_batch_next(second)->offset, 10 + i);
    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 100 * MS);
    assert_int_equal(committed.count, 1);
    assert_int_equal(committed.status, 0);
    /* The fourth record is not processed yet. */
    assert_int_equal(c->n.broker.partitions[0].committed[1], 13);
    flotilla_batch_release(second);

    /* A second consumer in the group resumes at that offset, even after the coordinator moves. */
    network_close_consumer(&c->n);
    network_open_consumer(&c->n);
    c->n.broker.offsets.leader = 2;
    c->n.broker.offsets.epoch++;
    c->next[0] = 13;
    c->count = 0;
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_COMMITTED, 0);
    consumer_await(c, &c->count, 17);
    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 100 * MS);
    assert_int_equal(c->n.broker.partitions[0].committed[1], 30);
    consumer_stop(c);
}

/* The coordinator is unavailable, so the commit arrives after the topic has been deleted and re-created. */
TEST(test_delayed_commit_does_not_apply_to_recreated_topic)
{
    struct consumer *c = consumer_start(1, in_a_group);
    struct core_commit commit = {.topic = "orders", .offset = 10, .timeout_ns = 5000 * MS};

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_COMMITTED, 0);
    consumer_await(c, &c->count, 10);
    c->n.broker.offsets.leader = 0;
    c->n.broker.offsets.epoch++;
    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 100 * MS);
    broker_recreate_topic(&c->n.broker);
    c->next[0] = 0;
    consumer_append(c, 0, 30);
    for (uint32_t i = 1; i <= BROKER_NODES; i++)
        network_cut(&c->n, i);
    network_run(&c->n, 500 * MS);
    c->n.broker.offsets.leader = 2;
    c->n.broker.offsets.epoch++;
    consumer_await(c, &c->count, 40);
    consumer_stop(c);
}

/* A new group commits its start offset. Otherwise, with offset.reset=latest, it would skip records that are
 * produced while no member is running. */
TEST(test_commit_of_new_group_stores_start_offset)
{
    static const char *const from_the_end[] = {"group", "g1", "offset.reset", "latest", NULL};
    struct consumer *c = consumer_start(1, from_the_end);

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_COMMITTED, 0);
    network_run(&c->n, 100 * MS);
    assert_true(inbox_has_finished(c->n.inbox));
    consumer_commit(c);
    network_close_consumer(&c->n);
    consumer_append(c, 0, 5);
    network_open_consumer(&c->n);
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_COMMITTED, 0);
    c->next[0] = 10;
    consumer_await(c, &c->count, 5);
    consumer_stop(c);
}

TEST(test_commit_stores_offset_again_after_it_expires)
{
    struct consumer *c = consumer_start(1, in_a_group);

    consumer_append(c, 0, 10);
    for (int round = 1; round <= 2; round++) {
        c->next[0] = 0;
        core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_COMMITTED, 0);
        consumer_await(c, &c->count, 10 * round);
        consumer_commit(c);
        assert_int_equal(c->n.broker.partitions[0].committed[1], 10);
        c->n.broker.partitions[0].committed[1] = -1;
    }
    consumer_stop(c);
}

/* Releasing later batches must not advance the committed offset past a batch that the application still
 * holds. */
TEST(test_commit_does_not_advance_past_unreleased_batch)
{
    struct consumer *c = consumer_start(1, in_a_group);

    for (int i = 0; i < 3; i++)
        consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    network_run(&c->n, 100 * MS);
    struct flotilla_batch *batches[3];
    for (int i = 0; i < 3; i++)
        batches[i] = inbox_poll(c->n.inbox, 0);
    while (flotilla_batch_next(batches[2]) != NULL)
        ;
    flotilla_batch_release(batches[2]);
    consumer_commit(c);
    assert_true(c->n.broker.partitions[0].committed[1] <= 0);
    for (int i = 0; i < 2; i++) {
        while (flotilla_batch_next(batches[i]) != NULL)
            ;
        flotilla_batch_release(batches[i]);
    }
    consumer_commit(c);
    assert_int_equal(c->n.broker.partitions[0].committed[1], 30);
    consumer_stop(c);
}

/* The metadata must be empty for every partition in the commit. */
TEST(test_commit_without_metadata_sends_empty_metadata)
{
    struct consumer *c = consumer_start(3, in_a_group);

    for (uint32_t partition = 0; partition < 3; partition++)
        consumer_append(c, partition, 10);
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 30);
    consumer_commit(c);
    for (uint32_t partition = 0; partition < 3; partition++)
        assert_int_equal(c->n.broker.partitions[partition].committed[1], 10);
    assert_int_equal(c->n.broker.metadata_size, 0);
    consumer_stop(c);
}

/* A queued commit must time out at its own deadline, even if the commit before it is still being retried. */
TEST(test_queued_commit_times_out_at_own_deadline)
{
    struct consumer *c = consumer_start(1, in_a_group);
    struct committed sent = {0}, waiting = {0}, long_timeout = {0};
    struct core_commit commit = {.timeout_ns = 60000 * MS, .cb = on_commit, .data = &sent};

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 10);
    network_kill_all(&c->n);
    core_consumer_commit(c->n.consumer, &commit);
    commit.data = &long_timeout;
    core_consumer_commit(c->n.consumer, &commit);
    commit.data = &waiting;
    commit.timeout_ns = 500 * MS;
    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 490 * MS);
    assert_int_equal(waiting.count, 0);
    network_run(&c->n, 20 * MS);
    assert_int_equal(waiting.count, 1);
    assert_int_equal(waiting.status, ERR_TIMED_OUT);
    assert_int_equal(sent.count + long_timeout.count, 0);
    network_revive_all(&c->n);
    network_run(&c->n, 2000 * MS);
    assert_int_equal(sent.count, 1);
    assert_int_equal(long_timeout.count, 1);
    assert_int_equal(sent.status + long_timeout.status, 0);
    assert_int_equal(c->n.broker.partitions[0].committed[1], 10);
    consumer_stop(c);
}

/* No commit callback may run after the consumer is destroyed. */
TEST(test_consumer_destroy_completes_pending_commits)
{
    struct consumer *c = consumer_start(1, in_a_group);
    struct committed sent = {0}, waiting = {0};
    struct core_commit commit = {.timeout_ns = 1000 * MS, .cb = on_commit, .data = &sent};

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 10);
    core_consumer_commit(c->n.consumer, &commit);
    commit.data = &waiting;
    core_consumer_commit(c->n.consumer, &commit);
    network_close_consumer(&c->n);
    assert_int_equal(sent.count, 1);
    assert_int_equal(sent.status, ERR_OUTCOME_UNKNOWN);
    assert_int_equal(waiting.count, 1);
    assert_int_equal(waiting.status, ERR_CANCELED);
    network_run(&c->n, 100 * MS);
    assert_int_equal(sent.count, 1);
    /* The first commit was already in flight. */
    assert_int_equal(c->n.broker.partitions[0].committed[1], 10);
    consumer_stop(c);
}
