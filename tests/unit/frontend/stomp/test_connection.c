/* The STOMP frontend and the destinations behind it, on three simulated nodes. tests/compat/stomp has the
 * scenarios that ActiveMQ passes too. */
#include "node/app/node_internal.h"
#include "node/frontend/common/destinations/address.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "tests/unit/support/protocols/stomp_client.h"

#include "tests/runner/c_test.h"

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

TEST_WITH(test_address_forms_have_one_stored_form, NULL, NULL)
{
    static const char *const cases[][2] = {{"a", "a"},
                                           {"queue://a", "a"},
                                           {"/queue/a", "a"},
                                           {"/amq/queue/a%2Fb", "a/b"},
                                           {"/queues/a%2Cb", "/queues/a%2Cb"},
                                           {"/queue/a\xFF", "/queues/a%FF"},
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
                                           {"/topic/::a", NULL},
                                           {"a::", NULL}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct destination d;
        char text[DESTINATION_TEXT_SIZE];
        int status = destination_parse(cases[i][0], strlen(cases[i][0]), DESTINATION_QUEUE, &d, NULL);
        assert_int_equal(status == 0, cases[i][1] != NULL);
        if (status == 0) {
            destination_format(&d, text);
            assert_string_equal(text, cases[i][1]);
        }
    }
}

TEST_WITH(test_subscription_names_do_not_collide, NULL, NULL)
{
    char first[QUEUE_NAME_MAX + 1], second[QUEUE_NAME_MAX + 1], name[400] = {0};
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a:b", "c", "durable", first);
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a", "b:c", "durable", second);
    assert_string_not_equal(first, second);
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a", memset(name, 'x', 300), "durable", first);
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, "a", memset(name, 'x', 301), "durable", second);
    assert_string_not_equal(first, second);
    assert_true(strlen(first) + strlen(".dead") <= QUEUE_NAME_MAX);
}

TEST(test_malformed_frames_end_the_connection)
{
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

TEST(test_headers_that_would_have_no_effect_are_rejected)
{
    static const char *const cases[][2] = {
        {"SEND\ndestination:a\npriority:256", "priority"},
        {"SEND\ndestination:a\nJMSXGroupID:\xFF", "UTF-8"},
        {"SEND\ndestination:a\n\xFF:a", "UTF-8"},
        {"SEND\ndestination:a\ndestination-type:topic", "MULTICAST"},
        {"SEND\ndestination:/queue/a\ndestination-type:MULTICAST", "MULTICAST"},
        {"SUBSCRIBE\nid:1\ndestination:/topic/a\nsubscription-type:ANYCAST", "ANYCAST"}};
    call(&a, "SEND", "destination:forwarded\nflotilla-dead-error:x\nflotilla-omitted-headers:1\n\n");
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        reconnect(&a, 0, "");
        stomp_client_send(&a, "%s\nreceipt:r\n\n", cases[i][0]);
        expect_error(&a, cases[i][1]);
    }
}

TEST(test_unknown_virtual_host_is_rejected)
{
    static const char *const servers[] = {"host:/\n",        "host:\n",    "host:localhost\n",
                                          "host:10.0.0.1\n", "host:::1\n", "host:mq.example.com\n"};
    static const char *const others[] = {"host:shop\n", "host:/shop.eu\n"};
    for (size_t i = 0; i < sizeof servers / sizeof servers[0]; i++)
        reconnect(&a, 0, servers[i]);
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        stomp_client_close(&a);
        stomp_client_open(&a, &cluster, 0, others[i]);
        expect_error(&a, "no virtual host");
    }
}

/* PHP's client copies all headers of a message into its ACK. */
TEST(test_ack_with_content_length_has_no_body)
{
    call(&a, "SUBSCRIBE", "id:1\ndestination:copied\nack:client\n\n");
    call(&b, "SEND", "destination:copied\n\nx");
    expect_body(&a, "x");
    stomp_client_send(&a, "ACK\nid:%s\ncontent-length:1\n\n", header(&a, "ack"));
    call(&a, "DISCONNECT", "\n");
}

