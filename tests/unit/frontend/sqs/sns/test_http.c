/* Tests the HTTP subscriptions of SNS. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/env/http_client.h"
#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/definitions/notifications.h"
#include "proto/util/memory.h"
#include "tests/unit/frontend/sqs/sns/fixture.h"

static struct {
    struct http_outcome outcome;
    unsigned count;
    uint64_t times_ms[16];
    char headers[2048], body[2048];
} endpoint;

struct http_transfer {
    struct env_timer timer;
    struct http_outbound request;
};

static struct endpoint_client {
    struct http_client base;
    struct env *env;
} endpoint_clients[LOCAL_NODES_MAX];

static void on_response_due(struct env_timer *timer)
{
    struct http_transfer *t = container_of(timer, struct http_transfer, timer);
    t->request.done(t->request.data, &endpoint.outcome);
    free(t);
}

static struct http_transfer *submit(struct http_client *client, const struct http_outbound *request)
{
    struct http_transfer *t = calloc(1, sizeof *t);
    t->request = *request;
    endpoint.times_ms[endpoint.count++ % 16] = sim_now_ns(cluster.sim) / NS_PER_MS;
    snprintf(endpoint.headers, sizeof endpoint.headers, "%s", request->headers);
    snprintf(endpoint.body, sizeof endpoint.body, "%.*s", (int)request->body_size,
             (const char *)request->body);
    env_timer_start(container_of(client, struct endpoint_client, base)->env, &t->timer, 1, on_response_due);
    return t;
}

static void stop(struct http_client *client, struct http_transfer *t)
{
    env_timer_stop(container_of(client, struct endpoint_client, base)->env, &t->timer);
    free(t);
}

/* Returns the number of requests in the next seconds. */
static unsigned requests_within(unsigned seconds)
{
    sim_run_until(cluster.sim, seconds * NS_PER_S, never, NULL);
    unsigned count = endpoint.count;
    endpoint.count = 0;
    return count;
}

#define RETRIES                                                                                              \
    "{'healthyRetryPolicy':{'numRetries':3,'numNoDelayRetries':1,'minDelayTarget':2,'maxDelayTarget':5}}"

TEST(test_endpoint_confirms_and_then_gets_messages_by_its_policy)
{
    char token[65];
    create_sns_topic("hooks", "");
    create_queue("undelivered", "");
    endpoint.outcome.status = 200;
    OK(CALL("Subscribe", "&Protocol=https&Endpoint=https://hooks.test/?key=secret"));
    assert_string_equal(sqs_client_element(&c, "SubscriptionArn"), "pending confirmation");
    OK(CALL("Publish", "&Message=early"));
    assert_int_equal(requests_within(3), 1);
    assert_has(endpoint.headers, "x-amz-sns-message-type: SubscriptionConfirmation\n");
    assert_int_equal(sscanf(strstr(endpoint.body, "&Token="), "&Token=%64[0-9a-f]", token), 1);
    OK(CALL("ConfirmSubscription", "&Token=%s", token));
    snprintf(subscription, sizeof subscription, "%s", sqs_client_element(&c, "SubscriptionArn"));
    OK(CALL("Subscribe", "&Protocol=https&Endpoint=https://hooks.test/?key=secret"));
    assert_string_equal(sqs_client_element(&c, "SubscriptionArn"), subscription);

    OK(CALL("Publish", "&MessageStructure=json&Message={'default':'d','https':'h'}"));
    assert_int_equal(requests_within(1), 1);
    assert_has(endpoint.headers, subscription);
    assert_has(endpoint.body, "\"Message\":\"h\"");
    assert_null(strstr(endpoint.body, "\"Sign"));

    OK(SET("RawMessageDelivery", "true"));
    OK(SET("DeliveryPolicy", RETRIES));
    OK(SET("RedrivePolicy", REDRIVE("undelivered")));
    endpoint.outcome.status = 503;
    OK(CALL("Publish", "&Message=m"));
    assert_int_equal(requests_within(30), 4);
    assert_in_range(endpoint.times_ms[1] - endpoint.times_ms[0], 0, 500);
    assert_in_range(endpoint.times_ms[2] - endpoint.times_ms[1], 1990, 2500);
    assert_in_range(endpoint.times_ms[3] - endpoint.times_ms[2], 4990, 5500);
    assert_has(endpoint.headers, "x-amz-sns-rawdelivery: true\n");
    assert_string_equal(drain("undelivered"), "m;");

    OK(sqs_client_call(&c, "ListQueues", "{'QueueNamePrefix':'hooks'}"));
    assert_int_equal(json_object_size(c.output), 0);
}

