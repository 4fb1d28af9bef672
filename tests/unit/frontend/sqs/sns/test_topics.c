/* Tests the standard topics of SNS, and their copies in queues. */
#include "node/frontend/sqs/sns/documents.h"
#include "node/selector/attributes.h"
#include "tests/unit/frontend/sqs/sns/fixture.h"

GROUP_FIXTURE(set_up, tear_down);

TEST(test_topic_delivers_raw_wrapped_and_filtered_copies)
{
    create_sns_topic("orders", "");
    create_queue("raw", "");
    create_queue("wrapped", "'DelaySeconds':'1'");
    subscribe("raw", RAW ENTRY(1, "FilterPolicy", "{'total':[{'numeric':['>',5]}]}"));
    subscribe("wrapped", "");
    OK(CALL("Publish", "&Message=a'&Subject=s" ATTRIBUTE("total", "Number", "6")));
    char id[64];
    snprintf(id, sizeof id, "\"MessageId\":\"%s\"", sqs_client_element(&c, "MessageId"));
    assert_string_equal(drain("raw"), "a\";");
    const char *envelope = drain("wrapped");
    assert_has(envelope, id);
    assert_has(envelope, "\"Subject\":\"s\",\"Message\":\"a\\\"\"");
    assert_has(envelope,
               "\"MessageAttributes\":{\"total\":{\"Type\":\"Number\",\"Value\":\"6\"}},\"TopicArn\":\"" ARN
               "orders\"");
    assert_has(envelope, subscription);
    assert_null(
        json_object_get(json_array_get(json_object_get(c.output, "Messages"), 0), "MessageAttributes"));

    /* The filters and the envelope apply to the publishers of other protocols too. */
    unsigned filtered = notifications("filtered");
    assert_int_equal(client_run(&native, NULL, "publishToExchange", "{'exchange':'orders','value':'b'}"), 0);
    assert_string_equal(drain("raw"), "");
    assert_has(drain("wrapped"), "\"Message\":\"b\"");
    assert_int_equal(notifications("filtered"), filtered + 1);

    OK(SET("RawMessageDelivery", "True"));
    OK(SET("FilterPolicyScope", "MessageBody"));
    OK(SET("FilterPolicy", "{'a':{'b':[1]}}"));
    assert_string_equal(SET("FilterPolicyScope", "MessageAttributes"), "InvalidParameter");
    OK(CALL("Publish", "&MessageStructure=json&Message={'default':'d','sqs':'{\\'a.b\\':1}'}"));
    OK(CALL("Publish", "&Message={'a.b':2}"));
    assert_string_equal(drain("wrapped"), "{\"a.b\":1};");
    OK(FORM("Action=Unsubscribe&SubscriptionArn=%s", subscription));
    OK(FORM("Action=Unsubscribe&SubscriptionArn=%s", subscription));
    OK(CALL("Publish", "&Message={'a.b':1}"));
    assert_string_equal(drain("wrapped"), "");
}

TEST(test_undeliverable_message_is_redriven_or_declined)
{
    static char large[1100];
    create_sns_topic("failing", "");
    create_queue("other", "");
    create_queue("small", "'MaximumMessageSize':'1024'");
    create_queue("rescue", "");
    subscribe("other", RAW);
    subscribe("small", "");
    memset(large, 'x', 1000); /* Only the envelope exceeds the limit. */
    OK(CALL("Publish", "&Message=%s", large));
    assert_has(drain("other"), "xxx");
    assert_int_equal(notifications("dropped"), 0);
    assert_int_equal(notifications("redriven"), 1); /* It is a dead letter of the queue. */
    OK(SET("RedrivePolicy", REDRIVE("rescue")));
    OK(CALL("Publish", "&Message=%s", large));
    assert_has(drain("rescue"), "\"Message\":\"xxx");

    /* The subscription outlives its queue. */
    OK(sqs_client_call(&c, "DeleteQueue", "{'QueueUrl':'small'}"));
    OK(CALL("Publish", "&Message=a"));
    assert_has(drain("rescue"), "\"Message\":\"a\"");
    assert_int_equal(notifications("redriven"), 3);
    OK(SET("RedrivePolicy", ""));
    OK(CALL("Publish", "&Message=b"));
    assert_int_equal(notifications("dropped"), 1);
    create_queue("small", "");
    OK(CALL("Publish", "&Message=c"));
    assert_has(drain("small"), "\"Message\":\"c\"");

    assert_int_equal(
        client_run(&native, NULL, "alterQueue",
                   "{'queue':'small','settings':{'max-length':'0','overflow':'reject-publish'}}"),
        0);
    assert_string_equal(CALL("Publish", "&Message=d"), "Throttled");
    assert_int_equal(
        client_run(&native, NULL, "alterQueue", "{'queue':'small','settings':{'schema-validation':'id'}}"),
        0);
    OK(CALL("Publish", "&Message=e"));
    assert_int_equal(notifications("redriven"), 4);
    OK(SET("RawMessageDelivery", "true"));
    OK(SET("RedrivePolicy", REDRIVE("rescue")));
    OK(CALL("Publish", "&Message=f"));
    assert_string_equal(drain("rescue"), "f;");
}

