/* The wire form of a `struct sqs_error`. Internal to the frontend. */
#ifndef FRONTEND_SQS_ERRORS_H
#define FRONTEND_SQS_ERRORS_H

#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/call.h"

/* Sets the status and the headers of the response, and returns a new object for its body. */
json_t *sqs_error_describe(const struct sqs_error *error, struct http_response *response);

#endif
