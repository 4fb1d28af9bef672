/* Tests the authorizer's decisions, explanations, metrics and audit events, and the checks that depend on
 * more than a request's type. The tests in frontend/access cover the rights of each request type. */
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "node/service/admin/admin.h"
#include "node/service/schemas/registry.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/message_text.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define PEER    "10.0.0.7:4000"
#define DROPPED "flotilla_audit_events_dropped_total{destination=\"file\"}"

enum { ARENA_BYTES = 1 << 20, AUDIT_BYTES = 4 << 20 };

static struct access_node node;
static struct session alice;
static struct kafka_client kafka; /* Logged in as alice. */
static struct arena arena;
static uint8_t orders[16];

static void set_mode(enum access_control mode)
{
    node.cluster.nodes[0]->config.security.access_control = mode;
}

static uint64_t metric(const char *name)
{
    return (uint64_t)local_nodes_metric(&node.cluster, 0, name);
}

/* Returns the number of lines in the audit log that contain both texts. */
static unsigned count_audited(const char *first, const char *second)
{
    static char text[AUDIT_BYTES];
    char path[sizeof(node.cluster.configs[0].data_dir) + 16];
    struct env_file *file;
    sim_run_for(node.cluster.sim, NS_PER_S);
    snprintf(path, sizeof(path), "%s/audit.log", node.cluster.configs[0].data_dir);
    assert_int_equal(env_file_open(node.cluster.env, path, ENV_READ, &file), 0);
    ssize_t size = env_file_read(file, text, sizeof(text) - 1, 0);
    env_file_close(node.cluster.env, file);
    assert_true(size >= 0);
    text[size] = '\0';
    unsigned count = 0;
    for (char *rest = text, *line; (line = strsep(&rest, "\n")) != NULL;)
        count += strstr(line, first) != NULL && strstr(line, second) != NULL;
    return count;
}

static void call_kafka(int16_t key, int16_t version, const char *text, void *response)
{
    kafka_client_call(&kafka, key, version, kafka_request_from_text(&arena, key, version, text, NULL),
                      response);
}

/* ---- decisions ---- */

TEST(test_session_without_login_is_denied_despite_matching_rules)
{
    const struct session anonymous = access_node_session(&node, NULL, PEER);
    access_node_add_rule(&node, (struct acl){ACL_TOPIC, ACL_LITERAL, "*", "User:*", "*", ACL_ALL, ACL_ALLOW});
    strcpy(node.cluster.nodes[0]->config.security.super_users, LOCAL_NODES_ADMIN ";" SESSION_ANONYMOUS);
    assert_int_equal(authorize(&anonymous, ACL_READ, ACL_TOPIC, "orders"), ERR_TOPIC_DENIED);
    assert_int_equal(authorize(&alice, ACL_READ, ACL_TOPIC, "orders"), 0);
}

TEST(test_super_user_must_match_a_whole_entry)
{
    strcpy(node.cluster.nodes[0]->config.security.super_users, "admin;;CN=ops,O=example;root");
    assert_true(authorize_is_super_user(&alice.service->sessions, "admin"));
    assert_true(authorize_is_super_user(&alice.service->sessions, "CN=ops,O=example"));
    assert_true(authorize_is_super_user(&alice.service->sessions, "root"));
    assert_false(authorize_is_super_user(&alice.service->sessions, "adm"));
    assert_false(authorize_is_super_user(&alice.service->sessions, "admin2"));
    assert_false(authorize_is_super_user(&alice.service->sessions, "CN=ops"));
    assert_false(authorize_is_super_user(&alice.service->sessions, ""));
}

