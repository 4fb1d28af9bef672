#include "node/frontend/pulsar/format/names.h"
#include "proto/util/utf8.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SCHEME            "persistent://"
#define DEFAULT_NAMESPACE "public/default/"
#define SUFFIX            "-partition-"
#define SEPARATOR         "__"
#define ESCAPE            ".."
#define HEX_DIGITS        "0123456789ABCDEF"
#define PLAIN             "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

enum { ESCAPED_BYTE_MAX = sizeof ESCAPE "XX." - 1 };

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns the start of the name's partition suffix, or NULL. */
static const char *find_suffix(const char *name)
{
    const char *dash = strrchr(name, '-');
    size_t digits = dash != NULL ? strlen(dash + 1) : 0;
    if (digits == 0 || digits > 9 || strspn(dash + 1, "0123456789") != digits ||
        (digits > 1 && dash[1] == '0') || (size_t)(dash - name) < strlen(SUFFIX))
        return NULL;
    const char *start = dash + 1 - strlen(SUFFIX);
    return starts_with(start, SUFFIX) ? start : NULL;
}

static bool starts_with_escape(const char *text)
{
    return starts_with(text, ESCAPE) && strspn(text + strlen(ESCAPE), HEX_DIGITS) >= 2;
}

/* Returns the position after the separator that would end a tenant, or NULL. */
static const char *skip_tenant(const char *name)
{
    const char *separator = strstr(name, SEPARATOR);
    return separator != NULL && separator != name ? separator + strlen(SEPARATOR) : NULL;
}

/* Writes the bytes from `at` to `end`, and returns the end of the output. From `guarded` on, no underscore
 * may become part of a separator. */
static char *encode(char *out, const char *at, const char *end, const char *guarded)
{
    for (bool is_in_run = false; at < end; at++) {
        bool is_escaped = strchr(PLAIN, *at) == NULL || starts_with_escape(at) ||
                          (at >= guarded && at[0] == '_' && (at[1] == '_' || at[1] == '/'));
        if (!is_escaped)
            *out++ = *at;
        else if (is_in_run) /* It replaces the dot that has ended the run. */
            out += sprintf(out - 1, "%02X.", (unsigned char)*at) - 1;
        else
            out += sprintf(out, ESCAPE "%02X.", (unsigned char)*at);
        is_in_run = is_escaped;
    }
    *out = '\0';
    return out;
}

/* Returns false unless `path` has the form TENANT/NAMESPACE/NAME. */
static bool encode_path(char *out, const char *path)
{
    const char *first = strchr(path, '/'), *second = strchr(first + 1, '/'), *end = strchr(path, '\0');
    if (first == path || second == NULL || second == first + 1 || second + 1 == end)
        return false;
    const char *name = second + 1, *guarded = end;
    if (!starts_with(path, DEFAULT_NAMESPACE)) {
        out = stpcpy(encode(out, path, first, path), SEPARATOR);
        out = stpcpy(encode(out, first + 1, second, first), SEPARATOR);
    } else if (skip_tenant(name) != NULL) {
        guarded = skip_tenant(name);
    }
    encode(out, name, end, guarded);
    return true;
}

/* Decodes in place. Any text is accepted, also one that `encode` would not write. */
static void decode(char *text)
{
    const char *at = text;
    while (*at != '\0') {
        if (!starts_with_escape(at)) {
            *text++ = *at++;
            continue;
        }
        for (at += strlen(ESCAPE); strspn(at, HEX_DIGITS) >= 2; at += 2)
            *text++ = (char)strtoul((char[]){at[0], at[1], '\0'}, NULL, 16);
        at += *at == '.';
    }
    *text = '\0';
}

bool pulsar_topic_format(const char *name, char out[PULSAR_NAME_SIZE])
{
    const char *space = skip_tenant(name), *end = space != NULL ? strstr(space, SEPARATOR) : NULL;
    if (end == NULL)
        snprintf(out, PULSAR_NAME_SIZE, SCHEME DEFAULT_NAMESPACE "%s", name);
    else
        snprintf(out, PULSAR_NAME_SIZE, SCHEME "%.*s/%.*s/%s", (int)(space - strlen(SEPARATOR) - name), name,
                 (int)(end - space), space, end + strlen(SEPARATOR));
    decode(out);
    struct pulsar_topic again;
    return pulsar_topic_parse(out, &again) == NULL && strcmp(again.name, name) == 0;
}

const char *pulsar_topic_parse(const char *text, struct pulsar_topic *topic)
{
    static const char too_long[] = "the topic's name, with its tenant, its namespace and the escapes for "
                                   "characters other than a-z A-Z 0-9 . _ -, exceeds 249 bytes";
    char path[PULSAR_NAME_SIZE], name[ESCAPED_BYTE_MAX * PULSAR_NAME_SIZE];
    *topic = (struct pulsar_topic){0};
    if (starts_with(text, "non-persistent://"))
        return "non-persistent topics are not supported; use persistent://";
    text += starts_with(text, SCHEME) ? strlen(SCHEME) : 0;
    if (snprintf(path, sizeof path, "%s%s", strchr(text, '/') == NULL ? DEFAULT_NAMESPACE : "", text) >=
        (int)sizeof path)
        return too_long;
    const char *suffix = find_suffix(path);
    if (suffix != NULL) {
        topic->has_suffix = true;
        topic->partition = (uint32_t)strtoul(suffix + strlen(SUFFIX), NULL, 10);
        path[suffix - path] = '\0';
    }
    if (find_suffix(path) != NULL)
        return "only the name of a partition may end with " SUFFIX "N";
    if (utf8_span(path, strlen(path)) != strlen(path) || !encode_path(name, path))
        return "a topic's name must be NAME or persistent://TENANT/NAMESPACE/NAME, in UTF-8";
    if (strlen(name) >= sizeof topic->name)
        return too_long;
    strcpy(topic->name, name);
    return NULL;
}
