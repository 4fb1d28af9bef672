/* The STOMP frontend and the destinations behind it, on three simulated nodes. tests/compat/stomp has the
 * scenarios that ActiveMQ passes too. */
#include "node/app/node_internal.h"
#include "node/service/destinations/address.h"
#include "node/service/queues/definitions.h"
#include "proto/error.h"
#include "tests/unit/support/stomp/stomp_client.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static struct local_nodes cluster;
static struct stomp_client a, b;

#define expect(c, command) assert_string_equal(stomp_client_receive(c), command)
#define header(c, name)    stomp_header(&(c)->frame, name)
#define call(c, command, ...)                                                                                \
    (stomp_client_send(c, command "\nreceipt:r\n" __VA_ARGS__), expect(c, "RECEIPT"))
#define expect_body(c, text) (expect(c, "MESSAGE"), assert_string_equal((const char *)(c)->frame.body, text))
#define expect_error(c, text)                                                                                \
    (expect(c, "ERROR"), assert_non_null(strstr(header(c, "message"), text)), expect(c, ""))

static void reconnect(struct stomp_client *c, unsigned index, const char *headers)
{
    stomp_client_close(c);
    stomp_client_open(c, &cluster, index, headers);
    expect(c, "CONNECTED");
}

static const struct queue_meta *queue_named(const char *name)
{
    return metadata_queue(cluster_metadata(cluster.nodes[0]->server.service->cluster), VHOST_DEFAULT, name);
}

static void test_address_forms_have_one_stored_form(void **state)
{
    (void)state;
    static const char *const cases[][2] = {{"a", "a"},
                                           {"queue://a", "a"},
                                           {"/queue/a", "a"},
                                           {"/amq/queue/a%2Fb", "a/b"},
                                           {"/queues/a%2Cb", "/queues/a%2Cb"},
                                           {"a::a", "a"},
                                           {"/exchanges//a", "a"},
                                           {"/topic/a.>", "topic://a.>"},
                                           {"/exchange/e/k/1", "/exchanges/e/k%2F1"},
                                           {"/remote-temp-queue/amq.gen-x", "amq.gen-x"},
                                           {"topic://amq.temp-topic.x", "amq.temp-topic.x"},
                                           {"", NULL},
                                           {"/queue/", NULL},
                                           {"/other/a", NULL},
                                           {"a,b", NULL},
                                           {"a.*", NULL},
                                           {"a?consumer.exclusive=true", NULL},
                                           {"/topic/>.a", NULL},
                                           {"/queues/a%0", NULL},
                                           {"/queues/a%00", NULL},
                                           {"a::", NULL}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct destination d;
        char text[DESTINATION_TEXT_SIZE];
        int status =
            destination_parse(cases[i][0], strlen(cases[i][0]), DESTINATION_QUEUE, &d, text, sizeof text);
        assert_int_equal(status == 0, cases[i][1] != NULL);
        if (status == 0) {
            destination_format(&d, text);
            assert_string_equal(text, cases[i][1]);
        }
    }
}

static void test_subscription_names_do_not_collide(void **state)
{
    (void)state;
    char first[QUEUE_NAME_MAX + 1], second[QUEUE_NAME_MAX + 1], name[400] = {0};
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a:b", "c", "durable", first);
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a", "b:c", "durable", second);
    assert_string_not_equal(first, second);
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a", memset(name, 'x', 300), "durable", first);
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a", memset(name, 'x', 301), "durable", second);
    assert_string_not_equal(first, second);
    assert_true(strlen(first) + strlen(".dead") <= QUEUE_NAME_MAX);
}

static void test_malformed_frames_end_the_connection(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"SEND\ndestination:a\nx:\\t\n\n", "escape"},
        {"SEND\nno colon\n\n", "colon"},
        {"SEND\ndestination:a\ncontent-length:1\n\nab", "zero byte"},
        {"SEND\ndestination:a\ncontent-length:99999999\n\n", "longer"},
        {"SEND\ndestination:a", "not a frame"},
        {"SEND\n\n", "destination"},
        {"SEND\ndestination:/topic/a.*\n\n", "wildcard"},
        {"SUBSCRIBE\nid:1\ndestination:/remote-temp-topic/amq.temp-topic.x\n\n", "created"},
        {"ACK\nid:1\n\n", "unacknowledged"},
        {"CONNECT\n\n", "not a command"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        reconnect(&a, 0, "");
        stomp_client_send(&a, "%s", cases[i][0]);
        expect_error(&a, cases[i][1]);
    }
}

