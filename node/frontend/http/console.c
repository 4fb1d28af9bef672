/* Serves the files of the web console; see console.h. */
#include "node/frontend/http/console.h"
#include "proto/crc32c.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* The page may load and call only this node, runs no inline script, and cannot be framed. Without a
 * policy for Trusted Types, the browser also rejects every attempt to parse a string as HTML or as code. */
#define SECURITY_POLICY                                                                                      \
    "default-src 'self'; object-src 'none'; base-uri 'none'; "                                               \
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
/* The manual's drawings have their styles inside, and load nothing. */
#define DRAWING_POLICY "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
/* The frame that finds another node for the page (client/console/probe.js). The sandbox gives it an origin of
 * its own, so the page cannot borrow this policy. */
#define PROBE_POLICY                                                                                         \
    "sandbox allow-scripts; default-src 'none'; script-src 'self'; "                                         \
    "connect-src http://*:*/livez https://*:*/livez; frame-ancestors 'self'"

static const char *content_type(const char *name)
{
    static const struct {
        const char *suffix, *type;
    } types[] = {{".html", "text/html; charset=utf-8"},
                 {".css", "text/css; charset=utf-8"},
                 {".js", "text/javascript; charset=utf-8"},
                 {".png", "image/png"},
                 {".svg", "image/svg+xml"}};
    const char *suffix = strrchr(name, '.');
    for (size_t i = 0; suffix != NULL && i < sizeof(types) / sizeof(types[0]); i++)
        if (strcmp(suffix, types[i].suffix) == 0)
            return types[i].type;
    return "text/plain; charset=utf-8";
}

static const struct console_file *find_file(const struct console_file *files, const char *path)
{
    const char *name = strcmp(path, "/") == 0 ? "index.html" : path + strlen(CONSOLE_PREFIX);
    for (; files != NULL && files->name != NULL; files++)
        if (strcmp(files->name, name) == 0)
            return files;
    return NULL;
}

void console_serve(const struct console_file *files, const struct http_request *request,
                   struct http_response *response)
{
    static const char not_found[] = "not found; the console is at /\n";
    const struct console_file *file = find_file(files, request->path);
    if (file == NULL) {
        response->status = 404;
        bytes_append(&response->body, not_found, strlen(not_found));
        return;
    }
    size_t size = (size_t)(file->end - file->start);
    char tag[32];
    snprintf(tag, sizeof(tag), "\"%zx-%08" PRIx32 "\"", size, crc32c(0, file->start, size));
    response->content_type = content_type(file->name);
    /* The browser validates its copy on every load, so that it never runs an old console after an upgrade. */
    http_add_header(response, "Cache-Control", "no-cache");
    http_add_header(response, "ETag", tag);
    http_add_header(response, "Content-Security-Policy",
                    strcmp(response->content_type, "image/svg+xml") == 0 ? DRAWING_POLICY
                    : strcmp(file->name, "probe.html") == 0              ? PROBE_POLICY
                                                                         : SECURITY_POLICY);
    http_add_header(response, "Referrer-Policy", "same-origin");
    if (request->if_none_match != NULL && strstr(request->if_none_match, tag) != NULL)
        response->status = 304;
    else
        bytes_append(&response->body, file->start, size);
}
