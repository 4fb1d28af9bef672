/* The actions that send, receive and settle messages (docs/reference/sqs.md#messages). */
#ifndef FRONTEND_SQS_MESSAGES_ACTIONS_H
#define FRONTEND_SQS_MESSAGES_ACTIONS_H

#include "node/frontend/sqs/call/call.h"

extern const struct sqs_action sqs_send_message, sqs_send_message_batch;
extern const struct sqs_action sqs_receive_message;
extern const struct sqs_action sqs_delete_message, sqs_delete_message_batch;
extern const struct sqs_action sqs_change_message_visibility, sqs_change_message_visibility_batch;

#endif
