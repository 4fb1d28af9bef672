/* Tests what the clients of simulated nodes see while the cluster is not the primary, or is paused. */
#include "node/app/node_internal.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/role/role.h"
#include "node/env/env_ops.h"
#include "node/env/http_client.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/built_protocols.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include "tests/unit/support/transaction_producer.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, EXPIRY_MS = 5000, LONG_MS = 4 * EXPIRY_MS, GRACE_MS = 30000 };

static struct local_nodes nodes, *const cluster = &nodes;
static struct client client;
static struct visitor visitor;
static uint8_t topic_id[16];
static uint64_t queue_id;

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * NS_PER_MS);
}

static void configure(struct node_config *config)
{
    local_nodes_enable_protocols(config);
    config->offsets_retention_ms = EXPIRY_MS;
    config->retention_check_ms = 100;
    snprintf(config->webhook_hosts, sizeof config->webhook_hosts, "hook.example");
}

static int set_up(void **state)
{
    *state = cluster;
    local_nodes_open_simulated(cluster, unit_seed(), NODES, configure);
    local_nodes_connect(cluster, 0, &client);
    visitor_init(&visitor, cluster, 0, NULL);
    create_topic(&client, "t", 1, NODES, topic_id);
    queue_id = visitor_declare(&visitor, "q", "");
    run_ms(3000);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&client);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

static void on_set(struct cluster_op *op)
{
    *(struct call_outcome *)op->data = (struct call_outcome){true, op->status};
}

static void set_state(enum cluster_role role, bool is_paused)
{
    struct cluster *c = cluster->nodes[0]->cluster;
    struct call_outcome outcome = {0};
    struct cluster_op op = {.data = &outcome};
    struct archive_meta meta = *metadata_archive(cluster_metadata(c));
    meta.role = role;
    meta.is_paused = is_paused;
    meta.paused_ms = is_paused ? cluster_time_ms(c) : 0;
    op.timeout_ms = AWAIT_MS;
    cluster_set_archive(c, &op, &meta, on_set);
    assert_int_equal(await_call(cluster, &outcome), 0);
    run_ms(SETTLE_MS);
}

static void assert_contains(const char *text, const char *part)
{
    if (text == NULL || strstr(text, part) == NULL)
        fail_msg("'%s' lacks '%s'", text != NULL ? text : "", part);
}

static bool status_contains(const char *part)
{
    json_t *result;
    assert_int_equal(client_run(&client, &result, "getCluster", "{}"), 0);
    char *text = json_dumps(result, JSON_COMPACT);
    bool found = strstr(text, part) != NULL;
    free(text);
    json_decref(result);
    return found;
}

static int produce_one(void)
{
    struct client c;
    local_nodes_connect(cluster, await_partition_leader(cluster, "t", 0), &c);
    int status = produce(&c, topic_id, 0, "r", 1, -1, NULL);
    client_close(&c);
    return status;
}

static int publish(const char *queue)
{
    return client_run(&client, NULL, "publishToQueue", "{'queue': '%s', 'value': 'text'}", queue);
}

/* Returns the number of messages that the operation lists, or its error. */
static int count_messages(const char *operation, const char *queue)
{
    json_t *result = NULL;
    int status = client_run(&client, &result, operation, "{'queue': '%s'}", queue);
    int count = (int)json_array_size(json_object_get(result, "messages"));
    json_decref(result);
    return status != 0 ? status : count;
}

/* ---- roles ---- */

TEST(test_only_primary_accepts_writes_and_changes)
{
    static const enum cluster_role roles[] = {ROLE_DEMOTED, ROLE_SUPERSEDED, ROLE_STANDBY, ROLE_RESTORING};
    static struct test_publisher publisher;
    visitor_declare_exclusive(&visitor, "transient");
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    for (unsigned i = 0; i < sizeof roles / sizeof *roles; i++) {
        assert_int_equal(produce_one(), 0);
        assert_int_equal(publish("q"), 0);
        set_state(roles[i], false);
        assert_int_equal(produce_one(), ERR_NOT_PRIMARY);
        assert_int_equal(publish("q"), ERR_NOT_PRIMARY);
        test_publish(&publisher, "transient", 1);
        assert_int_equal(test_publisher_await(&publisher), ERR_NOT_PRIMARY);
        assert_int_equal(count_messages("receiveMessages", "q"),
                         roles[i] == ROLE_SUPERSEDED ? ERR_CLUSTER_MISMATCH : ERR_NOT_PRIMARY);
        assert_int_equal(client_run(&client, NULL, "purgeQueue", "{'queue': 'q'}"), ERR_NOT_PRIMARY);
        assert_int_equal(client_run(&client, NULL, "putQueue", "{'queue': 'new'}"), ERR_NOT_PRIMARY);
        assert_int_equal(client_run(&client, NULL, "deleteTopic", "{'topic': 't'}"), ERR_NOT_PRIMARY);
        assert_int_equal(client_run(&client, NULL, "registerSchema", "{'subject': 's', 'schema': '[]'}"),
                         ERR_NOT_PRIMARY);
        assert_int_equal(count_messages("browseQueue", "q"), i + 1);
        assert_true(status_contains(role_name(roles[i])));
        assert_int_equal(status_contains("\"superseded\""), roles[i] == ROLE_SUPERSEDED);
        set_state(ROLE_PRIMARY, false);
    }
    publisher_destroy(publisher.publisher);
    assert_int_equal(count_messages("receiveMessages", "q"), 1);
}