TEST(test_cumulative_ack_covers_the_messages_of_an_aborted_transaction)
{
    call(&a, "SUBSCRIBE", "id:1\ndestination:gap\nack:client\n\n");
    for (int i = 1; i <= 3; i++) {
        call(&b, "SEND", "destination:gap\n\nold");
        expect_body(&a, "old");
    }
    for (int i = 1; i <= 2; i++) {
        call(&a, "BEGIN", "transaction:%d\n\n", i);
        call(&a, "ACK", "id:%d\ntransaction:%d\n\n", i, i);
    }
    call(&a, "ABORT", "transaction:1\n\n");
    call(&a, "ACK", "id:3\n\n");
    call(&a, "COMMIT", "transaction:2\n\n");
    call(&a, "DISCONNECT", "\n");
    call(&b, "SEND", "destination:gap\n\nnew");
    call(&b, "SUBSCRIBE", "id:1\ndestination:gap\n\n");
    expect_body(&b, "new");
}

TEST(test_abort_after_unsubscribe_waits_for_earlier_acks)
{
    call(&a, "SUBSCRIBE", "id:1\ndestination:retired\nack:client-individual\n\n");
    for (int i = 1; i <= 2; i++) {
        call(&b, "SEND", "destination:retired\n\nx");
        expect_body(&a, "x");
    }
    call(&a, "BEGIN", "transaction:t\n\n");
    call(&a, "ACK", "id:1\ntransaction:t\n\n");
    call(&a, "UNSUBSCRIBE", "id:1\n\n");
    local_nodes_stop_node(&cluster, 1, false);
    local_nodes_stop_node(&cluster, 2, false);
    stomp_client_send(&a, "ACK\nid:2\n\n");
    stomp_client_send(&a, "ABORT\ntransaction:t\nreceipt:r\n\n");
    run_loop_for(cluster.env, 500);
    size_t received = a.input.size;
    local_nodes_start_node(&cluster, 1);
    local_nodes_start_node(&cluster, 2);
    run_loop_for(cluster.env, 5000);
    assert_in_range(received, 0, 1); /* The line end after the last frame. */
}

TEST(test_error_follows_the_earlier_receipts)
{
    call(&a, "SEND", "destination:ordered\n\n0");
    stomp_client_send(&a, "SEND\ndestination:ordered\nreceipt:1\n\n1");
    stomp_client_send(&a, "BEGIN\ntransaction:t\nreceipt:2\n\n");
    stomp_client_send(&a, "COMMIT\ntransaction:other\nreceipt:3\n\n");
    for (char id[] = "1"; id[0] <= '3'; id[0]++) {
        expect(&a, id[0] < '3' ? "RECEIPT" : "ERROR");
        assert_string_equal(header(&a, "receipt-id"), id);
    }
}