TEST(test_rules_allow_nothing_until_the_node_is_ready)
{
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    client_close(&node.admin);
    local_nodes_stop_node(&node.cluster, 0, true);
    local_nodes_start_node(&node.cluster, 0);
    alice = access_node_session(&node, "alice", PEER);
    assert_false(access_is_ready(&alice.service->sessions));
    assert_int_equal(authorize(&alice, ACL_READ, ACL_TOPIC, "orders"), ERR_TOPIC_DENIED);
    local_nodes_connect(&node.cluster, 0, &node.admin);
    assert_int_equal(authorize(&alice, ACL_READ, ACL_TOPIC, "orders"), 0);
    assert_int_equal(count_audited("has not loaded", "orders"), 1);
}

TEST(test_internal_topic_needs_a_super_user_or_its_own_rule)
{
    const struct session admin = access_node_session(&node, LOCAL_NODES_ADMIN, PEER);
    struct kafka_fetch_response response;
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_TOPIC, "*"));
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_CLUSTER, ACL_CLUSTER_NAME));
    assert_int_equal(authorize_operations(&alice, ACL_TOPIC, OFFSETS_TOPIC),
                     1 << ACL_DESCRIBE | 1 << ACL_DESCRIBE_CONFIGS);
    assert_int_equal(authorize(&admin, ACL_READ, ACL_TOPIC, OFFSETS_TOPIC), 0);
    call_kafka(KAFKA_API_FETCH, 12, "topics.topic=" OFFSETS_TOPIC " topics.partitions.partition=0",
               &response);
    assert_int_equal(kafka_response_first_error(KAFKA_API_FETCH, &response),
                     KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED);
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_TOPIC, OFFSETS_TOPIC));
    assert_int_equal(authorize_operations(&alice, ACL_TOPIC, OFFSETS_TOPIC),
                     1 << ACL_READ | 1 << ACL_DESCRIBE | 1 << ACL_DESCRIBE_CONFIGS);
}

TEST(test_host_of_a_rule_matches_every_form_of_the_address)
{
    static const struct {
        const char *peer;
        bool allowed;
    } cases[] = {{"10.0.0.7:1", true},
                 {"[::ffff:10.0.0.7]:1", true},
                 {"[fd00::7]:1", true},
                 {"10.0.0.70:1", false},
                 {"[fd00::70]:1", false}};
    access_node_add_rule(
        &node, (struct acl){ACL_GROUP, ACL_LITERAL, "g", "User:alice", "10.0.0.7", ACL_READ, ACL_ALLOW});
    access_node_add_rule(
        &node, (struct acl){ACL_GROUP, ACL_LITERAL, "g", "User:alice", "fd00::7", ACL_READ, ACL_ALLOW});
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct session session = access_node_session(&node, "alice", cases[i].peer);
        char host[SESSION_PEER_SIZE];
        assert_int_equal(authorize(&session, ACL_READ, ACL_GROUP, "g"),
                         cases[i].allowed ? 0 : ERR_GROUP_DENIED);
        authorize_host(&session, host);
        assert_int_equal(strcmp(host, "10.0.0.7") == 0 || strcmp(host, "fd00::7") == 0, cases[i].allowed);
    }
}

/* ---- metrics and the audit log ---- */

TEST(test_permissive_mode_records_a_denial_without_applying_it)
{
    set_mode(ACCESS_PERMISSIVE);
    assert_int_equal(authorize(&alice, ACL_WRITE, ACL_TOPIC, "orders"), 0);
    assert_true(authorize_permits(&alice, ACL_WRITE, ACL_TOPIC, "orders"));
    assert_int_equal(metric("flotilla_access_unenforced_denials_total"), 1);
    assert_int_equal(metric("flotilla_access_denied_total"), 0);
    assert_int_equal(count_audited("\"denied\"", "not enforced"), 1);
}

