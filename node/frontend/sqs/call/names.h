/* Queue URLs and ARNs. call.h declares the functions for actions. Internal to the frontend. */
#ifndef FRONTEND_SQS_CALL_NAMES_H
#define FRONTEND_SQS_CALL_NAMES_H

#include "node/frontend/sqs/call/call.h"

#define SQS_ACCOUNT "000000000000"

enum { SQS_REGION_SIZE = 33 };

/* A cluster has no region, so this writes and returns the one for which the client has signed. */
const char *sqs_region(const struct sqs_call *call, char region[SQS_REGION_SIZE]);
/* Returns a new string with the scheme and the host that the client has used. */
json_t *sqs_base_url(const struct sqs_call *call);
/* Writes the decoded last segment of a queue URL. Returns false if that cannot be the name of a queue. */
bool sqs_url_queue_name(const char *url, char name[QUEUE_NAME_MAX + 1]);

#endif