static void test_error_follows_the_earlier_receipts(void **state)
{
    (void)state;
    call(&a, "SEND", "destination:ordered\n\n0");
    stomp_client_send(&a, "SEND\ndestination:ordered\nreceipt:1\n\n1");
    stomp_client_send(&a, "BEGIN\ntransaction:t\nreceipt:2\n\n");
    stomp_client_send(&a, "COMMIT\ntransaction:other\nreceipt:3\n\n");
    for (char id[] = "1"; id[0] <= '3'; id[0]++) {
        expect(&a, id[0] < '3' ? "RECEIPT" : "ERROR");
        assert_string_equal(header(&a, "receipt-id"), id);
    }
}

static void test_receipt_waits_for_a_quorum(void **state)
{
    (void)state;
    call(&a, "SEND", "destination:quorum\n\nfirst");
    call(&a, "SUBSCRIBE", "id:1\ndestination:quorum\nack:client\n\n");
    expect_body(&a, "first");
    reconnect(&b, 0, "");
    local_nodes_stop_node(&cluster, 1, false);
    local_nodes_stop_node(&cluster, 2, false);
    stomp_client_send(&a, "ACK\nid:%s\nreceipt:r\n\n", header(&a, "ack"));
    stomp_client_send(&b, "SEND\ndestination:quorum\nreceipt:r\n\nsecond");
    run_loop_for(cluster.env, 500);
    assert_in_range(a.input.size + b.input.size, 0, 2); /* The line ends after the last frames. */
    local_nodes_start_node(&cluster, 1);
    local_nodes_start_node(&cluster, 2);
    expect(&b, "RECEIPT");
    run_loop_for(cluster.env, 5000);
}

static void test_commit_after_unsubscribe_settles_the_message(void **state)
{
    (void)state;
    call(&a, "SUBSCRIBE", "id:1\ndestination:late\nack:client\n\n");
    call(&b, "SEND", "destination:late\n\nfirst");
    expect_body(&a, "first");
    stomp_client_send(&a, "BEGIN\ntransaction:t\n\n");
    call(&a, "ACK", "id:%s\ntransaction:t\n\n", header(&a, "ack"));
    call(&a, "UNSUBSCRIBE", "id:1\n\n");
    call(&a, "COMMIT", "transaction:t\n\n");
    call(&a, "DISCONNECT", "\n");
    call(&b, "SEND", "destination:late\n\nsecond");
    call(&b, "SUBSCRIBE", "id:1\ndestination:late\n\n");
    expect_body(&b, "second");
}

static void test_old_version_with_equal_message_ids_gets_distinct_ones(void **state)
{
    (void)state;
    reconnect(&a, 0, "");
    stomp_client_close(&b);
    stomp_client_open(&b, &cluster, 1, NULL);
    stomp_client_send(&b, "CONNECT\naccept-version:1.1\n\n");
    expect(&b, "CONNECTED");
    call(&b, "SUBSCRIBE", "id:1\ndestination:twins\nack:client-individual\n\n");
    for (int i = 0; i < 2; i++) {
        call(&a, "SEND", "destination:twins\nmessage-id:m\nJMSXUserID:root\n\n");
        expect(&b, "MESSAGE");
        assert_int_equal(strcmp(header(&b, "message-id"), "m") == 0, i == 0);
        assert_null(header(&b, "JMSXUserID"));
    }
}