TEST(test_audit_has_every_denial_and_the_first_allowed_use)
{
    enum { TOPICS = 500, ROUNDS = 3 };
    const struct session other = access_node_session(&node, "alice", PEER);
    char name[32];
    access_node_add_rule(
        &node, (struct acl){ACL_TOPIC, ACL_PREFIXED, "many-", "User:alice", "*", ACL_READ, ACL_ALLOW});
    for (unsigned i = 0; i < ROUNDS * TOPICS; i++) {
        snprintf(name, sizeof(name), "many-%u", i % TOPICS);
        assert_int_equal(authorize(&alice, ACL_READ, ACL_TOPIC, name), 0);
    }
    assert_int_equal(authorize(&alice, ACL_DESCRIBE, ACL_TOPIC, name), 0);
    assert_int_equal(authorize(&other, ACL_READ, ACL_TOPIC, name), 0);
    for (unsigned i = 0; i < ROUNDS; i++) {
        assert_int_equal(authorize(&alice, ACL_WRITE, ACL_TOPIC, "orders"), ERR_TOPIC_DENIED);
        assert_false(authorize_permits(&alice, ACL_WRITE, ACL_TOPIC, "orders"));
    }
    assert_int_equal(count_audited("\"allowed\"", "\"name\":\"many-"), TOPICS + 2);
    assert_int_equal(count_audited("\"denied\"", "\"alice\""), ROUNDS);
    assert_int_equal(metric("flotilla_access_denied_total"), ROUNDS);
}

TEST(test_audit_has_a_later_use_if_the_first_one_was_dropped)
{
    char name[32];
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, ACL_WILDCARD));
    limit_override(node.cluster.nodes[0]->env, LIMIT_AUDIT_BUFFER_BYTES, 64 * 1024);
    for (unsigned i = 0; i < 1000; i++) { /* This fills alice's share of the buffer. */
        snprintf(name, sizeof(name), "noise-%u", i);
        assert_int_equal(authorize(&alice, ACL_READ, ACL_TOPIC, name), 0);
    }
    uint64_t dropped = metric(DROPPED);
    assert_int_equal(authorize(&alice, ACL_READ, ACL_TOPIC, "orders"), 0);
    assert_int_equal(metric(DROPPED), dropped + 1);
    sim_run_for(node.cluster.sim, NS_PER_S);
    for (unsigned i = 0; i < 2; i++)
        assert_int_equal(authorize(&alice, ACL_READ, ACL_TOPIC, "orders"), 0);
    assert_int_equal(count_audited("\"allowed\",\"user\":\"alice\"", "\"name\":\"orders\""), 1);
}

TEST(test_audit_has_one_use_for_the_requests_of_a_client_without_a_connection)
{
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    for (unsigned i = 0; i < 10; i++) {
        struct session request = access_node_session(&node, "alice", i % 2 == 0 ? PEER : "10.0.0.8:1");
        request.is_per_request = true;
        assert_int_equal(authorize(&request, ACL_READ, ACL_TOPIC, "orders"), 0);
    }
    assert_int_equal(count_audited("\"allowed\",\"user\":\"alice\"", "\"orders\""), 2);
}

TEST(test_audit_topic_needs_a_rule_that_names_it_and_only_for_reading)
{
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_TOPIC, ACL_WILDCARD));
    assert_false(authorize_permits(&alice, ACL_READ, ACL_TOPIC, AUDIT_TOPIC));
    access_node_add_rule(
        &node, (struct acl){ACL_TOPIC, ACL_LITERAL, AUDIT_TOPIC, "Role:auditor", "*", ACL_ALL, ACL_ALLOW});
    session_set_roles(&alice, "auditor");
    for (enum acl_operation operation = ACL_READ; operation < ACL_OPERATION_END; operation++)
        assert_int_equal(authorize_permits(&alice, operation, ACL_TOPIC, AUDIT_TOPIC),
                         operation == ACL_READ || operation == ACL_DESCRIBE ||
                             operation == ACL_DESCRIBE_CONFIGS);
}

static void expect_success(struct registry_call *req, const struct registry_result *result)
{
    (void)req;
    assert_int_equal(result->status, 0);
}

