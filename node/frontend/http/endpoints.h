/* The paths of the HTTP port: /livez, /readyz, /stopz, /metrics, /crl/, the API (common/api/api.h), the
 * schema registry and the console with its login (auth.h). They run on the node's event loop. With access
 * control, every path except the three health checks, the signed revocation lists, the console's files and
 * the API's description requires a login. */
#ifndef FRONTEND_HTTP_ENDPOINTS_H
#define FRONTEND_HTTP_ENDPOINTS_H

#include "node/base/metrics.h"
#include "node/frontend/common/api/api.h"
#include "node/frontend/http/console.h"

struct endpoints {
    struct service *service; /* NULL while the metadata log is not open. */
    struct metrics *metrics;
    const struct keyring *keyring;
    enum access_control access_control;
    struct http_logins *logins;
    struct api *api;
    const struct console_file *console; /* May be NULL. */
    bool stopping;
};

extern const struct frontend http_descriptor; /* Its state is the struct endpoints. */

/* Enumerates the paths apart from the registry's, from index 0 until the result is NULL. */
const char *endpoints_path(size_t index);
/* Implements http_options.normalize_path: merges repeated slashes, which a base URL with a final slash
 * causes. They can also be an empty variable in a script, so a DELETE or PUT keeps those that could surround
 * a name. It then matches no operation, instead of one that selects more. */
void endpoints_normalize_path(const char *method, char *path);
/* Implements http_options.is_writable. */
bool endpoints_is_writable(const char *path);
/* Implements http_options.admit_body. */
bool endpoints_admit_body(void *data, const struct http_request *request, struct http_response *response);
/* Implements http_options.reject. */
void endpoints_reject(const struct http_request *request, struct http_response *response, int error,
                      const char *detail);
/* Implements http_options.handler. `data` is the struct endpoints. */
bool endpoints_handle(void *data, const struct http_request *request, struct http_response *response);

#endif
