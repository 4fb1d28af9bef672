/* The two parts of a "$ref". A base may itself be relative, since the name of a source is often a file name.
 */
#include "schema/json/internal.h"
#include <ctype.h>
#include <stdlib.h>

static size_t scheme_size(const char *uri)
{
    size_t size = strcspn(uri, ":/?#");
    return uri[size] == ':' ? size + 1 : 0;
}

static size_t path_start(const char *uri)
{
    size_t at = scheme_size(uri);
    return strncmp(uri + at, "//", 2) == 0 ? at + 2 + strcspn(uri + at + 2, "/") : at;
}

static void remove_dot_segments(char *path)
{
    char *start = path + (*path == '/'), *out = start;
    for (const char *in = start; *in != '\0';) {
        size_t size = strcspn(in, "/");
        size += in[size] == '/';
        if (strncmp(in, "../", 3) == 0) {
            out -= out > start;
            while (out > start && out[-1] != '/')
                out--;
        } else if (strncmp(in, "./", 2) != 0) {
            memmove(out, in, size);
            out += size;
        }
        in += size;
    }
    *out = '\0';
}

char *jschema_uri_resolve(const char *base, const char *reference)
{
    size_t size = strcspn(reference, "#"), kept = path_start(base);
    const char *slash = strrchr(base + kept, '/'), *separator = "";
    if (size == 0)
        kept = strlen(base);
    else if (scheme_size(reference) > 0)
        kept = 0;
    else if (reference[0] == '/')
        kept = reference[1] == '/' ? scheme_size(base) : kept;
    else if (slash != NULL)
        kept = (size_t)(slash + 1 - base);
    else if (kept > scheme_size(base))
        separator = "/";
    char *uri = jschema_allocated(calloc(kept + size + 2, 1));
    memcpy(stpcpy(mempcpy(uri, base, kept), separator), reference, size);
    remove_dot_segments(uri + path_start(uri));
    return uri;
}

static void unescape(char *token)
{
    for (const char *in = token; (*token = *in) != '\0'; in++, token++) {
        if (in[0] == '~' && (in[1] == '0' || in[1] == '1')) {
            *token = *++in == '0' ? '~' : '/';
        } else if (in[0] == '%' && isxdigit((unsigned char)in[1]) && isxdigit((unsigned char)in[2])) {
            *token = (char)strtol((char[]){in[1], in[2], '\0'}, NULL, 16);
            in += 2;
        }
    }
}

json_t *jschema_pointer_follow(json_t *value, const char *pointer)
{
    while (value != NULL && *pointer++ == '/') {
        size_t size = strcspn(pointer, "/");
        char *token = jschema_allocated(strndup(pointer, size)), *end;
        unescape(token);
        size_t index = strtoul(token, &end, 10);
        value = json_is_array(value) && end > token && *end == '\0' ? json_array_get(value, index)
                                                                    : json_object_get(value, token);
        free(token);
        pointer += size;
    }
    return value;
}
