/* Tests the logins of AMQP clients, and the rights that each method needs. */
#include "node/app/node_internal.h"
#include "node/frontend/amqp/dispatch.h"
#include "node/service/queues/consume/stream_reader.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include "tests/unit/support/secure_config.h"
#include <inttypes.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

static struct access_node node;
static struct amqp_client client, *const c = &client;

static void permit(struct node_config *config)
{
    secure(config);
    config->security.access_control = ACCESS_PERMISSIVE;
}

static int set_up(void **)
{
    secure_config_init("amqp");
    return 0;
}

static int tear_down(void **)
{
    if (c->wire.env != NULL)
        amqp_client_close(c);
    secure_config_close();
    access_node_close(&node);
    client = (struct amqp_client){0};
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Closes the client's previous connection, if it has one. */
static void connect_to(struct amqp_client *a, unsigned listener)
{
    struct node *n = node.cluster.nodes[0];
    struct tls_context *context = listener == TLS_LISTENER ? secure_client_context(node.cluster.env) : NULL;
    if (a->wire.connected)
        amqp_client_close(a);
    amqp_client_connect(a, node.cluster.env, n->listeners.items[listener].bind.port, context);
    tls_context_unref(context);
}

static int log_in(struct amqp_client *a, const char *mechanism, const char *user, const char *password)
{
    connect_to(a, TLS_LISTENER);
    return amqp_client_handshake(
        a, &(struct amqp_client_options){.mechanism = mechanism,
                                         .user = user,
                                         .password = password != NULL ? password : test_password(user)});
}

static int update_secret(const char *secret)
{
    return amqp_client_try(c, METHOD(CONNECTION_UPDATE_SECRET, .secret = amqp_text_of(secret)));
}

/* Returns true if the node accepts `user` as the user_id of a message. */
static bool is_user(const char *user)
{
    access_node_add_rule(&node, (struct acl){ACL_EXCHANGE, ACL_LITERAL, "amq.fanout", "User:*", ACL_WILDCARD,
                                             ACL_WRITE, ACL_ALLOW});
    amqp_client_send_message(c, METHOD(BASIC_PUBLISH, .exchange = TEXT("amq.fanout")),
                             &(struct amqp_content){.properties[AMQP_USER_ID] = amqp_text_of(user)},
                             amqp_text_of("m"));
    return amqp_client_try(c, METHOD(BASIC_QOS)) == 0;
}

/* ---- logins ---- */

TEST(test_password_is_checked_at_login_and_at_update)
{
    access_node_open(&node, 0, secure);
    assert_int_equal(log_in(c, "PLAIN", "alice", "wrong"), 403);
    assert_int_equal(log_in(c, "AMQPLAIN", "guest", "guest"), 403);
    assert_int_equal(log_in(c, "EXTERNAL", "alice", NULL), 403);
    assert_int_equal(log_in(c, "AMQPLAIN", "bob", NULL), 0);
    assert_int_equal(log_in(c, "PLAIN", "alice", NULL), 0);
    assert_true(is_user("alice"));
    assert_false(is_user("bob"));
    assert_int_equal(update_secret(test_password("alice")), 0);
    assert_int_equal(update_secret("wrong"), 403);
}

TEST(test_plaintext_listener_neither_offers_nor_accepts_passwords)
{
    access_node_open(&node, 0, secure);
    connect_to(c, PLAINTEXT_LISTENER);
    assert_int_equal(
        amqp_client_handshake(
            c, &(struct amqp_client_options){.user = "alice", .password = test_password("alice")}),
        403);
    connect_to(c, PLAINTEXT_LISTENER);
    amqp_client_send_bytes(c, AMQP_PROTOCOL_HEADER, AMQP_PROTOCOL_HEADER_SIZE);
    assert_amqp_text(amqp_client_expect(c, AMQP_CONNECTION_START)->mechanism, "EXTERNAL");
    assert_int_equal(amqp_client_try(c, METHOD(CONNECTION_OPEN, .vhost = TEXT("/"))), 503);
}

TEST(test_permissive_plaintext_client_stays_anonymous)
{
    access_node_open(&node, 0, permit);
    connect_to(c, PLAINTEXT_LISTENER);
    assert_int_equal(amqp_client_handshake(c, &(struct amqp_client_options){.user = "alice"}), 0);
    assert_false(is_user("alice"));
}

TEST(test_external_logs_in_with_certificate)
{
    access_node_open(&node, 0, secure_with_client_ca);
    connect_to(c, TLS_LISTENER);
    assert_int_equal(amqp_client_handshake(c, &(struct amqp_client_options){.mechanism = "EXTERNAL"}), 0);
    assert_true(is_user("CN=alice"));
}

TEST(test_token_as_password_logs_in_and_is_renewed)
{
    access_node_open(&node, 0, secure_with_issuer);
    assert_int_equal(log_in(c, "PLAIN", "", secure_token(node.cluster.env, "billing", -600)), 403);
    assert_int_equal(log_in(c, "PLAIN", "", secure_token(node.cluster.env, "billing", 600)), 0);
    assert_true(is_user("billing"));
    assert_int_equal(update_secret(secure_token(node.cluster.env, "billing", 1200)), 0);
    assert_int_equal(update_secret(secure_token(node.cluster.env, "admin", 600)), 403);
}

/* ---- rights ---- */

struct right {
    enum acl_operation operation;
    enum acl_resource resource;
    const char *name;
};

#define Q .queue = TEXT("q")
#define X .exchange = TEXT("x")
#define ON_Q(right)                                                                                          \
    {                                                                                                        \
        ACL_##right, ACL_QUEUE, "q"                                                                          \
    }
#define ON_X(right)                                                                                          \
    {                                                                                                        \
        ACL_##right, ACL_EXCHANGE, "x"                                                                       \
    }

static const struct row {
    const struct amqp_method *method;
    struct right rights[2]; /* Each is necessary, and together they are sufficient. */
} rows[] = {
    {METHOD(EXCHANGE_DECLARE, .exchange = TEXT("y"), .type = TEXT("topic")),
     {{ACL_CREATE, ACL_EXCHANGE, "y"}}},
    {METHOD(EXCHANGE_DECLARE, X, .passive = true), {ON_X(DESCRIBE)}},
    {METHOD(EXCHANGE_BIND, X, .destination = TEXT("y")), {ON_X(READ), {ACL_WRITE, ACL_EXCHANGE, "y"}}},
    {METHOD(EXCHANGE_UNBIND, X, .destination = TEXT("y")), {ON_X(READ), {ACL_WRITE, ACL_EXCHANGE, "y"}}},
    {METHOD(QUEUE_DECLARE, .queue = TEXT("r")), {{ACL_CREATE, ACL_QUEUE, "r"}}},
    {METHOD(QUEUE_DECLARE, Q, .passive = true), {ON_Q(DESCRIBE)}},
    {METHOD(QUEUE_BIND, Q, X), {ON_X(READ), ON_Q(WRITE)}},
    {METHOD(QUEUE_UNBIND, Q, X), {ON_X(READ), ON_Q(WRITE)}},
    {METHOD(BASIC_PUBLISH, X), {ON_X(WRITE)}},
    {METHOD(BASIC_PUBLISH, .routing_key = TEXT("q")), {ON_Q(WRITE)}},
    {METHOD(BASIC_GET, Q), {ON_Q(READ)}},
    {METHOD(QUEUE_PURGE, Q), {ON_Q(DELETE)}},
    {METHOD(BASIC_CONSUME, Q), {ON_Q(READ)}},
    {METHOD(QUEUE_DELETE, Q), {ON_Q(DELETE)}},
    {METHOD(EXCHANGE_DELETE, X), {ON_X(DELETE)}},
};

/* These methods act only on the channel, and on messages that it has received. */
static const enum amqp_method_kind need_no_right[] = {
    AMQP_CHANNEL_FLOW,   AMQP_CHANNEL_CLOSE, AMQP_BASIC_QOS,    AMQP_BASIC_CANCEL,  AMQP_BASIC_CANCEL_OK,
    AMQP_BASIC_ACK,      AMQP_BASIC_NACK,    AMQP_BASIC_REJECT, AMQP_BASIC_RECOVER, AMQP_BASIC_RECOVER_ASYNC,
    AMQP_CONFIRM_SELECT, AMQP_TX_SELECT,     AMQP_TX_COMMIT,    AMQP_TX_ROLLBACK};

static void check_every_method_is_listed(void)
{
    bool is_listed[AMQP_METHOD_KINDS] = {false};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        is_listed[rows[i].method->kind] = true;
    for (size_t i = 0; i < sizeof(need_no_right) / sizeof(need_no_right[0]); i++)
        is_listed[need_no_right[i]] = true;
    for (enum amqp_method_kind kind = 0; kind < AMQP_METHOD_KINDS; kind++)
        if (is_listed[kind] != (amqp_handler_of(kind) != NULL))
            fail_msg("the table of rights is wrong about %s", amqp_method_info(kind)->name);
}

/* Runs the row's method with all its rights, except the one with the index `withheld`. */
static void try_row(const struct row *row, unsigned withheld, int expected)
{
    access_node_delete_rules(&node, NULL);
    for (unsigned i = 0; i < 2 && row->rights[i].name != NULL; i++)
        if (i != withheld)
            access_node_add_rule(
                &node, alice_may(row->rights[i].operation, row->rights[i].resource, row->rights[i].name));
    bool is_publish = row->method->kind == AMQP_BASIC_PUBLISH;
    if (is_publish)
        amqp_client_send_message(c, row->method, NULL, amqp_text_of("m"));
    int code = amqp_client_try(c, is_publish ? METHOD(BASIC_QOS) : row->method);
    if (code != expected)
        fail_msg("%s without right %u: %d %s", amqp_method_info(row->method->kind)->name, withheld, code,
                 c->error);
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    amqp_client_open_channel(c, 1);
}

static void open_as_alice_with_queue(void)
{
    access_node_open(&node, 0, secure);
    assert_int_equal(log_in(c, "PLAIN", LOCAL_NODES_ADMIN, NULL), 0);
    amqp_client_declare(c, "q", "");
    amqp_client_call(c, METHOD(EXCHANGE_DECLARE, X, .type = TEXT("fanout")));
    assert_int_equal(log_in(c, "PLAIN", "alice", NULL), 0);
}

TEST(test_each_method_needs_exactly_its_rights)
{
    open_as_alice_with_queue();
    check_every_method_is_listed();
    for (const struct row *row = rows; row < rows + sizeof(rows) / sizeof(rows[0]); row++) {
        for (unsigned i = 0; i < 2 && row->rights[i].name != NULL; i++)
            try_row(row, i, 403);
        try_row(row, 2, 0);
    }
}

TEST(test_revoked_right_closes_channel_of_consumer)
{
    open_as_alice_with_queue();
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_QUEUE, "q"));
    amqp_client_consume(c, "q", "t");
    access_node_delete_rules(&node, NULL);
    assert_int_equal(amqp_client_result(c), 403);
}

