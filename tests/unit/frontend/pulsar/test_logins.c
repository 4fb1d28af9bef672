/* Tests TLS, the logins and the rights of Pulsar clients. */
#include "node/app/node_internal.h"
#include "node/session/pools.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include "tests/unit/support/secure_config.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

static struct access_node node;
static struct pulsar_client client, *const c = &client;

static int set_up(void **)
{
    secure_config_init("pulsar");
    return 0;
}

static int tear_down(void **)
{
    pulsar_client_close(c);
    secure_config_close();
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Connects again, and returns true if the node accepts the client. */
static bool log_in(unsigned listener, const char *method, const char *secret)
{
    struct tls_context *context = secure_client_context(node.cluster.env);
    pulsar_client_close(c);
    pulsar_client_connect(c, node.cluster.env, node.cluster.nodes[0]->listeners.items[listener].bind.port,
                          listener == TLS_LISTENER ? context : NULL);
    tls_context_unref(context);
    const Pulsar__Command *response = pulsar_client_greet(c, method, secret);
    assert_true(response->connected != NULL || response->error->code == PULSAR__CODE__AUTHENTICATION);
    return response->connected != NULL;
}

static const Pulsar__Command *send_one(uint64_t sequence_id)
{
    struct bytes payload = {0}, frame = {0};
    pulsar_put_batch_item(&payload, "v");
    pulsar_put_send(&frame, 0, sequence_id, 1, &payload);
    pulsar_client_write(c, &frame);
    bytes_close(&payload);
    return pulsar_client_receive(c);
}

TEST(test_password_needs_tls_and_each_message_needs_the_right)
{
    char secret[256];
    uint8_t id[16];
    access_node_open(&node, 0, secure);
    create_topic(&node.admin, "t", 1, 1, id);
    snprintf(secret, sizeof secret, "alice:%s", test_password("alice"));
    assert_false(log_in(PLAINTEXT_LISTENER, "basic", secret));
    assert_false(log_in(TLS_LISTENER, NULL, NULL));
    assert_false(log_in(TLS_LISTENER, "basic", "alice:wrong"));
    assert_true(log_in(TLS_LISTENER, "basic", secret));
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT("t");
    assert_int_equal(pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer)->error->code,
                     PULSAR__CODE__AUTHORIZATION);
    access_node_add_rule(&node, alice_may(ACL_WRITE, ACL_TOPIC, "t"));
    assert_non_null(pulsar_client_call(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer)->producer_success);
    assert_non_null(send_one(0)->send_receipt);
    access_node_delete_rules(&node, NULL);
    assert_non_null(send_one(1)->send_error);
    assert_non_null(pulsar_client_receive(c)->close_producer);
}

TEST(test_watcher_follows_the_rights_and_is_charged)
{
    char secret[256];
    uint8_t id[16];
    access_node_open(&node, 0, secure);
    create_topic(&node.admin, "t", 1, 1, id);
    snprintf(secret, sizeof secret, "alice:%s", test_password("alice"));
    assert_true(log_in(TLS_LISTENER, "basic", secret));
    Pulsar__WatchTopics watch = PULSAR__WATCH_TOPICS__INIT;
    watch.namespace_name = PULSAR_TEXT("public/default");
    watch.pattern = PULSAR_TEXT(".*");
    assert_int_equal(
        pulsar_client_call(c, PULSAR__COMMAND__TYPE__WATCH_TOPICS, &watch)->watch_topics_response->n_topics,
        0);
    create_topic(&node.admin, "hidden", 2, 1, id);
    access_node_add_rule(&node, alice_may(ACL_DESCRIBE, ACL_TOPIC, "t"));
    assert_int_equal(pulsar_client_receive(c)->topics_change->n_added, 1);
    access_node_delete_rules(&node, NULL);
    assert_int_equal(pulsar_client_receive(c)->topics_change->n_deleted, 1);

    struct fair_hold rest = {0};
    fair_hold_open(&rest, sessions_pool(&node.cluster.nodes[0]->service.sessions, POOL_CLIENT_STATE_BYTES),
                   "alice");
    fair_hold_set(&rest, fair_hold_room(&rest));
    watch.watcher_id = 1;
    assert_non_null(pulsar_client_call(c, PULSAR__COMMAND__TYPE__WATCH_TOPICS, &watch)->error);
    access_node_add_rule(&node, alice_may(ACL_DESCRIBE, ACL_TOPIC, "hidden"));
    assert_null(pulsar_client_receive(c));
    fair_hold_close(&rest);
}

