/* Tests the core consumer against the model broker: start offsets, ordering, credit, leader changes and
 * re-created topics. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

TEST(test_consumer_reads_every_partition_in_order)
{
    static const char *const options[] = {"report.end", "true", NULL};
    struct consumer *c = consumer_start(3, options);

    for (int i = 0; i < 60; i++)
        consumer_append(c, (uint32_t)i % 3, 10);
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 600);
    consumer_await(c, &c->ends, 3);
    consumer_append(c, 1, 5);
    consumer_await(c, &c->count, 605);
    consumer_await(c, &c->ends, 4);
    consumer_stop(c);
}

struct waiting {
    struct inbox *inbox;
    atomic_int thread; /* The thread id, or 0 until the thread runs. */
    bool is_done;
};

static void *wait_for_ten(void *data)
{
    struct waiting *w = data;

    atomic_store(&w->thread, gettid());
    w->is_done = inbox_wait_finished(w->inbox, "orders", 0, 10, 10000);
    return NULL;
}

static bool is_asleep(int thread)
{
    char path[64], state = 0;

    snprintf(path, sizeof(path), "/proc/self/task/%d/stat", thread);
    FILE *file = fopen(path, "r");
    if (file == NULL)
        return false;
    int found = fscanf(file, "%*d (%*[^)]) %c", &state);
    fclose(file);
    return found == 1 && state == 'S';
}

/* Records before the consumer's start offset count as processed, so setting that offset must wake a thread
 * that waits for them. */
TEST(test_subscribe_wakes_thread_that_waits_for_offset_below_start_offset)
{
    struct consumer *c = consumer_start(1, NULL);
    struct waiting w = {.inbox = c->n.inbox};
    pthread_t thread;

    consumer_append(c, 0, 10);
    assert_int_equal(pthread_create(&thread, NULL, wait_for_ten, &w), 0);
    while (atomic_load(&w.thread) == 0 || !is_asleep(atomic_load(&w.thread)))
        sched_yield();
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 10);
    network_run(&c->n, 100 * MS);
    pthread_join(thread, NULL);
    assert_true(w.is_done);
    consumer_stop(c);
}

/* The HELLO, metadata and SUBSCRIBE responses and every push contain fields that this client does not
 * know. */
TEST(test_consumer_ignores_unknown_fields_from_newer_node)
{
    static const char *const options[] = {"report.end", "true", NULL};
    struct consumer *c = consumer_start(1, options);
    c->n.broker.is_newer = true;
    consumer_append(c, 0, 20);
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 20);
    assert_int_equal(c->errors, 0);
    consumer_stop(c);
}

/* A long-lived client may create a new consumer for each job. */
TEST(test_consumer_reads_records_after_client_has_created_5000_consumers)
{
    struct consumer *c = consumer_start(1, NULL);
    for (int i = 0; i < 5000; i++) {
        network_close_consumer(&c->n);
        network_open_consumer(&c->n);
    }
    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 10);
    consumer_stop(c);
}

TEST(test_consumer_starting_in_mid_batch_skips_earlier_records)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 10);
    consumer_append(c, 0, 10);
    c->next[0] = 13;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 13);
    consumer_await(c, &c->count, 7);
    assert_int_equal(c->next[0], 20);
    consumer_stop(c);
}

TEST(test_consumer_starting_at_end_reads_only_new_records)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 10);
    c->next[0] = 10;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_END, 0);
    network_run(&c->n, 20 * MS);
    consumer_append(c, 0, 3);
    consumer_await(c, &c->count, 3);
    consumer_stop(c);
}

static bool has_list_offset_request(struct network *n, void *data)
{
    (void)data;
    return n->broker.list_offset_requests > 0;
}

TEST(test_consumer_starting_at_future_time_misses_no_new_record)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 10);
    c->next[0] = 10;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_TIME, 5000);
    network_run_until(&c->n, has_list_offset_request, NULL, 1000 * MS);
    /* These records match the timestamp and are committed before the response arrives. */
    consumer_append(c, 0, 3);
    consumer_await(c, &c->count, 3);
    consumer_stop(c);
}

