/* Tests the SQS actions on queues, and move tasks, on three simulated nodes. */
#include "node/service/access/access_admin.h"
#include "proto/queue/death.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

#define ARN               "arn:aws:sqs:us-east-1:000000000000:"
#define SOURCE            "'SourceArn': '" ARN "q'"
#define TO_TARGET         SOURCE ", 'DestinationArn': '" ARN "target'"
#define FAILS(error, ...) assert_string_equal(sqs_client_call(&c, __VA_ARGS__), error)
#define CALL(...)         FAILS("", __VA_ARGS__)

enum { SEED = 11 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct sqs_client c;

static void open_fixture(bool has_users, const char *settings)
{
    router_fixture_open(&f, SEED, has_users);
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

static uint64_t declare(const char *name, const char *settings)
{
    return visitor_declare(&f.at[f.follower], name, settings);
}

static uint64_t ready_in(uint64_t queue_id)
{
    return visitor_describe(&f.at[f.follower], queue_id).ready;
}

static void publish(const char *queue, unsigned count)
{
    test_publish(p, queue, count);
    test_publisher_confirm(p);
}

static const char *text(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));
    return value != NULL ? value : "(none)";
}

/* ---- queues ---- */

static const char *attribute(const char *queue, const char *name)
{
    c.index = (c.index + 1) % LOCAL_NODES_MAX;
    CALL("GetQueueAttributes", "{'QueueUrl': '%s', 'AttributeNames': ['%s']}", queue, name);
    return text(json_object_get(c.output, "Attributes"), name);
}

TEST(test_attributes_are_checked_and_visible_on_every_node)
{
    static const struct {
        const char *attributes, *error;
    } cases[] = {
        {"'VisibilityTimeout': '0', 'DelaySeconds': '0', 'ReceiveMessageWaitTimeSeconds': '0'", ""},
        {"'Policy': '', 'RedrivePolicy': '', 'RedriveAllowPolicy': '', 'ContentBasedDeduplication': 'false'",
         ""},
        {"'SqsManagedSseEnabled': 'false', 'KmsMasterKeyId': '', 'KmsDataKeyReusePeriodSeconds': '300'", ""},
        {"'VisibilityTimeout': '1'", "QueueNameExists"},
        {"'ReceiveMessageWaitTimeSeconds': '1'", "QueueNameExists"},
        {"'VisibilityTimeout': '43201'", "InvalidAttributeValue"},
        {"'VisibilityTimeout': 1", "InvalidAttributeValue"},
        {"'QueueArn': 'x'", "InvalidAttributeName"},
        {"'ContentBasedDeduplication': 'true'", "InvalidAttributeName"},
        {"'RedrivePolicy': '['", "InvalidParameterValue"},
        {"'Policy': 'x'", "QueueNameExists"},
        {"'RedriveAllowPolicy': '{\\'redrivePermission\\': \\'denyAll\\'}'", "QueueNameExists"},
        {"'SqsManagedSseEnabled': 'true'", "QueueNameExists"},
        {"'KmsMasterKeyId': 'key'", "UnsupportedOperation"},
    };
    open_fixture(false, "lease=1500ms");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        FAILS(cases[i].error, "CreateQueue", "{'QueueName': 'a', 'Attributes': {%s}}", cases[i].attributes);
    assert_string_equal(attribute("a", "VisibilityTimeout"), "0");
    assert_string_equal(attribute("q", "VisibilityTimeout"), "2");
    assert_string_equal(attribute("q", "MessageRetentionPeriod"), "(none)");
    for (char delay[] = "1"; delay[0] <= '3'; delay[0]++) {
        CALL("SetQueueAttributes", "{'QueueUrl': 'q', 'Attributes': {'DelaySeconds': '%s'}}", delay);
        assert_string_equal(attribute("q", "DelaySeconds"), delay);
    }
}

static const char *only_name(const char *member)
{
    json_t *urls = json_object_get(c.output, member);
    assert_int_equal(json_array_size(urls), 1);
    return strrchr(json_string_value(json_array_get(urls, 0)), '/') + 1;
}

TEST(test_deduplication_id_needs_a_window)
{
#define WITH_ID "'MessageBody': 'a', 'MessageDeduplicationId': 'id'"
    open_fixture(false, "dedup-window=1m");
    uint64_t plain = declare("plain", "");
    FAILS("InvalidParameterValue", "SendMessage", "{'QueueUrl': 'plain', " WITH_ID "}");
    CALL("SendMessageBatch", "{'QueueUrl': 'plain', 'Entries': [{'Id': '1', " WITH_ID "}]}");
    assert_int_equal(json_array_size(json_object_get(c.output, "Failed")), 1);
    assert_int_equal(ready_in(plain), 0);
    declare("a.fifo", "order=key");
    FAILS("UnsupportedOperation", "SendMessage",
          "{'QueueUrl': 'a.fifo', 'MessageGroupId': 'g', " WITH_ID "}");
    for (unsigned i = 0; i < 2; i++)
        CALL("SendMessage", "{'QueueUrl': 'q', " WITH_ID "}");
    assert_int_equal(ready_in(f.queue_id), 1);
}

