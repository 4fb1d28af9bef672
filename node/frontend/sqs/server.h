/* The frontend for Amazon SQS, in its JSON and query protocols (docs/reference/sqs.md).
 *
 *   request --> headers --> login --> JSON or query.h --> queue and right --> action --> JSON or XML
 *
 * It is a handler for common/http/http.h and uses no sockets itself. All functions run on the event loop. */
#ifndef FRONTEND_SQS_SERVER_H
#define FRONTEND_SQS_SERVER_H

#include "node/frontend/common/http/http.h"
#include "node/service/service.h"
#include "node/session/pools.h"

/* A message has up to 1 MiB, and JSON may use six bytes for each of its bytes: Go escapes "<" like that. */
enum { SQS_REQUEST_MAX_BYTES = 6 * 1024 * 1024 + 64 * 1024 };

/* A zeroed server is stopped, and responds with ServiceUnavailable. */
struct sqs_server {
    unsigned connections_max; /* Set before sqs_server_start; 0 without a listener. */

    /* Private. */
    struct metric receives_metric;
    struct service *service;
    enum pool_kind requests, receives, unverified_bytes;
    struct sqs_counter *counters; /* A hash table, by action and result. */
};

extern const struct frontend sqs_descriptor; /* Its state is the struct sqs_server. */

void sqs_server_start(struct sqs_server *server, struct service *service);
/* No request may be in progress. Has no effect on a stopped server. */
void sqs_server_stop(struct sqs_server *server);
/* Implements http_options.admit_body for the server in `data`. */
bool sqs_server_admit_body(void *data, const struct http_request *request, struct http_response *response);
/* Implements http_options.reject. */
void sqs_server_reject(const struct http_request *request, struct http_response *response, int error,
                       const char *detail);
/* Implements http_options.handler for the server in `data`. */
bool sqs_server_handle(void *data, const struct http_request *request, struct http_response *response);

#endif
