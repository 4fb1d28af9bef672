/* Tests the rights of every action of SQS; see support/permissions/rights.h. */
#include "node/frontend/sqs/services.h"
#include "tests/unit/support/permissions/rights.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

#define SQS_URL "{'QueueUrl': '"
#define SQS_ARN "{'SourceArn': 'arn:aws:sqs:r:0:"

static const struct sqs_row {
    const char *action;
    enum acl_operation right;
    const char *before, *after; /* The input on both sides of the queue's name. */
    const char *result;         /* The error if the request is allowed. */
    bool is_filtered;           /* Without the right, the response lacks the queue. */
} sqs_rows[] = {
    {"CreateQueue", ACL_CREATE, "{'QueueName': '", ""},
    {"GetQueueUrl", ACL_DESCRIBE, "{'QueueName': '", ""},
    {"ListQueues", ACL_DESCRIBE, "{'QueueNamePrefix': '", "", .is_filtered = true},
    {"DeleteQueue", ACL_DELETE, SQS_URL, ""},
    {"PurgeQueue", ACL_DELETE, SQS_URL, ""},
    {"GetQueueAttributes", ACL_DESCRIBE, SQS_URL, ", 'AttributeNames': ['All']"},
    {"SetQueueAttributes", ACL_ALTER, SQS_URL, ", 'Attributes': {'DelaySeconds': '1'}"},
    {"AddPermission", ACL_ALTER, SQS_URL, ", 'Label': 'a', 'AWSAccountIds': ['1'], 'Actions': ['*']"},
    {"RemovePermission", ACL_ALTER, SQS_URL, ", 'Label': 'a'", "InvalidParameterValue"},
    {"TagQueue", ACL_ALTER, SQS_URL, ", 'Tags': {'a': 'b'}"},
    {"UntagQueue", ACL_ALTER, SQS_URL, ", 'TagKeys': ['a']"},
    {"ListQueueTags", ACL_DESCRIBE, SQS_URL, ""},
    {"ListDeadLetterSourceQueues", ACL_DESCRIBE, SQS_URL, ""},
    {"StartMessageMoveTask", ACL_READ, SQS_ARN, ""},
    {"CancelMessageMoveTask", ACL_READ, "{'TaskHandle': '0000000000000001", "", "ResourceNotFoundException"},
    {"ListMessageMoveTasks", ACL_DESCRIBE, SQS_ARN, ""},
    {"SendMessage", ACL_WRITE, SQS_URL, ", 'MessageBody': 'm'"},
    {"SendMessageBatch", ACL_WRITE, SQS_URL, ", 'Entries': [{'Id': 'a', 'MessageBody': 'm'}]"},
    {"ReceiveMessage", ACL_READ, SQS_URL, ""},
    {"DeleteMessage", ACL_READ, SQS_URL, ", 'ReceiptHandle': 'h'", "ReceiptHandleIsInvalid"},
    {"DeleteMessageBatch", ACL_READ, SQS_URL, ", 'Entries': [{'Id': 'a', 'ReceiptHandle': 'h'}]"},
    {"ChangeMessageVisibility", ACL_READ, SQS_URL, ", 'ReceiptHandle': 'h', 'VisibilityTimeout': 1",
     "ReceiptHandleIsInvalid"},
    {"ChangeMessageVisibilityBatch", ACL_READ, SQS_URL, ", 'Entries': [{'Id': 'a', 'ReceiptHandle': 'h'}]"},
};

/* Checks the error of the row's request, and returns true if the response names the queue. */
static bool call_sqs(struct access_node *node, const struct sqs_row *row, const char *queue, const char *user,
                     const char *expected)
{
    struct sqs_client c = {.cluster = &node->cluster, .user = user};
    const char *error = sqs_client_call(&c, row->action, "%s%s'%s}", row->before, queue, row->after);
    if (strcmp(error, expected) != 0)
        fail_msg("%s has the error \"%s\" instead of \"%s\"", row->action, error, expected);
    bool has_name = memmem(c.response.body.data, c.response.body.size, queue, strlen(queue)) != NULL;
    sqs_client_close(&c);
    return has_name;
}

static void check_sqs_denied(struct access_node *node, const struct sqs_row *row, const char *queue)
{
    if (row->is_filtered)
        assert_false(call_sqs(node, row, queue, "alice", ""));
    else
        (void)call_sqs(node, row, queue, "alice", "AccessDenied");
}

TEST_WITH(test_sqs_action_needs_exactly_its_right, rights_set_up, rights_tear_down)
{
    struct access_node *node = *state;
    const struct sqs_row *create = &sqs_rows[0];
    for (const struct sqs_row *row = sqs_rows; row < sqs_rows + COUNT(sqs_rows); row++) {
        const struct right right = {row->right, ACL_QUEUE};
        struct resource_names names = {.group = "g"};
        snprintf(names.topic, sizeof(names.topic), "queue-%02u", (uint8_t)(row - sqs_rows));
        (void)call_sqs(node, row, names.topic, NULL, "MissingAuthenticationToken");
        check_sqs_denied(node, row, names.topic);
        if (row != create)
            (void)call_sqs(node, create, names.topic, LOCAL_NODES_ADMIN, "");
        check_sqs_denied(node, row, names.topic);
        grant_all_but(node, &names, right, (struct right){0});
        check_sqs_denied(node, row, names.topic);
        access_node_delete_rules(node, NULL);
        access_node_add_rule(node, rule_for(&names, right));
        assert_true(call_sqs(node, row, names.topic, "alice", row->result != NULL ? row->result : "") ||
                    !row->is_filtered);
        access_node_delete_rules(node, NULL);
    }
}

static void check_action_has_rule(const char *action)
{
    size_t i = 0;
    while (i < COUNT(sqs_rows) && strcmp(sqs_rows[i].action, action) != 0)
        i++;
    if (i == COUNT(sqs_rows))
        fail_msg("%s has no row in " __FILE__, action);
    check_is_documented(action);
}

TEST(test_every_request_type_has_a_documented_rule)
{
    for (size_t i = 0; sqs_service.actions[i] != NULL; i++)
        check_action_has_rule(sqs_service.actions[i]->name);
}