TEST(test_audit_has_a_schema_only_when_it_is_new)
{
    const struct registry_request request = {REGISTRY_REGISTER, "s",
                                             .schema = {.text = "\"int\"", .size = 5}};
    access_node_add_rule(&node, alice_may(ACL_WRITE, ACL_SCHEMA, "s"));
    for (int i = 0; i < 2; i++) {
        struct registry_call call = {0};
        registry_submit(&alice, &call, &request, expect_success);
        assert_int_equal(count_audited("\"register-schema\"", ""), 1);
    }
    assert_int_equal(count_audited("\"alice\"", "\"name\":\"s\",\"detail\":\"version=1 id=1\""), 1);
}

TEST(test_audit_has_the_outcome_of_changes)
{
    access_node_commit(&node, "g", orders);
    (void)client_run(&node.admin, NULL, "alterTopic",
                     "{'topic': 'orders', 'partitions': 2, 'settings': {'retention.ms': '60000'}}");
    client_run(&node.admin, NULL, "alterDefaults", "{'settings': {'log.roll.ms': '60000'}}");
    client_run(&node.admin, NULL, "deleteGroup", "{'group': 'g'}");
    (void)client_run(&node.admin, NULL, "deleteTopic", "{'topic': 'missing'}");
    client_run(&node.admin, NULL, "alterThrottle", "{'node': 1, 'max_bytes_per_s': 1000000000}");
    client_run(&node.admin, NULL, "undrainNode", "{'node': 1}");
    client_run(&node.admin, NULL, "upgradeCluster", "{'dry_run': true}");
    assert_int_equal(count_audited("\"ok\"", "\"create-topic\",\"resource\":\"topic\",\"name\":\"orders\""),
                     1);
    assert_int_equal(count_audited("\"alter-topic\"", "\"partitions=2 retention.ms=60000\""), 1);
    assert_int_equal(count_audited("\"alter-defaults\"", "\"log.roll.ms=60000\""), 1);
    assert_int_equal(count_audited("\"ok\"", "\"delete-group\""), 1);
    assert_int_equal(count_audited("\"failed\"", "\"name\":\"missing\",\"detail\":\"error=unknown_topic\""),
                     1);
    assert_int_equal(count_audited("\"throttle-node\"", "max=1000000000"), 1);
    assert_int_equal(count_audited("\"undrain-node\"", "\"user\":\"admin\""), 1);
    assert_int_equal(count_audited("\"upgrade-cluster\"", ""), 0);
}

/* ---- explanations ---- */

static void expect_explanation(struct access_request request, bool allowed, const char *reason)
{
    const struct session admin = access_node_session(&node, LOCAL_NODES_ADMIN, PEER);
    struct access_explanation explanation;
    assert_int_equal(authorize_explain(&admin, &request, &explanation), 0);
    assert_string_equal(explanation.reason, reason);
    assert_int_equal(explanation.allowed, allowed);
    assert_int_equal(explanation.denied_by_rule, !allowed && strstr(reason, "a rule denies") != NULL);
}

TEST(test_explanation_names_the_cause)
{
    const struct access_request read = {"alice", NULL, ACL_READ, ACL_TOPIC, "orders", NULL};
    access_node_add_rule(&node, alice_may(ACL_WRITE, ACL_TOPIC, "orders"));
    access_node_add_rule(&node,
                         (struct acl){ACL_GROUP, ACL_PREFIXED, "g", "User:*", "10.0.0.9", ACL_ALL, ACL_DENY});
    expect_explanation(read, false,
                       "no rule allows read on topic \"orders\" to User:alice from host 10.0.0.7");
    expect_explanation(
        (struct access_request){"alice", "", ACL_DESCRIBE, ACL_TOPIC, "orders", NULL}, true,
        "a rule allows write on topic \"orders\" to User:alice from host *, which includes describe");
    expect_explanation((struct access_request){"alice", "::FFFF:10.0.0.9", ACL_READ, ACL_GROUP, "g1", NULL},
                       false,
                       "a rule denies all on group prefix \"g\" to User:* from host 10.0.0.9, and a deny "
                       "rule overrides every allow rule");
    expect_explanation((struct access_request){"alice", NULL, ACL_IDEMPOTENT_WRITE, ACL_CLUSTER, NULL, NULL},
                       true, "alice may write to at least one topic, which includes idempotent-write");
    expect_explanation((struct access_request){"alice", NULL, ACL_READ, ACL_TOPIC, OFFSETS_TOPIC, NULL},
                       false,
                       "only super users may read or change the internal topic " OFFSETS_TOPIC
                       ", unless a rule that names it allows reading");
    expect_explanation((struct access_request){NULL, NULL, ACL_ALTER, ACL_CLUSTER, NULL, NULL}, true,
                       "admin is listed in the super-users setting");
    set_mode(ACCESS_PERMISSIVE);
    expect_explanation(read, true,
                       "access-control is permissive; enforce would deny the request, because no rule allows "
                       "read on topic \"orders\" to User:alice from host 10.0.0.7");
    set_mode(ACCESS_OFF);
    expect_explanation(read, true, "access-control is off on this node, so every request is allowed");
}

