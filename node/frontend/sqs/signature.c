/* Connects HTTP requests and SQS's errors to security/sigv4.h. */
#include "node/frontend/sqs/signature.h"
#include "node/base/assert.h"
#include <stdio.h>
#include <strings.h>

static const char *next_header(const void *data, const char *name, size_t *position)
{
    const struct http_request *request = data;
    while (*position < request->header_count) {
        const struct http_parameter *header = &request->headers[(*position)++];
        if (strcasecmp(header->name, name) == 0)
            return header->value;
    }
    return NULL;
}

const struct sqs_service *sqs_signature_service(const struct http_request *request)
{
    char name[8] = "";
    if (request->authorization != NULL && http_header(request, "X-Amz-Target") == NULL) {
        const char *scope = strstr(request->authorization, "Credential=");
        (void)sscanf(scope != NULL ? scope : "", "%*[^/]/%*[^/]/%*[^/]/%7[a-z]", name);
    }
    for (const struct sqs_service *const *s = sqs_services; *s != NULL; s++)
        if (strcmp((*s)->name, name) == 0)
            return *s;
    return &sqs_service;
}

void sqs_signature_read(const struct http_request *request, struct sigv4_claim *claim)
{
    struct sigv4_parameter query[HTTP_QUERY_MAX];
    for (unsigned i = 0; i < request->query_count; i++)
        query[i] = (struct sigv4_parameter){request->query[i].name, request->query[i].value};
    const struct sigv4_request input = {.service = sqs_signature_service(request)->name,
                                        .method = request->method,
                                        .path = request->path,
                                        .query = query,
                                        .query_count = request->query_count,
                                        .next_header = next_header,
                                        .headers = request,
                                        .body = request->body.data,
                                        .body_size = request->body.size};
    (void)sigv4_parse(&input, claim);
}

void sqs_signature_error(const struct sigv4_claim *claim, struct sqs_error *error)
{
    static const char *const types[] = {
        [SIGV4_MISSING] = "MissingAuthenticationToken", [SIGV4_INCOMPLETE] = "IncompleteSignature",
        [SIGV4_UNKNOWN_KEY] = "InvalidClientTokenId",   [SIGV4_SKEWED] = "RequestExpired",
        [SIGV4_MISMATCH] = "SignatureDoesNotMatch",
    };
    ASSERT(claim->fault != SIGV4_OK);
    sqs_error_set(error, types[claim->fault], "Authentication failed: %s.", claim->reason);
}
