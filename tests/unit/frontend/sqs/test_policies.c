/* Tests the policies of queues: their evaluation, and their effect on SQS and on the clients of other
 * protocols. */
#include "node/security/access_policy.h"
#include "proto/error.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define FAILS(error, ...) assert_string_equal(sqs_client_call(&c, __VA_ARGS__), error)
#define CALL(...)         FAILS("", __VA_ARGS__)

#define DENY       "'Effect':'Deny','Principal':{'AWS':'*'},"
#define ALLOW      "'Effect':'Allow','Principal':{'Service':'sns.amazonaws.com'},"
#define SEND       "'Action':'SQS:SendMessage'"
#define NEEDS_TLS  DENY "'Action':'sqs:*','Condition':{'Bool':{'aws:SecureTransport':'false'}}"
#define SOURCE(op) ",'Condition':{'" op "':{'aws:SourceArn':'arn:aws:sns:r:0:t*'}}"

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct sqs_client c;

/* Returns a policy with one statement, in which ' stands for ". */
static const char *policy_with(const char *statement)
{
    static char text[512];
    snprintf(text, sizeof(text), "{'Statement':[{%s}]}", statement);
    for (char *quote = text; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return text;
}

TEST_WITH(test_statement_is_enforced_or_rejected, NULL, NULL)
{
    /* Whether a client without TLS, one with TLS, topic t1 and another topic may send; or a word of the
     * rejection. */
    static const char *const cases[][2] = {
        {ALLOW SEND, "1111"},
        {ALLOW SEND SOURCE("ArnEquals"), "1110"},
        {ALLOW SEND ",'Condition':{'StringEquals':{'AWS:SourceOwner':'1'}}", "1111"},
        {NEEDS_TLS, "0111"},
        {DENY SEND SOURCE("ArnNotLike"), "0010"},
        {DENY SEND SOURCE("StringLike"), "1101"},
        {DENY SEND ",'Resource':'arn:aws:sqs:r:0:other'", "1111"},
        {DENY "'Action':'sqs:Send*','Resource':'arn:aws:sqs:*'", "0000"},
        {DENY "'NotAction':'sqs:Send*'", "1111"},
        {DENY "'Action':'SQS:s?nd*Me*s*'", "0000"},
        {DENY SEND ",'Condition':{'ArnLike':{'aws:SourceArn':['arn:aws:sqs:*','arn:*:s?s:::*th?r']}}",
         "1110"},
        {DENY SEND
         ",'Condition':{'ArnLike':{'aws:SourceArn':'arn:*'},'ArnNotLike':{'aws:SourceArn':'arn::sns:::t?'}}",
         "1110"},
        {DENY "'Action':'sqs:DeleteQueue'", "PurgeQueue"},
        {DENY "'Action':'sqs:Snd'", "cannot be denied"},
        {DENY SEND ",'Conditions':{}", "unknown element"},
        {DENY SEND ",'Condition':{'NotIpAddress':{'aws:SourceIp':'10.0.0.0/8'}}", "SourceIp"},
        {ALLOW SEND ",'Condition':{'IpAddress':{'aws:SourceIp':'10.0.0.0/8'}}", "SourceIp"},
        {ALLOW SEND ",'Condition':{'Bool':{'aws:SecureTransport':true}}", "use a Deny"},
        {"'Effect':'Deny','Principal':{'AWS':'arn:aws:iam::1:root'}," SEND, "Principal"},
        {SEND, "Effect"},
        {DENY SEND ",'Resource':'*'", "0000"},
        {DENY SEND ",'Resource':'/000000000000/q'", "six parts"},
        {DENY SEND ",'Condition':{'StringLike':{'aws:SourceArn':'*:t1'}}", "six parts"},
        {ALLOW SEND ",'Condition':{'StringLike':{'aws:SourceArn':'arn:aws:sns:*:t*'}}", "six parts"},
        {DENY SEND ",'Condition':{'Bool':{'aws:SecureTransport':'no'}}", "true or false"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct access_policy policy = {ACCESS_POLICY_QUEUE, "q", policy_with(cases[i][0])};
        struct error error = {0};
        struct policy_rules *rules = access_policy_compile(&policy);
        if (access_policy_check(&policy, &error))
            snprintf(error.message, sizeof error.message, "%d%d%d%d",
                     !(policy_rules_denied(rules, false) & 1u << ACL_WRITE),
                     !(policy_rules_denied(rules, true) & 1u << ACL_WRITE), policy_rules_admit(rules, "t1"),
                     policy_rules_admit(rules, "other"));
        policy_rules_destroy(rules);
        if (strstr(error.message, cases[i][1]) == NULL)
            fail_msg("%s: %s", cases[i][0], error.message);
    }
}

static void open_fixture(bool has_users, const char *settings)
{
    router_fixture_open(&f, 1, has_users);
    router_fixture_declare(&f, settings);
    c = (struct sqs_client){cluster, .index = f.follower};
}

static int tear_down(void **)
{
    sqs_client_close(&c);
    router_fixture_close(&f);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

static const char *set(const char *queue, const char *name, const char *value)
{
    json_t *input = json_pack("{ss s{ss}}", "QueueUrl", queue, "Attributes", name, value);
    char *text = json_dumps(input, 0);
    sqs_client_send_bytes(&c, "SetQueueAttributes", text, strlen(text));
    free(text);
    json_decref(input);
    return sqs_client_wait(&c);
}

static const char *get(const char *queue, const char *name)
{
    CALL("GetQueueAttributes", "{'QueueUrl': '%s', 'AttributeNames': ['All']}", queue);
    return json_string_value(json_object_get(json_object_get(c.output, "Attributes"), name));
}

static void use_tls(struct sqs_client *client)
{
    static const struct endpoint listener = {.name = "tls", .protocol = "sqs", .security = LISTENER_TLS};
    client->request.listener = &listener;
}

TEST(test_denial_applies_to_every_protocol)
{
    struct test_publisher *p = &f.publishers[0];
    open_fixture(false, "");
    visitor_bind(&f.at[f.follower], "amq.fanout", "q", "");
    test_consume(&f.receivers[0], &f.at[f.follower], f.queue_id, 1);
    assert_string_equal(set("q", "Policy", policy_with(NEEDS_TLS)), "InvalidAttributeValue");
    c.adjust = use_tls;
    assert_string_equal(set("q", "Policy", policy_with(NEEDS_TLS)), "");
    assert_string_equal(get("q", "Policy"), policy_with(NEEDS_TLS));
    AWAIT(f.receivers[0].end_status == ERR_QUEUE_DENIED);
    CALL("SendMessage", "{'QueueUrl': 'q', 'MessageBody': 'a'}");
    c.adjust = NULL;
    FAILS("AccessDenied", "SendMessage", "{'QueueUrl': 'q', 'MessageBody': 'a'}");
    FAILS("AccessDenied", "ReceiveMessage", "{'QueueUrl': 'q'}");
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), ERR_QUEUE_DENIED);
    test_publish_one(p,
                     (struct publication){.exchange = "amq.fanout", .routing_key = "", .is_mandatory = true});
    assert_int_equal(test_publisher_await(p), ERR_NO_ROUTE);
    c.adjust = use_tls;
    assert_string_equal(set("q", "Policy", ""), "");
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), 0);
}

