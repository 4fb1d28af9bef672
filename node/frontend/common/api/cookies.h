/* The console's cookies (RFC 6265). Scripts cannot read them, other sites cannot send them, and their names
 * differ between clusters, because a browser shares cookies among all ports of a host. */
#ifndef FRONTEND_COMMON_API_COOKIES_H
#define FRONTEND_COMMON_API_COOKIES_H

#include "node/frontend/common/http/http.h"
#include "node/security/sasl.h"
#include "node/service/service.h"

enum cookie {
    COOKIE_SESSION, /* See session/login/browser_session.h. */
    COOKIE_FLOW,    /* The flow secrets of security/oidc.h, in base64. */
};

/* Finds a cookie, and points `value` into the request. Returns 0, ERR_NOT_FOUND, or ERR_NOT_READY if the
 * request may have it but the node does not know its name yet. Only a request that origin_is_own_page accepts
 * has cookies. */
int cookie_find(const struct service *s, const struct http_request *request, enum cookie cookie,
                struct sasl_text *value);
/* Sets a cookie, or with a lifetime of 0 deletes it. Requires that browser_session_realm is not 0. */
void cookie_set(const struct service *s, const struct http_request *request, struct http_response *response,
                enum cookie cookie, const char *value, uint64_t lifetime_ms);

#endif
