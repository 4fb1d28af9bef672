/* Tests the native requests for queues frame by frame, including those that libflotilla never sends. The
 * clock is simulated. tests/cluster/queues/test_queues.c covers ordinary use. */
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/queues/receivers.h"
#include "node/frontend/native/queues/senders.h"
#include "proto/queue/wire_limits.h"
#include "proto/schema/client_queues.pb-c.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define TO_JOBS   "vhost=/ routes.routing_key=jobs routes.is_mandatory=1 "
#define FROM_JOBS "vhost=/ queue=jobs "
#define FIRST_MESSAGE                                                                                        \
    "settlements.refs.partitions=0 settlements.refs.offsets=0 settlements.refs.deliveries=1 "

static struct local_nodes cluster;
static struct client client;
static struct arena arena;

static uint64_t post(struct client *c, uint16_t type, const char *fields, const struct bytes *payload)
{
    static const struct text_variable none[1];
    const ProtobufCMessage *m =
        native_message_from_text(&arena, dispatch_request_descriptor(type), fields, none);
    return client_send(c, type, m, payload != NULL ? payload->data : NULL,
                       payload != NULL ? payload->size : 0);
}

/* The message is valid until the end of the test. */
static void *unpack(struct received *r, const ProtobufCMessageDescriptor *type)
{
    void *m = protobuf_c_message_unpack(type, arena_allocator(&arena), r->head.header_length, r->header);
    assert_non_null(m);
    received_free(r);
    return m;
}

static int status_of(uint64_t correlation)
{
    const Flotilla__PingResponse *m =
        unpack(client_wait(&client, correlation), &flotilla__ping_response__descriptor);
    return m->status->error;
}

static int call(uint16_t type, const char *fields)
{
    return status_of(post(&client, type, fields, NULL));
}

static uint64_t post_messages(struct client *c, const char *fields, unsigned count)
{
    struct bytes batch = {0};
    make_batch(&batch, "m", count, 0);
    uint64_t correlation = post(c, FRAME_QUEUE_SEND, fields, &batch);
    bytes_close(&batch);
    return correlation;
}

/* Sends one record with a zeroed body and empty headers. */
static uint64_t post_large(size_t body_size, size_t header_count)
{
    struct batch_builder builder = {0};
    struct bytes batch = {0};
    void *zeros = calloc(1, body_size + header_count * sizeof(struct record_header));
    batch_builder_add(&builder, 0, NULL, 0, zeros, body_size, zeros, header_count);
    assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){0, 0, -1, -1, -1, 0}, &batch), 0);
    uint64_t correlation = post(&client, FRAME_QUEUE_SEND, TO_JOBS "routes.count=1", &batch);
    batch_builder_close(&builder);
    bytes_close(&batch);
    free(zeros);
    return correlation;
}

static const Flotilla__Queues__Deliver *next_delivery(struct client *c)
{
    return unpack(client_wait_type(c, FRAME_QUEUE_DELIVER), &flotilla__queues__deliver__descriptor);
}

/* Returns a count of the queue `jobs`. */
static int64_t count_of(const char *name)
{
    json_t *queue;
    run_loop_for(cluster.env, 100);
    assert_int_equal(client_run(&client, &queue, "getQueue", "{'queue': 'jobs'}"), 0);
    assert_non_null(json_object_get(queue, name));
    int64_t count = json_integer_value(json_object_get(queue, name));
    json_decref(queue);
    return count;
}

static void open_node(void (*adjust)(struct node_config *config))
{
    arena_init(&arena, 64 * 1024 * 1024);
    local_nodes_open_simulated(&cluster, 42, 1, adjust);
    local_nodes_connect(&cluster, 0, &client);
    assert_int_equal(
        client_run(&client, NULL, "putQueue", "{'queue': 'jobs', 'settings': {'backoff-on': 'none'}}"), 0);
}

static int set_up(void **)
{
    open_node(NULL);
    return 0;
}

static void limit_produce(struct node_config *config)
{
    config->quota_produce_bytes_per_s = 100 * 1024;
}

static int set_up_with_quota(void **)
{
    open_node(limit_produce);
    return 0;
}

