/* The services, and the tables of SQS; see service.h. */
#include "node/frontend/sqs/services.h"
#include "node/frontend/sqs/messages/actions.h"
#include "node/frontend/sqs/queues/queues.h"
#include "node/frontend/sqs/sns/sns.h"
#include <string.h>

static const struct sqs_action *const actions[] = {
    /* Queues. */
    &sqs_create_queue,
    &sqs_delete_queue,
    &sqs_purge_queue,
    &sqs_get_queue_url,
    &sqs_list_queues,
    &sqs_get_queue_attributes,
    &sqs_set_queue_attributes,
    &sqs_add_permission,
    &sqs_remove_permission,
    &sqs_tag_queue,
    &sqs_untag_queue,
    &sqs_list_queue_tags,
    &sqs_list_dead_letter_source_queues,
    &sqs_start_message_move_task,
    &sqs_cancel_message_move_task,
    &sqs_list_message_move_tasks,

    /* Messages. */
    &sqs_send_message,
    &sqs_send_message_batch,
    &sqs_receive_message,
    &sqs_delete_message,
    &sqs_delete_message_batch,
    &sqs_change_message_visibility,
    &sqs_change_message_visibility_batch,

    NULL,
};

static const struct sqs_member members[] = {
    {"DelaySeconds", .kind = MEMBER_INTEGER},
    {"MaxNumberOfMessages", .kind = MEMBER_INTEGER},
    {"MaxNumberOfMessagesPerSecond", .kind = MEMBER_INTEGER},
    {"MaxResults", .kind = MEMBER_INTEGER},
    {"VisibilityTimeout", .kind = MEMBER_INTEGER},
    {"WaitTimeSeconds", .kind = MEMBER_INTEGER},
    {"Actions", MEMBER_LIST, .flattened = "ActionName"},
    {"AttributeNames", MEMBER_LIST, .flattened = "AttributeName"},
    {"AWSAccountIds", MEMBER_LIST, .flattened = "AWSAccountId"},
    {"BinaryListValues", MEMBER_LIST, .flattened = "BinaryListValue"},
    {"Entries", MEMBER_LIST, .flattened = "*RequestEntry"},
    {"Failed", MEMBER_LIST, .flattened = "BatchResultErrorEntry"},
    {"MessageAttributeNames", MEMBER_LIST, .flattened = "MessageAttributeName"},
    {"Messages", MEMBER_LIST, .flattened = "Message"},
    {"MessageSystemAttributeNames", MEMBER_LIST, .flattened = "MessageSystemAttributeName"},
    {"QueueUrls", MEMBER_LIST, .flattened = "QueueUrl"},
    {"queueUrls", MEMBER_LIST, .flattened = "QueueUrl"},
    {"Results", MEMBER_LIST, .flattened = "*ResultEntry"},
    {"StringListValues", MEMBER_LIST, .flattened = "StringListValue"},
    {"Successful", MEMBER_LIST, .flattened = "*ResultEntry"},
    {"TagKeys", MEMBER_LIST, .flattened = "TagKey"},
    {"Attributes", MEMBER_MAP, "Attribute", "Name", "Value"},
    {"MessageAttributes", MEMBER_MAP, "MessageAttribute", "Name", "Value"},
    {"MessageSystemAttributes", MEMBER_MAP, "MessageSystemAttribute", "Name", "Value"},
    {"Tags", MEMBER_MAP, "Tag", "Key", "Value"},
    {"tags", MEMBER_MAP, "Tag", "Key", "Value"},
    {0},
};

#define LEGACY_PREFIX "AWS.SimpleQueueService."

/* Applications compare the codes of the query protocol, so the JSON protocol has them in a header. */
static const struct sqs_error_kind errors[] = {
    {"BatchEntryIdsNotDistinct", 400, LEGACY_PREFIX "BatchEntryIdsNotDistinct"},
    {"BatchRequestTooLong", 400, LEGACY_PREFIX "BatchRequestTooLong"},
    {"EmptyBatchRequest", 400, LEGACY_PREFIX "EmptyBatchRequest"},
    {"InvalidBatchEntryId", 400, LEGACY_PREFIX "InvalidBatchEntryId"},
    {"MessageNotInflight", 400, LEGACY_PREFIX "MessageNotInflight"},
    {"PurgeQueueInProgress", 403, LEGACY_PREFIX "PurgeQueueInProgress"},
    {"QueueDoesNotExist", 400, LEGACY_PREFIX "NonExistentQueue"},
    {"QueueNameExists", 400, "QueueAlreadyExists"},
    {"ReceiptHandleIsInvalid", 404, "ReceiptHandleIsInvalid"},
    {"TooManyEntriesInBatchRequest", 400, LEGACY_PREFIX "TooManyEntriesInBatchRequest"},
    {"UnsupportedOperation", 400, LEGACY_PREFIX "UnsupportedOperation"},
    {0},
};

const struct sqs_service sqs_service = {"sqs",   "2012-11-05", "http://queue.amazonaws.com/doc/2012-11-05/",
                                        actions, members,      errors};

const struct sqs_service *const sqs_services[] = {&sqs_service, &sns_service, NULL};

const struct sqs_action *sqs_action_find(const struct sqs_service *service, const char *name)
{
    const struct sqs_action *const *action = service->actions;
    while (*action != NULL && strcmp((*action)->name, name) != 0)
        action++;
    return *action;
}