TEST(test_revoked_right_fails_commit_of_acknowledgement)
{
    open_as_alice_with_queue();
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_QUEUE, "q"));
    access_node_add_rule(&node, alice_may(ACL_WRITE, ACL_QUEUE, "q"));
    amqp_client_publish(c, "", "q", "m");
    uint64_t tag = amqp_client_get(c, "q", "m");
    amqp_client_call(c, METHOD(TX_SELECT));
    access_node_delete_rules(&node, NULL);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
    assert_int_equal(amqp_client_try(c, METHOD(TX_COMMIT)), 403);
}

static int declare_stream(const char *name, const char *arguments)
{
    return amqp_client_try(c, METHOD(QUEUE_DECLARE, .queue = amqp_text_of(name), .durable = true,
                                     .arguments = amqp_client_table(c, arguments)));
}

TEST(test_stream_gives_no_right_on_another_topic)
{
    uint8_t id[16];
    access_node_open(&node, 0, secure);
    create_topic(&node.admin, "secret", 1, 1, id);
    assert_int_equal(produce(&node.admin, id, 0, "s", 1, -1, NULL), 0);
    create_topic(&node.admin, "amq.stream..taken", 1, 1, id);
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_QUEUE, ACL_WILDCARD));
    assert_int_equal(log_in(c, "PLAIN", "alice", NULL), 0);
    assert_int_equal(declare_stream("view", "x-queue-type=stream x-topic=secret"), 403);
    assert_int_equal(declare_stream("taken", "x-queue-type=stream"), 403);

    /* The stream gets a topic of its own, which needs no right on topics. */
    assert_int_equal(declare_stream("secret", "x-queue-type=stream"), 0);
    amqp_client_publish(c, "", "secret", "own");
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 5));
    amqp_client_call(c, METHOD(BASIC_CONSUME, .queue = TEXT("secret"),
                               .arguments = amqp_client_table(c, "x-stream-offset=first")));
    amqp_client_delivery(c, "own");
    access_node_delete_rules(&node, NULL);
    assert_int_equal(amqp_client_result(c), 403);
}

