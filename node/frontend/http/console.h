/* Serves the static files of the web console (client/console/): its page at /, and the rest under /console/.
 * They need no login, because they are the same for every cluster. The console gets all data from the API. */
#ifndef FRONTEND_HTTP_CONSOLE_H
#define FRONTEND_HTTP_CONSOLE_H

#include "node/frontend/common/http/http.h"

#define CONSOLE_PREFIX "/console/"

/* An array of files ends with {0}. */
struct console_file {
    const char *name; /* The path after CONSOLE_PREFIX. */
    const char *start, *end;
};

/* client/console/embed.cmake generates this array. Only flotillad links it. */
extern const struct console_file console_files[];

/* Builds the response for the path / or a path with CONSOLE_PREFIX. `files` may be NULL. */
void console_serve(const struct console_file *files, const struct http_request *request,
                   struct http_response *response);

#endif