TEST(test_policies_of_the_topic_and_the_queue_are_enforced)
{
    create_sns_topic("guarded", "");
    create_queue("admits", SEND_POLICY("guarded"));
    create_queue("refuses", SEND_POLICY("elsewhere"));
    subscribe("admits", RAW);
    subscribe("refuses", RAW);
    OK(CALL("Publish", "&Message=a"));
    assert_string_equal(drain("admits"), "a;");
    assert_string_equal(drain("refuses"), "");
    assert_int_equal(client_run(&native, NULL, "putExchange", "{'exchange':'front','type':'fanout'}"), 0);
    assert_int_equal(
        client_run(&native, NULL, "bind", "{'exchange':'front','destination':'guarded','to_exchange':true}"),
        0);
    assert_int_equal(client_run(&native, NULL, "publishToExchange", "{'exchange':'front','value':'f'}"), 0);
    assert_string_equal(drain("admits"), "f;");
    OK(CALL("AddPermission", "&Label=l&AWSAccountId.member.1=000000000001&ActionName.member.1=Publish"));
    OK(CALL("RemovePermission", "&Label=l"));
    assert_string_equal(CALL("SetTopicAttributes", "&AttributeName=Policy&AttributeValue={"),
                        "InvalidParameter");
    OK(CALL("SetTopicAttributes",
            "&AttributeName=Policy&AttributeValue={'Statement':{'Effect':'Deny','Principal':'*',"
            "'Action':'sns:Publish','Resource':'*','Condition':{'Bool':{'aws:SecureTransport':'false'}}}}"));
    assert_string_equal(CALL("Publish", "&Message=b"), "AuthorizationError");
    assert_int_equal(client_run(&native, NULL, "publishToExchange", "{'exchange':'front','value':'f'}"),
                     ERR_NO_ROUTE);
}

TEST(test_topic_gets_no_alternate_exchange)
{
    create_queue("spy", "");
    assert_int_equal(
        client_run(&native, NULL, "putExchange", "{'exchange':'own','type':'x-sns','alternate':''}"),
        ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(&native, NULL, "putExchange", "{'exchange':'rest','type':'fanout'}"), 0);
    assert_int_equal(client_run(&native, NULL, "bind", "{'exchange':'rest','destination':'spy'}"), 0);
    assert_int_equal(
        client_run(&native, NULL, "putPolicy",
                   "{'policy':'p','pattern':'','apply_to':'exchanges','settings':{'alternate':'rest'}}"),
        0);
    create_sns_topic("news", "");
    OK(CALL("Publish", "&Message=private"));
    assert_int_equal(
        client_run(&native, NULL, "publishToExchange", "{'exchange':'amq.direct','value':'public'}"), 0);
    assert_string_equal(drain("spy"), "public;");
    assert_int_equal(client_run(&native, NULL, "deletePolicy", "{'policy':'p'}"), 0);
}

TEST(test_fifo_topic_is_no_dead_letter_exchange)
{
    create_sns_topic("named.fifo", FIFO_TOPIC);
    assert_int_equal(client_run(&native, NULL, "putQueue",
                                "{'queue':'n','settings':{'dead-letter-exchange':'named.fifo'}}"),
                     ERR_INVALID_CONFIG);
    assert_int_equal(
        client_run(&native, NULL, "putPolicy",
                   "{'policy':'p','pattern':'^n$','settings':{'dead-letter-exchange':'named.fifo'}}"),
        ERR_INVALID_CONFIG);
}