/* An endpoint would visit the SubscribeURL of such a message. It continues with the previous topic. */
TEST(test_publisher_cannot_forge_a_confirmation)
{
    endpoint.outcome.status = 200;
    assert_int_equal(client_run(&native, NULL, "publishToExchange",
                                "{'exchange':'hooks','value':'v','headers':{'flotilla-sns-type':"
                                "'SubscriptionConfirmation'}}"),
                     0);
    assert_int_equal(requests_within(3), 1);
    assert_has(endpoint.headers, "x-amz-sns-message-type: Notification\n");
}

TEST(test_only_server_errors_and_throttling_are_retried)
{
    static const unsigned attempts[][2] = {{302, 1}, {404, 1}, {408, 1}, {429, 4}};
    for (size_t i = 0; i < sizeof attempts / sizeof attempts[0]; i++) {
        endpoint.outcome.status = attempts[i][0];
        OK(CALL("Publish", "&Message=m"));
        assert_int_equal(requests_within(10), attempts[i][1]);
        assert_string_equal(drain("undelivered"), "m;");
    }
}

TEST(test_failed_request_waits_for_a_dead_letter_queue_that_admits_the_topic)
{
    create_queue("choosy", SEND_POLICY("elsewhere"));
    OK(SET("RedrivePolicy", REDRIVE("choosy")));
    endpoint.outcome.status = 404;
    OK(CALL("Publish", "&Message=m"));
    assert_int_equal(requests_within(3), 1);
    assert_string_equal(drain("choosy"), "");
    OK(sqs_client_call(&c, "SetQueueAttributes", "{'QueueUrl':'choosy','Attributes':{%s}}",
                       SEND_POLICY("hooks")));
    assert_int_equal(requests_within(3), 0);
    assert_string_equal(drain("choosy"), "m;");
    OK(SET("RedrivePolicy", REDRIVE("undelivered")));
    OK(sqs_client_call(&c, "DeleteQueue", "{'QueueUrl':'choosy'}"));
}

#define DENY(actions, more) "{'Statement':{'Effect':'Deny','Principal':'*','Action':[" actions "]" more "}}"
#define WITHOUT_TLS         ",'Condition':{'Bool':{'aws:SecureTransport':'false'}}"

static void set_topic_policy(const char *policy)
{
    OK(CALL("SetTopicAttributes", "&AttributeName=Policy&AttributeValue=%s", policy));
}

TEST(test_later_denial_stops_existing_subscriptions)
{
    char saved[sizeof subscription];
    strcpy(saved, subscription);
    endpoint.outcome.status = 200;
    create_queue("heard", "");
    subscribe("heard", RAW);
    set_topic_policy(DENY("'sns:Subscribe'", ""));
    OK(CALL("Publish", "&Message=a"));
    assert_int_equal(requests_within(3), 1);
    set_topic_policy(DENY("'sns:Subscribe','sns:Receive'", ""));
    OK(CALL("Publish", "&Message=b"));
    set_topic_policy(DENY("'sns:Subscribe','sns:Receive'", WITHOUT_TLS));
    assert_int_equal(requests_within(3), 0);
    OK(CALL("Publish", "&Message=c"));
    assert_int_equal(requests_within(3), 1);
    assert_string_equal(drain("heard"), "a;c;");
    set_topic_policy("");
    OK(FORM("Action=Unsubscribe&SubscriptionArn=%s", subscription));
    assert_true(local_nodes_has_logged(&cluster, c.index, "queue=\"heard\" messages=0 cause=request user="));
    strcpy(subscription, saved);
}