TEST(test_explanation_rejects_invalid_requests)
{
    static const struct access_request requests[] = {
        {NULL, NULL, ACL_ALL, ACL_TOPIC, "orders", NULL},
        {NULL, NULL, ACL_READ, ACL_RESOURCE_ANY, "orders", NULL},
        {NULL, NULL, ACL_READ, ACL_TOPIC, "", NULL},
        {NULL, "example.org", ACL_READ, ACL_TOPIC, "orders", NULL}};
    struct access_explanation explanation;
    for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++)
        assert_int_equal(authorize_explain(&alice, &requests[i], &explanation), ERR_INVALID_ARGUMENT);
}

/* ---- requests ---- */

static int16_t produce_transactional(const char *fields)
{
    struct bytes batch;
    struct batch_header header;
    struct kafka_produce_response response;
    char text[256];
    bytes_init(&batch);
    make_batch(&batch, "r", 1, 0);
    assert_int_equal(batch_header_decode(batch.data, batch.size, SIZE_MAX, &header), 0);
    header.attributes |= 0x10;
    assert_true(batch_is_transactional(&header));
    batch_seal(batch.data, &header);
    const struct text_variable variables[] = {{"$BATCH", batch.data, batch.size}, {NULL, NULL, 0}};
    snprintf(text, sizeof(text), "acks=-1 topic_data.name=orders topic_data.partition_data.records=$BATCH %s",
             fields);
    kafka_client_call(&kafka, KAFKA_API_PRODUCE, 9,
                      kafka_request_from_text(&arena, KAFKA_API_PRODUCE, 9, text, variables), &response);
    bytes_close(&batch);
    return kafka_response_first_error(KAFKA_API_PRODUCE, &response);
}

/* Lesson: a broker derived the required rights from the request's fields, so a crafted batch in an ordinary
 * request passed without the right to its transactional id (CVE-2018-17196). */
TEST(test_transactional_batch_needs_its_id_even_if_the_request_has_none)
{
    access_node_add_rule(&node, alice_may(ACL_WRITE, ACL_TOPIC, "orders"));
    access_node_add_rule(&node, alice_may(ACL_WRITE, ACL_TRANSACTIONAL_ID, "mine"));
    assert_int_equal(produce_transactional(""), KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    assert_int_equal(produce_transactional("transactional_id=other"),
                     KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    assert_int_equal(produce_transactional("transactional_id=mine"), KAFKA_ERR_INVALID_RECORD);
    assert_int_equal(read_back(&node.admin, orders, 0, 0, "r"), 0);
}

TEST(test_denied_produce_without_acks_appends_nothing)
{
    struct client native;
    struct bytes batch;
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    bytes_init(&batch);
    make_batch(&batch, "denied", 1, 0);
    kafka_client_send_batch(&kafka, 9, "orders", &batch, 0);
    kafka_client_wait_end(&kafka);
    access_node_connect(&node, &native, "alice");
    request.topic_id = topic_id_field(orders);
    client_send(&native, FRAME_PRODUCE, &request.base, batch.data, batch.size);
    client_ping(&native);
    client_close(&native);
    bytes_close(&batch);
    assert_int_equal(produce(&node.admin, orders, 0, "r", 1, -1, NULL), 0);
    assert_int_equal(read_back(&node.admin, orders, 0, 0, "r"), 1);
    assert_int_equal(metric("flotilla_access_denied_total"), 2);
}

/* Lesson: a broker took a fetch with a replica id for one from another broker, and did not require the right
 * to read (CVE-2018-1288). */
TEST(test_fetch_with_a_replica_id_needs_the_right_to_read)
{
    struct kafka_fetch_response response;
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_CLUSTER, ACL_CLUSTER_NAME));
    call_kafka(KAFKA_API_FETCH, 12, "replica_id=2 topics.topic=orders topics.partitions.partition=0",
               &response);
    assert_int_equal(kafka_response_first_error(KAFKA_API_FETCH, &response),
                     KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED);
}