TEST(test_subscriptions_get_dead_letters_like_publishes)
{
    static const char *const queues[] = {"dl-raw", "dl-wrapped", "dl-filtered", "dl-rescue", "dl-bound"};
    static const char binding[] = "{'exchange':'dlx','destination':'behind','to_exchange':true}";
    create_sns_topic("behind", "");
    for (size_t i = 0; i < sizeof queues / sizeof *queues; i++)
        create_queue(queues[i], "");
    create_queue("dl-closed", SEND_POLICY("elsewhere"));
    subscribe("dl-raw", RAW);
    subscribe("dl-wrapped", "");
    subscribe("dl-filtered", RAW ENTRY(1, "FilterPolicy", "{'total':[1]}"));
    subscribe("dl-closed", RAW ENTRY(1, "RedrivePolicy", REDRIVE("dl-rescue")));
    assert_int_equal(client_run(&native, NULL, "putExchange", "{'exchange':'dlx','type':'fanout'}"), 0);
    assert_int_equal(client_run(&native, NULL, "bind", "%s", binding), 0);
    assert_int_equal(client_run(&native, NULL, "bind", "{'exchange':'dlx','destination':'dl-bound'}"), 0);
    for (int is_first = 0; is_first < 2; is_first++) {
        assert_int_equal(
            client_run(&native, NULL, "putQueue",
                       "{'queue':'dying%d','settings':{'ttl':'1ms','dead-letter-exchange':'%s'}}", is_first,
                       is_first ? "behind" : "dlx"),
            0);
        OK(sqs_client_call(&c, "SendMessage", "{'QueueUrl':'dying%d','MessageBody':'d'}", is_first));
        assert_string_equal(drain("dl-filtered"), "");
        assert_string_equal(drain("dl-closed"), "");
        assert_string_equal(drain("dl-raw"), "d;");
        assert_string_equal(drain("dl-rescue"), "d;");
        assert_string_equal(drain("dl-bound"), is_first ? "" : "d;");
        const char *envelope = drain("dl-wrapped");
        assert_has(envelope, "\"Message\":\"d\"");
        assert_has(envelope, ARN "behind");
    }
}

TEST(test_waiting_dead_letter_keeps_its_envelope_after_an_unsubscribe)
{
    create_sns_topic("left", "");
    create_queue("dl-full", "");
    subscribe("dl-full", "");
    assert_int_equal(
        client_run(&native, NULL, "alterQueue",
                   "{'queue':'dl-full','settings':{'max-length':'1','overflow':'reject-publish'}}"),
        0);
    assert_int_equal(
        client_run(&native, NULL, "putQueue",
                   "{'queue':'dl-source','settings':{'ttl':'1ms','dead-letter-exchange':'left'}}"),
        0);
    OK(sqs_client_call(&c, "SendMessage", "{'QueueUrl':'dl-full','MessageBody':'first'}"));
    OK(sqs_client_call(&c, "SendMessage", "{'QueueUrl':'dl-source','MessageBody':'d'}"));
    sim_run_until(cluster.sim, 100 * NS_PER_MS, never, NULL);
    OK(FORM("Action=Unsubscribe&SubscriptionArn=%s", subscription));
    assert_int_equal(
        client_run(&native, NULL, "alterQueue", "{'queue':'dl-full','settings':{'max-length':'5'}}"), 0);
    sim_run_until(cluster.sim, 1000 * NS_PER_MS, never, NULL);
    assert_has(drain("dl-full"), ARN "left\"}"); /* It has no UnsubscribeURL. */
}

TEST(test_invalid_request_gets_the_error_of_sns)
{
    static const char *const cases[][2] = {
        {"CreateTopic&Name=a.b", "InvalidParameter"},
        {"CreateTopic&Name=a.fifo", "InvalidParameter"},
        {"CreateTopic&Name=a" ENTRY(1, "KmsMasterKeyId", "k"), "InvalidParameter"},
        {"CreateTopic&Name=a" ENTRY(1, "SignatureVersion", "1"), "InvalidParameter"},
        {"SetTopicAttributes&AttributeName=SignatureVersion&AttributeValue=2&TopicArn=" ARN "e",
         "InvalidParameter"},
        {"CreateTopic&Name=a" ENTRY(1, "DeliveryPolicy",
                                    "{'http':{'defaultThrottlePolicy':{'maxReceivesPerSecond':1}}}"),
         "InvalidParameter"},
        {"CreateTopic&Name=e" ENTRY(1, "DisplayName", "other"), "InvalidParameter"},
        {"CreateTopic&Name=plain", "InvalidParameter"},
        {"DeleteTopic&TopicArn=" ARN "plain", ""},
        {"Publish&Message=m&TopicArn=" ARN "plain", "NotFound"},
        {"Publish&Message=m&TopicArn=e", "InvalidParameter"},
        {"Publish&Message=m&PhoneNumber=1", "InvalidParameter"},
        {"Publish&Message=&TopicArn=" ARN "e", "InvalidParameter"},
        {"Publish&Message=m&TopicArn=" ARN "e" ATTRIBUTE("n", "Number", "x"), "ParameterValueInvalid"},
        {"Publish&Message={}&MessageStructure=json&TopicArn=" ARN "e", "InvalidParameter"},
        {"PublishBatch&PublishBatchRequestEntries=&TopicArn=" ARN "e", "EmptyBatchRequest"},
        {"Subscribe&Protocol=email&Endpoint=a@b&TopicArn=" ARN "e", "InvalidParameter"},
        {"Subscribe&Protocol=http&Endpoint=http://forbidden/&TopicArn=" ARN "e", "InvalidParameter"},
        {"Subscribe&Protocol=sqs&Endpoint=" QUEUE_ARN "q.fifo&TopicArn=" ARN "e", "InvalidParameter"},
        {"ConfirmSubscription&Token=t&TopicArn=" ARN "e", "InvalidParameter"},
        {"Unsubscribe&SubscriptionArn=" ARN "e", "InvalidParameter"},
        {"ListTagsForResource&ResourceArn=" ARN "missing", "ResourceNotFound"},
        {"ListTopics&NextToken=x", "InvalidParameter"},
    };
    create_sns_topic("e", "");
    assert_int_equal(client_run(&native, NULL, "putExchange", "{'exchange':'plain','type':'fanout'}"), 0);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        if (strcmp(FORM("Action=%s", cases[i][0]), cases[i][1]) != 0)
            fail_msg("%s: %s", cases[i][0], RESPONSE);
    assert_int_equal(client_run(&native, NULL, "getExchange", "{'exchange':'plain'}"), 0);
}

