/* Reads the signature of an HTTP request, and names its faults as AWS does. Internal to the frontend. */
#ifndef FRONTEND_SQS_SIGNATURE_H
#define FRONTEND_SQS_SIGNATURE_H

#include "node/frontend/common/http/http.h"
#include "node/frontend/sqs/services.h"
#include "node/security/sigv4.h"

/* Returns the service that the unverified signature of a request in the query protocol names, or else SQS. */
const struct sqs_service *sqs_signature_service(const struct http_request *request);
/* Hashes the request into `claim`, which may get a fault. Any thread may call it. */
void sqs_signature_read(const struct http_request *request, struct sigv4_claim *claim);
/* Requires a claim with a fault. */
void sqs_signature_error(const struct sigv4_claim *claim, struct sqs_error *error);

#endif
