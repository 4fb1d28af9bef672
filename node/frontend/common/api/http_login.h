/* Authenticates HTTP requests. Each request is a session of its own. Its Authorization header
 * is translated into a PLAIN or OAUTHBEARER message, so it passes the same checks as on any other protocol.
 * Without that header, a session cookie counts.
 *
 * A request that waits for a check occupies a connection that cannot be evicted, so their number is limited.
 * Otherwise a flood of logins would block the health checks. At the limit, the address with the most waiting
 * requests loses its newest one for its most frequent name. */
#ifndef FRONTEND_COMMON_API_HTTP_LOGIN_H
#define FRONTEND_COMMON_API_HTTP_LOGIN_H

#include "node/frontend/common/http/http.h"
#include "node/service/service.h"

/* The requests that wait for a check, on all listeners. */
struct http_logins {
    /* Private. */
    unsigned reserved;
    struct list waiting; /* Those that count against the limit, oldest first. */
    unsigned count;
    struct login_tally *tallies;
};

/* The limit is `reserved`, and half of what is free in POOL_HTTP_REQUESTS. */
void http_logins_init(struct http_logins *logins, unsigned reserved);

struct http_login;
struct login;

/* Starts to check the request's credentials. While the login is pending, the handler must call http_wait, and
 * this module calls http_resume. */
struct http_login *http_login_start(struct http_logins *logins, struct service *s,
                                    const struct http_request *request, struct http_response *response);
struct oidc_grant;
/* Works like http_login_start, but checks a grant instead; see login_with_grant. */
struct http_login *http_login_start_with_grant(struct http_logins *logins, struct service *s,
                                               const struct http_request *request,
                                               struct http_response *response,
                                               const struct oidc_grant *grant);
bool http_login_is_pending(const struct http_login *h);
/* These four require that the login is not pending. The status is 0 if the client may make requests. */
int http_login_status(struct http_login *h);
const struct session *http_login_session(const struct http_login *h);
const struct login *http_login_state(const struct http_login *h);
void http_login_destroy(struct http_login *h);

/* Returns the static text for a failed login. */
const char *http_login_explain(int status);
/* Adds the WWW-Authenticate header, which a response with the status 401 needs. */
void http_login_challenge(const struct service *s, const struct http_request *request,
                          struct http_response *response);
/* Sets a function that runs if the login ends during the request, as when its user is deleted. */
void http_login_on_end(struct http_login *h, void (*ended)(struct http_response *response));

#endif
