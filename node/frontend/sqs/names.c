/* Builds and parses queue URLs and ARNs; see names.h. */
#include "node/frontend/sqs/names.h"
#include "node/frontend/common/http/http.h"
#include <stdio.h>
#include <string.h>

#define ACCOUNT        "000000000000"
#define DEFAULT_REGION "us-east-1"
#define UNRESERVED     "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~" /* RFC 3986, 2.3. */

enum { ENCODED_NAME_SIZE = 3 * QUEUE_NAME_MAX + 1, REGION_SIZE = 33 };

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

json_t *sqs_queue_url(const struct sqs_call *call, const char *name)
{
    const struct http_request *request = call->request;
    char advertised[ADDRESS_TEXT_SIZE], encoded[ENCODED_NAME_SIZE];
    const char *host = request->host != NULL ? request->host : "";
    size_t size = strspn(host, UNRESERVED ":[]");
    if (size == 0 || size >= ADDRESS_TEXT_SIZE || host[size] != '\0')
        host = address_format(request->listener->address.host, request->listener->address.port, advertised);
    return json_sprintf("%s://%s/" ACCOUNT "/%s", request->is_encrypted ? "https" : "http", host,
                        encode(name, encoded));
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

/* A cluster has no region, so an ARN names the one for which the client has signed. */
json_t *sqs_queue_arn(const struct sqs_call *call, const char *name)
{
    char region[REGION_SIZE] = DEFAULT_REGION, encoded[ENCODED_NAME_SIZE];
    if (call->request->authorization != NULL)
        (void)sscanf(call->request->authorization, "%*s Credential=%*[^/]/%*[0-9]/%32[a-z0-9-]", region);
    json_t *arn = json_sprintf("arn:aws:sqs:%s:" ACCOUNT ":%s", region, name);
    /* JSON cannot carry a name that is not UTF-8. */
    return arn != NULL ? arn : json_sprintf("arn:aws:sqs:%s:" ACCOUNT ":%s", region, encode(name, encoded));
}

const char *sqs_arn_queue_name(const char *arn)
{
    int start = 0;
    (void)sscanf(arn, "arn:%*[^:]:sqs:%*[^:]:%*[^:]:%n", &start);
    return start > 0 && arn[start] != '\0' && strlen(arn + start) <= QUEUE_NAME_MAX ? arn + start : NULL;
}
