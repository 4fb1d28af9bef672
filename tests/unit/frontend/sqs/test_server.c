/* Tests what all SQS actions share: the checks of a request, errors, names and limits. */
#include "node/frontend/sqs/call/call.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/sqs_client.h"

#include "tests/runner/c_test.h"

static struct local_nodes cluster;
static struct sqs_client client;

TEST(test_invalid_request_gets_its_error)
{
    static const char *const cases[][3] = {
        {"Nothing", "{}", "InvalidAction"},
        {"\xff", "{}", "InvalidAction"},
        {"GetQueueUrl", "", "MissingParameter"},
        {"GetQueueUrl", "{'QueueName': null}", "MissingParameter"},
        {"GetQueueUrl", "{'QueueName': 1}", "InvalidParameterValue"},
        {"GetQueueUrl", "{'QueueName': 'q', 'Other': 1}", "InvalidParameterValue"},
        {"GetQueueUrl", "[]", "InvalidParameterValue"},
        {"GetQueueUrl", "{'QueueName': 'q", "SerializationException"},
        {"GetQueueUrl", "{'QueueName': 'q', 'QueueName': 'q'}", "SerializationException"},
        {"SendMessage", "{'QueueUrl': 'q', 'MessageBody': '\\u0000'}", "InvalidMessageContents"},
        {"PurgeQueue", "{'QueueUrl': 'http://host/0/'}", "QueueDoesNotExist"},
        {"PurgeQueue", "{'QueueUrl': 'http://host/0/q%00'}", "QueueDoesNotExist"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_string_equal(sqs_client_call(&client, cases[i][0], "%s", cases[i][1]), cases[i][2]);
}

TEST(test_value_limit_ignores_text_in_strings)
{
    static char brackets[40000];
    memset(brackets, '[', sizeof(brackets) - 1);
    assert_string_equal(
        sqs_client_call(&client, "SendMessage", "{'QueueUrl': 'q', 'MessageBody': '\\'%s'}", brackets), "");
    assert_string_equal(sqs_client_call(&client, "SendMessage", "{'MessageBody': %s", brackets),
                        "InvalidParameterValue");
}

TEST_WITH(test_every_retriable_status_is_retried_by_sdks, NULL, NULL)
{
    for (int status = -1; status > -256; status--) {
        struct sqs_error error;
        sqs_error_from_status(&error, status, NULL);
        bool outlasts_switchover = status == ERR_NOT_PRIMARY;
        assert_int_equal(strcmp(error.type, "ServiceUnavailable") == 0 ||
                             strcmp(error.type, "RequestThrottled") == 0,
                         outlasts_switchover || error_class_of(status) == ERROR_RETRIABLE ||
                             error_class_of(status) == ERROR_OUTCOME_UNKNOWN);
    }
}

static void set_invalid_host(struct sqs_client *c)
{
    c->request.host = "a/\xff";
}

TEST(test_url_with_invalid_host_names_the_advertised_one)
{
    client.adjust = set_invalid_host;
    assert_string_equal(sqs_client_call(&client, "GetQueueUrl", "{'QueueName': 'q'}"), "");
    assert_string_equal(json_string_value(json_object_get(client.output, "QueueUrl")),
                        "http://node:9324/000000000000/q");
}

static void exhaust_response_memory(struct sqs_client *c)
{
    c->response.max_body_bytes = 0;
}

TEST(test_receive_without_response_memory_leaves_the_message)
{
    client.adjust = exhaust_response_memory;
    assert_string_equal(sqs_client_call(&client, "SendMessage", "{'QueueUrl': 'q', 'MessageBody': 'm'}"), "");
    assert_string_equal(sqs_client_call(&client, "ReceiveMessage", "{'QueueUrl': 'q'}"), "RequestThrottled");
    client.adjust = NULL;
    assert_string_equal(sqs_client_call(&client, "ReceiveMessage", "{'QueueUrl': 'q', 'WaitTimeSeconds': 1}"),
                        "");
    assert_int_equal(json_array_size(json_object_get(client.output, "Messages")), 1);
}

static int set_up(void **)
{
    local_nodes_open_simulated(&cluster, unit_seed(), 1, NULL);
    client = (struct sqs_client){.cluster = &cluster};
    assert_string_equal(sqs_client_call(&client, "CreateQueue", "{'QueueName': 'q'}"), "");
    return 0;
}

static int tear_down(void **)
{
    sqs_client_close(&client);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);
