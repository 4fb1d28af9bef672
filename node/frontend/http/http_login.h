/* Authenticates and authorizes HTTP requests. Each request is a session of its own. Its Authorization header
 * is translated into a PLAIN or OAUTHBEARER message, so it passes the same checks as on any other protocol.
 *
 * Invariant: at most `limit` requests wait for a check. A waiting request occupies a connection that cannot
 * be evicted, so without the limit a flood of logins would block the health checks. */
#ifndef FRONTEND_HTTP_HTTP_LOGIN_H
#define FRONTEND_HTTP_HTTP_LOGIN_H

#include "node/frontend/http/http.h"
#include "node/service/service.h"

/* The requests that wait for a check, on all listeners. */
struct http_logins {
    unsigned limit;      /* Set by the owner. One address may use half of it. */
    struct list waiting; /* Private. */
};

void http_logins_init(struct http_logins *logins, unsigned limit);

enum http_verdict {
    HTTP_ADMITTED,
    HTTP_REJECTED, /* The response is complete. */
    HTTP_WAITING,  /* The response waits; see http_wait. */
};

/* Checks that the client may describe the cluster. After HTTP_WAITING, the next call of the handler must
 * repeat this call. It uses `response->state` until then. */
enum http_verdict http_login_check(struct http_logins *logins, struct service *s,
                                   const struct http_request *request, struct http_response *response);

#endif
