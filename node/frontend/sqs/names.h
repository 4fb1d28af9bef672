/* Queue URLs and ARNs. call.h declares the functions for actions. Internal to the frontend. */
#ifndef FRONTEND_SQS_NAMES_H
#define FRONTEND_SQS_NAMES_H

#include "node/frontend/sqs/call.h"

/* Writes the decoded last segment of a queue URL. Returns false if that cannot be the name of a queue. */
bool sqs_url_queue_name(const char *url, char name[QUEUE_NAME_MAX + 1]);

#endif
