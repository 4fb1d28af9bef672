#include "proto/security/redact.h"
#include "proto/bytes.h"
#include <string.h>
#include <strings.h>

static bool follows_scheme(const char *text, const char *separator)
{
    static const char *const schemes[] = {"http", "https", "s3"};
    for (size_t i = 0; i < sizeof(schemes) / sizeof(schemes[0]); i++) {
        size_t size = strlen(schemes[i]);
        if ((size_t)(separator - text) >= size && strncasecmp(separator - size, schemes[i], size) == 0)
            return true;
    }
    return false;
}

/* `rest` follows the "://" of a URL. Returns the end of that URL. */
static const char *append_host(struct bytes *out, const char *rest)
{
    size_t size = strcspn(rest, " \n"), host_size = strcspn(rest, "/?# \n");
    while (size > 0 && strchr("\"'),:;", rest[size - 1]) != NULL)
        size--;
    /* A password may contain a slash, and a path an "@", so the host of such a URL is uncertain. */
    if (memchr(rest, '@', size) != NULL)
        host_size = 0;
    bytes_append(out, rest, host_size < size ? host_size : size);
    if (host_size < size)
        bytes_append(out, "/...", strlen("/..."));
    return rest + size;
}

char *redact_urls(const char *text)
{
    struct bytes out = {0};
    for (const char *separator; (separator = strstr(text, "://")) != NULL;) {
        const char *rest = separator + strlen("://");
        bytes_append(&out, text, (size_t)(rest - text));
        bool has_user = rest[strcspn(rest, "@/ \n")] == '@';
        text = has_user || follows_scheme(text, separator) ? append_host(&out, rest) : rest;
    }
    bytes_append(&out, text, strlen(text) + 1);
    return (char *)out.data;
}
