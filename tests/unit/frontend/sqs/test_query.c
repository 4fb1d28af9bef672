/* Tests the codec of the query protocol, without a node. */
#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/query.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

/* Returns the input with ' for ", or the type of the error. */
static const char *decode(const char *form)
{
    static char text[512];
    struct http_request request = {.path = "/0/q"};
    struct query_call call = {.service = &sqs_service};
    struct sqs_error error;
    bytes_append(&request.body, form, strlen(form));
    json_t *input = query_decode(&request, &call, &error);
    bytes_close(&request.body);
    if (input == NULL)
        return error.type;
    text[json_dumpb(input, text, sizeof(text) - 1, JSON_COMPACT | JSON_SORT_KEYS)] = '\0';
    json_decref(input);
    for (char *quote = text; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    return text;
}

TEST(test_form_becomes_the_input_or_an_error)
{
    static const char *const cases[][2] = {
        {"Action=SendMessage&MessageBody=a+%2B%c3%a9&DelaySeconds=5&Version=2012-11-05&",
         "{'DelaySeconds':5,'MessageBody':'a +é','QueueUrl':'/0/q'}"},
        {"Action=SendMessage&QueueUrl=r&MessageBody=5&MessageAttribute.1.Name=a.b&MessageAttribute.1.Value."
         "DataType=Number",
         "{'MessageAttributes':{'a.b':{'DataType':'Number'}},'MessageBody':'5','QueueUrl':'r'}"},
        {"Action=UntagQueue&TagKey.10=c&TagKey.1=a&TagKey.2=b",
         "{'QueueUrl':'/0/q','TagKeys':['a','b','c']}"},
        {"Action=UntagQueue&TagKey=a", "{'QueueUrl':'/0/q','TagKeys':['a']}"},
        {"Action=UntagQueue&TagKeys=", "{'QueueUrl':'/0/q','TagKeys':[]}"},
        {"Action=TagQueue&Tags.1.Key=a&Tags.1.Value=", "{'QueueUrl':'/0/q','Tags':{'a':''}}"},
        {"Action=CreateQueue&QueueName=q&Tag.1.Key=a&Tag.1.Value=b&Attribute.Name=c&Attribute.Value=d",
         "{'Attributes':{'c':'d'},'QueueName':'q','tags':{'a':'b'}}"},
        {"Action=SendMessageBatch&SendMessageBatchRequestEntry.1.DelaySeconds=-1",
         "{'Entries':[{'DelaySeconds':-1}],'QueueUrl':'/0/q'}"},
        {"", "MissingAction"},
        {"{\"QueueName\":\"q\"}", "MissingAction"},
        {"Action=Nothing", "InvalidAction"},
        {"Action=GetQueueUrl", "MissingParameter"},
        {"Action=GetQueueUrl&QueueName=%f", "MalformedQueryString"},
        {"Action=GetQueueUrl&QueueName=%ff", "MalformedQueryString"},
        {"Action=GetQueueUrl&QueueName=a&QueueName=b", "MalformedQueryString"},
        {"Action=GetQueueUrl&QueueName=a&QueueName.1=b", "MalformedQueryString"},
        {"Action=UntagQueue&TagKey.1=a&TagKeys.1=b", "MalformedQueryString"},
        {"Action=GetQueueUrl&QueueName=%00", "InvalidMessageContents"},
        {"Action=ListQueues&Other=1", "InvalidParameterValue"},
        {"Action=ListQueues&MaxResults=1x", "InvalidParameterValue"},
        {"Action=ListQueues&a.a.a.a.a.a.a.a.a.a.a=1", "InvalidParameterValue"},
        {"Action=TagQueue&Tag.1.Value=a", "InvalidParameterValue"},
        {"Action=TagQueue&Tag.1.Key=a&Tag.2.Key=a", "InvalidParameterValue"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_string_equal(decode(cases[i][0]), cases[i][1]);
}

TEST(test_form_with_too_many_values_is_rejected)
{
    static char form[40000] = "Action=UntagQueue";
    for (int i = 1, at = (int)strlen(form); i < 2100; i++)
        at += snprintf(form + at, 16, "&TagKey.%d=a", i);
    assert_string_equal(decode(form), "InvalidParameterValue");
}

static void assert_xml(const struct sqs_service *service, json_t *output, const char *expected)
{
    struct bytes xml = {0};
    query_encode_result(&(struct query_call){service, &(struct sqs_action){.name = "A"}}, output, "id", &xml);
    bytes_put_u8(&xml, 0);
    *strstr((char *)xml.data, "</AResult>") = '\0';
    assert_string_equal(strstr((char *)xml.data, "<AResult>") + strlen("<AResult>"), expected);
    bytes_close(&xml);
    json_decref(output);
}

TEST(test_output_becomes_xml_by_the_table)
{
    static const struct sqs_member members[] = {{"Attributes", MEMBER_MAP, NULL, "key", "value"}, {0}};
    static const struct sqs_service unflattened = {.xml_namespace = "", .members = members};
    assert_xml(&sqs_service,
               json_pack("{s[{ss s{ss}}]}", "Messages", "Body", "<&\r\n\x01", "Attributes", "k", "v"),
               "<Message><Body>&lt;&amp;&#xD;\n\xef\xbf\xbd</Body>"
               "<Attribute><Name>k</Name><Value>v</Value></Attribute></Message>");
    assert_xml(&sqs_service, json_pack("{s[{sb}{si}] s[]}", "Successful", "B", true, "I", 7, "Failed"),
               "<AResultEntry><B>true</B></AResultEntry><AResultEntry><I>7</I></AResultEntry>");
    assert_xml(&unflattened, json_pack("{s[s] s{ss}}", "Topics", "t", "Attributes", "k", "v"),
               "<Topics><member>t</member></Topics>"
               "<Attributes><entry><key>k</key><value>v</value></entry></Attributes>");
}
