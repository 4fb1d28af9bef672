/* Builds and parses queue URLs and ARNs; see names.h. */
#include "node/frontend/sqs/call/names.h"
#include "node/frontend/common/http/http.h"
#include <stdio.h>
#include <string.h>

#define DEFAULT_REGION "us-east-1"
#define UNRESERVED     "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~" /* RFC 3986, 2.3. */

enum { ENCODED_NAME_SIZE = 3 * QUEUE_NAME_MAX + 1 };

/* Other protocols allow more characters in a name than SQS does. */
static const char *encode(const char *name, char out[ENCODED_NAME_SIZE])
{
    char *end = out;
    for (size_t i = 0; i < QUEUE_NAME_MAX && name[i] != '\0'; i++) {
        if (strchr(UNRESERVED, name[i]) != NULL)
            *end++ = name[i];
        else
            end += snprintf(end, sizeof("%XX"), "%%%02X", (unsigned char)name[i]);
    }
    *end = '\0';
    return out;
}

json_t *sqs_base_url(const struct sqs_call *call)
{
    const struct http_request *request = call->request;
    char advertised[ADDRESS_TEXT_SIZE];
    const char *host = request->host != NULL ? request->host : "";
    size_t size = strspn(host, UNRESERVED ":[]");
    if (size == 0 || size >= ADDRESS_TEXT_SIZE || host[size] != '\0')
        host = address_format(request->listener->address.host, request->listener->address.port, advertised);
    return json_sprintf("%s://%s", request->is_encrypted ? "https" : "http", host);
}

json_t *sqs_queue_url(const struct sqs_call *call, const char *name)
{
    char encoded[ENCODED_NAME_SIZE];
    json_t *base = sqs_base_url(call);
    json_t *url = json_sprintf("%s/" SQS_ACCOUNT "/%s", json_string_value(base), encode(name, encoded));
    json_decref(base);
    return url;
}

bool sqs_url_queue_name(const char *url, char name[QUEUE_NAME_MAX + 1])
{
    char decoded[ENCODED_NAME_SIZE];
    const char *slash = strrchr(url, '/'), *segment = slash != NULL ? slash + 1 : url;
    if (!http_decode(segment, strlen(segment), decoded, sizeof(decoded)))
        return false;
    size_t size = strlen(decoded);
    if (size == 0 || size > QUEUE_NAME_MAX)
        return false;
    memcpy(name, decoded, size + 1);
    return true;
}

const char *sqs_region(const struct sqs_call *call, char region[SQS_REGION_SIZE])
{
    strcpy(region, DEFAULT_REGION);
    if (call->request->authorization != NULL)
        (void)sscanf(call->request->authorization, "%*s Credential=%*[^/]/%*[0-9]/%32[a-z0-9-]", region);
    return region;
}

json_t *sqs_queue_arn(const struct sqs_call *call, const char *name)
{
    char region[SQS_REGION_SIZE], encoded[ENCODED_NAME_SIZE];
    sqs_region(call, region);
    json_t *arn = json_sprintf("arn:aws:sqs:%s:" SQS_ACCOUNT ":%s", region, name);
    /* JSON cannot carry a name that is not UTF-8. */
    return arn != NULL ? arn
                       : json_sprintf("arn:aws:sqs:%s:" SQS_ACCOUNT ":%s", region, encode(name, encoded));
}

const char *sqs_arn_queue_name(const char *arn)
{
    int start = 0;
    (void)sscanf(arn, "arn:%*[^:]:sqs:%*[^:]:%*[^:]:%n", &start);
    return start > 0 && arn[start] != '\0' && strlen(arn + start) <= QUEUE_NAME_MAX ? arn + start : NULL;
}
