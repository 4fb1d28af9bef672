/* Finds the operation for an HTTP request, and collects its arguments. */
#ifndef FRONTEND_COMMON_API_OPERATION_MATCH_H
#define FRONTEND_COMMON_API_OPERATION_MATCH_H

#include "node/frontend/common/api/dialect.h"

/* Returns the operation, or NULL. In that case, `allowed` lists the methods that the path has, if any. */
const struct api_operation *api_route(const struct api_dialect *dialect, const struct http_request *request,
                                      char allowed[HTTP_ALLOW_SIZE]);
/* Returns new, valid arguments for api_call_start, or NULL and a reason. */
json_t *api_collect_arguments(const struct api_dialect *dialect, const struct api_operation *operation,
                              const struct http_request *request, const char *last_event_id,
                              struct error *reason);

#endif
