/* Tests the rights of every action of SNS; see support/permissions/rights.h. */
#include "node/frontend/sqs/services.h"
#include "node/service/queues/definitions/notifications.h"
#include "tests/unit/support/permissions/rights.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include <stdio.h>
#include <string.h>

#include "node/frontend/sqs/sns/sns.h"
#include "tests/runner/c_test.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

#define TOPIC_ARN "TopicArn=arn:aws:sns:r:0:"
#define TAGGED    "ResourceArn=arn:aws:sns:r:0:"
#define OWN_ARN   "SubscriptionArn=arn:aws:sns:r:0:"

/* The topic and its subscriber have the same name. */
static const struct sns_row {
    const char *action;
    struct right rights[2];
    const char *before, *after; /* The input on both sides of the name, or of the subscription's id. */
    bool is_filtered;           /* Without a right, the response lacks the name. */
} rows[] = {
    {"CreateTopic", {EXCHANGE(CREATE)}, "Name=", ""},
    {"Subscribe", {EXCHANGE(READ), QUEUE(WRITE)}, "Protocol=sqs&" TOPIC_ARN, "&Endpoint=arn:aws:sqs:r:0:"},
    {"DeleteTopic", {EXCHANGE(DELETE)}, TOPIC_ARN, ""},
    {"GetTopicAttributes", {EXCHANGE(DESCRIBE)}, TOPIC_ARN, ""},
    {"SetTopicAttributes", {EXCHANGE(ALTER)}, TOPIC_ARN, "&AttributeName=DisplayName&AttributeValue=d"},
    {"AddPermission",
     {EXCHANGE(ALTER)},
     TOPIC_ARN,
     "&Label=l&AWSAccountId.member.1=000000000001&ActionName.member.1=Publish"},
    {"RemovePermission", {EXCHANGE(ALTER)}, TOPIC_ARN, "&Label=__default_statement_ID"},
    {"TagResource", {EXCHANGE(ALTER)}, TAGGED, "&Tags.member.1.Key=b&Tags.member.1.Value=b"},
    {"UntagResource", {EXCHANGE(ALTER)}, TAGGED, "&TagKeys.member.1=a"},
    {"ListTagsForResource", {EXCHANGE(DESCRIBE)}, TAGGED, ""},
    {"ListTopics", {EXCHANGE(DESCRIBE)}, NULL, "", .is_filtered = true},
    {"ListSubscriptions", {EXCHANGE(DESCRIBE), QUEUE(DESCRIBE)}, NULL, "", .is_filtered = true},
    {"ListSubscriptionsByTopic", {EXCHANGE(DESCRIBE)}, TOPIC_ARN, ""},
    {"GetSubscriptionAttributes", {EXCHANGE(DESCRIBE), QUEUE(DESCRIBE)}, OWN_ARN, ""},
    {"SetSubscriptionAttributes",
     {EXCHANGE(READ), QUEUE(WRITE)},
     OWN_ARN,
     "&AttributeName=RawMessageDelivery&AttributeValue=true"},
    {"Unsubscribe", {EXCHANGE(READ), QUEUE(WRITE)}, OWN_ARN, ""},
    {"Publish", {EXCHANGE(WRITE)}, TOPIC_ARN, "&Message=m"},
    {"PublishBatch",
     {EXCHANGE(WRITE)},
     TOPIC_ARN,
     "&PublishBatchRequestEntries.member.1.Id=a&PublishBatchRequestEntries.member.1.Message=m"},
};
static const struct sns_row *const create = &rows[0], *const subscribe = &rows[1];

/* Checks the error of the row's request, and returns true if the response has the name. */
static bool call(struct access_node *node, const struct sns_row *row, const char *name, const char *more,
                 const char *user, const char *expected)
{
    struct sqs_client c = {.cluster = &node->cluster, .user = user};
    char id[1 + SUBSCRIPTION_ID_SIZE] = "";
    if (row->before != NULL && strcmp(row->before, OWN_ARN) == 0) {
        id[0] = ':';
        subscription_id(name, name, id + 1);
    }
    const char *error = sqs_client_call_form(
        &c, "Version=2010-03-31&Action=%s&%s%s%s%s%s%s", row->action, row->before != NULL ? row->before : "",
        row->before != NULL ? name : "", id, row->after, row == subscribe ? name : "", more);
    if (strcmp(error, expected) != 0)
        fail_msg("%s has the error \"%s\" instead of \"%s\"", row->action, error, expected);
    bool has_name = strstr(sqs_client_element(&c, ""), name) != NULL;
    sqs_client_close(&c);
    return has_name;
}

TEST_WITH(test_action_needs_exactly_its_rights, rights_set_up, rights_tear_down)
{
    struct access_node *node = *state;
    for (const struct sns_row *row = rows; row < rows + COUNT(rows); row++) {
        struct resource_names names = {.group = "g"};
        snprintf(names.topic, sizeof(names.topic), "topic-%02u", (uint8_t)(row - rows));
        (void)call(node, row, names.topic, "", NULL, "MissingAuthenticationToken");
        if (row > create)
            (void)call(node, create, names.topic, "&Tags.member.1.Key=a&Tags.member.1.Value=a",
                       LOCAL_NODES_ADMIN, "");
        if (row > subscribe)
            (void)call(node, subscribe, names.topic, "", LOCAL_NODES_ADMIN, "");
        size_t count = row->rights[1].operation != 0 ? 2 : 1;
        for (size_t i = 0; i < count; i++) {
            grant_all_but(node, &names, row->rights[i], (struct right){0});
            bool has_name =
                call(node, row, names.topic, "", "alice", row->is_filtered ? "" : "AuthorizationError");
            assert_false(has_name && row->is_filtered);
            access_node_delete_rules(node, NULL);
        }
        for (size_t i = 0; i < count; i++)
            access_node_add_rule(node, rule_for(&names, row->rights[i]));
        assert_true(call(node, row, names.topic, "", "alice", "") || !row->is_filtered);
        if (row == subscribe) {
            const struct sns_row redrive = {"SetSubscriptionAttributes", .before = OWN_ARN, .after = ""};
            (void)call(node, &redrive, names.topic,
                       "&AttributeName=RedrivePolicy&AttributeValue={'deadLetterTargetArn':'arn:aws:sqs:r:0:"
                       "foreign'}",
                       "alice", "AuthorizationError");
        }
        access_node_delete_rules(node, NULL);
    }
}

TEST(test_every_action_has_a_documented_rule)
{
    for (const struct sqs_action *const *action = sns_service.actions; *action != NULL; action++) {
        size_t i = 0;
        while (i < COUNT(rows) && strcmp(rows[i].action, (*action)->name) != 0)
            i++;
        if (i == COUNT(rows) &&
            strcmp((*action)->name, "ConfirmSubscription") != 0) /* Its token is its right. */
            fail_msg("%s has no row in " __FILE__, (*action)->name);
        check_is_documented((*action)->name);
    }
}
