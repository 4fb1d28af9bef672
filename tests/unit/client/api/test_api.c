/* Tests the public API with real threads and sockets against the model broker. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/include/flotilla.h"
#include "tests/unit/client/helper_server.h"
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { PARTITIONS = 3, RECORDS = 30000, THREADS = 3, TIMEOUT_MS = 20000 };

static struct flotilla_client *connect_to(struct server *s, const char *group)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    char error[300];

    assert_int_equal(flotilla_options_set(options, "group", group, error, sizeof(error)), 0);
    assert_int_equal(flotilla_options_set(options, "report.end", "true", error, sizeof(error)), 0);
    assert_int_equal(flotilla_options_set(options, "batch.bytes", "16k", error, sizeof(error)), 0);
    if (flotilla_client_create(&client, server_bootstrap(s), options, error, sizeof(error)) != 0)
        fail_msg("%s", error);
    flotilla_options_destroy(options);
    return client;
}

struct tally {
    atomic_int ok;
    atomic_int failed;
};

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    struct tally *tally = data;

    if (d->status == 0)
        atomic_fetch_add(&tally->ok, 1);
    else
        atomic_fetch_add(&tally->failed, 1);
}

struct worker {
    struct flotilla_producer *producer;
    int number;
    int failed;
};

static void *produce_some(void *data)
{
    struct worker *w = data;
    char value[32];

    for (int i = 0; i < RECORDS / THREADS; i++) {
        int size = sprintf(value, "%d", i);
        if (flotilla_produce(
                w->producer, "orders", w->number,
                &FLOTILLA_NEW_RECORD(.key = "key", .key_size = 3, .value = value, .value_size = (size_t)size),
                NULL, 0) != 0)
            w->failed++;
        if (i % 1000 == 0)
            flotilla_producer_poll(w->producer, 0, NULL, 0);
    }
    return NULL;
}

static void produce_from_threads(struct server *s, struct flotilla_producer *producer)
{
    struct worker workers[THREADS];
    pthread_t threads[THREADS];

    for (int i = 0; i < THREADS; i++) {
        workers[i] = (struct worker){producer, i, 0};
        assert_int_equal(pthread_create(&threads[i], NULL, produce_some, &workers[i]), 0);
    }
    for (int i = 0; i < 5; i++)
        server_cut(s);
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
        assert_int_equal(workers[i].failed, 0);
    }
}

/* Consumes all partitions to their end and returns the number of records. One thread wrote each partition, so
 * its values must be consecutive. */
static int consume_to_the_end(struct flotilla_consumer *consumer)
{
    int64_t next[PARTITIONS] = {0};
    int count = 0;
    int ends = 0;

    while (ends < PARTITIONS) {
        struct flotilla_batch *batch;
        flotilla_consumer_poll(consumer, TIMEOUT_MS, &batch, NULL, 0);
        const struct flotilla_record *r;
        assert_non_null(batch);
        ends += flotilla_batch_kind(batch) == FLOTILLA_BATCH_END;
        while ((r = flotilla_batch_next(batch)) != NULL) {
            char text[32] = "";
            memcpy(text, r->value, r->value_size);
            assert_int_equal(r->offset, next[r->partition]);
            assert_int_equal(atoi(text), next[r->partition]);
            assert_memory_equal(r->key, "key", 3);
            next[r->partition]++;
            count++;
        }
        flotilla_batch_release(batch);
    }
    return count;
}

TEST(test_client_delivers_all_records_despite_broken_connections)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client = connect_to(s, "g1");
    struct flotilla_producer *producer;
    struct flotilla_consumer *consumer;
    struct tally tally = {0};
    char error[300];

    assert_int_equal(
        flotilla_producer_create(&producer, client, NULL, on_delivery, &tally, error, sizeof(error)), 0);
    produce_from_threads(s, producer);
    assert_int_equal(flotilla_producer_flush(producer, TIMEOUT_MS, NULL, 0), 0);
    assert_int_equal(tally.ok, RECORDS);
    assert_int_equal(tally.failed, 0);
    assert_int_equal(flotilla_producer_pending(producer), 0);

    assert_int_equal(flotilla_consumer_create(&consumer, client, NULL, error, sizeof(error)), 0);
    assert_int_equal(flotilla_consumer_subscribe(consumer, "orders", FLOTILLA_PARTITION_ALL,
                                                 FLOTILLA_START_COMMITTED, 0, error, sizeof(error)),
                     0);
    assert_int_equal(consume_to_the_end(consumer), RECORDS);
    assert_int_equal(flotilla_consumer_lag(consumer, "orders", 0), 0);
    assert_int_equal(flotilla_consumer_commit(consumer, TIMEOUT_MS, error, sizeof(error)), 0);
    assert_int_equal(flotilla_consumer_committed(consumer, "orders", 1), RECORDS / THREADS);
    flotilla_consumer_destroy(consumer);
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    server_stop(s);
}