TEST(test_batch_with_only_temporary_failures_fails_as_a_whole)
{
#define TWO_MESSAGES                                                                                         \
    "{'QueueUrl': 'q', 'Entries': [{'Id': '1', 'MessageBody': 'a'}, {'Id': '2', 'MessageBody': 'b'}]}"
    open_fixture(false, "max-length=2 overflow=reject-publish");
    CALL("SendMessageBatch", TWO_MESSAGES);
    FAILS("RequestThrottled", "SendMessageBatch", TWO_MESSAGES);
    sim_host_isolate(cluster->hosts[c.index]);
    FAILS("ServiceUnavailable", "SendMessageBatch", TWO_MESSAGES);
    sim_heal_all(cluster->sim);
}

TEST(test_list_continues_on_another_node)
{
    char token[64];
    open_fixture(false, "");
    declare("ab", "dead-letter-queue=q");
    declare("aaa", "");
    CALL("ListQueues", "{'QueueNamePrefix': 'a', 'MaxResults': 1}");
    assert_string_equal(only_name("QueueUrls"), "aaa");
    snprintf(token, sizeof(token), "%s", text(c.output, "NextToken"));
    c.index = f.leader;
    CALL("ListQueues", "{'QueueNamePrefix': 'a', 'MaxResults': 1, 'NextToken': '%s'}", token);
    assert_string_equal(only_name("QueueUrls"), "ab");
    assert_null(json_object_get(c.output, "NextToken"));
    FAILS("InvalidParameterValue", "ListQueues", "{'NextToken': 'x'}");
    CALL("ListDeadLetterSourceQueues", "{'QueueUrl': 'q'}");
    assert_string_equal(only_name("queueUrls"), "ab");
}

TEST(test_purge_keeps_only_the_leases_of_consumers)
{
    open_fixture(false, "");
    publish("q", 5);
    test_consume(&f.receivers[0], &f.at[f.follower], f.queue_id, 1);
    test_receiver_expect(&f.receivers[0], 1);
    CALL("ReceiveMessage", "{'QueueUrl': 'q', 'MaxNumberOfMessages': 2}");
    assert_string_equal(attribute("q", "ApproximateNumberOfMessagesNotVisible"), "3");
    CALL("PurgeQueue", "{'QueueUrl': 'q'}");
    assert_string_equal(attribute("q", "ApproximateNumberOfMessagesNotVisible"), "1");
    assert_string_equal(attribute("q", "ApproximateNumberOfMessages"), "0");
}

/* ---- move tasks ---- */

static json_t *newest_task(void)
{
    CALL("ListMessageMoveTasks", "{" SOURCE "}");
    return json_array_get(json_object_get(c.output, "Results"), 0);
}

static uint64_t moved(void)
{
    return (uint64_t)json_integer_value(json_object_get(newest_task(), "ApproximateNumberOfMessagesMoved"));
}

static void await_status(const char *status)
{
    for (unsigned i = 0; i < AWAIT_MS / SETTLE_MS && strcmp(text(newest_task(), "Status"), status) != 0; i++)
        router_fixture_run(&f, SETTLE_MS);
    assert_string_equal(text(newest_task(), "Status"), status);
}

TEST(test_task_whose_node_dies_moves_each_message_once)
{
    open_fixture(false, "");
    uint64_t target = declare("target", "");
    publish("q", 100);
    c.index = f.leader;
    CALL("StartMessageMoveTask", "{" TO_TARGET ", 'MaxNumberOfMessagesPerSecond': 100}");
    c.index = f.other_follower;
    publish("q", 7);
    router_fixture_run(&f, 500);
    assert_in_range(moved(), 40, 60);
    local_nodes_kill_node(cluster, f.leader);
    await_status("COMPLETED");
    assert_int_equal(moved(), 100);
    assert_int_equal(ready_in(f.queue_id), 7);
    test_consume(&f.receivers[0], &f.at[f.follower], target, 200);
    test_receiver_expect_in_order(&f.receivers[0], 100);
}

