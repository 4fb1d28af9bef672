#include "node/frontend/sqs/web_pages.h"
#include "node/frontend/common/api/origin.h"
#include <string.h>

/* A browser adds Origin to every POST, but a GET may have only its User-Agent. */
static bool is_from_browser(const struct http_request *request)
{
    const char *agent = http_header(request, "User-Agent");
    return request->origin != NULL ||
           (http_is_read(request) &&
            (request->fetch_site != NULL ||
             (agent != NULL && strncmp(agent, "Mozilla/", strlen("Mozilla/")) == 0)));
}

bool sqs_exclude_web_pages(const struct http_request *request, const struct node_config *config,
                           struct sqs_error *error)
{
    if (is_from_browser(request))
        return sqs_error_set(error, "AccessDenied", "Requests from web pages are not allowed.");
    bool is_verified = request->authorization != NULL && config->security.access_control != ACCESS_OFF;
    if (is_verified || !http_is_read(request))
        return true;
    /* After DNS rebinding, a script can choose the User-Agent of a GET, but not its Host. */
    const char *reason = origin_check(request, config->http_hosts);
    return reason == NULL ||
           sqs_error_set(error, "AccessDenied", "A GET is not allowed, because %s.", reason);
}
