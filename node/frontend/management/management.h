/* RabbitMQ's management HTTP API (docs/reference/management-api.md), as a dialect of the HTTP API. It
 * translates names and shapes, and has neither rules nor state of its own.
 *
 *   management.c   the listener's handlers and the format of errors
 *   calls.c        runs the operations of node/api for a route
 *   lists.c        filters, sorts and pages a list, and selects its columns
 *   other files    the routes of one kind of resource each (routes.h) */
#ifndef FRONTEND_MANAGEMENT_MANAGEMENT_H
#define FRONTEND_MANAGEMENT_MANAGEMENT_H

#include "node/frontend/common/api/api.h"

extern const struct api_dialect management_dialect;

/* These implement the members of http_options. `api` is the node's struct api. */
bool management_handle(void *api, const struct http_request *request, struct http_response *response);
bool management_admit_body(void *api, const struct http_request *request, struct http_response *response);
void management_reject(const struct http_request *request, struct http_response *response, int error,
                       const char *detail);
void management_normalize_path(const char *method, char *path);

#endif
