#include "node/frontend/pulsar/names.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SCHEME            "persistent://"
#define DEFAULT_NAMESPACE "public/default/"
#define SUFFIX            "-partition-"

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

bool pulsar_topic_format(const char *name, char out[PULSAR_NAME_SIZE])
{
    const char *first = strstr(name, "__"), *second = first != NULL ? strstr(first + 2, "__") : NULL;
    if (second == NULL || first == name || second == first + 2 || second[2] == '\0' ||
        starts_with(name, "public__default__"))
        snprintf(out, PULSAR_NAME_SIZE, SCHEME DEFAULT_NAMESPACE "%s", name);
    else
        snprintf(out, PULSAR_NAME_SIZE, SCHEME "%.*s/%.*s/%s", (int)(first - name), name,
                 (int)(second - first - 2), first + 2, second + 2);
    return find_suffix(name) == NULL;
}

const char *pulsar_topic_parse(const char *text, struct pulsar_topic *topic)
{
    static const char too_long[] = "the topic's name, with its tenant and namespace, exceeds 249 bytes";
    char path[PULSAR_NAME_SIZE], again[PULSAR_NAME_SIZE];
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
    size_t size = 0;
    for (const char *at = path + (starts_with(path, DEFAULT_NAMESPACE) ? strlen(DEFAULT_NAMESPACE) : 0);
         *at != '\0'; at++) {
        if (size + (*at == '/' ? 2 : 1) >= sizeof topic->name)
            return too_long;
        if (*at == '/')
            topic->name[size++] = '_';
        topic->name[size++] = *at == '/' ? '_' : *at;
    }
    if (size == 0 ||
        strspn(topic->name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") != size)
        return "the names of a tenant, a namespace and a topic consist of a-z A-Z 0-9 . _ -";
    if (!pulsar_topic_format(topic->name, again) || strcmp(again + strlen(SCHEME), path) != 0)
        return "the topic's name is ambiguous, because TENANT/NAMESPACE/NAME is stored as "
               "TENANT__NAMESPACE__NAME; use three parts, without double underscores";
    return NULL;
}