TEST_WITH(test_standby_manages_its_users, NULL, tear_down)
{
    *state = cluster;
    local_nodes_open_with_users(cluster, unit_seed(), NODES, (const char *const[]){NULL}, NULL);
    local_nodes_connect(cluster, 0, &client);
    set_state(ROLE_STANDBY, false);
    assert_int_equal(client_run(&client, NULL, "createUser", "{'name': 'u', 'password': 'any horse'}"), 0);
}

TEST_WITH(test_login_is_not_rejected_before_the_restore, NULL, tear_down)
{
    const struct kafka_sasl_authenticate_request request = {{(const unsigned char *)"junk", 4}};
    struct kafka_client c;
    *state = cluster;
    local_nodes_open_with_users(cluster, unit_seed(), 1, (const char *const[]){NULL}, NULL);
    local_nodes_connect(cluster, 0, &client);
    set_state(ROLE_RESTORING, false);
    kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
    assert_int_equal(kafka_client_handshake(&c, 1, "SCRAM-SHA-256"), KAFKA_ERR_NONE);
    kafka_client_send(&c, KAFKA_API_SASL_AUTHENTICATE, 2, &request);
    kafka_client_wait_end(&c);
    assert_int_equal(c.input.size, 0); /* Clients connect again unless they get an error. */
    kafka_client_close(&c);
    set_state(ROLE_DEMOTED, false);
    kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
    assert_int_equal(kafka_client_login(&c, "later", NULL), KAFKA_ERR_SASL_AUTHENTICATION_FAILED);
    kafka_client_close(&c);
}

TEST(test_restarted_nodes_stay_fenced_and_serve_reads)
{
    struct client reader;
    assert_int_equal(produce_one(), 0);
    set_state(ROLE_SUPERSEDED, false);
    client_close(&client);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_stop_node(cluster, i, false);
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_start_node(cluster, i);
        run_ms(SETTLE_MS); /* The first node finds no controller. */
        assert_int_equal(cluster_role(cluster->nodes[i]->cluster), ROLE_SUPERSEDED);
    }
    run_ms(3000);
    local_nodes_connect(cluster, 0, &client);
    assert_int_equal(produce_one(), ERR_NOT_PRIMARY);
    local_nodes_connect(cluster, await_partition_leader(cluster, "t", 0), &reader);
    assert_int_equal(read_back(&reader, topic_id, 0, 0, "r"), 1);
    client_close(&reader);
    set_state(ROLE_PRIMARY, false);
    assert_int_equal(produce_one(), 0);
    assert_int_equal(publish("q"), 0);
}

TEST(test_consumer_ends_and_its_message_returns_after_resume)
{
    static struct test_receiver receiver;
    assert_int_equal(publish("q"), 0);
    test_consume(&receiver, &visitor, queue_id, 1);
    AWAIT(receiver.count == 1);
    set_state(ROLE_DEMOTED, false);
    assert_int_equal(receiver.end_status, ERR_NOT_PRIMARY);
    receiver_close(receiver.receiver, NULL, NULL);
    run_ms(LONG_MS);
    set_state(ROLE_PRIMARY, false);
    AWAIT(count_messages("receiveMessages", "q") == 1);
}

TEST(test_overdue_transaction_is_aborted_only_after_resume)
{
    static struct test_producer p;
    test_producer_open(&p, cluster, "id", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&p, EXPIRY_MS), 0);
    assert_int_equal(test_producer_add(&p, "t", 0), 0);
    assert_int_equal(test_producer_send(&p, "t", 0), 0);
    set_state(ROLE_DEMOTED, false);
    assert_int_equal(test_producer_end(&p, true), ERR_NOT_PRIMARY);
    run_ms(LONG_MS);
    assert_int_equal(partition_outcome(cluster, "t", 0).high_watermark, 1);
    set_state(ROLE_PRIMARY, false);
    AWAIT(partition_outcome(cluster, "t", 0).aborts == 1);
}