TEST(test_list_continues_at_another_node)
{
    char queue[16];
    create_sns_topic("many", "");
    for (int i = 100; i <= 200; i++) {
        snprintf(queue, sizeof queue, "q%d", i);
        subscribe(queue, "");
    }
    OK(CALL("ListSubscriptionsByTopic", ""));
    assert_has(RESPONSE, ":q199<");
    char *token = strdup(sqs_client_element(&c, "NextToken"));
    OK(CALL("ListSubscriptionsByTopic", "&NextToken=%s", token));
    assert_string_equal(sqs_client_element(&c, "Endpoint"), QUEUE_ARN "q200");
    assert_string_equal(sqs_client_element(&c, "NextToken"), "");
    free(token);
}

TEST(test_each_copy_keeps_its_own_id)
{
    static const char *const queues[] = {"id-raw", "id-wrapped"};
    char ids[3][40];
    create_sns_topic("ids", "");
    create_queue("id-dead", "");
    for (size_t i = 0; i < 2; i++) {
        create_queue(queues[i], "'RedrivePolicy':'{\\'deadLetterTargetArn\\':\\'" QUEUE_ARN
                                "id-dead\\',\\'maxReceiveCount\\':1}'");
        subscribe(queues[i], i == 0 ? RAW : "");
    }
    OK(CALL("Publish", "&Message=m"));
    snprintf(ids[2], sizeof ids[2], "%s", sqs_client_element(&c, "MessageId"));
    for (size_t i = 0; i < 2; i++) {
        OK(FORM("Action=ReceiveMessage&QueueUrl=%s&WaitTimeSeconds=2&VisibilityTimeout=1", queues[i]));
        snprintf(ids[i], sizeof ids[i], "%s", sqs_client_element(&c, "MessageId"));
        assert_string_not_equal(ids[i], ids[2]);
    }
    assert_string_not_equal(ids[0], ids[1]);
    sim_run_until(cluster.sim, 15 * NS_PER_S, never, NULL);
    OK(FORM("Action=ReceiveMessage&QueueUrl=id-dead&MaxNumberOfMessages=10&VisibilityTimeout=1"));
    assert_has(RESPONSE, ids[0]);
    assert_has(RESPONSE, ids[1]);
    sim_run_until(cluster.sim, 2 * NS_PER_S, never, NULL);
    OK(FORM("Action=StartMessageMoveTask&SourceArn=" QUEUE_ARN "id-dead"));
    for (size_t i = 0; i < 2; i++) {
        assert_string_not_equal(drain(queues[i]), "");
        assert_string_equal(json_string_value(received(0, "MessageId")), ids[i]);
        assert_null(received(0, "MessageAttributes"));
    }
}

TEST(test_envelope_ignores_a_type_that_does_not_fit)
{
    static const char *const types[] = {"a Number", "a junk", "a String.\xff"};
    for (size_t i = 0; i < sizeof types / sizeof *types; i++) {
        const struct record_header headers[] = {
            {"a", 1, (const void *)"x", 1},
            {HEADER_DATA_TYPE, strlen(HEADER_DATA_TYPE), (const void *)types[i], strlen(types[i])}};
        struct bytes out = {0};
        sns_write_message_part(&(struct record){.headers = headers, .header_count = 2}, "id", &out);
        bytes_put_u8(&out, 0);
        assert_non_null(strstr((const char *)out.data, "{\"Type\":\"String\",\"Value\":\"x\"}"));
        bytes_close(&out);
    }
}
