/* The wire form of a `struct sqs_error`. Internal to the frontend. */
#ifndef FRONTEND_SQS_CALL_ERRORS_H
#define FRONTEND_SQS_CALL_ERRORS_H

#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/call/service.h"

/* Sets the status and the headers of the response, and returns a new object for its body. */
json_t *sqs_error_describe(const struct sqs_service *service, const struct sqs_error *error,
                           struct http_response *response);
/* Does the same for the query protocol. The object is the contents of the element Error. */
json_t *sqs_error_describe_query(const struct sqs_service *service, const struct sqs_error *error,
                                 struct http_response *response);

#endif