TEST(test_failed_admin_call_reports_its_cause)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client = connect_to(s, "");
    const struct flotilla_topic_info *info;
    char error[300];
    int64_t offset;

    assert_int_equal(flotilla_offset_list(client, "orders", 1, FLOTILLA_OFFSET_END, TIMEOUT_MS, &offset,
                                          error, sizeof(error)),
                     0);
    assert_int_equal(offset, 0);
    assert_int_equal(flotilla_offset_list(client, "orders", 9, FLOTILLA_OFFSET_END, TIMEOUT_MS, &offset,
                                          error, sizeof(error)),
                     FLOTILLA_ERR_UNKNOWN_PARTITION);
    assert_non_null(strstr(error, "orders/9"));
    assert_int_equal(flotilla_offset_list(client, "nowhere", 0, FLOTILLA_OFFSET_END, TIMEOUT_MS, &offset,
                                          error, sizeof(error)),
                     FLOTILLA_ERR_UNKNOWN_TOPIC);
    assert_non_null(strstr(error, "nowhere"));
    assert_int_equal(flotilla_topic_create(client,
                                           &FLOTILLA_TOPIC(.name = "new", .partitions = 1, .replicas = 1),
                                           TIMEOUT_MS, error, sizeof(error)),
                     0);
    assert_int_equal(flotilla_group_commit(client, "g2",
                                           &FLOTILLA_COMMIT(.topic = "orders", .partition = 1, .offset = 77),
                                           TIMEOUT_MS, error, sizeof(error)),
                     0);
    /* The model broker closes the connection on getTopic, so the call fails at its deadline. */
    assert_int_not_equal(flotilla_topic_describe(client, "orders", 200, &info, error, sizeof(error)), 0);
    assert_non_null(strstr(error, "gave up"));
    flotilla_client_destroy(client);
    server_stop(s);
}

TEST(test_cluster_status_retries_when_node_has_no_metadata_yet)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client = connect_to(s, "");
    const char *info;

    assert_int_equal(flotilla_cluster_status(client, TIMEOUT_MS, &info, NULL, 0), 0);
    assert_non_null(strstr(info, "\"controller\":2,"));
    flotilla_result_free(info);
    flotilla_client_destroy(client);
    server_stop(s);
}

TEST(test_produce_fails_after_block_timeout_when_cluster_is_down)
{
    struct flotilla_client *client;
    struct flotilla_producer *producer;
    struct flotilla_options *options = flotilla_options_create();
    char error[300];

    assert_int_equal(flotilla_client_create(&client, "no port here:x", NULL, error, sizeof(error)),
                     FLOTILLA_ERR_INVALID_ARGUMENT);
    flotilla_options_set(options, "block.ms", "50", NULL, 0);
    assert_int_equal(
        flotilla_client_create(&client, "127.0.0.1:1,localhost:1", options, error, sizeof(error)), 0);
    assert_int_equal(flotilla_producer_create(&producer, client, NULL, NULL, NULL, error, sizeof(error)), 0);
    assert_int_equal(
        flotilla_produce(producer, "orders", 0, &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL, 0),
        FLOTILLA_ERR_OVERLOADED);
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
}

static void *produce_to_unknown_topic(void *data)
{
    struct worker *w = data;

    w->failed = flotilla_produce(w->producer, "nowhere", w->number,
                                 &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL, 0);
    return NULL;
}