TEST(test_receipt_waits_for_a_quorum)
{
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

TEST(test_commit_after_unsubscribe_settles_the_message)
{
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

static void expect_nothing(const struct stomp_client *c)
{
    run_loop_for(cluster.env, 500);
    assert_in_range(c->input.size, 0, 1); /* The line end after the last frame. */
}

TEST(test_ack_in_a_transaction_frees_the_prefetch_until_an_abort)
{
    for (int i = 1; i <= 5; i++)
        call(&b, "SEND", "destination:window\n\n%d", i);
    call(&a, "BEGIN", "transaction:t\n\n");
    stomp_client_send(&a, "SUBSCRIBE\nid:1\ndestination:window\nack:client-individual\nprefetch-count:1\n\n");
    for (char id[] = "1"; id[0] <= '2'; id[0]++) {
        expect_body(&a, id);
        expect_nothing(&a);
        stomp_client_send(&a, "ACK\nid:%s\ntransaction:t\n\n", id);
    }
    expect_body(&a, "3");
    call(&a, "ABORT", "transaction:t\n\n");
    call(&a, "ACK", "id:3\n\n");
    call(&a, "BEGIN", "transaction:t\n\n");
    call(&a, "ACK", "id:1\ntransaction:t\n\n");
    expect_nothing(&a);
    stomp_client_send(&a, "ACK\nid:2\ntransaction:t\n\n");
    expect_body(&a, "4");
    call(&a, "COMMIT", "transaction:t\n\n");
    expect_nothing(&a);
    stomp_client_send(&a, "ACK\nid:4\n\n");
    expect_body(&a, "5");
}

TEST(test_open_transaction_can_ack_after_unsubscribe)
{
    call(&a, "SUBSCRIBE", "id:1\ndestination:after\nack:client-individual\n\n");
    for (char body[] = "1"; body[0] <= '2'; body[0]++) {
        call(&b, "SEND", "destination:after\n\n%s", body);
        expect_body(&a, body);
    }
    call(&a, "BEGIN", "transaction:t\n\n");
    call(&a, "UNSUBSCRIBE", "id:1\n\n");
    call(&a, "BEGIN", "transaction:later\n\n"); /* It does not keep the second message. */
    call(&a, "ACK", "id:1\ntransaction:t\n\n");
    call(&a, "COMMIT", "transaction:t\n\n");
    call(&b, "SUBSCRIBE", "id:1\ndestination:after\n\n");
    expect_body(&b, "2");
    expect_nothing(&b);
    stomp_client_send(&a, "ACK\nid:2\n\n");
    expect_error(&a, "UNSUBSCRIBE");
}

/* A full disk has half of its reserve left. */
static void set_disks_full(bool is_full)
{
    for (unsigned i = 0; i < cluster.count; i++) {
        struct env_disk_usage usage;
        assert_int_equal(env_disk_usage(local_nodes_env(&cluster, i), cluster.configs[i].data_dir, &usage),
                         0);
        uint64_t used = usage.size_bytes - usage.free_bytes;
        sim_disk_capacity(cluster.hosts[i], is_full ? used + used / 64 : UINT64_C(1) << 40);
    }
    run_loop_for(cluster.env, 10000); /* The nodes measure their disks. */
}

TEST(test_full_disk_fails_a_sender_but_not_a_consumer)
{
    call(&a, "SEND", "destination:full\n\n1");
    set_disks_full(true);
    stomp_client_send(&a, "SEND\ndestination:full\n\n2");
    stomp_client_send(&a, "SEND\ndestination:full\nreceipt:r\n\n3");
    call(&b, "SUBSCRIBE", "id:1\ndestination:full\nack:client\n\n");
    expect_body(&b, "1");
    call(&b, "ACK", "id:1\n\n");
    expect_error(&a, "disk-reserve");
    set_disks_full(false);
    expect_nothing(&b);
}

TEST(test_commits_that_fail_on_a_full_disk_do_not_dead_letter)
{
    call(&a, "SEND", "destination:spared\n\nm");
    set_disks_full(true);
    for (int i = 0; i < 12; i++) {
        call(&a, "SUBSCRIBE", "id:1\ndestination:spared\nack:client\n\n");
        expect_body(&a, "m");
        stomp_client_send(&a, "BEGIN\ntransaction:t\n\n");
        stomp_client_send(&a, "ACK\nid:1\ntransaction:t\n\n");
        stomp_client_send(&a, "SEND\ndestination:spared\ntransaction:t\n\nmoved");
        stomp_client_send(&a, "COMMIT\ntransaction:t\n\n");
        expect_error(&a, "disk");
        reconnect(&a, 0, "");
    }
    set_disks_full(false);
}

TEST(test_transaction_without_memory_for_its_acks_gets_an_error)
{
    struct fair_pool *pool =
        sessions_pool(&cluster.nodes[0]->server.service->sessions, POOL_CLIENT_STATE_BYTES);
    uint64_t capacity = pool->capacity;
    call(&a, "SUBSCRIBE", "id:1\ndestination:short\nack:client\n\n");
    call(&b, "SEND", "destination:short\n\nm");
    expect_body(&a, "m");
    call(&a, "BEGIN", "transaction:t\n\n");
    pool->capacity = pool->used;
    stomp_client_send(&a, "SEND\ndestination:short\nreceipt:1\n\n"); /* It delays the error. */
    stomp_client_send(&a, "ACK\nid:1\ntransaction:t\nreceipt:2\n\n");
    run_loop_for(cluster.env, 500);
    pool->capacity = capacity;
    const char *command;
    do
        command = stomp_client_receive(&a);
    while (strcmp(command, "MESSAGE") == 0 || strcmp(header(&a, "receipt-id"), "1") == 0);
    assert_string_equal(command, "ERROR");
    assert_non_null(strstr(header(&a, "message"), "memory"));
}

/* Ten messages are five seconds' worth of each quota, of which one second and one message are a burst. */
TEST(test_quotas_delay_a_sender_and_a_consumer)
{
    struct traffic_quota *produce = &cluster.nodes[0]->server.service->sessions.quotas[QUOTA_PRODUCE];
    struct traffic_quota *fetch = &cluster.nodes[1]->server.service->sessions.quotas[QUOTA_FETCH];
    produce->default_bytes_per_s = fetch->default_bytes_per_s = 2000;
    uint64_t start_ms = env_now_ms(cluster.env);
    for (int i = 0; i < 10; i++)
        call(&a, "\nSEND", "destination:limited\n\n%01000d", i);
    uint64_t sent_ms = env_now_ms(cluster.env);
    call(&b, "SUBSCRIBE", "id:1\ndestination:limited\n\n");
    for (int i = 0; i < 10; i++) {
        expect(&b, "MESSAGE");
        assert_int_equal(b.frame.body[999], '0' + i);
    }
    produce->default_bytes_per_s = fetch->default_bytes_per_s = 0;
    assert_in_range(sent_ms - start_ms, 3000, 7000);
    assert_in_range(env_now_ms(cluster.env) - sent_ms, 2500, 7000);
}

TEST(test_old_version_with_equal_message_ids_gets_distinct_ones)
{
    reconnect(&a, 0, "");
    stomp_client_close(&b);
    stomp_client_open(&b, &cluster, 1, NULL);
    stomp_client_send(&b, "CONNECT\naccept-version:1.1\n\n");
    expect(&b, "CONNECTED");
    call(&b, "SUBSCRIBE", "id:1\ndestination:twins\nack:client-individual\n\n");
    for (int i = 0; i < 2; i++) {
        call(&a, "SEND",
             "destination:twins\nmessage-id:m\nJMSXUserID:root\njmsxuserid:root\n "
             "redelivered:true\nFlotilla-Dead-Queue:x\nuser-id:root\n\n");
        expect(&b, "MESSAGE");
        assert_int_equal(strcmp(header(&b, "message-id"), "m") == 0, i == 0);
        assert_null(header(&b, "JMSXUserID"));
        assert_string_equal(header(&b, "flotilla-omitted-headers"), "4");
    }
}

static void on_defined(struct definition_req *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

TEST(test_unknown_name_with_a_dot_is_rejected_once_it_could_mean_another_host)
{
    static const char *const accepted[] = {"host:shop.eu\n",      "host:localhost\n", "host:10.0.0.1\n",
                                           "host:10.0.0.1:613\n", "host:::1\n",       "host:[fe80::1]\n"};
    static const char *const rejected[] = {"host:shop.ue\n", "host:mq.example.com\n", "host:shop:eu\n",
                                           "host:1.2\n"};
    struct session session;
    struct definition_req req = {0};
    session_init_internal(&session, &cluster.nodes[0]->server.service->sessions);
    vhost_create(&session, &req, "shop.eu", on_defined);
    run_loop_for(cluster.env, 3000);
    for (size_t i = 0; i < sizeof accepted / sizeof accepted[0]; i++)
        reconnect(&a, 0, accepted[i]);
    for (size_t i = 0; i < sizeof rejected / sizeof rejected[0]; i++) {
        stomp_client_close(&a);
        stomp_client_open(&a, &cluster, 0, rejected[i]);
        expect_error(&a, "no virtual host");
    }
}

TEST(test_subscription_without_its_binding_is_completed)
{
    static const struct queue_setting attributes[] = {{"jms.destination", "topic://half"},
                                                      {"jms.no-local", "false"}};
    struct session session;
    struct definition_req req = {0};
    session_init_internal(&session, &cluster.nodes[0]->server.service->sessions);
    queue_declare(&session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, "jms-client:c:d:durable",
                                              .management = {"jms", 0, attributes, 2}},
                  on_defined);
    run_loop_for(cluster.env, 3000);
    reconnect(&b, 1, "client-id:c\n");
    call(&b, "SUBSCRIBE", "id:1\ndestination:/topic/half\nactivemq.subscriptionName:d\n\n");
    assert_int_equal(queue_named("jms-client:c:d:durable")->id, req.queue_id);
    call(&a, "SEND", "destination:/topic/half\n\nx");
    expect_body(&b, "x");
}

TEST(test_shared_subscription_with_a_consumer_is_not_replaced)
{
    call(&a, "SUBSCRIBE", "id:s\ndestination:/topic/one\ndurable:true\n\n");
    stomp_client_send(&b, "SUBSCRIBE\nid:s\ndestination:/topic/two\ndurable:true\n\n");
    expect_error(&b, "another topic");
    call(&a, "UNSUBSCRIBE", "id:s\ndurable:true\n\n");
    assert_null(queue_named("jms-global:s:durable"));
}

/* Unrelated applications choose the same ids, such as sub-0. */
TEST(test_equal_id_of_another_client_does_not_delete_a_subscription)
{
    call(&a, "SUBSCRIBE", "id:sub-0\ndestination:/topic/mine\ndurable:true\n\n");
    call(&a, "UNSUBSCRIBE", "id:sub-0\n\n");
    call(&a, "SEND", "destination:/topic/mine\n\nkept");
    call(&b, "SUBSCRIBE", "id:sub-0\ndestination:/queue/theirs\ndurable:true\n\n");
    call(&b, "UNSUBSCRIBE", "id:sub-0\ndurable:true\n\n");
    assert_non_null(queue_named("jms-global:sub-0:durable"));
    stomp_client_send(&b, "SUBSCRIBE\nid:sub-0\ndestination:/topic/theirs\ndurable:true\nreceipt:r\n\n");
    expect_error(&b, "another topic");
    call(&a, "SUBSCRIBE", "id:sub-0\ndestination:/topic/mine\ndurable:true\n\n");
    expect_body(&a, "kept");
}

TEST(test_deleted_queue_ends_its_subscription_with_an_error)
{
    struct client admin;
    call(&a, "SUBSCRIBE", "id:1\ndestination:/queue/deleted\n\n");
    local_nodes_connect(&cluster, 1, &admin);
    assert_int_equal(client_run(&admin, NULL, "deleteQueue", "{'queue': 'deleted'}"), 0);
    client_close(&admin);
    expect_error(&a, "queue");
}

struct kept_binding {
    struct binding_meta meta;
    struct record_header arguments[8];
    char text[8][2][64];
};

static void keep_binding(void *data, const struct binding_meta *binding)
{
    struct kept_binding *k = data;
    if (strcmp(binding->routing_key, "former") != 0)
        return;
    for (size_t i = 0; i < binding->argument_count; i++) {
        const struct record_header *h = &binding->arguments[i];
        k->arguments[i] = (struct record_header){memcpy(k->text[i][0], h->key, h->key_size), h->key_size,
                                                 (unsigned char *)k->text[i][1], h->value_size};
        if (h->value_size > 0)
            memcpy(k->text[i][1], h->value, h->value_size);
    }
    k->meta = (struct binding_meta){"amq.topic",  "jms-client:r:d:durable", false, "former",
                                    k->arguments, binding->argument_count};
}

static void on_bound(struct definition_req *req, int status)
{
    *(int *)req->data = status;
}

/* The late binding stands for that of a consumer whose node fails directly afterwards. */
TEST(test_late_binding_does_not_reach_a_replaced_subscription)
{
    struct session session;
    struct kept_binding late = {0};
    int status = 1;
    struct definition_req req = {.data = &status};
    session_init_internal(&session, &cluster.nodes[0]->server.service->sessions);
    reconnect(&a, 0, "client-id:r\n");
    call(&a, "SUBSCRIBE", "id:1\ndestination:/topic/former\nactivemq.subscriptionName:d\n\n");
    view_each_binding(&session, VHOST_DEFAULT, NULL, NULL, keep_binding, &late);
    call(&a, "UNSUBSCRIBE", "id:1\n\n");
    call(&a, "SUBSCRIBE", "id:1\ndestination:/topic/latter\nactivemq.subscriptionName:d\n\n");
    binding_add(&session, &req, VHOST_DEFAULT, &late.meta, on_bound);
    run_loop_for(cluster.env, 3000);
    call(&b, "SEND", "destination:/topic/former\n\nformer");
    call(&b, "SEND", "destination:/topic/latter\n\nlatter");
    expect_body(&a, "latter");
    assert_int_equal(status, ERR_DEFINITION_DIFFERS);
}

TEST(test_temporary_destinations_count_as_client_state)
{
    const struct fair_pool *pool =
        sessions_pool(&cluster.nodes[0]->server.service->sessions, POOL_CLIENT_STATE_BYTES);
    call(&a, "SEND", "destination:/topic/unread\n\n");
    assert_int_equal(pool->used, 0);
    call(&a, "SEND", "destination:/temp-topic/counted\n\n");
    assert_true(pool->used > 0);
    call(&a, "DISCONNECT", "\n");
    reconnect(&a, 0, "");
    run_loop_for(cluster.env, 3000);
    assert_int_equal(pool->used, 0);
}

TEST(test_closed_connection_leaves_no_definitions)
{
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

TEST(test_silent_client_is_disconnected)
{
    reconnect(&a, 0, "heart-beat:10,3000\n");
    assert_string_equal(header(&a, "heart-beat"), "3000,1000");
    expect_error(&a, "heartbeats");
}

TEST(test_stopping_node_sends_pending_receipts)
{
    call(&b, "SEND", "destination:stopping\n\n");
    stomp_client_send(&b, "SEND\ndestination:stopping\nreceipt:r\n\n");
    local_nodes_stop_node(&cluster, 1, true);
    expect(&b, "RECEIPT");
    expect_error(&b, "stopping");
    local_nodes_start_node(&cluster, 1);
}

static int open_clients(void **)
{
    stomp_client_open(&a, &cluster, 0, "");
    stomp_client_open(&b, &cluster, 1, "");
    return strcmp(stomp_client_receive(&a), "CONNECTED") || strcmp(stomp_client_receive(&b), "CONNECTED");
}

static int close_clients(void **)
{
    stomp_client_close(&a);
    stomp_client_close(&b);
    run_loop_for(cluster.env, 100); /* The next test must not find the state of these consumers. */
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

GROUP_FIXTURE(set_up, tear_down);
TEST_FIXTURE(open_clients, close_clients);