static int tear_down(void **)
{
    client_close(&client);
    run_loop_for(cluster.env, 40000);
    assert_int_equal(cluster.nodes[0]->server.live_requests, 0);
    local_nodes_close(&cluster);
    arena_close(&arena);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_invalid_requests_fail_and_keep_the_connection)
{
    assert_int_equal(client_run(&client, NULL, "putQueue", "{'queue': ''}"), ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(&client, NULL, "putExchange", "{'exchange': 'e', 'type': 'x'}"),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(&client, NULL, "bind", "{'exchange': 'e'}"), ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(&client, NULL, "browseQueue", "{'queue': 'jobs', 'filter': '('}"),
                     ERR_INVALID_SELECTOR);
    assert_int_equal(call(FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=0"), ERR_INVALID_ARGUMENT);
    assert_int_equal(call(FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=1"), 0);
    assert_int_equal(call(FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=1"), ERR_EXISTS);
    assert_int_equal(call(FRAME_QUEUE_SETTLE, FIRST_MESSAGE "settlements.outcome=7"), ERR_INVALID_ARGUMENT);
    assert_int_equal(call(FRAME_QUEUE_SETTLE, "settlements.refs.offsets=0 settlements.outcome=1"),
                     ERR_INVALID_ARGUMENT);
}

TEST(test_send_with_an_invalid_batch_stores_nothing)
{
    assert_int_equal(call(FRAME_QUEUE_SEND, TO_JOBS "routes.count=1"), ERR_CORRUPT);
    assert_int_equal(status_of(post_messages(&client, TO_JOBS "routes.count=1", 2)), ERR_INVALID_ARGUMENT);
    assert_int_equal(status_of(post_messages(&client, TO_JOBS "routes.count=4097", 4097)), ERR_TOO_LARGE);
    assert_int_equal(status_of(post_large(1, QUEUE_SEND_MAX_HEADERS + 1)), ERR_TOO_LARGE);
    assert_int_equal(count_of("ready"), 0);
}

TEST(test_send_to_a_missing_queue_has_one_result_for_all_messages)
{
    uint64_t correlation =
        post_messages(&client, "vhost=/ routes.routing_key=typo routes.is_mandatory=1 routes.count=50", 50);
    const Flotilla__Queues__SendResponse *m =
        unpack(client_wait(&client, correlation), &flotilla__queues__send_response__descriptor);
    assert_int_equal(m->n_results, 1);
    assert_int_equal(m->results[0]->count, 50);
    assert_int_equal(m->results[0]->error, ERR_UNKNOWN_QUEUE);
    assert_non_null(strstr(m->results[0]->message, "'typo'"));
}

TEST(test_deleted_queue_ends_its_receiver)
{
    assert_int_equal(call(FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=1"), 0);
    assert_int_equal(client_run(&client, NULL, "deleteQueue", "{'queue': 'jobs'}"), 0);
    assert_int_equal(next_delivery(&client)->status->error, ERR_UNKNOWN_QUEUE);
}

TEST(test_connection_limits_its_senders_and_receivers)
{
    char fields[128];
    for (int id = 0; id <= (int)limit_value(NULL, LIMIT_NATIVE_SENDERS); id++) {
        snprintf(fields, sizeof(fields), "vhost=/ routes.count=1 routes.routing_key=none sender=%d", id);
        assert_int_equal(status_of(post_messages(&client, fields, 1)),
                         id < (int)limit_value(NULL, LIMIT_NATIVE_SENDERS) ? 0 : ERR_OVERLOADED);
    }
    assert_int_equal(call(FRAME_QUEUE_SEND, "sender=0 close=1"), 0);
    assert_int_equal(status_of(post_messages(&client, fields, 1)), 0);
    for (int id = 0; id <= (int)limit_value(NULL, LIMIT_NATIVE_RECEIVERS); id++) {
        snprintf(fields, sizeof(fields), FROM_JOBS "prefetch=1 receiver=%d", id);
        assert_int_equal(call(FRAME_QUEUE_RECEIVE, fields),
                         id < (int)limit_value(NULL, LIMIT_NATIVE_RECEIVERS) ? 0 : ERR_OVERLOADED);
    }
}

TEST_WITH(test_full_publisher_delays_sends_but_not_other_requests, set_up_with_quota, tear_down)
{
    uint64_t last = 0;
    for (int i = 0; i < 10; i++)
        last = post_large(100 * 1024, 0);
    assert_in_range(count_of("ready"), 1, 5);
    assert_int_equal(status_of(last), 0);
    assert_int_equal(count_of("ready"), 10);
}

TEST(test_settlement_of_a_message_that_is_not_held_is_reported_as_lost)
{
    assert_int_equal(call(FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=1"), 0);
    assert_int_equal(call(FRAME_QUEUE_SETTLE, FIRST_MESSAGE "settlements.outcome=1 mode=1"), 0);
    assert_false(list_empty(&client.received)); /* The report precedes the response. */
    assert_int_equal(next_delivery(&client)->lost->n_offsets, 1);
}

TEST(test_unsent_message_does_not_count_against_max_messages)
{
    assert_int_equal(status_of(post_messages(&client, TO_JOBS "routes.count=3", 3)), 0);
    assert_int_equal(call(FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=1 max_messages=1"), 0);
    next_delivery(&client);
    assert_int_equal(call(FRAME_QUEUE_SETTLE, FIRST_MESSAGE "settlements.outcome=6"), 0);
    assert_int_equal(next_delivery(&client)->messages->refs->deliveries[0], 1);
    assert_int_equal(call(FRAME_QUEUE_SETTLE, FIRST_MESSAGE "settlements.outcome=1"), 0);
    assert_int_equal(count_of("ready"), 2);
}

TEST(test_silent_active_consumer_is_replaced_by_one_that_sends_heartbeats)
{
    struct client silent;
    assert_int_equal(client_run(&client, NULL, "putQueue",
                                "{'queue': 'solo', 'settings': {'single-active-consumer': 'true'}}"),
                     0);
    local_nodes_connect(&cluster, 0, &silent);
    received_free(
        client_wait(&silent, post(&silent, FRAME_QUEUE_RECEIVE, "vhost=/ queue=solo prefetch=1", NULL)));
    assert_int_equal(call(FRAME_QUEUE_RECEIVE, "vhost=/ queue=solo prefetch=1"), 0);
    assert_int_equal(status_of(post_messages(&client, "vhost=/ routes.routing_key=solo routes.count=1", 1)),
                     0);
    assert_non_null(next_delivery(&silent)->messages);

    for (int i = 0; i < QUEUE_HEARTBEATS_MISSED_MAX + 2; i++) {
        run_loop_for(cluster.env, QUEUE_HEARTBEAT_MS);
        assert_int_equal(call(FRAME_QUEUE_SETTLE, "receiver=0"), 0);
    }
    const Flotilla__Status *status = next_delivery(&silent)->status;
    assert_true(status != NULL && status->error == ERR_TIMED_OUT);
    assert_int_equal(next_delivery(&client)->messages->refs->deliveries[0], 2);
    client_close(&silent);
}

TEST(test_receiver_of_a_client_that_does_not_read_pauses)
{
    enum { COUNT = 300 };
    struct client reader;
    for (int i = 0; i < COUNT; i++)
        assert_int_equal(status_of(post_large(100 * 1024, 0)), 0);
    local_nodes_connect(&cluster, 0, &reader);
    env_stream_read_stop(reader.wire.stream);
    post(&reader, FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=1000", NULL);
    run_loop_for(cluster.env, 2000);
    assert_in_range(cluster.nodes[0]->server.unsent_bytes, 1, 2 * DELIVERY_PAUSE_BYTES);
    env_stream_read_resume(reader.wire.stream);
    for (size_t count = 0; count < COUNT;)
        count += next_delivery(&reader)->messages->n_failures;
    client_close(&reader);
}

TEST(test_closed_connection_returns_its_messages_and_completes_its_requests)
{
    struct client other;
    assert_int_equal(status_of(post_messages(&client, TO_JOBS "routes.count=2", 2)), 0);
    local_nodes_connect(&cluster, 0, &other);
    post(&other, FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=2", NULL);
    assert_int_equal(next_delivery(&other)->messages->n_failures, 2);
    post(&other, FRAME_QUEUE_SETTLE, FIRST_MESSAGE "settlements.outcome=1 mode=1", NULL);
    post(&other, FRAME_QUEUE_RECEIVE, FROM_JOBS "prefetch=1 receiver=1", NULL);
    post(&other, FRAME_QUEUE_RECEIVE, "vhost=/ queue=none prefetch=1 receiver=2", NULL);
    post(&other, FRAME_QUEUE_SETTLE, "receiver=2 mode=3", NULL);
    post(&other, FRAME_CALL, "operation=browseQueue arguments={\"queue\":\"jobs\"}", NULL);
    post_messages(&other, TO_JOBS "routes.count=5 routes.wants_reply=1", 5);
    run_loop_for(cluster.env, 1);
    client_close(&other);
    assert_true(count_of("acknowledged") == 1 && count_of("ready") == 6 && count_of("in_flight") == 0 &&
                count_of("consumers") == 0);
}

TEST(test_definitions_that_are_not_utf8_are_listed_as_inexact)
{
    static const char *const lists[] = {"listQueues", "listBindings"};
    struct visitor amqp;
    visitor_init(&amqp, &cluster, 0, NULL);
    (void)visitor_declare(&amqp, "z\xff", "");
    visitor_bind(&amqp, "amq.direct", "jobs", "key");
    visitor_bind(&amqp, "amq.topic", "jobs", "\xff");
    for (size_t i = 0; i < 2; i++) {
        json_t *list;
        int first = 0, second = 0;
        assert_int_equal(client_run(&client, &list, lists[i], "{}"), 0);
        assert_int_equal(
            json_unpack(list, "{s[{s?b}{s?b}!]}", "items", "inexact", &first, "inexact", &second), 0);
        assert_true(!first && second);
        json_decref(list);
    }
}