/* All waiting threads must get the error. None may keep waiting until block.ms expires. */
TEST(test_produce_to_unknown_topic_fails_on_all_threads)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    struct flotilla_producer *producer;
    struct worker workers[THREADS];
    pthread_t threads[THREADS];

    flotilla_options_set(options, "block.ms", "10000", NULL, 0);
    assert_int_equal(flotilla_client_create(&client, server_bootstrap(s), options, NULL, 0), 0);
    assert_int_equal(flotilla_producer_create(&producer, client, NULL, NULL, NULL, NULL, 0), 0);
    for (int i = 0; i < THREADS; i++) {
        workers[i] = (struct worker){producer, FLOTILLA_PARTITION_ANY, 0};
        assert_int_equal(pthread_create(&threads[i], NULL, produce_to_unknown_topic, &workers[i]), 0);
    }
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
        assert_int_equal(workers[i].failed, FLOTILLA_ERR_UNKNOWN_TOPIC);
    }
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    server_stop(s);
}

/* Produces oversized records. The size differs per thread, so each error message is distinct. */
static void *produce_oversized(void *data)
{
    struct worker *w = data;
    char expected[100], error[300];

    snprintf(expected, sizeof(expected), "a record of %d", (2 + w->number) * 100000);
    for (int i = 0; i < RECORDS && w->failed == 0; i++) {
        int rc = flotilla_produce_sync(
            w->producer, "orders", 0,
            &FLOTILLA_NEW_RECORD(.value = "", .value_size = (size_t)(2 + w->number) * 100000000), NULL, error,
            sizeof(error));
        w->failed = rc != FLOTILLA_ERR_TOO_LARGE || strncmp(error, expected, strlen(expected)) != 0;
    }
    return NULL;
}

TEST(test_concurrent_synchronous_produces_each_get_their_own_error_message)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client = connect_to(s, "");
    struct flotilla_producer *producer;
    struct worker workers[THREADS];
    pthread_t threads[THREADS];

    assert_int_equal(flotilla_producer_create(&producer, client, NULL, NULL, NULL, NULL, 0), 0);
    for (int i = 0; i < THREADS; i++) {
        workers[i] = (struct worker){producer, i, 0};
        assert_int_equal(pthread_create(&threads[i], NULL, produce_oversized, &workers[i]), 0);
    }
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
        assert_int_equal(workers[i].failed, 0);
    }
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    server_stop(s);
}

struct again {
    struct flotilla_producer *producer;
    int failed;
    int status; /* The result of producing from inside the callback. */
};

static void produce_again(void *data, const struct flotilla_delivery *d)
{
    struct again *again = data;

    if (d->status == 0)
        return;
    again->failed++;
    again->status = flotilla_produce(again->producer, "orders", 0,
                                     &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL, 0);
}

TEST(test_produce_during_destroy_is_rejected)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client = connect_to(s, "");
    struct again again = {0};

    assert_int_equal(flotilla_producer_create(&again.producer, client, NULL, produce_again, &again, NULL, 0),
                     0);
    assert_int_equal(flotilla_produce_sync(again.producer, "orders", 0,
                                           &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL, NULL,
                                           0),
                     0);
    server_stop(s);
    assert_int_equal(flotilla_produce(again.producer, "orders", 0,
                                      &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL, 0),
                     0);
    flotilla_producer_destroy(again.producer);
    assert_int_equal(again.failed, 1);
    assert_int_equal(again.status, FLOTILLA_ERR_CANCELED);
    flotilla_client_destroy(client);
}

static uint64_t now_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* A poll must block when there are no reports, or a thread that only polls would spin. */
TEST(test_producer_poll_blocks_until_timeout_when_there_are_no_reports)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client = connect_to(s, "");
    struct flotilla_producer *producer;
    struct tally tally = {0};

    assert_int_equal(flotilla_producer_create(&producer, client, NULL, on_delivery, &tally, NULL, 0), 0);
    uint64_t begun = now_ms();
    assert_int_equal(flotilla_producer_poll(producer, 50, NULL, 0), 0);
    assert_true(now_ms() >= begun + 49);
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    server_stop(s);
}

static int32_t always_two(void *data, const char *topic, const void *key, size_t key_size, int32_t count)
{
    (void)topic, (void)key, (void)key_size;
    ++*(int *)data;
    return count > 2 ? 2 : FLOTILLA_PARTITION_ANY;
}

static void count_reports(void *data, const struct flotilla_delivery *d)
{
    assert_int_equal(d->status, 0);
    assert_null(d->opaque);
    ++*(int *)data;
}