TEST(test_permission_grants_no_right)
{
    open_fixture(true, "");
    c.user = LOCAL_NODES_ADMIN;
    assert_string_equal(set("q", "Policy", policy_with("'Effect':'Allow','Principal':'*','Action':'*'")), "");
    c.user = "alice";
    FAILS("AccessDenied", "SendMessage", "{'QueueUrl': 'q', 'MessageBody': 'a'}");
}

TEST(test_dead_letters_need_an_allowed_source)
{
    static const char by_queue[] =
        "{\"redrivePermission\":\"byQueue\",\"sourceQueueArns\":[\"arn:aws:sqs:r:0:%s\"]}";
    static const char redrive[] = "{\"maxReceiveCount\":1,\"deadLetterTargetArn\":\"arn:aws:sqs:r:0:dead\"}";
    char policy[128];
    open_fixture(false, "dead-letter-queue=dead");
    uint64_t dead = visitor_declare(&f.at[f.follower], "dead", "");
    visitor_declare(&f.at[f.follower], "other", "");
    assert_string_equal(set("dead", "RedriveAllowPolicy", "{\"redrivePermission\":\"byQueue\"}"),
                        "InvalidAttributeValue");
    snprintf(policy, sizeof(policy), by_queue, "other");
    assert_string_equal(set("dead", "RedriveAllowPolicy", policy), "");
    assert_string_equal(get("dead", "RedriveAllowPolicy"), policy);
    assert_string_equal(set("other", "RedrivePolicy", redrive), "");
    assert_string_equal(set("q", "RedrivePolicy", redrive), "InvalidParameterValue");

    test_publish(&f.publishers[0], "q", 1);
    test_consume(&f.receivers[0], &f.at[f.follower], f.queue_id, 1);
    test_receiver_expect(&f.receivers[0], 1);
    test_settle(&f.receivers[0], 1, OUTCOME_DEAD);
    router_fixture_run(&f, 2000);
    assert_int_equal(visitor_describe(&f.at[f.follower], dead).ready, 0);
    assert_string_equal(set("dead", "RedriveAllowPolicy", ""), "");
    AWAIT(visitor_describe(&f.at[f.follower], dead).ready == 1);
}

TEST(test_dead_letters_do_not_bypass_a_denial)
{
    static const char redrive[] =
        "{\"maxReceiveCount\":1,\"deadLetterTargetArn\":\"arn:aws:sqs:r:0:closed\"}";
    open_fixture(false, "");
    visitor_declare(&f.at[f.follower], "closed", "");
    assert_string_equal(set("closed", "Policy", policy_with(DENY SEND)), "");
    assert_string_equal(set("q", "RedrivePolicy", redrive), "AccessDenied");
}

