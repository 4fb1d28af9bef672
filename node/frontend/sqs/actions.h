/* The table of all actions. */
#ifndef FRONTEND_SQS_ACTIONS_H
#define FRONTEND_SQS_ACTIONS_H

#include "node/frontend/sqs/call.h"

/* Ends with NULL. */
extern const struct sqs_action *const sqs_actions[];

/* Returns the action that a value of the header X-Amz-Target names, or NULL. */
const struct sqs_action *sqs_action_find(const char *target);

#endif