static bool is_readable(int fd, int timeout_ms)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};

    return poll(&p, 1, timeout_ms) == 1;
}

/* Covers the features for single-threaded applications: synchronous produce, a custom partitioner, pollable
 * descriptors and statistics. */
TEST(test_client_signals_pollable_descriptors_for_application_event_loop)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    struct flotilla_producer *producer;
    struct flotilla_consumer *consumer;
    const struct flotilla_statistics *totals;
    int chosen = 0, reports = 0;
    int64_t offset = -1;
    char error[300];

    flotilla_options_set_partitioner(options, always_two, &chosen);
    assert_int_equal(flotilla_client_create(&client, server_bootstrap(s), NULL, error, sizeof(error)), 0);
    assert_int_equal(flotilla_producer_create(&producer, client, options, count_reports, &reports, NULL, 0),
                     0);
    assert_int_equal(
        flotilla_produce_sync(producer, "orders", FLOTILLA_PARTITION_ANY,
                              &FLOTILLA_NEW_RECORD(.key = "k", .key_size = 1, .value = "a", .value_size = 1),
                              &offset, error, sizeof(error)),
        0);
    assert_int_equal(offset, 0);
    assert_int_equal(flotilla_produce_sync(producer, "nowhere", 0,
                                           &FLOTILLA_NEW_RECORD(.value = "a", .value_size = 1), &offset,
                                           error, sizeof(error)),
                     FLOTILLA_ERR_UNKNOWN_TOPIC);
    assert_non_null(strstr(error, "nowhere"));
    /* The synchronous record is counted, but the callback is not called for it. */
    assert_int_equal(flotilla_producer_poll(producer, 0, NULL, 0), 1);
    assert_int_equal(reports, 0);
    assert_false(is_readable(flotilla_producer_fd(producer, NULL, 0), 0));
    assert_int_equal(flotilla_produce(producer, "orders", FLOTILLA_PARTITION_ANY,
                                      &FLOTILLA_NEW_RECORD(.value = "b", .value_size = 1), NULL, 0),
                     0);
    assert_true(is_readable(flotilla_producer_fd(producer, NULL, 0), TIMEOUT_MS));
    assert_int_equal(flotilla_producer_poll(producer, 0, NULL, 0), 1);
    assert_int_equal(reports, 1);
    assert_false(is_readable(flotilla_producer_fd(producer, NULL, 0), 0));
    assert_int_equal(chosen, 2);

    assert_int_equal(flotilla_consumer_create(&consumer, client, NULL, error, sizeof(error)), 0);
    int fd = flotilla_consumer_fd(consumer, NULL, 0);
    assert_false(is_readable(fd, 0));
    assert_int_equal(
        flotilla_consumer_subscribe(consumer, "orders", 2, FLOTILLA_START_BEGINNING, 0, error, sizeof(error)),
        0);
    for (int records = 0; records < 2;) {
        assert_true(is_readable(fd, TIMEOUT_MS));
        struct flotilla_batch *batch;
        flotilla_consumer_poll(consumer, 0, &batch, NULL, 0);
        assert_non_null(batch);
        while (flotilla_batch_next(batch) != NULL)
            records++;
        flotilla_batch_release(batch);
    }
    assert_false(is_readable(fd, 0));
    assert_int_equal(flotilla_consumer_wait(consumer, "orders", 2, 2, TIMEOUT_MS, NULL, 0), 0);
    assert_int_equal(flotilla_consumer_wait(consumer, "orders", 2, 3, 10, NULL, 0), FLOTILLA_ERR_TIMED_OUT);
    assert_int_equal(flotilla_client_statistics(client, &totals, NULL, 0), 0);
    assert_int_equal(totals->records_acknowledged, 2);
    assert_int_equal(totals->records_received, 2);
    assert_true(totals->bytes_sent > 0 && totals->bytes_received > 0 && totals->connections > 0);
    flotilla_result_free(totals);
    flotilla_consumer_destroy(consumer);
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    server_stop(s);
}

/* With at-most-once, the consumer holds a batch back until its commit succeeds. A seek must drop that
 * batch. */