TEST(test_later_denial_stops_a_webhook)
{
    static const char *const urls[] = {"http://hooks.test/", "https://hooks.test/"};
    static const char alter[] = "{'QueueUrl':'hooked%d','Attributes':{'Policy':'%s'}}";
    static const char needs_tls[] =
        "{\\'Statement\\':{\\'Effect\\':\\'Deny\\',\\'Principal\\':\\'*\\',\\'Action\\':[\\'sqs:"
        "ReceiveMessage\\',"
        "\\'sqs:DeleteMessage\\'],\\'Condition\\':{\\'Bool\\':{\\'aws:SecureTransport\\':false}}}}";
    endpoint.outcome.status = 200;
    for (int has_tls = 0; has_tls < 2; has_tls++) {
        assert_int_equal(client_run(&native, NULL, "putQueue",
                                    "{'queue':'hooked%d','settings':{'webhook-url':'%s'}}", has_tls,
                                    urls[has_tls]),
                         0);
        assert_int_equal(requests_within(2), 0);
        OK(sqs_client_call(&c, "SetQueueAttributes", alter, has_tls, needs_tls));
        OK(sqs_client_call(&c, "SendMessage", "{'QueueUrl':'hooked%d','MessageBody':'m'}", has_tls));
        assert_int_equal(requests_within(3), has_tls);
        OK(sqs_client_call(&c, "SetQueueAttributes", alter, has_tls, ""));
        assert_int_equal(requests_within(3), !has_tls);
        OK(sqs_client_call(&c, "DeleteQueue", "{'QueueUrl':'hooked%d'}", has_tls));
    }
}

TEST(test_binding_cannot_promise_what_its_queue_does_not_do)
{
    static const char *const arguments[] = {
        "'RedrivePolicy':'{\\'deadLetterTargetArn\\':\\'" QUEUE_ARN "elsewhere\\'}'",
        "'DeliveryPolicy':'{\\'throttlePolicy\\':{\\'maxReceivesPerSecond\\':1}}'"};
    char queue[QUEUE_NAME_MAX + 1];
    subscription_name_queue("hooks", "https://hooks.test/?key=secret", queue);
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(
            client_run(&native, NULL, "bind",
                       "{'exchange':'hooks','destination':'%s','arguments':{'Protocol':'https',%s}}", queue,
                       arguments[i]),
            ERR_INVALID_ARGUMENT);
    OK(SET("DeliveryPolicy", "{'throttlePolicy':{'maxReceivesPerSecond':100}}"));
}

static void swap_notifiers(struct notifier **others)
{
    for (unsigned i = 0; i < cluster.count; i++) {
        struct notifier *own = cluster.nodes[i]->service.extensions.notifier;
        cluster.nodes[i]->service.extensions.notifier = others[i];
        others[i] = own;
    }
}

/* A build without this frontend can meet a topic in its data directory. */
TEST(test_node_without_notifier_rejects_topics_and_keeps_their_messages)
{
    struct notifier *others[3] = {0};
    char queue[QUEUE_NAME_MAX + 1];
    endpoint.outcome.status = 200;
    swap_notifiers(others);
    assert_int_equal(client_run(&native, NULL, "putExchange", "{'exchange':'new','type':'x-sns'}"),
                     ERR_UNSUPPORTED);
    assert_int_equal(client_run(&native, NULL, "publishToExchange", "{'exchange':'hooks','value':'a'}"),
                     ERR_UNSUPPORTED);
    subscription_name_queue("hooks", "https://hooks.test/?key=secret", queue);
    OK(sqs_client_call(&c, "SendMessage", "{'QueueUrl':'%s','MessageBody':'m'}", queue));
    assert_int_equal(requests_within(12), 0);
    swap_notifiers(others);
    assert_int_equal(requests_within(12), 1);
}

