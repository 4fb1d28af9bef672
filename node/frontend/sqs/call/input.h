/* Parses the body of a request. Internal to the frontend. */
#ifndef FRONTEND_SQS_CALL_INPUT_H
#define FRONTEND_SQS_CALL_INPUT_H

#include "node/frontend/sqs/call/call.h"

/* A parsed value takes up to 80 times the memory of its text. The largest valid batch has about 700 values.
 */
enum { SQS_VALUES_MAX = 2048 };

/* Returns a new object that matches `parameters`, or NULL after filling `error`. No string in it contains a
 * zero. May run on any thread. */
json_t *sqs_input_parse(const struct bytes *body, const struct sqs_parameter *parameters,
                        struct sqs_error *error);

#endif