/* The node may push at most prefetch.bytes beyond the batches that the application has released. */
TEST(test_consumer_grants_credit_only_for_released_batches)
{
    static const char *const options[] = {"prefetch.bytes", "64k", NULL};
    struct consumer *c = consumer_start(1, options);

    for (int i = 0; i < 400; i++)
        broker_append(&c->n.broker, 0, i, 1, 1000);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    network_run(&c->n, 100 * MS);
    assert_in_range(c->n.broker.pushed_bytes, 60 * 1024, 67 * 1024);
    struct flotilla_batch *held[20];
    for (int i = 0; i < 20; i++) {
        held[i] = inbox_poll(c->n.inbox, 0);
        assert_non_null(held[i]);
    }
    network_run(&c->n, 100 * MS);
    /* Polling without releasing grants no credit. */
    assert_in_range(c->n.broker.pushed_bytes, 60 * 1024, 67 * 1024);
    for (int i = 0; i < 20; i++)
        consumer_take(c, held[i]);
    network_run(&c->n, 100 * MS);
    assert_in_range(c->n.broker.pushed_bytes, 80 * 1024, 88 * 1024);
    consumer_await(c, &c->count, 400);
    consumer_stop(c);
}

TEST(test_consumer_resumes_at_its_position_after_leader_change)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 100);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 100);
    for (int round = 0; round < 10; round++) {
        uint32_t leader = c->n.broker.partitions[0].leader;
        if (round % 2 == 0) {
            network_kill(&c->n, leader);
            network_run(&c->n, 10 * MS);
        }
        broker_move_leader(&c->n.broker, 0, leader % 3 + 1);
        consumer_append(c, 0, 10);
        consumer_await(c, &c->count, 100 + 10 * (round + 1));
        c->n.down[leader] = false;
    }
    assert_int_equal(c->errors, 0);
    consumer_stop(c);
}

TEST(test_consumer_backs_off_and_keeps_its_position_while_bucket_is_unavailable)
{
    struct consumer *c = consumer_start(1, NULL);
    struct broker *b = &c->n.broker;

    consumer_append(c, 0, 100);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 100);
    b->read_error = ERR_REMOTE_UNAVAILABLE;
    b->subscribe_requests = b->metadata_requests = 0;
    consumer_append(c, 0, 10);
    network_run(&c->n, 10000 * MS);
    assert_in_range(b->metadata_requests, 0, 10);
    assert_in_range(b->subscribe_requests, 10, 150);
    b->read_error = 0;
    consumer_await(c, &c->count, 110);
    assert_int_equal(c->errors, 0);
    consumer_stop(c);
}

TEST(test_consumer_applies_reset_policy_when_offset_is_out_of_range)
{
    static const char *const options[] = {"offset.reset", "error", NULL};
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 50);
    consumer_await(c, &c->count, 10); /* The default policy is earliest. */
    consumer_stop(c);

    c = consumer_start(1, options);
    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 50);
    consumer_await(c, &c->errors, 1);
    assert_int_equal(c->last_error, ERR_OFFSET_OUT_OF_RANGE);
    assert_non_null(strstr(c->message, "orders/0"));
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 10);
    consumer_stop(c);
}

static bool has_subscribe_request(struct network *n, void *data)
{
    (void)data;
    return n->broker.subscribe_requests > 0;
}

/* A leader with a full disk deletes records early, and its successor may still have them. The consumer's
 * position must not move backwards because of that. */
TEST(test_consumer_does_not_rewind_when_log_start_decreases)
{
    struct consumer *c = consumer_start(1, NULL);

    for (int i = 0; i < 3; i++)
        consumer_append(c, 0, 10);
    c->n.broker.partitions[0].start_offset = 20;
    c->next[0] = 15;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 15);
    network_run_until(&c->n, has_subscribe_request, NULL, 5000 * MS);
    c->n.broker.partitions[0].start_offset = 0;
    consumer_await(c, &c->count, 15);
    consumer_stop(c);
}