TEST(test_seek_drops_uncommitted_batch_in_at_most_once_mode)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client = connect_to(s, "g1");
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_producer *producer;
    struct flotilla_consumer *consumer;
    struct flotilla_batch *batch = NULL;

    flotilla_options_set(options, "group", "g1", NULL, 0);
    flotilla_options_set(options, "processing", "at-most-once", NULL, 0);
    assert_int_equal(flotilla_producer_create(&producer, client, NULL, NULL, NULL, NULL, 0), 0);
    for (int i = 0; i < 10; i++)
        assert_int_equal(flotilla_produce_sync(producer, "orders", 0,
                                               &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL,
                                               NULL, 0),
                         0);
    assert_int_equal(flotilla_consumer_create(&consumer, client, options, NULL, 0), 0);
    server_set_coordinator(s, 0);
    assert_int_equal(flotilla_consumer_subscribe(consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0, NULL, 0),
                     0);
    assert_int_equal(flotilla_consumer_poll(consumer, 500, &batch, NULL, 0), FLOTILLA_ERR_TIMED_OUT);
    server_set_coordinator(s, 2);
    assert_int_equal(flotilla_consumer_seek(consumer, "orders", 0, FLOTILLA_START_OFFSET, 7, NULL, 0), 0);
    while (batch == NULL)
        flotilla_consumer_poll(consumer, TIMEOUT_MS, &batch, NULL, 0);
    assert_int_equal(flotilla_batch_offset(batch), 7);
    flotilla_batch_release(batch);
    flotilla_consumer_destroy(consumer);
    flotilla_producer_destroy(producer);
    flotilla_options_destroy(options);
    flotilla_client_destroy(client);
    server_stop(s);
}

/* Uses the parent's objects in a forked child. Returns 0, or the number of the check that failed. */
static int checks_in_a_child(struct flotilla_client *client, struct flotilla_producer *producer,
                             struct flotilla_consumer *consumer)
{
    const struct flotilla_topics *list;
    char error[300] = "";

    if (flotilla_produce(producer, "orders", 0, &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL,
                         0) != FLOTILLA_ERR_UNSUPPORTED)
        return 1;
    if (flotilla_producer_flush(producer, -1, NULL, 0) != FLOTILLA_ERR_UNSUPPORTED)
        return 2;
    struct flotilla_batch *batch;
    if (flotilla_consumer_poll(consumer, -1, &batch, NULL, 0) != FLOTILLA_ERR_UNSUPPORTED)
        return 3;
    if (flotilla_topic_list(client, -1, &list, error, sizeof(error)) != FLOTILLA_ERR_UNSUPPORTED ||
        strstr(error, "forked") == NULL)
        return 4;
    if (flotilla_consumer_wait(consumer, "orders", 0, INT64_MAX, -1, NULL, 0) != FLOTILLA_ERR_UNSUPPORTED ||
        flotilla_consumer_pause(consumer, "orders", 0, NULL, 0) != FLOTILLA_ERR_UNSUPPORTED ||
        flotilla_consumer_resume(consumer, "orders", 0, NULL, 0) != FLOTILLA_ERR_UNSUPPORTED)
        return 5;
    if (flotilla_consumer_fd(consumer, NULL, 0) != FLOTILLA_ERR_UNSUPPORTED ||
        flotilla_producer_fd(producer, NULL, 0) != FLOTILLA_ERR_UNSUPPORTED)
        return 6;
    flotilla_consumer_destroy(consumer);
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    return 0;
}

TEST(test_client_returns_unsupported_in_forked_child)
{
    struct server *s = server_start(PARTITIONS);
    struct flotilla_client *client;
    struct flotilla_producer *producer;
    struct flotilla_consumer *consumer;
    int status = -1;

    assert_int_equal(flotilla_client_create(&client, server_bootstrap(s), NULL, NULL, 0), 0);
    assert_int_equal(flotilla_producer_create(&producer, client, NULL, NULL, NULL, NULL, 0), 0);
    assert_int_equal(flotilla_consumer_create(&consumer, client, NULL, NULL, 0), 0);
    pid_t child = fork();
    if (child == 0) {
        alarm(20); /* Kills the child if a call hangs. */
        _exit(checks_in_a_child(client, producer, consumer));
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(flotilla_produce_sync(producer, "orders", 0,
                                           &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL, NULL,
                                           0),
                     0);
    flotilla_consumer_destroy(consumer);
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    server_stop(s);
}
