/* Sends, receives and settles messages on three simulated nodes. Each request goes to the next node. */
#include "tests/unit/support/protocols/sqs_client.h"

#include "node/frontend/sqs/messages/message.h"
#include "node/frontend/sqs/messages/text.h"

#include "tests/runner/c_test.h"

static struct local_nodes cluster;
static struct sqs_client c = {.cluster = &cluster};
static const char *queue;

/* `members` is formatted text that follows QueueUrl. */
#define CALL(action, members, ...)                                                                           \
    (next_node(), sqs_client_call(&c, action, "{'QueueUrl':'%s'," members "}", queue, ##__VA_ARGS__))
#define OK(...)                         assert_string_equal(CALL(__VA_ARGS__), "")
#define assert_text(object, name, text) assert_string_equal(text_of(object, name), text)

static void next_node(void)
{
    sqs_client_close(&c);
    c.index = (c.index + 1) % cluster.count;
}

static const char *text_of(json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "(absent)";
}

/* In `text`, ' stands for ". */
static void assert_json(json_t *actual, const char *text)
{
    char *dump = json_dumps(actual, JSON_COMPACT | JSON_SORT_KEYS);
    assert_non_null(dump);
    for (char *quote = dump; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    assert_string_equal(dump, text);
    free(dump);
}

static void create(const char *name, const char *attributes)
{
    queue = name;
    assert_string_equal(
        sqs_client_call(&c, "CreateQueue", "{'QueueName':'%s','Attributes':{%s}}", name, attributes), "");
}

static json_t *received; /* The messages of the last `receive`. */

static json_t *message(size_t index)
{
    return json_array_get(received, index);
}

static json_t *system_attributes(void)
{
    return json_object_get(message(0), "Attributes");
}

/* Returns the concatenated bodies. */
static const char *receive_up_to(int limit, int wait_s, const char *more_members)
{
    static char bodies[256];
    OK("ReceiveMessage", "'MaxNumberOfMessages':%d,'AttributeNames':['All'],'WaitTimeSeconds':%d%s", limit,
       wait_s, more_members);
    json_decref(received);
    received = json_incref(json_object_get(c.output, "Messages"));
    bodies[0] = '\0';
    for (size_t i = 0; i < json_array_size(received); i++)
        strncat(bodies, text_of(message(i), "Body"), 20);
    return bodies;
}

static const char *receive(int wait_s, const char *more_members)
{
    return receive_up_to(10, wait_s, more_members);
}

static const char *change_visibility(json_t *m, int seconds)
{
    return CALL("ChangeMessageVisibility", "'ReceiptHandle':'%s','VisibilityTimeout':%d",
                text_of(m, "ReceiptHandle"), seconds);
}

static const char *delete_message(json_t *m)
{
    return CALL("DeleteMessage", "'ReceiptHandle':'%s'", text_of(m, "ReceiptHandle"));
}

TEST(test_attributes_keep_their_types_and_digests)
{
#define TIMESTAMP "'timestamp':{'DataType':'Number','StringValue':'1493147359900'}"
#define ATTRIBUTES                                                                                           \
    "{'a':{'BinaryValue':'YQ==','DataType':'Binary.my "                                                      \
    "type'},'message-id':{'DataType':'String.id','StringValue':'x'}," TIMESTAMP "}"
    create("typed", "'VisibilityTimeout':'0'");
    OK("SendMessage",
       "'MessageBody':'derp','MessageAttributes':" ATTRIBUTES
       ",'MessageSystemAttributes':{'AWSTraceHeader':{'DataType':'String','StringValue':'Root=1'}}");
    json_t *sent = json_incref(c.output);
    assert_text(sent, "MD5OfMessageBody", "58fd9edd83341c29f1aebba81c31e257");
    assert_string_equal(receive(1, ",'MessageAttributeNames':['All']"), "derp");
    assert_json(json_object_get(message(0), "MessageAttributes"), ATTRIBUTES);
    assert_text(message(0), "MessageId", text_of(sent, "MessageId"));
    assert_text(message(0), "MD5OfMessageAttributes", text_of(sent, "MD5OfMessageAttributes"));
    assert_text(system_attributes(), "AWSTraceHeader", "Root=1");
    json_decref(sent);

    receive(1, ",'MessageAttributeNames':['*']");
    assert_json(json_object_get(message(0), "MessageAttributes"), ATTRIBUTES);
    receive(1, ",'MessageAttributeNames':['time.*','message']");
    assert_json(json_object_get(message(0), "MessageAttributes"), "{" TIMESTAMP "}");
    assert_text(message(0), "MD5OfMessageAttributes", "235c5c510d26fb653d073faed50ae77c");
    assert_string_equal(receive(1, ""), "derp");
    assert_null(json_object_get(message(0), "MessageAttributes"));
    assert_null(json_object_get(message(0), "MD5OfMessageAttributes"));
}

TEST(test_invalid_messages_are_rejected_and_not_stored)
{
    static const char *const attributes[][3] = {{"a..b", "String", "x"},
                                                {"aws.x", "String", "x"},
                                                {"a", "Stringy", "x"},
                                                {"a", "String", ""},
                                                {"a", "Number", "1e"},
                                                {"a", "Binary", "x"},
                                                {SQS_ATTRIBUTE_ENCODING, "String", "base64"}};
    create("invalid", "'MaximumMessageSize':'1024'");
    for (size_t i = 0; i < sizeof attributes / sizeof *attributes; i++)
        assert_string_equal(
            CALL("SendMessage",
                 "'MessageBody':'x','MessageAttributes':{'%s':{'DataType':'%s','StringValue':'%s'}}",
                 attributes[i][0], attributes[i][1], attributes[i][2]),
            "InvalidParameterValue");
    assert_string_equal(CALL("SendMessage", "'MessageBody':''"), "MissingParameter");
    assert_string_equal(CALL("SendMessage", "'MessageBody':'\\uffff'"), "InvalidMessageContents");
    assert_string_equal(CALL("SendMessage", "'MessageBody':'%01000d','MessageAttributes':{" TIMESTAMP "}", 0),
                        "InvalidParameterValue");
    OK("SendMessageBatch", "'Entries':[{'Id':'1','MessageBody':'a'},{'Id':'2','MessageBody':'b','"
                           "DelaySeconds':901},{'Id':'3','MessageBody':'c'}]");
    assert_text(json_array_get(json_object_get(c.output, "Failed"), 0), "Id", "2");
    assert_text(json_array_get(json_object_get(c.output, "Successful"), 1), "Id", "3");
    assert_string_equal(receive(0, ""), "ac");
}

TEST(test_message_delay_replaces_the_queue_delay)
{
    create("delayed", "'DelaySeconds':'4'");
    OK("SendMessage", "'MessageBody':'c'");
    OK("SendMessage", "'MessageBody':'b','DelaySeconds':2");
    OK("SendMessage", "'MessageBody':'a','DelaySeconds':0,'MessageAttributes':{'flotilla-due':{"
                      "'DataType':'Number','StringValue':'4102444800000'}}");
    assert_string_equal(receive(0, ""), "a");
    assert_string_equal(receive(3, ""), "b");
    assert_string_equal(receive(3, ""), "c");
}

TEST(test_changed_delay_is_retroactive_only_in_a_fifo_queue)
{
    create("kept", "'DelaySeconds':'600'");
    OK("SendMessage", "'MessageBody':'a'");
    OK("SetQueueAttributes", "'Attributes':{'DelaySeconds':'0'}");
    assert_string_equal(receive(1, ""), "");

    create("changed.fifo", "'FifoQueue':'true','ContentBasedDeduplication':'true','DelaySeconds':'600'");
    OK("SendMessage", "'MessageBody':'a','MessageGroupId':'g'");
    assert_string_equal(receive(1, ""), "");
    OK("SetQueueAttributes", "'Attributes':{'DelaySeconds':'0'}");
    OK("SendMessage", "'MessageBody':'b','MessageGroupId':'g'");
    assert_string_equal(receive(0, ",'VisibilityTimeout':3"), "ab");
    OK("SendMessage", "'MessageBody':'c','MessageGroupId':'g'");
    assert_string_equal(receive(0, ""), ""); /* It opens c, whereas d stays in the backlog. */
    OK("SendMessage", "'MessageBody':'d','MessageGroupId':'h'");
    OK("SetQueueAttributes", "'Attributes':{'DelaySeconds':'600'}");
    assert_string_equal(receive(5, ""), "ab");
    OK("SetQueueAttributes", "'Attributes':{'DelaySeconds':'8'}");
    assert_string_equal(receive(1, ""), "");
    assert_string_equal(receive(6, ""), "d");
}

TEST(test_earlier_handle_returns_and_deletes_a_message)
{
    create("handles", "'VisibilityTimeout':'1'");
    OK("SendMessage", "'MessageBody':'a'");
    receive(0, "");
    json_t *old = json_incref(message(0));
    assert_string_equal(change_visibility(old, 3), "");
    assert_string_equal(receive(2, ""), "");
    assert_string_equal(receive(2, ""), "a");
    assert_string_equal(change_visibility(old, 0), "");
    assert_string_equal(receive(0, ""), "a");
    assert_text(system_attributes(), "ApproximateReceiveCount", "3");
    assert_string_equal(delete_message(old), "");
    assert_string_equal(receive(2, ""), "");
    create("other", "");
    assert_string_equal(delete_message(old), "ReceiptHandleIsInvalid");
    json_decref(old);
}

/* Versions of the Go SDK omit a timeout of 0, so a default would hide a message that should return. */
TEST(test_batch_entry_needs_a_visibility_timeout)
{
    create("timeouts", "");
    OK("SendMessage", "'MessageBody':'a'");
    receive(0, "");
    OK("ChangeMessageVisibilityBatch", "'Entries':[{'Id':'1','ReceiptHandle':'%s'}]",
       text_of(message(0), "ReceiptHandle"));
    assert_text(json_array_get(json_object_get(c.output, "Failed"), 0), "Code", "MissingParameter");
}

TEST(test_receive_accepts_what_sqs_accepts_without_an_effect)
{
    create("lenient", "");
    OK("SendMessage", "'MessageBody':'a'");
    assert_string_equal(receive(0, ",'ReceiveRequestAttemptId':'1','MessageAttributeNames':['AWS.']"), "a");
    assert_string_equal(receive(0, ",'ReceiveRequestAttemptId':'1'"), "");
}

#define FIFO "'FifoQueue':'true','ContentBasedDeduplication':'true'"

static void send_to_group(const char *group, const char *body)
{
    OK("SendMessage", "'MessageGroupId':'%s','MessageBody':'%s'", group, body);
}

TEST(test_visibility_zero_counts_towards_the_dead_letter_queue)
{
    create("dead.fifo", FIFO);
    send_to_group("g", "a"); /* The dead letter must not count as a duplicate of this one. */
    receive(0, "");
    assert_string_equal(delete_message(message(0)), "");
    create("source.fifo", FIFO ",'RedrivePolicy':'{\\'maxReceiveCount\\':2,\\'deadLetterTargetArn\\':\\'arn:"
                               "aws:sqs:us-east-1:000000000000:dead.fifo\\'}'");
    send_to_group("g", "a");
    json_t *sent = json_incref(c.output);
    assert_string_equal(receive(0, ",'VisibilityTimeout':0"), "a");
    assert_string_equal(receive(0, ""), "a");
    assert_string_equal(change_visibility(message(0), 0), "");
    assert_string_equal(receive(0, ""), "");
    queue = "dead.fifo";
    assert_string_equal(receive(5, ""), "a");
    assert_text(message(0), "MessageId", text_of(sent, "MessageId"));
    assert_non_null(strstr(text_of(system_attributes(), "DeadLetterQueueSourceArn"), ":source.fifo"));
    json_decref(sent);
}

TEST(test_message_goes_to_the_back_after_three_receives)
{
    for (int is_fifo = 0; is_fifo < 2; is_fifo++) {
        create(is_fifo ? "poisoned.fifo" : "poisoned", is_fifo ? FIFO : "");
        send_to_group("g", "poison");
        send_to_group("h", "good");
        for (int i = 0; i < 3; i++) {
            assert_string_equal(receive_up_to(1, 0, ""), "poison");
            assert_string_equal(change_visibility(message(0), 0), "");
        }
        assert_string_equal(receive_up_to(1, 0, ""), "good");
        assert_string_equal(receive_up_to(1, 0, ""), "poison");
    }
}

TEST(test_fifo_queue_drops_duplicates_and_blocks_a_leased_group)
{
    create("order.fifo", FIFO);
    send_to_group("g", "a");
    send_to_group("g", "b");
    send_to_group("h", "b");
    assert_text(c.output, "SequenceNumber", "10000000000000000001");
    assert_string_equal(receive(0, ""), "ab");
    send_to_group("g", "c");
    send_to_group("h", "d");
    json_t *run = json_incref(received);
    assert_string_equal(delete_message(json_array_get(run, 0)), "");
    assert_string_equal(receive(0, ""), "d");
    assert_string_equal(delete_message(json_array_get(run, 1)), "");
    assert_string_equal(receive(0, ""), "c");
    json_decref(run);

    create("scoped.fifo", FIFO ",'DeduplicationScope':'messageGroup'");
    for (int i = 0; i < 3; i++)
        OK("SendMessage", "'MessageGroupId':'%d','MessageBody':'%d','MessageDeduplicationId':'id'", i / 2, i);
    assert_string_equal(receive(0, ""), "02");
    assert_text(system_attributes(), "MessageDeduplicationId", "id");
}

static void run_s(unsigned seconds)
{
    sim_run_for(cluster.sim, seconds * UINT64_C(1000000000));
}

TEST(test_duplicate_gets_the_id_of_its_original)
{
    char id[SQS_UUID_TEXT_SIZE];
    create("same.fifo", FIFO);
    OK("SendMessageBatch", "'Entries':[{'Id':'1','MessageGroupId':'g','MessageBody':'a'},"
                           "{'Id':'2','MessageGroupId':'g','MessageBody':'a'}]");
    json_t *entries = json_object_get(c.output, "Successful");
    strcpy(id, text_of(json_array_get(entries, 0), "MessageId"));
    assert_text(json_array_get(entries, 1), "MessageId", id);
    assert_string_equal(receive(0, ""), "a");
    assert_text(message(0), "MessageId", id);
    assert_string_equal(delete_message(message(0)), "");

    run_s(290);
    send_to_group("h", "a");
    assert_text(c.output, "MessageId", id);
    assert_text(c.output, "SequenceNumber", "10000000000000000000");
    run_s(11);
    send_to_group("g", "a");
    assert_string_not_equal(text_of(c.output, "MessageId"), id);
}

TEST(test_first_message_of_a_group_returns_by_itself)
{
    create("batch.fifo", FIFO ",'VisibilityTimeout':'2'");
    send_to_group("g", "a");
    send_to_group("g", "b");
    assert_string_equal(receive(0, ""), "ab");
    send_to_group("g", "c");
    assert_string_equal(change_visibility(message(1), 600), "");
    assert_string_equal(receive(8, ""), "a");
    assert_string_equal(delete_message(message(0)), "");
    assert_string_equal(receive(3, ""), "");
}

TEST(test_last_timeout_can_be_changed_until_the_next_receive)
{
    create("late-dead", "");
    create("late", "'VisibilityTimeout':'1','RedrivePolicy':'{\\'maxReceiveCount\\':1,"
                   "\\'deadLetterTargetArn\\':\\'arn:aws:sqs:r:0:late-dead\\'}'");
    OK("SendMessage", "'MessageBody':'a'");
    assert_string_equal(receive(0, ""), "a");
    json_t *first = json_incref(message(0));
    run_s(3);
    assert_string_equal(change_visibility(first, 5), "");
    assert_string_equal(receive(3, ""), "");
    run_s(4);
    assert_string_equal(delete_message(first), "");
    json_decref(first);

    OK("SendMessage", "'MessageBody':'b'");
    assert_string_equal(receive(0, ""), "b");
    run_s(2);
    assert_string_equal(receive(0, ""), "");
    OK("SendMessage", "'MessageBody':'c'");
    assert_string_equal(receive(0, ""), "c");
    queue = "late-dead";
    assert_string_equal(receive(2, ""), "b");
    assert_string_equal(receive(20, ""), "c");
}

static void add_trace_id(struct sqs_client *client)
{
    client->headers[client->request.header_count++] = (struct http_parameter){"x-amzn-trace-id", "Root=1"};
}

TEST(test_trace_id_of_the_request_is_the_default_trace_header)
{
    create("traced", "");
    c.adjust = add_trace_id;
    OK("SendMessage", "'MessageBody':'a'");
    receive(0, "");
    assert_text(system_attributes(), "AWSTraceHeader", "Root=1");
    OK("SendMessage", "'MessageBody':'b','MessageSystemAttributes':{'AWSTraceHeader':{'DataType':'String','"
                      "StringValue':'own'}}");
    c.adjust = NULL;
    receive(0, "");
    assert_text(system_attributes(), "AWSTraceHeader", "own");
}

TEST(test_last_receives_share_a_response)
{
    create("last-dead", "");
    create("last", "'VisibilityTimeout':'1','RedrivePolicy':'{\\'maxReceiveCount\\':2,"
                   "\\'deadLetterTargetArn\\':\\'arn:aws:sqs:r:0:last-dead\\'}'");
    OK("SendMessage", "'MessageBody':'a'");
    OK("SendMessage", "'MessageBody':'b'");
    assert_string_equal(receive(0, ""), "ab");
    run_s(2);
    OK("SendMessage", "'MessageBody':'c'");
    assert_string_equal(receive(0, ""), "abc");
}

TEST(test_fifo_receive_fills_up_from_one_group_first)
{
    create("turns.fifo", FIFO);
    for (char body = 'a'; body < 'a' + 24; body++)
        send_to_group((char[]){(char)('0' + body % 3), 0}, (char[]){body, 0});
    assert_string_equal(receive(0, ""), "adgjmpsvbe");
    assert_string_equal(receive(0, ""), "cfilorux");
    assert_string_equal(receive(0, ""), "");
}

TEST(test_retried_attempt_gets_the_same_handles_and_a_new_timeout)
{
    create("attempts.fifo", FIFO ",'VisibilityTimeout':'3'");
    send_to_group("g", "a");
    send_to_group("g", "b");
    assert_string_equal(receive(0, ",'ReceiveRequestAttemptId':'1'"), "ab");
    json_t *first = json_incref(message(0));
    for (int i = 0; i < 2; i++) {
        assert_string_equal(receive(2, ",'ReceiveRequestAttemptId':'2'"), "");
        assert_string_equal(receive(0, ",'ReceiveRequestAttemptId':'1'"), "ab");
        assert_text(message(0), "ReceiptHandle", text_of(first, "ReceiptHandle"));
    }
    json_decref(first);
}

TEST(test_canceled_poll_takes_no_message)
{
    create("polls", "'ReceiveMessageWaitTimeSeconds':'20'");
    struct sqs_client poll = {.cluster = &cluster};
    sqs_client_send(&poll, "ReceiveMessage", "{'QueueUrl':'polls'}");
    receive(1, "");
    assert_false(poll.is_done);
    sqs_client_cancel(&poll);
    OK("SendMessage", "'MessageBody':'a'");
    assert_string_equal(receive(0, ""), "a");
    assert_text(system_attributes(), "ApproximateReceiveCount", "1");
    sqs_client_close(&poll);
}

TEST(test_deleted_queue_fails_its_waiting_poll)
{
    create("deleted", "'ReceiveMessageWaitTimeSeconds':'20'");
    struct sqs_client poll = {.cluster = &cluster};
    sqs_client_send(&poll, "ReceiveMessage", "{'QueueUrl':'deleted'}");
    receive(1, "");
    assert_string_equal(sqs_client_call(&c, "DeleteQueue", "{'QueueUrl':'deleted'}"), "");
    assert_string_equal(sqs_client_wait(&poll), "QueueDoesNotExist");
    sqs_client_close(&poll);
}

enum { QUOTA_BYTES_PER_S = 10000 };

TEST(test_quota_delays_a_sender_and_then_throttles)
{
    create("quota", "");
    struct sqs_client large = {.cluster = &cluster}, small = {.cluster = &cluster};
    sqs_client_send(&large, "SendMessage", "{'QueueUrl':'quota','MessageBody':'%0*d'}", 8 * QUOTA_BYTES_PER_S,
                    0);
    assert_string_not_equal(receive(1, ""), "");
    assert_string_equal(sqs_client_call(&small, "SendMessage", "{'QueueUrl':'quota','MessageBody':'a'}"),
                        "RequestThrottled");
    receive(1, "");
    assert_false(large.is_done);
    assert_string_equal(sqs_client_wait(&large), "");
    sqs_client_close(&large);
    sqs_client_close(&small);
}

#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof name - 1, (const unsigned char *)value, sizeof value - 1                                \
    }

TEST(test_record_of_another_protocol_becomes_a_valid_message)
{
    const struct record_header headers[] = {HEADER("a", "x"),         HEADER("a", "y"),
                                            HEADER("b", "\xc0\x80"),  HEADER("odd name", "x"),
                                            {"null", 4, NULL, 0},     HEADER(HEADER_DATA_TYPE, "a Number"),
                                            HEADER("message-id", "7")};
    struct delivery delivery = {.record = {.key = (const unsigned char *)"\xff",
                                           .key_size = 1,
                                           .headers = headers,
                                           .header_count = sizeof headers / sizeof *headers}};
    struct sqs_receive_options options = {.attribute_names = json_pack("[s]", "All")};
    json_t *m = sqs_message_encode(&delivery, &options);
    assert_text(m, "Body", "");
    assert_json(json_object_get(m, "MessageAttributes"),
                "{'a':{'DataType':'String','StringValue':'x'},"
                "'b':{'BinaryValue':'wIA=','DataType':'Binary'},"
                "'flotilla-encoding':{'DataType':'String','StringValue':'base64'},"
                "'flotilla-key':{'BinaryValue':'/w==','DataType':'Binary'},"
                "'flotilla-omitted-headers':{'DataType':'Number','StringValue':'3'},"
                "'message-id':{'DataType':'String','StringValue':'7'}}");
    const char *id = text_of(m, "MessageId");
    assert_true(sqs_is_uuid(id, strlen(id)));
    delivery.ref.offset++;
    json_t *next = sqs_message_encode(&delivery, &options);
    assert_string_not_equal(text_of(next, "MessageId"), id);
    json_decref(next);
    json_decref(m);
    json_decref(options.attribute_names);
}

static void set_quota(struct node_config *config)
{
    config->quota_produce_bytes_per_s = QUOTA_BYTES_PER_S;
}

static int set_up(void **)
{
    local_nodes_open_simulated(&cluster, 1, LOCAL_NODES_MAX, set_quota);
    return 0;
}

static int tear_down(void **)
{
    json_decref(received);
    sqs_client_close(&c);
    local_nodes_close(&cluster);
    return 0;
}

GROUP_FIXTURE(set_up, tear_down);