TEST(test_authorized_operations_are_those_of_the_user)
{
    struct kafka_metadata_response metadata;
    struct kafka_describe_groups_response groups;
    static const char request[] =
        "topics.name=orders include_topic_authorized_operations=1 include_cluster_authorized_operations=1";
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    access_node_add_rule(&node, alice_may(ACL_DELETE, ACL_GROUP, "g"));
    access_node_add_rule(&node, alice_may(ACL_ALTER_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME));
    call_kafka(KAFKA_API_METADATA, 10, request, &metadata);
    assert_int_equal(metadata.topics.items[0].topic_authorized_operations, 1 << ACL_READ | 1 << ACL_DESCRIBE);
    assert_int_equal(metadata.cluster_authorized_operations, 0);
    access_node_add_rule(&node, alice_may(ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME));
    call_kafka(KAFKA_API_METADATA, 10, request, &metadata);
    assert_int_equal(metadata.cluster_authorized_operations,
                     1 << ACL_DESCRIBE | 1 << ACL_ALTER_CONFIGS | 1 << ACL_DESCRIBE_CONFIGS);
    call_kafka(KAFKA_API_DESCRIBE_GROUPS, 5, "groups=g include_authorized_operations=1", &groups);
    assert_int_equal(groups.groups.items[0].authorized_operations, 1 << ACL_DELETE | 1 << ACL_DESCRIBE);
}

TEST(test_created_topic_is_reported_without_settings_unless_they_may_be_described)
{
    struct kafka_create_topics_response response;
    access_node_add_rule(&node, alice_may(ACL_CREATE, ACL_TOPIC, "new"));
    call_kafka(KAFKA_API_CREATE_TOPICS, 7,
               "topics.name=new topics.num_partitions=1 topics.replication_factor=1", &response);
    assert_int_equal(response.topics.items[0].error_code, KAFKA_ERR_NONE);
    assert_int_equal(response.topics.items[0].topic_config_error_code, KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED);
    assert_true(response.topics.items[0].configs.count <= 0);
}

static void on_controlled(struct admin_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_node_control_from_another_machine_is_rejected_even_for_a_super_user)
{
    const struct session admin = access_node_session(&node, LOCAL_NODES_ADMIN, PEER);
    int status = 0;
    struct admin_req req = {.data = &status};
    admin_control_node(&admin, &req, &(struct node_control){.log_level = "error"}, on_controlled);
    sim_run_for(node.cluster.sim, NS_PER_S);
    assert_int_equal(status, ERR_PERMISSION);
}

static int set_up(void **)
{
    arena_init(&arena, ARENA_BYTES);
    access_node_open(&node, unit_seed(), NULL);
    create_topic(&node.admin, "orders", 1, 1, orders);
    access_node_connect_kafka(&node, &kafka, "alice");
    alice = access_node_session(&node, "alice", PEER);
    return 0;
}

static int tear_down(void **)
{
    kafka_client_close(&kafka);
    access_node_close(&node);
    arena_close(&arena);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);
