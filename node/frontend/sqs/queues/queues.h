/* The actions that manage queues. Internal to the frontend. */
#ifndef FRONTEND_SQS_QUEUES_QUEUES_H
#define FRONTEND_SQS_QUEUES_QUEUES_H

#include "node/frontend/sqs/call/call.h"

/* queues.c */
extern const struct sqs_action sqs_create_queue, sqs_delete_queue, sqs_purge_queue, sqs_get_queue_url,
    sqs_get_queue_attributes, sqs_set_queue_attributes, sqs_tag_queue, sqs_untag_queue, sqs_list_queue_tags,
    sqs_add_permission, sqs_remove_permission;
/* lists.c */
extern const struct sqs_action sqs_list_queues, sqs_list_dead_letter_source_queues;
/* move_tasks.c */
extern const struct sqs_action sqs_start_message_move_task, sqs_cancel_message_move_task,
    sqs_list_message_move_tasks;

enum { SQS_LEADER_TIMEOUT_MS = 15000 }; /* The time that an action waits for the leaders of a queue. */

#endif
