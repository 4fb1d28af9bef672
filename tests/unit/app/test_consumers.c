/* Tests the list of a queue's consumers, the holders of messages and the readers of a topic, on simulated
 * nodes. The operator asks node 1. test_share_fetch.c covers share groups. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/env/http_client.h"
#include "node/service/queues/consume/consumers.h"
#include "proto/util/units.h"
#include "tests/built_protocols.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, SLACK_MS = 3000, MINUTE_MS = 60000 };

static struct local_nodes nodes, *const cluster = &nodes;
static struct client client;
static struct visitor visitor;
static struct test_receiver receiver;
static json_t *result; /* Of the last call of ask. */

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * NS_PER_MS);
}

static void configure(struct node_config *config)
{
    local_nodes_enable_protocols(config);
    snprintf(config->webhook_hosts, sizeof config->webhook_hosts, "hook.example");
}

static int set_up(void **state)
{
    *state = cluster;
    local_nodes_open_simulated(cluster, unit_seed(), NODES, configure);
    local_nodes_connect(cluster, 0, &client);
    visitor_init(&visitor, cluster, 0, NULL);
    run_ms(3000);
    return 0;
}

static int tear_down(void **state)
{
    json_decref(result);
    result = NULL;
    client_close(&client);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

#define RUN(...) assert_int_equal(client_run(&client, NULL, __VA_ARGS__), 0)

static void publish(const char *queue, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        RUN("publishToQueue", "{'queue': '%s', 'value': 'body'}", queue);
}

static json_t *ask(struct client *c, const char *operation, const char *queue, const char *list)
{
    json_decref(result);
    assert_int_equal(client_run(c, &result, operation, "{'queue': '%s'}", queue), 0);
    return json_object_get(result, list);
}

/* Returns the first of the queue's `count` consumers. */
static json_t *consumers(const char *queue, size_t count)
{
    json_t *items = ask(&client, "listConsumers", queue, "items");
    if (json_array_size(items) != count)
        fail_msg("not %zu consumers: %s", count, json_dumps(result, 0));
    return json_array_get(items, 0);
}

static json_t *holder(const char *queue, size_t message)
{
    return json_object_get(json_array_get(ask(&client, "browseQueue", queue, "messages"), message), "holder");
}

/* `members` is a JSON object with single quotes, in which null stands for an absent member. */
static void expect(const json_t *object, const char *members)
{
    char *text = strdup(members);
    for (char *c = text; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    json_t *expected = json_loads(text, 0, NULL), *value;
    const char *name;
    assert_non_null(expected);
    assert_non_null(object);
    json_object_foreach (expected, name, value) {
        const json_t *actual = json_object_get(object, name);
        if (json_is_null(value) ? actual != NULL : !json_equal(actual, value))
            fail_msg("%s differs from %s in %s", json_dumps(object, 0), members, name);
    }
    json_decref(expected);
    free(text);
}

static int64_t integer(const json_t *object, const char *name)
{
    assert_true(json_is_integer(json_object_get(object, name)));
    return json_integer_value(json_object_get(object, name));
}

#define assert_age(object, name, ms) assert_in_range(integer(object, name), ms, (ms) + SLACK_MS)

static void open_amqp(struct amqp_client *c, unsigned node)
{
    amqp_client_open(c, local_nodes_env(cluster, node), node_amqp_port(cluster->nodes[node]),
                     &(struct amqp_client_options){.product = "mailer"});
}

/* ---- the ways to hold a message ---- */

TEST(test_closing_the_listed_connection_returns_its_messages)
{
    static struct amqp_client c;
    visitor_declare(&visitor, "q", "");
    open_amqp(&c, 1);
    amqp_client_call(&c, METHOD(BASIC_QOS, .prefetch_count = 2));
    amqp_client_consume(&c, "q", "tag");
    expect(consumers("q", 1), "{'kind': 'consumer', 'protocol': 'amqp', 'node': 2, 'client_id': 'mailer', "
                              "'name': 'tag', 'prefetch': 2, 'unacknowledged': 0, 'oldest_age_ms': null}");
    publish("q", 3);
    amqp_client_delivery(&c, "body");
    amqp_client_delivery(&c, "body");
    expect(consumers("q", 1),
           "{'unacknowledged': 2, 'receiving': true, 'message': {'partition': 0, 'offset': 0}}");
    expect(result, "{'counted': true, 'missing_nodes': [], 'truncated': false}");
    amqp_client_call(&c, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("tag")));
    expect(consumers("q", 1), "{'unacknowledged': 2, 'receiving': false}");
    assert_null(holder("q", 2));
    json_decref(result);
    assert_int_equal(
        client_run(&client, &result, "browseQueue", "{'queue': 'q', 'search': 'body', 'order': 'newest'}"),
        0);
    expect(json_object_get(json_array_get(json_object_get(result, "messages"), 2), "holder"),
           "{'name': 'tag'}");
    const json_t *h = holder("q", 1);
    expect(h, "{'kind': 'consumer', 'name': 'tag', 'node': 2, 'unknown': null, 'key': null}");
    RUN("closeConnection", "{'id': '%s'}", json_string_value(json_object_get(h, "connection")));
    run_ms(SLACK_MS);
    consumers("q", 0);
    assert_null(holder("q", 0));
    amqp_client_close(&c);
}

TEST(test_basic_get_is_listed_only_while_it_holds_a_message)
{
    static struct amqp_client c;
    visitor_declare(&visitor, "q", "");
    publish("q", 1);
    open_amqp(&c, 2);
    uint64_t tag = amqp_client_get(&c, "q", "body");
    expect(consumers("q", 1), "{'kind': 'get', 'node': 3, 'unacknowledged': 1, 'prefetch': null}");
    expect(holder("q", 0), "{'kind': 'get', 'client_id': 'mailer'}");
    amqp_client_send(&c, METHOD(BASIC_ACK, .delivery_tag = tag));
    run_ms(SETTLE_MS);
    consumers("q", 0);
    amqp_client_close(&c);
}

#if HAS_SQS
TEST(test_requests_of_one_host_are_one_consumer)
{
    struct sqs_client c = {.cluster = cluster, .index = 1};
    assert_string_equal(
        sqs_client_call(&c, "CreateQueue", "{'QueueName': 'q.fifo', 'Attributes': {'FifoQueue': 'true'}}"),
        "");
    for (int i = 0; i < 2; i++)
        assert_string_equal(sqs_client_call(&c, "SendMessage",
                                            "{'QueueUrl': 'q.fifo', 'MessageBody': 'm', "
                                            "'MessageGroupId': '%d', 'MessageDeduplicationId': '%d'}",
                                            i, i),
                            "");
    assert_string_equal(sqs_client_call(&c, "ReceiveMessage", "{'QueueUrl': 'q.fifo'}"), "");
    run_ms(10000);
    assert_string_equal(
        sqs_client_call(&c, "ReceiveMessage", "{'QueueUrl': 'q.fifo', 'ReceiveRequestAttemptId': 'a'}"), "");
    const json_t *item = consumers("q.fifo", 1);
    expect(item, "{'kind': 'request', 'protocol': 'sqs', 'node': 2, 'unacknowledged': 2, 'receiving': false, "
                 "'connection': null}");
    assert_age(item, "oldest_age_ms", 10000);
    assert_age(holder("q.fifo", 1), "age_ms", 0);
    assert_in_range(integer(holder("q.fifo", 1), "deadline_ms") - env_wall_ms(cluster->env), 30000 - SLACK_MS,
                    30000);
    sqs_client_close(&c);
}
#endif

#if HAS_NATS
TEST(test_jetstream_pull_is_listed_while_it_waits_or_holds)
{
    static struct nats_client c;
    nats_client_open(&c, cluster, 2, NULL);
    nats_client_request(&c, "$JS.API.STREAM.CREATE.S", NULL, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    nats_client_request(
        &c, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", NULL,
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}}");
    nats_client_send(&c, "SUB in 99\r\n");
    nats_client_publish(&c, "$JS.API.CONSUMER.MSG.NEXT.S.C", "in", NULL, "1");
    run_ms(SLACK_MS);
    expect(consumers("S:C", 1),
           "{'kind': 'request', 'protocol': 'nats', 'unacknowledged': 0, 'receiving': true}");
    RUN("publishToQueue", "{'queue': 'S:C', 'value': 'through the inbox'}");
    nats_client_message(&c);
    assert_non_null(json_object_get(consumers("S:C", 1), "connection"));
    nats_client_close(&c);
    run_ms(SETTLE_MS);
    expect(holder("S:C", 0), "{'protocol': 'nats', 'node': 3, 'connection': null}");
}
#endif

static struct http_transfer *post(struct http_client *http, const struct http_outbound *request)
{
    (void)request;
    return (struct http_transfer *)http;
}

static void stop(struct http_client *http, struct http_transfer *transfer)
{
    (void)http, (void)transfer;
}

TEST(test_webhook_holds_its_messages)
{
    static struct http_client silent_server = {post, stop};
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(cluster, i)->http = &silent_server;
    visitor_declare(&visitor, "q",
                    "webhook-url=http://hook.example/ webhook-secret=whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA");
    publish("q", 1);
    run_ms(SLACK_MS);
    expect(consumers("q", 1), "{'kind': 'webhook', 'unacknowledged': 1, 'user': null, 'connection': null}");
    expect(holder("q", 0), "{'kind': 'webhook'}");
}

TEST(test_moves_hold_messages_that_their_target_rejects)
{
    visitor_declare(&visitor, "full", "max-length=1 overflow=reject-publish");
    uint64_t queue_id = visitor_declare(&visitor, "q", "dead-letter-queue=full");
    publish("full", 1);
    publish("q", 2);
    test_receiver_open(&receiver, &visitor, (struct receiver_options){.queue_id = queue_id});
    test_poll(&receiver, 1);
    test_settle(&receiver, 1, OUTCOME_DEAD);
    test_receiver_close(&receiver);
    run_ms(10000);
    RUN("startRedrive", "{'queue': 'q', 'id': '1', 'to': 'full'}");
    run_ms(1000);
    const json_t *item = consumers("q", 2);
    expect(item, "{'kind': 'dead_letter', 'unacknowledged': 1}");
    assert_age(item, "oldest_age_ms", 10000);
    expect(holder("q", 1), "{'kind': 'redrive', 'to': 'full'}");
}

/* ---- ages and limits ---- */

TEST(test_age_survives_extensions_and_later_traffic)
{
    test_consume(&receiver, &visitor, visitor_declare(&visitor, "q", "lease=30s"), 5);
    publish("q", 1);
    uint64_t start_ms = env_now_ms(cluster->env);
    for (unsigned i = 1; i <= 60; i++) {
        run_ms(500);
        publish("q", 1);
        AWAIT(receiver.count == i + 1);
        assert_int_equal(
            receiver_settle(receiver.receiver, receiver.messages[0].ref, OUTCOME_EXTEND, -1, NULL), 0);
        if (i != 30)
            assert_int_equal(
                receiver_settle(receiver.receiver, receiver.messages[i].ref, OUTCOME_DONE, -1, NULL), 0);
    }
    run_ms(SETTLE_MS);
    int64_t age_ms = (int64_t)(env_now_ms(cluster->env) - start_ms) - SETTLE_MS;
    assert_age(consumers("q", 1), "oldest_age_ms", age_ms);
    assert_age(holder("q", 0), "age_ms", age_ms);
    assert_age(holder("q", 1), "age_ms", age_ms / 2 - 500);
    test_receiver_close(&receiver);
}

static void count_view(void *count, const struct consumer_view *view)
{
    (void)view;
    ++*(unsigned *)count;
}

TEST(test_node_forgets_only_the_takes_that_were_settled_elsewhere)
{
    struct client taker;
    uint64_t queue_id = visitor_declare(&visitor, "q", "lease=1h");
    local_nodes_connect(cluster, 1, &taker);
    for (unsigned i = 0; i < 300; i++) {
        publish("q", 1);
        const json_t *message = json_array_get(ask(&taker, "receiveMessages", "q", "messages"), 0);
        if (i > 0)
            RUN("settleMessage", "{'queue': 'q', 'receipt': '%s'}",
                json_string_value(json_object_get(message, "receipt")));
        run_ms(20);
    }
    expect(consumers("q", 1), "{'kind': 'request', 'node': 2, 'unacknowledged': 1, 'unknown': null}");
    unsigned remembered = 0;
    visitor_init(&visitor, cluster, 1, NULL);
    assert_int_equal(consumers_each(&visitor.session, queue_id, count_view, &remembered), 0);
    assert_in_range(remembered, 1, 80);
    client_close(&taker);
    local_nodes_stop_node(cluster, 1, true);
    local_nodes_start_node(cluster, 1);
    run_ms(10000);
    expect(consumers("q", 1),
           "{'kind': 'request', 'unacknowledged': 1, 'unknown': true, 'oldest_age_ms': null}");
}

TEST(test_consumer_of_many_partitions_is_listed_once)
{
    test_consume(&receiver, &visitor, visitor_declare(&visitor, "q", "partitions=4"), 100);
    for (int i = 0; i < 20; i++)
        RUN("publishToQueue", "{'queue': 'q', 'key': '%d', 'value': 'body'}", i);
    AWAIT(receiver.count == 20);
    expect(consumers("q", 1), "{'unacknowledged': 20}");
    for (size_t i = 0; i < 20; i++)
        assert_age(holder("q", i), "age_ms", 0);
    test_receiver_close(&receiver);
}

TEST(test_newest_first_includes_the_inbox_of_an_attached_queue)
{
    uint8_t id[16];
    create_topic(&client, "t", 2, NODES, id);
    visitor_declare(&visitor, "q", "topic=t");
    publish("q", 3);
    assert_int_equal(client_run(&client, &result, "browseQueue", "{'queue': 'q', 'order': 'newest'}"), 0);
    assert_int_equal(json_array_size(json_object_get(result, "messages")), 3);
}

/* The search copies its completed request, and the scan submits the copy for the next partition. */
TEST(test_search_newest_first_continues_after_a_partition_with_messages)
{
    visitor_declare(&visitor, "q", "partitions=2");
    for (unsigned key = 0; key < 8; key++)
        RUN("publishToQueue", "{'queue': 'q', 'key': '%u', 'value': 'body'}", key);
    assert_int_equal(
        client_run(&client, &result, "browseQueue", "{'queue': 'q', 'search': 'body', 'order': 'newest'}"),
        0);
    assert_int_equal(json_array_size(json_object_get(result, "messages")), 8);
}

/* ---- faults ---- */

/* Makes the operator ask node `index` + 1. */
static void move_operator(unsigned index)
{
    client_close(&client);
    local_nodes_connect(cluster, index, &client);
}

TEST(test_holders_are_known_after_a_failover)
{
    uint64_t queue_id = visitor_declare(&visitor, "q", "lease=1h");
    unsigned leader = visitor_find_leader(&visitor, queue_id);
    publish("q", 2);
    visitor_init(&visitor, cluster, (leader + 1) % NODES, NULL);
    test_consume(&receiver, &visitor, queue_id, 1);
    AWAIT(receiver.count == 1);
    move_operator((leader + 2) % NODES);
    ask(&client, "receiveMessages", "q", "messages");
    run_ms(1000);
    uint64_t start_ms = env_now_ms(local_nodes_env(cluster, (leader + 1) % NODES));
    local_nodes_stop_node(cluster, leader, false);
    run_ms(MINUTE_MS);
    int64_t age_ms = (int64_t)(env_now_ms(local_nodes_env(cluster, (leader + 1) % NODES)) - start_ms);
    assert_age(consumers("q", 2), "oldest_age_ms", age_ms);
    assert_int_equal(json_integer_value(json_array_get(json_object_get(result, "missing_nodes"), 0)),
                     leader + 1);
    expect(holder("q", 0), "{'kind': 'consumer', 'unknown': null}");
    expect(holder("q", 1), "{'kind': 'request', 'protocol': 'native'}");

    /* Without a majority, only the counts are unknown. */
    move_operator((leader + 1) % NODES);
    local_nodes_stop_node(cluster, (leader + 2) % NODES, false);
    run_ms(10000);
    expect(consumers("q", 1), "{'kind': 'consumer', 'unacknowledged': null}");
    expect(result, "{'counted': false}");
    receiver_close(receiver.receiver, NULL, NULL);
}

TEST(test_client_of_a_frozen_node_is_unknown)
{
    uint64_t queue_id = visitor_declare(&visitor, "q", "lease=1h");
    unsigned leader = visitor_find_leader(&visitor, queue_id), frozen = (leader + 1) % NODES;
    publish("q", 1);
    visitor_init(&visitor, cluster, frozen, NULL);
    test_consume(&receiver, &visitor, queue_id, 1);
    AWAIT(receiver.count == 1);
    move_operator(leader);
    sim_host_freeze(cluster->hosts[frozen]);
    const json_t *item = consumers("q", 1);
    expect(item, "{'unknown': true, 'unacknowledged': 1, 'oldest_age_ms': null, 'peer': null}");
    assert_int_equal(integer(item, "node"), frozen + 1);
    assert_int_equal(json_array_size(json_object_get(result, "missing_nodes")), 1);
    expect(holder("q", 0), "{'unknown': true, 'age_ms': null, 'key': null}");
    sim_host_thaw(cluster->hosts[frozen]);
    test_receiver_close(&receiver);
}

/* ---- rights ---- */

static void allow(const char *user, const char *operation, const char *resource, const char *name)
{
    RUN("createAcls",
        "{'rules': [{'principal': 'User:%s', 'permission': 'allow', 'operation': '%s', 'resource': '%s', "
        "'pattern': 'literal', 'name': '%s'}]}",
        user, operation, resource, name);
    run_ms(SETTLE_MS);
}

TEST_WITH(test_clients_of_other_users_are_hidden_without_the_right, NULL, tear_down)
{
    static const char *const users[] = {"ann", "ben", NULL};
    static const char hidden[] = "{'hidden': true, 'protocol': 'native', 'user': null, 'peer': null, "
                                 "'client_id': null, 'connection': null}";
    struct client ann, ben;
    *state = cluster;
    local_nodes_open_with_users(cluster, unit_seed() | 1, NODES, users, NULL);
    local_nodes_connect(cluster, 0, &client);
    RUN("putQueue", "{'queue': 'q'}");
    allow("*", "read", "queue", "*");
    publish("q", 1);
    local_nodes_connect_as(cluster, 1, &ann, "ann");
    ask(&ann, "receiveMessages", "q", "messages");
    expect(json_array_get(ask(&ann, "listConsumers", "q", "items"), 0), "{'user': 'ann', 'hidden': null}");
    for (unsigned node = 0; node < 2; node++) {
        local_nodes_connect_as(cluster, node, &ben, "ben");
        expect(json_array_get(ask(&ben, "listConsumers", "q", "items"), 0), hidden);
        expect(json_object_get(json_array_get(ask(&ben, "browseQueue", "q", "messages"), 0), "holder"),
               hidden);
        client_close(&ben);
    }
    allow("ben", "describe", "cluster", ACL_CLUSTER_NAME);
    local_nodes_connect_as(cluster, 0, &ben, "ben");
    expect(json_array_get(ask(&ben, "listConsumers", "q", "items"), 0), "{'user': 'ann'}");
    client_close(&ben);
    client_close(&ann);
}

/* ---- topics ---- */

static const json_t *readers(struct client *c)
{
    json_decref(result);
    assert_int_equal(client_run(c, &result, "getTopic", "{'topic': 't', 'figures': true}"), 0);
    return json_object_get(result, "receivers");
}

static const char *reader_names(struct client *c)
{
    static char names[64];
    const json_t *items = json_object_get(readers(c), "items");
    names[0] = '\0';
    for (size_t i = 0; i < json_array_size(items); i++)
        strcat(names, json_string_value(json_object_get(json_array_get(items, i), "to")));
    return names;
}

TEST_WITH(test_topic_lists_the_readers_that_the_user_may_describe, NULL, tear_down)
{
    static const char *const users[] = {"ann", NULL};
    struct client ann;
    uint8_t id[16];
    *state = cluster;
    local_nodes_open_with_users(cluster, unit_seed() | 1, NODES, users, NULL);
    local_nodes_connect(cluster, 0, &client);
    create_topic(&client, "t", 2, NODES, id);
    create_topic(&client, "other", 1, NODES, id);
    expect(readers(&client), "{'items': [], 'omitted': false, 'incomplete': false}");
    RUN("putQueue", "{'queue': 'q', 'settings': {'topic': 't', 'filter': 'a = 1'}}");
    RUN("putQueue", "{'queue': 'r', 'settings': {'topic': 'other'}}");
    for (char group = 'd'; group >= 'a'; group--)
        AWAIT(client_run(&client, NULL, "resetGroup", "{'group': '%c', 'topic': '%s', 'to': 'end'}", group,
                         group == 'c' ? "other" : "t") == 0);
    run_ms(10000);
    expect(readers(&client), "{'omitted': false, 'incomplete': false}");
    assert_string_equal(reader_names(&client), "abdq");
    allow("ann", "describe", "topic", "t");
    allow("ann", "describe", "group", "b");
    local_nodes_connect_as(cluster, 1, &ann, "ann");
    expect(readers(&ann), "{'omitted': true}");
    assert_string_equal(reader_names(&ann), "b");
    client_close(&ann);
    sim_host_freeze(cluster->hosts[2]);
    expect(readers(&client), "{'incomplete': true}");
    sim_host_thaw(cluster->hosts[2]);
}