static void on_defined(struct definition_req *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

static void test_subscription_without_its_binding_is_completed(void **state)
{
    (void)state;
    static const struct queue_setting labels[] = {{"label.jms.destination", "topic://half"}};
    struct session session;
    struct definition_req req = {0};
    session_init_internal(&session, cluster.nodes[0]->server.service);
    queue_declare(
        &session, &req,
        &(struct queue_declaration){VHOST_DEFAULT, "jms-client:c:d:durable", labels, .setting_count = 1},
        on_defined);
    run_loop_for(cluster.env, 3000);
    reconnect(&b, 1, "client-id:c\n");
    call(&b, "SUBSCRIBE", "id:1\ndestination:/topic/half\nactivemq.subscriptionName:d\n\n");
    assert_int_equal(queue_named("jms-client:c:d:durable")->id, req.queue_id);
    call(&a, "SEND", "destination:/topic/half\n\nx");
    expect_body(&b, "x");
}

static void test_shared_subscription_with_a_consumer_is_not_replaced(void **state)
{
    (void)state;
    call(&a, "SUBSCRIBE", "id:s\ndestination:/topic/one\ndurable:true\n\n");
    stomp_client_send(&b, "SUBSCRIBE\nid:s\ndestination:/topic/two\ndurable:true\n\n");
    expect_error(&b, "has a consumer");
    call(&a, "UNSUBSCRIBE", "id:s\ndurable:true\n\n");
    assert_null(queue_named("jms-global:s:durable"));
}

static void test_closed_connection_leaves_no_definitions(void **state)
{
    (void)state;
    const struct metadata *m = cluster_metadata(cluster.nodes[0]->server.service->cluster);
    run_loop_for(cluster.env, 3000);
    size_t queues = metadata_definition_counts(m).queues;
    for (uint64_t ms = 0; ms < 12; ms++) {
        char id[] = "client-id:?\n";
        *strchr(id, '?') = (char)('a' + ms);
        reconnect(&b, 1, id);
        stomp_client_send(&b, "SUBSCRIBE\nid:1\ndestination:/topic/brief\n\n");
        stomp_client_send(&b, "SUBSCRIBE\nid:2\ndestination:/temp-queue/brief\n\n");
        run_loop_for(cluster.env, ms);
    }
    reconnect(&b, 1, "");
    call(&b, "SUBSCRIBE", "id:1\ndestination:/topic/brief\n\n");
    call(&b, "UNSUBSCRIBE", "id:1\n\n");
    run_loop_for(cluster.env, 3000);
    assert_int_equal(metadata_definition_counts(m).queues, queues);
}

static void test_silent_client_is_disconnected(void **state)
{
    (void)state;
    reconnect(&a, 0, "heart-beat:10,3000\n");
    assert_string_equal(header(&a, "heart-beat"), "3000,1000");
    expect_error(&a, "heartbeats");
}

static void test_stopping_node_sends_pending_receipts(void **state)
{
    (void)state;
    call(&b, "SEND", "destination:stopping\n\n");
    stomp_client_send(&b, "SEND\ndestination:stopping\nreceipt:r\n\n");
    local_nodes_stop_node(&cluster, 1, true);
    expect(&b, "RECEIPT");
    expect_error(&b, "stopping");
    local_nodes_start_node(&cluster, 1);
}

static int open_clients(void **state)
{
    (void)state;
    stomp_client_open(&a, &cluster, 0, "");
    stomp_client_open(&b, &cluster, 1, "");
    return strcmp(stomp_client_receive(&a), "CONNECTED") || strcmp(stomp_client_receive(&b), "CONNECTED");
}

static int close_clients(void **state)
{
    (void)state;
    stomp_client_close(&a);
    stomp_client_close(&b);
    return 0;
}

static int set_up(void **state)
{
    local_nodes_open_simulated(*state = &cluster, 1, 3, stomp_enable);
    return 0;
}

static int tear_down(void **state)
{
    local_nodes_close(*state);
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_clients, close_clients)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_address_forms_have_one_stored_form),
        cmocka_unit_test(test_subscription_names_do_not_collide),
        TEST(test_malformed_frames_end_the_connection),
        TEST(test_error_follows_the_earlier_receipts),
        TEST(test_commit_after_unsubscribe_settles_the_message),
        TEST(test_old_version_with_equal_message_ids_gets_distinct_ones),
        TEST(test_subscription_without_its_binding_is_completed),
        TEST(test_shared_subscription_with_a_consumer_is_not_replaced),
        TEST(test_closed_connection_leaves_no_definitions),
        TEST(test_silent_client_is_disconnected),
        TEST(test_receipt_waits_for_a_quorum),
        TEST(test_stopping_node_sends_pending_receipts),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
