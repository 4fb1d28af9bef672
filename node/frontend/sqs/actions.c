/* The table of all actions; see actions.h. */
#include "node/frontend/sqs/actions.h"
#include "node/frontend/sqs/messages/actions.h"
#include "node/frontend/sqs/queues/queues.h"
#include <string.h>

const struct sqs_action *const sqs_actions[] = {
    /* Queues. */
    &sqs_create_queue,
    &sqs_delete_queue,
    &sqs_purge_queue,
    &sqs_get_queue_url,
    &sqs_list_queues,
    &sqs_get_queue_attributes,
    &sqs_set_queue_attributes,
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

const struct sqs_action *sqs_action_find(const char *target)
{
    static const char prefix[] = "AmazonSQS.";
    if (strncmp(target, prefix, strlen(prefix)) != 0)
        return NULL;
    const struct sqs_action *const *action = sqs_actions;
    while (*action != NULL && strcmp((*action)->name, target + strlen(prefix)) != 0)
        action++;
    return *action;
}
