/* Reads the signature of an HTTP request, and names its faults as AWS does. Internal to the frontend. */
#ifndef FRONTEND_SQS_SIGNATURE_H
#define FRONTEND_SQS_SIGNATURE_H

#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/call.h"
#include "node/security/sigv4.h"

/* Hashes the request into `claim`, which may get a fault. Any thread may call it. */
void sqs_signature_read(const struct http_request *request, struct sigv4_claim *claim);
/* Requires a claim with a fault. */
void sqs_signature_error(const struct sigv4_claim *claim, struct sqs_error *error);

#endif