/* Reads a topic that is deleted and re-created. Offsets of the old topic must affect neither the position nor
 * the commits in the new one. */
static void read_recreated_topic(enum flotilla_start start)
{
    static const char *const options[] = {"group", "g1", NULL};
    struct consumer *c = consumer_start(1, options);
    struct core_commit commit = {.timeout_ns = 1000 * MS};

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, start, 0);
    consumer_await(c, &c->count, 10);
    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 100 * MS);
    consumer_append(c, 0, 10);
    consumer_await(c, &c->count, 20); /* These records are not committed. */
    broker_recreate_topic(&c->n.broker);
    c->next[0] = 0;
    consumer_append(c, 0, 10);
    for (uint32_t i = 1; i <= BROKER_NODES; i++)
        network_cut(&c->n, i);
    consumer_await(c, &c->count, 30);
    core_consumer_commit(c->n.consumer, &commit);
    network_run(&c->n, 100 * MS);
    /* The offset equals the old topic's, but must be committed again. */
    assert_int_equal(c->n.broker.partitions[0].committed[1], 10);
    consumer_append(c, 0, 30);
    consumer_await(c, &c->count, 60);
    assert_int_equal(c->errors, 0);
    consumer_stop(c);
}

TEST(test_consumer_restarts_at_beginning_when_topic_is_recreated)
{
    read_recreated_topic(FLOTILLA_START_COMMITTED);
    read_recreated_topic(FLOTILLA_START_BEGINNING);
}

/* Only one error may be reported, even though a LIST_OFFSET call to the frozen leader is still in flight. */
TEST(test_consumer_reports_one_error_when_topic_is_deleted)
{
    static const char *const options[] = {"request.timeout.ms", "2500", "metadata.refresh.ms", "100", NULL};
    struct consumer *c = consumer_start(1, options);

    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_END, 0);
    network_run(&c->n, 100 * MS);
    c->n.frozen[1] = true;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    network_run(&c->n, 1 * MS);
    c->n.broker.topic_exists = false;
    consumer_await(c, &c->errors, 1);
    network_run(&c->n, 3000 * MS);
    consumer_take_all(c);
    assert_int_equal(c->errors, 1);
    assert_int_equal(c->last_error, ERR_UNKNOWN_TOPIC);
    consumer_stop(c);
}

TEST(test_consumer_reports_error_for_unknown_topic_or_partition)
{
    struct consumer *c = consumer_start(1, NULL);

    core_consumer_subscribe(c->n.consumer, "nowhere", FLOTILLA_PARTITION_ALL, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->errors, 1);
    assert_int_equal(c->last_error, ERR_UNKNOWN_TOPIC);
    core_consumer_subscribe(c->n.consumer, "orders", 7, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->errors, 2);
    assert_int_equal(c->last_error, ERR_UNKNOWN_PARTITION);
    consumer_stop(c);
}

TEST(test_consumer_retries_when_leader_does_not_know_new_topic_yet)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 0);
    consumer_await(c, &c->count, 10);
    core_consumer_unsubscribe(c->n.consumer, "orders", 0);
    c->n.broker.topic_exists = false;
    c->next[0] = 5;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 5);
    network_run(&c->n, 300 * MS);
    c->n.broker.topic_exists = true;
    consumer_await(c, &c->count, 15);
    assert_int_equal(c->errors, 0);
    consumer_stop(c);
}

/* A node that has just restarted or is isolated may report an outdated partition count. */
TEST(test_consumer_waits_for_partition_missing_from_outdated_metadata)
{
    struct consumer *c = consumer_start(3, NULL);

    consumer_append(c, 2, 10);
    c->n.broker.partition_count = 1;
    core_consumer_subscribe(c->n.consumer, "orders", 2, FLOTILLA_START_BEGINNING, 0);
    network_run(&c->n, 500 * MS);
    assert_int_equal(c->errors, 0);
    c->n.broker.partition_count = 3;
    consumer_await(c, &c->count, 10);
    consumer_stop(c);
}

