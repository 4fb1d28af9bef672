/* The list of the AWS services on the SQS port. Internal to the frontend. */
#ifndef FRONTEND_SQS_SERVICES_H
#define FRONTEND_SQS_SERVICES_H

#include "node/frontend/sqs/call/service.h"

extern const struct sqs_service sqs_service;
extern const struct sqs_service *const sqs_services[]; /* SQS, SNS and NULL. */

/* Returns the service's action with this name, or NULL. */
const struct sqs_action *sqs_action_find(const struct sqs_service *service, const char *name);

#endif
