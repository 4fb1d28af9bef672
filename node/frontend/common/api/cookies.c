/* Reads the header Cookie and writes Set-Cookie; see cookies.h. */
#include "node/frontend/common/api/cookies.h"
#include "node/frontend/common/api/origin.h"
#include "node/session/login/browser_session.h"
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#define STEM "flotilla-"

enum { NAME_SIZE = 64 };

/* Writes NAME=. With the prefix __Host-, neither a sibling domain nor a page without TLS can set the cookie.
 */
static void write_name(const struct service *s, const struct http_request *request, enum cookie cookie,
                       char name[NAME_SIZE])
{
    snprintf(name, NAME_SIZE, "%s" STEM "%s-%016" PRIx64 "=", request->is_encrypted ? "__Host-" : "",
             cookie == COOKIE_SESSION ? "session" : "login", browser_session_realm(&s->sessions));
}

int cookie_find(const struct service *s, const struct http_request *request, enum cookie cookie,
                struct sasl_text *value)
{
    char name[NAME_SIZE];
    for (unsigned i = 0; i < request->header_count; i++) {
        const char *at = request->headers[i].value;
        if (strcasecmp(request->headers[i].name, "Cookie") != 0 || strstr(at, STEM) == NULL ||
            !origin_is_own_page(request))
            continue;
        if (browser_session_realm(&s->sessions) == 0)
            return ERR_NOT_READY;
        write_name(s, request, cookie, name);
        for (; *(at += strspn(at, "; ")) != '\0'; at += strcspn(at, ";")) {
            if (strncmp(at, name, strlen(name)) == 0) {
                *value = (struct sasl_text){at + strlen(name), strcspn(at + strlen(name), "; ")};
                return 0;
            }
        }
    }
    return ERR_NOT_FOUND;
}

void cookie_set(const struct service *s, const struct http_request *request, struct http_response *response,
                enum cookie cookie, const char *value, uint64_t lifetime_ms)
{
    char name[NAME_SIZE], header[NAME_SIZE + SESSION_TOKEN_SIZE + 96];
    /* A proxy on this machine may have terminated TLS. */
    bool is_secure = request->is_encrypted ||
                     (request->origin != NULL && strncmp(request->origin, "https:", strlen("https:")) == 0);
    write_name(s, request, cookie, name);
    /* The path is /, because the node does not know the path under which a proxy serves it. */
    snprintf(header, sizeof(header), "%s%s; Max-Age=%" PRIu64 "; Path=/; HttpOnly; SameSite=Strict%s", name,
             value, (lifetime_ms + 999) / 1000, is_secure ? "; Secure" : "");
    http_add_header(response, "Set-Cookie", header);
}