TEST(test_dead_letters_wait_at_an_exchange_that_leads_to_a_denial)
{
    open_fixture(false, "dead-letter-exchange=amq.fanout");
    uint64_t closed = visitor_declare(&f.at[f.follower], "closed", "");
    assert_string_equal(set("closed", "Policy", policy_with(DENY SEND)), "");
    visitor_bind(&f.at[f.follower], "amq.fanout", "closed", "");
    test_publish(&f.publishers[0], "q", 1);
    test_consume(&f.receivers[0], &f.at[f.follower], f.queue_id, 1);
    test_receiver_expect(&f.receivers[0], 1);
    test_settle(&f.receivers[0], 1, OUTCOME_DEAD);
    router_fixture_run(&f, 2000);
    assert_int_equal(visitor_describe(&f.at[f.follower], closed).ready, 0);
    assert_string_equal(set("closed", "Policy", ""), "");
    AWAIT(visitor_describe(&f.at[f.follower], closed).ready == 1);
}

TEST(test_dead_letters_wait_for_a_named_queue_with_a_later_denial)
{
    open_fixture(false, "dead-letter-queue=closed");
    uint64_t closed = visitor_declare(&f.at[f.follower], "closed", "");
    assert_string_equal(set("closed", "Policy", policy_with(DENY SEND)), "");
    test_publish(&f.publishers[0], "q", 1);
    test_consume(&f.receivers[0], &f.at[f.follower], f.queue_id, 1);
    test_receiver_expect(&f.receivers[0], 1);
    test_settle(&f.receivers[0], 1, OUTCOME_DEAD);
    router_fixture_run(&f, 2000);
    assert_int_equal(visitor_describe(&f.at[f.follower], closed).ready, 0);
    assert_string_equal(set("closed", "Policy", ""), "");
    AWAIT(visitor_describe(&f.at[f.follower], closed).ready == 1);
}

#define DENY_READING                                                                                         \
    DENY "'Action':['sqs:ReceiveMessage','sqs:DeleteMessage*','sqs:ChangeMessage*','sqs:*MoveTask']"

static int put_policy(const char *pattern, const char *settings)
{
    struct client native;
    local_nodes_connect(cluster, f.follower, &native);
    int status = client_run(&native, NULL, "putPolicy", "{'policy':'p','pattern':'%s','settings':{%s}}",
                            pattern, settings);
    client_close(&native);
    return status;
}

TEST(test_dead_letters_wait_in_a_queue_that_denies_reading)
{
    open_fixture(false, "");
    uint64_t taken = visitor_declare(&f.at[f.follower], "taken", "");
    assert_int_equal(put_policy("^q", "'ttl':'1ms','dead-letter-queue':'taken'"), 0);
    assert_string_equal(set("q", "Policy", policy_with(DENY_READING)), "");
    test_publish(&f.publishers[0], "q", 1);
    assert_int_equal(test_publisher_await(&f.publishers[0]), 0);
    router_fixture_run(&f, 3000);
    assert_int_equal(visitor_describe(&f.at[f.follower], taken).ready, 0);
    assert_string_equal(set("q", "Policy", ""), "");
    AWAIT(visitor_describe(&f.at[f.follower], taken).ready == 1);
}

static void list_queues_by_get(struct sqs_client *client)
{
    client->request.method = "GET";
    client->request.header_count = 0;
    client->request.query[0] = (struct http_parameter){"Action", "ListQueues"};
    client->request.query_count = 1;
}

static void list_queues_by_address(struct sqs_client *client)
{
    list_queues_by_get(client);
    client->request.host = "10.0.0.1:9324";
}

/* After DNS rebinding, a script's GET has no Origin, and a User-Agent of its choice. */
TEST(test_get_must_name_the_node)
{
    open_fixture(false, "");
    c.adjust = list_queues_by_get;
    sqs_client_send_bytes(&c, "", "", 0);
    AWAIT(c.is_done);
    assert_int_equal(c.response.status, 403);
    c.adjust = list_queues_by_address;
    sqs_client_send_bytes(&c, "", "", 0);
    AWAIT(c.is_done);
    assert_int_equal(c.response.status, 200);
}

static void declare_disks(struct node_config *config)
{
    config->disks_encrypted = true;
}

TEST_WITH(test_encryption_is_reported_only_while_every_node_declares_it, NULL, NULL)
{
    local_nodes_open_simulated(cluster, 1, 3, declare_disks);
    c = (struct sqs_client){cluster, .index = 0};
    CALL("CreateQueue", "{'QueueName': 'q', 'Attributes': {'SqsManagedSseEnabled': 'true', "
                        "'KmsDataKeyReusePeriodSeconds': '300'}}");
    assert_string_equal(get("q", "SqsManagedSseEnabled"), "true");
    assert_string_equal(get("q", "KmsDataKeyReusePeriodSeconds"), "300");
    local_nodes_stop_node(cluster, 2, true);
    cluster->configs[2].disks_encrypted = false;
    local_nodes_start_node(cluster, 2);
    AWAIT(strcmp(get("q", "SqsManagedSseEnabled"), "false") == 0);
    assert_string_equal(set("q", "SqsManagedSseEnabled", "true"), "UnsupportedOperation");
    assert_non_null(strstr(json_string_value(json_object_get(c.output, "message")), "disks-encrypted"));
    sqs_client_close(&c);
    local_nodes_close(cluster);
}