TEST(test_stream_changes_no_retention_without_the_right)
{
    uint8_t id[16];
    json_t *result;
    access_node_open(&node, 0, secure);
    create_configured_topic(&node.admin, "t", 1, 1, "'retention.ms': '86400000'", id);
    const struct acl rules[] = {alice_may(ACL_ALL, ACL_QUEUE, ACL_WILDCARD),
                                alice_may(ACL_READ, ACL_TOPIC, "t"), alice_may(ACL_WRITE, ACL_TOPIC, "t"),
                                alice_may(ACL_DELETE, ACL_TOPIC, "t")};
    access_node_add_rules(&node, rules, sizeof rules / sizeof rules[0]);
    assert_int_equal(log_in(c, "PLAIN", "alice", NULL), 0);
    assert_int_equal(declare_stream("t", "x-queue-type=stream x-max-age=1s"), 0);
    assert_int_equal(declare_stream("view", "x-queue-type=stream x-topic=t x-max-age=1s"), 406);
    assert_int_equal(client_run(&node.admin, &result, "getTopic", "{'topic': 't'}"), 0);
    assert_string_equal(
        json_string_value(json_object_get(json_object_get(result, "settings"), "retention.ms")), "86400000");
    json_decref(result);
}

TEST(test_creating_the_topic_of_a_stream_needs_the_right_to_alter_it)
{
    struct client alice;
    access_node_open(&node, 1, NULL);
    access_node_add_rule(&node, alice_may(ACL_CREATE, ACL_TOPIC, ACL_WILDCARD));
    access_node_connect(&node, &alice, "alice");
    assert_int_equal(client_run(&alice, NULL, "createTopic", "{'name': 'amq.streams'}"), 0);
    assert_int_equal(client_run(&alice, NULL, "createTopic", "{'name': 'amq.stream..s'}"), ERR_TOPIC_DENIED);
    access_node_add_rule(&node, alice_may(ACL_ALTER_CONFIGS, ACL_TOPIC, "amq.stream..s"));
    assert_int_equal(client_run(&alice, NULL, "createTopic", "{'name': 'amq.stream..s'}"), 0);
    client_close(&alice);
}