TEST(test_task_survives_a_restart_and_stops_when_canceled)
{
    char handle[64];
    open_fixture(false, "");
    uint64_t target = declare("target", "");
    publish("q", 100);
    struct sqs_client rival = {cluster, .index = f.other_follower};
    sqs_client_send(&rival, "StartMessageMoveTask", "{" TO_TARGET ", 'MaxNumberOfMessagesPerSecond': 5}");
    sqs_client_send(&c, "StartMessageMoveTask", "{" TO_TARGET ", 'MaxNumberOfMessagesPerSecond': 5}");
    assert_int_equal((sqs_client_wait(&c)[0] == '\0') + (sqs_client_wait(&rival)[0] == '\0'), 1);
    sqs_client_close(&rival);
    router_fixture_run(&f, SETTLE_MS);
    local_nodes_stop_node(cluster, f.leader, true);
    local_nodes_start_node(cluster, f.leader);
    uint64_t before = moved();
    router_fixture_run(&f, 1000);

    snprintf(handle, sizeof(handle), "%s", text(newest_task(), "TaskHandle"));
    FAILS("ResourceNotFoundException", "CancelMessageMoveTask", "{'TaskHandle': '0000000000000000q'}");
    CALL("CancelMessageMoveTask", "{'TaskHandle': '%s'}", handle);
    await_status("CANCELLED");
    FAILS("ResourceNotFoundException", "CancelMessageMoveTask", "{'TaskHandle': '%s'}", handle);
    router_fixture_run(&f, 1000);
    assert_in_range(moved(), before + 1, 99);
    assert_int_equal(ready_in(target), moved());

    for (unsigned i = 0; i < 10; i++) {
        CALL("StartMessageMoveTask", "{" TO_TARGET "}");
        await_status("COMPLETED");
    }
    assert_int_equal(ready_in(target), 100);
    assert_int_equal(view_queue(&f.at[f.follower].session, f.queue_id)->move_task_count, 10);
}

TEST(test_task_without_destination_returns_each_message_to_its_origin)
{
    open_fixture(false, "partitions=3");
    /* The messages die again as soon as they return. */
    uint64_t a = declare("a", "ttl=0ms dead-letter-queue=q"), b = declare("b", "ttl=0ms dead-letter-queue=q");
    for (unsigned i = 0; i < 5; i++) {
        publish("a", 20);
        publish("b", 1);
    }
    AWAIT(ready_in(f.queue_id) == 105);
    CALL("StartMessageMoveTask", "{" SOURCE "}");
    await_status("COMPLETED");
    router_fixture_run(&f, SETTLE_MS);
    assert_int_equal(visitor_describe(&f.at[f.follower], a).dead_lettered, 200);
    assert_int_equal(visitor_describe(&f.at[f.follower], b).dead_lettered, 10);

    CALL("DeleteQueue", "{'QueueUrl': 'b'}");
    CALL("StartMessageMoveTask", "{" SOURCE "}");
    await_status("FAILED");
    assert_string_equal(text(newest_task(), "FailureReason"), "AWS.SimpleQueueService.NonExistentQueue");
    AWAIT(ready_in(f.queue_id) == 105);

    CALL("PurgeQueue", "{'QueueUrl': 'q'}");
    publish("q", 1);
    CALL("StartMessageMoveTask", "{" SOURCE "}");
    await_status("FAILED");
    assert_string_equal(text(newest_task(), "FailureReason"), "CouldNotDetermineMessageSource");
}

/* Taking all messages of one origin first would exceed the limit on skipped ranges. */
TEST(test_task_with_many_interleaved_origins_completes)
{
    enum { BATCHES = 17 };
    open_fixture(false, "replicas=1");
    uint64_t a = declare("a", "replicas=1");
    declare("b", "replicas=1");
    for (unsigned batch = 0; batch < BATCHES; batch++) {
        for (unsigned i = 0; i < RECORDED_MAX; i++) {
            const struct record_header headers[] = {
                {HEADER_DEAD_QUEUE, strlen(HEADER_DEAD_QUEUE), (const void *)(i % 2 ? "a" : "b"), 1},
                {HEADER_DEAD_REPORT, strlen(HEADER_DEAD_REPORT), NULL, 0}};
            test_publish_one(p, (struct publication){.routing_key = "q",
                                                     .record = {.headers = headers, .header_count = 2}});
        }
        test_publisher_confirm(p);
        publisher_destroy(p->publisher);
        test_publisher_open(p, &f.at[f.follower], (struct publisher_options){0});
    }
    CALL("StartMessageMoveTask", "{" SOURCE "}");
    await_status("COMPLETED");
    assert_int_equal(ready_in(a), BATCHES * RECORDED_MAX / 2);
    assert_int_equal(ready_in(f.queue_id), 0);
}

static void on_allowed(struct admin_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static void allow(enum acl_operation operation, const char *queue)
{
    struct call_outcome outcome = {0};
    struct admin_req req = {.data = &outcome};
    struct acl rule = alice_may(operation, ACL_QUEUE, queue);
    admin_create_acls(&f.at[f.follower].session, &req, &rule, 1, on_allowed);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

TEST(test_task_has_only_the_rights_of_its_user)
{
    open_fixture(true, "");
    declare("target", "ttl=0ms dead-letter-queue=q");
    publish("target", 1);
    AWAIT(ready_in(f.queue_id) == 1);
    c.user = "alice";
    FAILS("AccessDenied", "StartMessageMoveTask", "{" SOURCE "}");
    allow(ACL_READ, "q");
    FAILS("AccessDenied", "StartMessageMoveTask", "{" TO_TARGET "}");
    CALL("StartMessageMoveTask", "{" SOURCE "}");
    await_status("FAILED");
    assert_int_equal(moved(), 0);
    allow(ACL_WRITE, "target");
    CALL("StartMessageMoveTask", "{" SOURCE "}");
    await_status("COMPLETED");
    assert_int_equal(moved(), 1);
}
