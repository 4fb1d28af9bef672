/* The HTTP API: the paths under /v1/ and their description at /openapi.json (docs/reference/http-api.md,
 * docs/decisions/0061-the-api-is-a-table.md).
 *
 *   request --> origin.c --> operation_match.c --> login --> schema.c --> shares --> operation --> JSON
 *
 * All functions run on the event loop. */
#ifndef FRONTEND_COMMON_API_API_H
#define FRONTEND_COMMON_API_API_H

#include "node/frontend/common/api/http_login.h"
#include "node/service/relay.h"

#define API_PREFIX "/v1/"

enum { API_STATUS_CLASSES = 3 }; /* Success, client error and server error. */

extern const struct api_dialect api_v1; /* The paths under API_PREFIX; see dialect.h. */

struct api {
    /* Set by the owner before api_start. */
    struct http_logins *logins;
    struct monitoring *monitoring;

    /* Private. */
    struct service *service; /* NULL while the API is stopped. */
    struct relay_server relay, leader_relay;
    uint64_t events;
    struct metric events_metric;
    uint64_t responses[API_STATUS_CLASSES];
    struct metric response_metrics[API_STATUS_CLASSES];
};

/* Starts to serve clients and other nodes. Until then, requests get the status 503. */
void api_start(struct api *api, struct service *service);
/* Cancels the calls that this node executes for other nodes. Has no effect unless the API was started. */
void api_drain(struct api *api);
/* No request of a client may be in progress. Has no effect unless the API was started. */
void api_stop(struct api *api);

/* Works like http_options.handler. */
bool api_handle(struct api *api, const struct api_dialect *dialect, const struct http_request *request,
                struct http_response *response);
/* Works like http_options.admit_body. */
bool api_admit_body(struct api *api, const struct http_request *request, struct http_response *response);
/* Works like http_options.reject. Unlike the other functions, it may run on any thread. */
void api_reject(const struct api_dialect *dialect, const struct http_request *request,
                struct http_response *response, int error, const char *detail);
/* Writes the OpenAPI document. */
void api_describe(struct http_response *response);

#endif
