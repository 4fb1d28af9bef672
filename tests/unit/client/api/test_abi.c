/* Tests the conventions of the public API: structs from older and newer headers, errors, and contexts. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/include/flotilla_queues.h"
#include "tests/unit/client/helper_server.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { TIMEOUT_MS = 20000 };

static struct server *server;
static struct flotilla_options *options;
static struct flotilla_client *client;
static struct flotilla_producer *producer;
static struct flotilla_consumer *consumer;
static char error[512];
#define ERROR error, sizeof(error)

static int set_up(void **)
{
    server = server_start(2);
    options = flotilla_options_create();
    return flotilla_options_set(options, "group", "g1", ERROR) ||
           flotilla_client_create(&client, server_bootstrap(server), options, ERROR) ||
           flotilla_producer_create(&producer, client, NULL, NULL, NULL, ERROR) ||
           flotilla_consumer_create(&consumer, client, NULL, ERROR);
}

static int tear_down(void **)
{
    flotilla_consumer_destroy(consumer);
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    server_stop(server);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Produces a record with the value "v", and returns the timestamp with which it is consumed. */
static int64_t round_trip(const struct flotilla_new_record *record)
{
    struct flotilla_batch *batch;

    assert_int_equal(flotilla_produce_sync(producer, "orders", 0, record, NULL, ERROR), 0);
    assert_int_equal(flotilla_consumer_poll(consumer, TIMEOUT_MS, &batch, ERROR), 0);
    const struct flotilla_record *r = flotilla_batch_next(batch);
    assert_memory_equal(r->value, "v", 1);
    int64_t timestamp_ms = r->timestamp_ms;
    flotilla_batch_release(batch);
    return timestamp_ms;
}

TEST(test_shorter_and_longer_structs_are_accepted)
{
    struct {
        struct flotilla_new_record known;
        int64_t added;
    } r = {.added = 0};

    assert_int_equal(flotilla_consumer_subscribe(consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0, ERROR),
                     0);
    r.known = FLOTILLA_NEW_RECORD(.value = "v", .value_size = 1, .timestamp_ms = 7);
    r.known.struct_size = offsetof(struct flotilla_new_record, timestamp_ms);
    assert_true(round_trip(&r.known) > 7);
    r.known.struct_size = sizeof(r);
    assert_int_equal(round_trip(&r.known), 7);
    r.known.timestamp_ms = FLOTILLA_TIMESTAMP_ZERO;
    assert_int_equal(round_trip(&r.known), 0);
}

/* A size of -1 comes from an unchecked read(), or from libraries in which it selects strlen. */
TEST(test_record_and_message_with_impossible_size_are_rejected)
{
    const struct flotilla_header headers[] = {
        {"k", SIZE_MAX, "v", 1}, {"k", 1, "v", SIZE_MAX}, {"k", 1, NULL, 1}, {NULL, 0, "v", 1}};
    const struct flotilla_new_record cases[] = {
        {.value = "v", .value_size = SIZE_MAX},
        {.key = "k", .key_size = SIZE_MAX},
        {.value_size = 1},
        {.key_size = 1},
        {.header_count = 1},
        {.headers = &headers[0], .header_count = 1},
        {.headers = &headers[1], .header_count = 1},
        {.headers = &headers[2], .header_count = 1},
        {.headers = &headers[3], .header_count = 1},
    };
    struct flotilla_sender *sender;

    assert_int_equal(flotilla_sender_create(&sender, client, NULL, NULL, NULL, ERROR), 0);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct flotilla_new_record r = cases[i];
        struct flotilla_outgoing m =
            FLOTILLA_OUTGOING(.body = r.value, .body_size = r.value_size, .key = r.key,
                              .key_size = r.key_size, .headers = r.headers, .header_count = r.header_count);
        r.struct_size = sizeof(r);
        assert_int_equal(flotilla_produce(producer, "orders", 0, &r, ERROR), FLOTILLA_ERR_INVALID_ARGUMENT);
        assert_int_equal(flotilla_send_async(sender, "q", &m, NULL, ERROR), FLOTILLA_ERR_INVALID_ARGUMENT);
    }
    flotilla_sender_destroy(sender);
}

static void on_reply(void *data, int status, const char *message, const struct flotilla_message *reply)
{
    (void)data, (void)status, (void)message, (void)reply;
    abort();
}

/* style/public_headers checks that this function has every call that takes a struct. */
static void expect_all_calls_to_reject(const void *s, int status)
{
    const struct flotilla_header reply_to = {"reply-to", 8, "q", 1};
    const struct flotilla_message request = {.headers = &reply_to, .header_count = 1}, *reply;
    struct flotilla_sender *sender;

    assert_int_equal(flotilla_sender_create(&sender, client, NULL, NULL, NULL, ERROR), 0);
#define REJECTS(call)                                                                                        \
    (error[0] = '\0', assert_int_equal(call, status), assert_non_null(strstr(error, "struct")))
    REJECTS(flotilla_produce(producer, "orders", 0, s, ERROR));
    REJECTS(flotilla_produce_sync(producer, "orders", 0, s, NULL, ERROR));
    REJECTS(flotilla_consumer_join(consumer, s, ERROR));
    REJECTS(flotilla_consumer_commit_offset(consumer, s, 0, ERROR));
    REJECTS(flotilla_group_commit(client, "g1", s, 0, ERROR));
    REJECTS(flotilla_topic_create(client, s, 0, ERROR));
    REJECTS(flotilla_topic_alter(client, s, 0, ERROR));
    REJECTS(flotilla_queue_create(client, s, 0, NULL, ERROR));
    REJECTS(flotilla_queue_alter(client, s, 0, ERROR));
    REJECTS(flotilla_exchange_create(client, s, 0, NULL, ERROR));
    REJECTS(flotilla_bind(client, s, 0, ERROR));
    REJECTS(flotilla_unbind(client, s, 0, ERROR));
    REJECTS(flotilla_send(sender, "q", s, ERROR));
    REJECTS(flotilla_send_async(sender, "q", s, NULL, ERROR));
    REJECTS(flotilla_publish(sender, "x", "k", s, ERROR));
    REJECTS(flotilla_publish_async(sender, "x", "k", s, NULL, ERROR));
    REJECTS(flotilla_request(sender, "x", "k", s, 0, &reply, ERROR));
    REJECTS(flotilla_request_async(sender, "x", "k", s, 0, on_reply, NULL, ERROR));
    REJECTS(flotilla_reply(sender, &request, s, ERROR));
    flotilla_sender_destroy(sender);
}

