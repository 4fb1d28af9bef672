/* Fuzzes the parser of Signature Version 4. The lines of an input are the Authorization header, X-Amz-Date,
 * and the text of the path and of the other headers. No input may pass as signed with an unknown secret. */
#include "node/base/assert.h"
#include "node/security/sigv4.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct input {
    const char *authorization, *date, *text;
};

static const char *next_header(const void *headers, const char *name, size_t *position)
{
    const struct input *input = headers;
    if ((*position)++ > 0 || strcmp(name, "x-amz-security-token") == 0 ||
        strcmp(name, "x-amz-content-sha256") == 0)
        return NULL;
    if (strcmp(name, "authorization") == 0)
        return input->authorization;
    return strcmp(name, "x-amz-date") == 0 ? input->date : input->text;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *copy = strndup(size > 0 ? (const char *)data : "", size), *rest = copy;
    struct sigv4_claim claim;
    struct input input;
    input.authorization = strsep(&rest, "\n");
    input.date = strsep(&rest, "\n");
    input.text = rest;
    const struct sigv4_parameter query[] = {{rest != NULL ? rest : "", input.authorization}, {"a", "%"}};
    const struct sigv4_request request = {.service = "sqs",
                                          .method = "POST",
                                          .path = rest != NULL ? rest : "/",
                                          .query = query,
                                          .query_count = size % 3,
                                          .next_header = next_header,
                                          .headers = &input,
                                          .body = data,
                                          .body_size = size};
    bool is_parsed = sigv4_parse(&request, &claim);
    free(copy);
    if (is_parsed) {
        ASSERT(access_key_id_is_valid(claim.key_id));
        ASSERT(!sigv4_verify(&claim, "unknown", claim.time_ms));
    }
    ASSERT(claim.fault != SIGV4_OK && claim.reason != NULL);
    return 0;
}