/* Commits through the group's coordinator, and returns the Kafka error. */
static int16_t commit_offset(void)
{
    int16_t error = KAFKA_ERR_NOT_COORDINATOR;
    for (unsigned i = 0; i < NODES && error == KAFKA_ERR_NOT_COORDINATOR; i++) {
        struct kafka_client c;
        kafka_client_open(&c, local_nodes_env(cluster, i), node_kafka_port(cluster->nodes[i]));
        const struct kafka_offset_commit_response *r = kafka_client_call_text(
            &c, KAFKA_API_OFFSET_COMMIT, 8,
            "group_id=g generation_id=-1 topics.name=t topics.partitions.committed_offset=0");
        error = r->topics.items[0].partitions.items[0].error_code;
        kafka_client_close(&c);
    }
    return error;
}

TEST(test_kafka_clients_get_errors_that_they_retry)
{
    struct kafka_client c;
    struct kafka_produce_response response;
    struct bytes batch = {0};
    AWAIT(commit_offset() == 0);
    run_ms(3000);
    set_state(ROLE_DEMOTED, false);
    assert_int_equal(commit_offset(), KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    unsigned leader = await_partition_leader(cluster, "t", 0);
    kafka_client_open(&c, local_nodes_env(cluster, leader), node_kafka_port(cluster->nodes[leader]));
    make_batch(&batch, "r", 1, cluster_time_ms(cluster->nodes[0]->cluster));
    kafka_client_wait(&c, kafka_client_send_batch(&c, 9, "t", &batch, -1), KAFKA_API_PRODUCE, 9, &response);
    assert_int_equal(response.responses.items[0].partition_responses.items[0].error_code,
                     KAFKA_ERR_NOT_ENOUGH_REPLICAS);
    assert_kafka_string(response.responses.items[0].partition_responses.items[0].error_message,
                        role_rejection(ROLE_DEMOTED));
    bytes_close(&batch);
    kafka_client_close(&c);
    set_state(ROLE_PRIMARY, false);
    AWAIT(commit_offset() == 0);
}

TEST(test_consumers_of_superseded_cluster_get_final_errors)
{
    static struct test_receiver receiver;
    static struct test_producer p;
    AWAIT(commit_offset() == 0);
    test_producer_open(&p, cluster, "id", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&p, LONG_MS), 0);
    test_consume(&receiver, &visitor, queue_id, 1);
    run_ms(3000);
    set_state(ROLE_SUPERSEDED, false);
    assert_int_equal(commit_offset(), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(test_producer_add(&p, "t", 0), ERR_CLUSTER_MISMATCH);
    assert_int_equal(receiver.end_status, ERR_CLUSTER_MISMATCH);
    receiver_close(receiver.receiver, NULL, NULL);
}

TEST(test_amqp_connections_close_with_the_role)
{
    struct amqp_client c[2];
    for (unsigned i = 0; i < 2; i++)
        amqp_client_open(&c[i], cluster->env, node_amqp_port(cluster->nodes[0]), NULL);
    amqp_client_consume(&c[0], "q", "tag");
    set_state(ROLE_DEMOTED, false);
    amqp_client_publish(&c[1], "", "q", "m");
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(amqp_client_result(&c[i]), 320);
        assert_contains(c[i].error, "demoted");
        amqp_client_close(&c[i]);
    }
}

TEST(test_name_is_not_reported_missing_before_the_restore)
{
    set_state(ROLE_RESTORING, false);
    assert_int_equal(client_run(&client, NULL, "getTopic", "{'topic': 'later'}"), ERR_NOT_PRIMARY);
    assert_int_equal(count_messages("receiveMessages", "later"), ERR_NOT_PRIMARY);
#if HAS_NATS
    static struct nats_client nats;
    nats_client_open(&nats, cluster, 0, NULL);
    assert_contains(nats_client_request(&nats, "$JS.API.STREAM.INFO.later", NULL, ""), "restoring");
    nats_client_close(&nats);
#endif
    set_state(ROLE_DEMOTED, false);
    assert_int_equal(client_run(&client, NULL, "getTopic", "{'topic': 'later'}"), ERR_UNKNOWN_TOPIC);
    assert_int_equal(count_messages("receiveMessages", "later"), ERR_UNKNOWN_QUEUE);
}

#if HAS_NATS
TEST(test_jetstream_reports_the_role)
{
    static struct nats_client c;
    nats_client_open(&c, cluster, 0, NULL);
    assert_contains(
        nats_client_request(&c, "$JS.API.STREAM.CREATE.S", NULL, "{\"name\":\"S\",\"subjects\":[\"s\"]}"),
        "\"created\"");
    assert_contains(nats_client_request(&c, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", NULL,
                                        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\","
                                        "\"ack_policy\":\"explicit\"}}"),
                    "\"created\"");
    assert_contains(nats_client_request(&c, "s", NULL, "m"), "\"seq\"");
    set_state(ROLE_DEMOTED, false);
    assert_contains(nats_client_request(&c, "s", NULL, "m"), "demoted");
    nats_client_request(&c, "$JS.API.CONSUMER.MSG.NEXT.S.C", NULL, "1");
    assert_contains(c.headers, "demoted");
    nats_client_publish(&c, "s", NULL, NULL, "m");
    assert_contains(nats_client_receive(&c), "demoted");
    set_state(ROLE_PRIMARY, false);
    assert_string_equal(nats_client_request(&c, "$JS.API.CONSUMER.MSG.NEXT.S.C", NULL, "1"), "m");
    nats_client_close(&c);
}
#endif

