#include "node/bucket/s3_location.h"
#include "node/bucket/aws.h"
#include <ctype.h>
#include <stdio.h>

/* Copies the text if it fits, and consists of letters, digits and the `others`. */
static bool copy_word(char *out, size_t size, const char *text, size_t length, const char *others)
{
    for (size_t i = 0; i < length; i++)
        if (!isalnum((unsigned char)text[i]) && strchr(others, text[i]) == NULL)
            return false;
    if (length == 0 || length >= size)
        return false;
    memcpy(out, text, length);
    out[length] = '\0';
    return true;
}

/* A server or libcurl could normalize other paths, so that two prefixes would name the same objects. */
static bool parse_prefix(struct s3_location *l, char *path)
{
    char *end = l->prefix;
    for (const char *part; path != NULL && path[0] != '\0';) {
        part = strsep(&path, "/");
        if (strcmp(part, ".") == 0 || strcmp(part, "..") == 0 ||
            !copy_word(end, sizeof l->prefix - 1 - (size_t)(end - l->prefix), part, strlen(part), "-._="))
            return false;
        end = stpcpy(end + strlen(part), "/");
    }
    return true;
}

static bool parse_endpoint(struct s3_location *l, const char *url)
{
    l->is_https = strncmp(url, "https://", strlen("https://")) == 0;
    l->is_path_style = true;
    if (!l->is_https && strncmp(url, "http://", strlen("http://")) != 0)
        return false;
    const char *host = strstr(url, "//") + 2;
    size_t length = strcspn(host, "/");
    return strlen(host) <= length + 1 && copy_word(l->host, sizeof l->host, host, length, "-._:[]");
}

static void select_aws_endpoint(struct s3_location *l)
{
    l->is_https = true;
    l->is_path_style = strchr(l->bucket, '.') != NULL; /* The certificate's wildcard covers only one label. */
    snprintf(l->host, sizeof l->host, "%s%ss3.%s.%s", l->is_path_style ? "" : l->bucket,
             l->is_path_style ? "" : ".", l->region, aws_domain(l->region));
}

static const char *first_of(const char *value, const struct archive_config *config, const char *name,
                            const char *other_name)
{
    value = value != NULL ? value : aws_variable(config, name);
    return value != NULL ? value : aws_variable(config, other_name);
}

const char *s3_location_parse(struct s3_location *l, const char *text, const struct archive_config *config)
{
    char copy[CONFIG_PATH_SIZE], *query = copy;
    const char *endpoint = NULL, *region = NULL;
    *l = (struct s3_location){0};
    if ((size_t)snprintf(copy, sizeof copy, "%s", text) >= sizeof copy)
        return "it is too long";
    char *path = strsep(&query, "?"), *bucket = strsep(&path, "/");
    if (!isalnum((unsigned char)bucket[0]) ||
        !copy_word(l->bucket, sizeof l->bucket, bucket, strlen(bucket), "-._"))
        return "s3:// must be followed by a bucket's name, of letters, digits and \"-._\"";
    if (!parse_prefix(l, path))
        return "each part of the prefix must consist of letters, digits and \"-._=\"";
    for (char *value; (value = strsep(&query, "&")) != NULL;) {
        const char *name = strsep(&value, "=");
        const char **field = strcmp(name, "endpoint") == 0 ? &endpoint
                             : strcmp(name, "region") == 0 ? &region
                                                           : NULL;
        if (field == NULL || value == NULL || *field != NULL)
            return "its only parameters are endpoint=URL and region=REGION";
        *field = value;
    }
    region = first_of(region, config, "AWS_REGION", "AWS_DEFAULT_REGION");
    region = region != NULL ? region : "us-east-1";
    if (!copy_word(l->region, sizeof l->region, region, strlen(region), "-_"))
        return "the region, from the URL or AWS_REGION, must be a name such as eu-west-1";
    endpoint = first_of(endpoint, config, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL");
    if (endpoint == NULL)
        select_aws_endpoint(l);
    else if (!parse_endpoint(l, endpoint))
        return "the endpoint, from the URL or AWS_ENDPOINT_URL, must be https://HOST[:PORT] or "
               "http://HOST[:PORT]";
    return NULL;
}