TEST(test_consumer_reports_error_instead_of_records_for_corrupt_batch)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 10);
    consumer_append(c, 0, 10);
    c->n.broker.partitions[0].batches[1].bytes.data[80] ^= 1;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->errors, 1);
    assert_int_equal(c->last_error, ERR_CORRUPT);
    assert_int_equal(c->count, 10);
    consumer_stop(c);
}

TEST(test_seek_drops_prefetched_batches)
{
    struct consumer *c = consumer_start(1, NULL);

    for (int i = 0; i < 10; i++)
        consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    network_run(&c->n, 100 * MS);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, 42);
    c->next[0] = 42;
    consumer_await(c, &c->count, 58);
    inbox_pause(c->n.inbox, "orders", 0, true);
    consumer_append(c, 0, 10);
    network_run(&c->n, 100 * MS);
    consumer_take_all(c);
    assert_int_equal(c->count, 58);
    inbox_pause(c->n.inbox, "orders", 0, false);
    consumer_await(c, &c->count, 68);
    core_consumer_unsubscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL);
    consumer_append(c, 0, 10);
    network_run(&c->n, 100 * MS);
    consumer_take_all(c);
    assert_int_equal(c->count, 68);
    consumer_stop(c);
}

static unsigned active_subscriptions(const struct network *n)
{
    unsigned count = 0;

    for (size_t i = 0; i < NETWORK_CONNECTIONS; i++)
        for (size_t j = 0; n->connections[i].used && j < BROKER_SUBSCRIPTIONS; j++)
            count += n->connections[i].session.subscriptions[j].active;
    return count;
}

TEST(test_rapid_seeks_leave_only_one_subscription)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 10);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    network_run(&c->n, 100 * MS);
    c->n.latency_ns = 50 * MS;
    for (int offset = 1; offset <= 5; offset++) {
        core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_OFFSET, offset);
        network_run(&c->n, 1 * MS);
    }
    network_run(&c->n, 500 * MS);
    assert_int_equal(active_subscriptions(&c->n), 1);
    consumer_stop(c);
}

TEST(test_consumer_with_one_connection_left_opens_another)
{
    static const char *const options[] = {"metadata.refresh.ms", "60000", NULL};
    struct consumer *c = consumer_start(1, options);
    unsigned ready = 0;

    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_END, 0);
    network_run(&c->n, 1000 * MS);
    network_cut(&c->n, 2);
    network_cut(&c->n, 3);
    network_run(&c->n, 1000 * MS);
    for (uint32_t i = 0; i < c->n.core->endpoint_count; i++)
        ready += c->n.core->endpoints[i]->state == ENDPOINT_READY && c->n.core->endpoints[i]->node_id > 1;
    assert_true(ready > 0);
    consumer_stop(c);
}

/* Reads 20 records. While the consumer is away, the log skips from `lost_from` to 20, and gets 10 more. */
static void consume_across_restore(const char *reset, int64_t lost_from, bool fails)
{
    struct consumer *c = consumer_start(1, (const char *const[]){"offset.reset", reset, NULL});
    consumer_append(c, 0, 20);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 20);
    network_kill_all(&c->n);
    c->n.broker.partitions[0].skip[0] = lost_from;
    c->n.broker.partitions[0].skip[1] = 20;
    consumer_append(c, 0, 10);
    network_revive_all(&c->n);
    consumer_await(c, fails ? &c->errors : &c->count, fails ? 1 : 30);
    assert_int_equal(c->last_error, fails ? ERR_OFFSET_OUT_OF_RANGE : 0);
    assert_int_equal(c->count, fails ? 20 : 30);
    consumer_stop(c);
}

TEST(test_consumer_that_has_read_lost_records_fails_only_without_reset)
{
    consume_across_restore("error", 19, true);
    consume_across_restore("error", 20, false);
    consume_across_restore("earliest", 19, false);
    consume_across_restore("latest", 19, false);
}