TEST(test_struct_without_size_or_with_unknown_field_is_rejected)
{
    const size_t zeroed[64] = {0}, newer[64] = {64 * sizeof(size_t), [63] = 1};

    expect_all_calls_to_reject(NULL, FLOTILLA_ERR_INVALID_ARGUMENT);
    expect_all_calls_to_reject(zeroed, FLOTILLA_ERR_INVALID_ARGUMENT);
    expect_all_calls_to_reject((size_t[64]){sizeof(void *)}, FLOTILLA_ERR_INVALID_ARGUMENT);
    expect_all_calls_to_reject((size_t[64]){sizeof(size_t) + 2}, FLOTILLA_ERR_INVALID_ARGUMENT);
    expect_all_calls_to_reject(newer, FLOTILLA_ERR_UNSUPPORTED);
}

TEST(test_poll_returns_the_error_of_a_partition_once)
{
    struct flotilla_batch *batch;

    assert_int_equal(flotilla_consumer_subscribe(consumer, "orders", 9, FLOTILLA_START_BEGINNING, 0, ERROR),
                     0);
    assert_int_equal(flotilla_consumer_poll(consumer, TIMEOUT_MS, &batch, ERROR),
                     FLOTILLA_ERR_UNKNOWN_PARTITION);
    assert_null(batch);
    assert_non_null(strstr(error, "orders/9"));
    assert_int_equal(flotilla_consumer_partition_error(consumer, "orders", 9, ERROR),
                     FLOTILLA_ERR_UNKNOWN_PARTITION);
    assert_int_equal(flotilla_consumer_partition_error(consumer, "orders", 0, ERROR), 0);
    assert_int_equal(flotilla_consumer_poll(consumer, 0, &batch, ERROR), FLOTILLA_ERR_TIMED_OUT);
}

/* Creates a client while FLOTILLA_CONTEXT names a context with these fields, and makes one request. */
static int connect_with_context(const char *bootstrap, const char *addresses, const char *fields)
{
    char path[] = "/tmp/flotilla-context-XXXXXX";
    struct flotilla_client *other;
    int fd = mkstemp(path);
    int64_t end;

    dprintf(fd, "{\"bootstrap\": \"%s\"%s}", addresses, fields);
    close(fd);
    clearenv();
    setenv("FLOTILLA_CONTEXT", path, 1);
    int rc = flotilla_client_create(&other, bootstrap, options, ERROR);
    unlink(path);
    if (rc == 0)
        rc = flotilla_offset_list(other, "orders", 0, FLOTILLA_OFFSET_END, TIMEOUT_MS, &end, ERROR);
    flotilla_client_destroy(other);
    return rc;
}

TEST(test_context_applies_only_to_its_own_addresses)
{
    const char *here = server_bootstrap(server), *bad_ca = ", \"ca_file\": \"/missing.pem\"";

    assert_int_equal(connect_with_context(NULL, here, ""), 0);
    assert_int_equal(connect_with_context(NULL, here, ", \"typo\": 1"), FLOTILLA_ERR_INVALID_ARGUMENT);
    assert_int_equal(connect_with_context(here, here, bad_ca), 0);
    assert_int_equal(flotilla_options_set(options, "environment", "true", ERROR), 0);
    assert_int_equal(connect_with_context(here, here, bad_ca), FLOTILLA_ERR_INVALID_ARGUMENT);
    assert_non_null(strstr(error, "missing.pem"));
    assert_int_equal(connect_with_context(here, "elsewhere:9192", bad_ca), 0);
}

TEST(test_count_without_its_array_is_rejected)
{
    const int results[] = {
        flotilla_produce(producer, "orders", 0, &FLOTILLA_NEW_RECORD(.header_count = 1), ERROR),
        flotilla_consumer_join(consumer, &FLOTILLA_SUBSCRIPTION(.topic_count = 1), ERROR),
        flotilla_topic_create(client, &FLOTILLA_TOPIC(.name = "t", .setting_count = 1), 0, ERROR),
        flotilla_queue_alter(client, &FLOTILLA_QUEUE(.name = "q", .setting_count = 1), 0, ERROR),
        flotilla_bind(client, &FLOTILLA_BINDING(.exchange = "x", .destination = "q", .argument_count = 1), 0,
                      ERROR),
    };

    for (size_t i = 0; i < sizeof(results) / sizeof(results[0]); i++)
        assert_int_equal(results[i], FLOTILLA_ERR_INVALID_ARGUMENT);
}
