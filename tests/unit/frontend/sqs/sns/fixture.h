/* SNS on three simulated nodes. Each request goes to the next node. tests/compat/sqs covers the SDKs. */
#ifndef TESTS_UNIT_FRONTEND_SQS_SNS_FIXTURE_H
#define TESTS_UNIT_FRONTEND_SQS_SNS_FIXTURE_H

#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/support/protocols/sqs_client.h"

#include "tests/runner/c_test.h"

extern struct local_nodes cluster;
extern struct sqs_client c;
extern struct client native;
extern const char *topic;      /* The name of the last one created. */
extern char subscription[400]; /* The ARN of the last one created. */

#define ARN                  "arn:aws:sns:us-east-1:000000000000:"
#define QUEUE_ARN            "arn:aws:sqs:us-east-1:000000000000:"
#define ENTRY(n, key, value) "&Attributes.entry." #n ".key=" key "&Attributes.entry." #n ".value=" value
#define RAW                  ENTRY(9, "RawMessageDelivery", "true")
#define REDRIVE(queue)       "{'deadLetterTargetArn':'" QUEUE_ARN queue "'}"
#define ATTRIBUTE(name, type, value)                                                                         \
    "&MessageAttributes.entry.1.Name=" name "&MessageAttributes.entry.1.Value.DataType=" type                \
    "&MessageAttributes.entry.1.Value.StringValue=" value
#define FORM(...) (next_node(), sqs_client_call_form(&c, __VA_ARGS__))
#define CALL(action, more, ...)                                                                              \
    FORM("Version=2010-03-31&Action=" action "&TopicArn=" ARN "%s" more, topic, ##__VA_ARGS__)
#define OK(call) assert_string_equal(call, "")
#define SET(name, value)                                                                                     \
    FORM("Action=SetSubscriptionAttributes&SubscriptionArn=%s&AttributeName=" name "&AttributeValue=%s",     \
         subscription, value)
#define RESPONSE sqs_client_element(&c, "")
#define SEND_POLICY(source)                                                                                  \
    "'Policy':'{\\'Statement\\':{\\'Effect\\':\\'Allow\\',\\'Principal\\':\\'*\\',\\'Action\\':\\'sqs:"      \
    "SendMessage\\',\\'Resource\\':\\'*\\',"                                                                 \
    "\\'Condition\\':{\\'ArnEquals\\':{\\'aws:SourceArn\\':\\'" ARN source "\\'}}}}'"
#define FIFO_TOPIC  ENTRY(1, "FifoTopic", "true")
#define WITH_ID(id) "&MessageGroupId=g&MessageDeduplicationId=" id

void assert_has(const char *text, const char *part);
void next_node(void);
void create_queue(const char *name, const char *attributes);
void create_sns_topic(const char *name, const char *more);
void subscribe(const char *queue, const char *more);
/* Takes all messages, and returns their bodies, each followed by a semicolon. */
const char *drain(const char *queue);
/* Returns a member of one of these messages. */
json_t *received(size_t index, const char *member);
/* Returns the sum of all nodes' counters for this result. */
unsigned notifications(const char *result);
bool never(void *data);

int set_up(void **state);
int tear_down(void **state);

#endif