#if HAS_SQS
TEST(test_sqs_is_unavailable_with_the_role)
{
    struct sqs_client c = {.cluster = cluster};
    set_state(ROLE_DEMOTED, false);
    assert_string_equal(sqs_client_call(&c, "SendMessage", "{'QueueUrl': 'q', 'MessageBody': 'm'}"),
                        "ServiceUnavailable");
    assert_contains(json_string_value(json_object_get(c.output, "message")), "demoted");
    assert_string_equal(sqs_client_call(&c, "ReceiveMessage", "{'QueueUrl': 'q'}"), "ServiceUnavailable");
    set_state(ROLE_PRIMARY, false);
    assert_string_equal(sqs_client_call(&c, "SendMessage", "{'QueueUrl': 'q', 'MessageBody': 'm'}"), "");
    sqs_client_close(&c);
}
#endif

/* ---- the pause ---- */

static bool has_record(void)
{
    const struct node *n = cluster->nodes[await_partition_leader(cluster, "t", 0)];
    uint64_t group = metadata_topic(cluster_metadata(n->cluster), "t")->partitions[0].raft_group_id;
    return partition_start_offset(broker_partition(n->broker, group)) == 0;
}

static bool has_group(void)
{
    return client_run(&client, NULL, "getGroup", "{'group': 'g'}") == 0;
}

static bool has_queue(const char *name)
{
    return client_run(&client, NULL, "getQueue", "{'queue': '%s'}", name) == 0;
}

TEST(test_nothing_expires_until_the_pause_ends)
{
    assert_int_equal(
        client_run(&client, NULL, "alterTopic", "{'topic': 't', 'settings': {'retention.ms': '5000'}}"), 0);
    uint64_t short_lived = visitor_declare(&visitor, "short-lived", "ttl=5s");
    visitor_declare(&visitor, "unused", "expires=5s");
    assert_int_equal(publish("short-lived"), 0);
    set_state(ROLE_PRIMARY, true);
    assert_int_equal(produce_one(), 0);
    AWAIT(commit_offset() == 0);
    run_ms(2 * GRACE_MS);
    assert_true(has_record());
    assert_true(has_group());
    assert_true(has_queue("unused"));
    assert_int_equal(count_messages("browseQueue", "short-lived"), 1);
    assert_true(status_contains("flotilla restore finish"));

    set_state(ROLE_PRIMARY, false);
    run_ms(GRACE_MS + LONG_MS);
    assert_false(has_record());
    assert_false(has_group());
    assert_false(has_queue("unused"));
    assert_int_equal(visitor_describe(&visitor, short_lived).ready, 0);
    assert_false(status_contains("flotilla restore finish"));
}

TEST(test_offsets_do_not_age_during_an_outage)
{
    run_ms(2 * EXPIRY_MS); /* A younger process expires nothing. */
    AWAIT(commit_offset() == 0);
    for (unsigned i = 0; i < NODES; i++)
        sim_host_freeze(cluster->hosts[i]);
    run_ms(LONG_MS);
    for (unsigned i = 0; i < NODES; i++)
        sim_host_thaw(cluster->hosts[i]);
    run_ms(EXPIRY_MS - 1000);
    assert_true(has_group());
    run_ms(EXPIRY_MS);
    assert_false(has_group());
}

static unsigned posts;

static struct http_transfer *post(struct http_client *http, const struct http_outbound *request)
{
    (void)request;
    posts++;
    return (struct http_transfer *)http;
}

static void stop(struct http_client *http, struct http_transfer *transfer)
{
    (void)http, (void)transfer;
}

TEST(test_webhook_fires_only_on_active_primary)
{
    static struct http_client silent_server = {post, stop};
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(cluster, i)->http = &silent_server;
    set_state(ROLE_PRIMARY, true);
    visitor_declare(&visitor, "hook",
                    "webhook-url=http://hook.example/ webhook-secret=whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA");
    assert_int_equal(publish("hook"), 0);
    run_ms(LONG_MS);
    set_state(ROLE_DEMOTED, false);
    run_ms(LONG_MS);
    assert_int_equal(posts, 0);
    set_state(ROLE_PRIMARY, false);
    AWAIT(posts == 1);
}