static char *export_definitions(void)
{
    json_t *result;
    assert_int_equal(client_run(&native, &result, "exportDefinitions", "{}"), 0);
    char *document = strdup(json_string_value(json_object_get(result, "document")));
    json_decref(result);
    return document;
}

static int apply_document(const char *document)
{
    /* The document must not pass through the replacement of quotes. */
    json_t *text = json_string(document);
    char *quoted = json_dumps(text, JSON_ENCODE_ANY);
    struct bytes escaped = {0};
    for (const char *at = quoted; *at != '\0'; at++)
        bytes_append(&escaped, *at == '\'' ? "\\u0027" : at, *at == '\'' ? 6 : 1);
    int status = client_run(&native, NULL, "applyDefinitions", "{'document': %.*s}", (int)escaped.size,
                            (char *)escaped.data);
    bytes_close(&escaped);
    free(quoted);
    json_decref(text);
    return status;
}

/* It continues with the topic of the previous tests. */
TEST(test_deleted_topic_returns_with_its_export)
{
    OK(FORM("Action=TagResource&ResourceArn=" ARN "hooks&Tags.member.1.Key=team&Tags.member.1.Value=a"));
    subscribe("absent", ENTRY(1, "FilterPolicy", "{'a':[1]}"));
    char *before = export_definitions();
    assert_has(before, "hooks.sns-");
    OK(CALL("DeleteTopic", ""));
    assert_true(local_nodes_has_logged(&cluster, c.index, "topic=\"hooks\" messages=0 cause=request user="));
    char *between = export_definitions();
    assert_null(strstr(between, "hooks"));
    for (int round = 0; round < 2; round++) {
        assert_int_equal(apply_document(before), 0);
        char *after = export_definitions();
        assert_string_equal(after, before);
        free(after);
    }
    /* An outdated export must not undo what the topic's manager has changed since. */
    OK(FORM("Action=TagResource&ResourceArn=" ARN "hooks&Tags.member.1.Key=team&Tags.member.1.Value=b"));
    assert_int_equal(apply_document(before), ERR_INVALID_ARGUMENT);
    char *tagged = export_definitions();
    assert_has(tagged, "team: b");
    free(tagged);
    OK(FORM("Action=GetSubscriptionAttributes&SubscriptionArn=%s", subscription));
    endpoint.outcome.status = 200;
    OK(CALL("Publish", "&Message=again"));
    assert_int_equal(requests_within(3), 1);
    free(before);
    free(between);
}

TEST(test_delays_grow_by_the_backoff_function)
{
    static const int64_t middle_ms[] = {8500, 6000, 4000, 2000};
    struct delivery_policy p = {1, 16, 6, 1, 1, .max_delay_retries = 1};
    for (p.growth = GROWTH_LINEAR; p.growth <= GROWTH_EXPONENTIAL; p.growth++) {
        const int64_t expected[] = {
            0, 1000, 1000, middle_ms[p.growth], p.growth == GROWTH_EXPONENTIAL ? 4000 : 16000, 16000, -1};
        for (uint32_t attempt = 1; attempt <= 7; attempt++)
            assert_int_equal(delivery_policy_delay_ms(&p, attempt), expected[attempt - 1]);
    }
}

static int set_up_endpoint(void **state)
{
    set_up(state);
    for (unsigned i = 0; i < cluster.count; i++) {
        endpoint_clients[i] = (struct endpoint_client){{submit, stop}, local_nodes_env(&cluster, i)};
        endpoint_clients[i].env->http = &endpoint_clients[i].base;
    }
    return 0;
}

GROUP_FIXTURE(set_up_endpoint, tear_down);
