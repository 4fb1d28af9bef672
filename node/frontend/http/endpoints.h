/* The HTTP endpoints /livez, /readyz and /metrics. They run on the node's event loop. */
#ifndef FRONTEND_HTTP_ENDPOINTS_H
#define FRONTEND_HTTP_ENDPOINTS_H

#include "node/base/metrics.h"
#include "node/frontend/http/http.h"
#include "node/service/service.h"

struct endpoints {
    const struct service *service; /* NULL while the metadata log is not open. */
    struct metrics *metrics;
    bool stopping;
};

/* Implements http_options.handler. `data` is the struct endpoints. */
bool endpoints_handle(void *data, const struct http_request *request, struct http_response *response);

#endif