static void on_reader_opened(void *data)
{
    *(bool *)data = true;
}

TEST(test_abandoned_read_of_stream_counts_for_its_user)
{
    static const char *const users[] = {"alice", NULL};
    unsigned relaying_nodes = 0;
    local_nodes_open_with_users(&node.cluster, 1, 3, users, NULL);
    local_nodes_connect(&node.cluster, 0, &node.admin);
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_QUEUE, "s"));
    assert_int_equal(
        client_run(&node.admin, NULL, "putQueue", "{'queue': 's', 'settings': {'stream': 'true'}}"), 0);
    sim_run_for(node.cluster.sim, NS_PER_S);
    for (unsigned i = 0; i < node.cluster.count; i++) {
        struct service *service = &node.cluster.nodes[i]->service;
        const struct fair_pool *pool = sessions_pool(&service->sessions, POOL_RELAYED_BYTES);
        struct session alice;
        bool is_open = false;
        session_init_delegated(&alice, &service->sessions, "alice", "", "127.0.0.1:1");
        uint64_t id = metadata_queue(cluster_metadata(service->cluster), VHOST_DEFAULT, "s")->id;
        struct message_source *reader = stream_reader_open(
            &alice,
            &(struct stream_reader_options){
                .queue_id = id, .name = "", .prefetch = 1, .opened = on_reader_opened, .data = &is_open});
        sim_run_for(node.cluster.sim, 500 * NS_PER_MS);
        assert_true(is_open);
        source_close(reader, NULL, NULL);
        relaying_nodes += fair_pool_room(pool, "alice", false) < fair_pool_room(pool, "bob", false);
        sim_run_for(node.cluster.sim, 3 * NS_PER_S);
        assert_int_equal(pool->used, 0);
    }
    assert_int_equal(relaying_nodes, 2);
}