TEST(test_consumer_and_reader_need_their_rights_all_the_time)
{
    char secret[256];
    uint8_t id[16];
    access_node_open(&node, 0, secure);
    create_topic(&node.admin, "t", 1, 1, id);
    snprintf(secret, sizeof secret, "alice:%s", test_password("alice"));
    assert_true(log_in(TLS_LISTENER, "basic", secret));
    const struct acl rules[] = {alice_may(ACL_DESCRIBE, ACL_TOPIC, "t"), alice_may(ACL_READ, ACL_TOPIC, "t"),
                                alice_may(ACL_CREATE, ACL_QUEUE, "pulsar:t:s"),
                                alice_may(ACL_READ, ACL_QUEUE, "pulsar:t:s")};
    Pulsar__Subscribe consumer = PULSAR__SUBSCRIBE__INIT;
    consumer.topic = PULSAR_TEXT("t");
    consumer.subscription = PULSAR_TEXT("s");
    Pulsar__Subscribe reader = consumer;
    reader.consumer_id = 1;
    reader.has_is_durable = true;
    reader.is_durable = false;
    for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++) {
        assert_int_equal(pulsar_client_call(c, PULSAR__COMMAND__TYPE__SUBSCRIBE, &consumer)->error->code,
                         PULSAR__CODE__AUTHORIZATION);
        assert_int_equal(pulsar_client_call(c, PULSAR__COMMAND__TYPE__SUBSCRIBE, &reader)->success != NULL,
                         i >= 2);
        access_node_add_rule(&node, rules[i]);
    }
    assert_non_null(pulsar_client_call(c, PULSAR__COMMAND__TYPE__SUBSCRIBE, &consumer)->success);
    assert_int_equal(pulsar_client_call(c, PULSAR__COMMAND__TYPE__UNSUBSCRIBE,
                                        &(Pulsar__Unsubscribe)PULSAR__UNSUBSCRIBE__INIT)
                         ->error->code,
                     PULSAR__CODE__AUTHORIZATION);
    assert_non_null(pulsar_client_receive(c)->close_consumer);
    assert_non_null(pulsar_client_call(c, PULSAR__COMMAND__TYPE__SUBSCRIBE, &consumer)->success);
    access_node_delete_rules(&node, NULL);
    assert_non_null(pulsar_client_receive(c)->close_consumer);
    assert_non_null(pulsar_client_receive(c)->close_consumer);
}

TEST(test_token_logs_in_and_renews_only_for_its_user)
{
    Pulsar__Credentials credentials = PULSAR__CREDENTIALS__INIT;
    Pulsar__Auth auth = PULSAR__AUTH__INIT;
    access_node_open(&node, 0, secure_with_issuer);
    assert_false(log_in(TLS_LISTENER, "token", secure_token(node.cluster.env, "alice", -600)));
    assert_true(log_in(TLS_LISTENER, "token", secure_token(node.cluster.env, "alice", 600)));
    auth.credentials = &credentials;
    credentials.method = PULSAR_TEXT("token");
    credentials.has_data = true;
    const char *token = secure_token(node.cluster.env, "alice", 900);
    credentials.data = PULSAR_BYTES(token);
    pulsar_client_send(c, PULSAR__COMMAND__TYPE__AUTH_RESPONSE, &auth);
    assert_non_null(
        pulsar_client_call(c, PULSAR__COMMAND__TYPE__PING, &(Pulsar__Empty)PULSAR__EMPTY__INIT)->pong);
    token = secure_token(node.cluster.env, "bob", 900);
    credentials.data = PULSAR_BYTES(token);
    assert_int_equal(pulsar_client_call(c, PULSAR__COMMAND__TYPE__AUTH_RESPONSE, &auth)->error->code,
                     PULSAR__CODE__AUTHENTICATION);
}

TEST(test_certificate_logs_in_without_credentials)
{
    access_node_open(&node, 0, secure_with_client_ca);
    assert_true(log_in(TLS_LISTENER, "tls", ""));
}
