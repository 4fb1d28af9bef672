/* Decodes the input as a form of the query protocol, and encodes the error. Also encodes the input as the
 * text of a response. No text may become markup, or contain a character that XML forbids. */
#include "node/base/assert.h"
#include "node/frontend/sqs/call/errors.h"
#include "node/frontend/sqs/query.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_document(struct bytes *xml, unsigned elements)
{
    unsigned tags = 0;
    for (size_t i = 0; i < xml->size; i++) {
        ASSERT(xml->data[i] >= ' ' || xml->data[i] == '\n' || xml->data[i] == '\t');
        tags += xml->data[i] == '<';
    }
    ASSERT(tags == 1 + 2 * elements);
    bytes_close(xml);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct http_request request = {.path = "/q"};
    struct query_call call = {.service = &sqs_service};
    struct sqs_error error = {0};
    struct bytes xml = {0};
    bytes_append(&request.body, data, size);
    json_t *input = query_decode(&request, &call, &error);
    ASSERT(input != NULL ? call.action != NULL : error.type != NULL);
    if (input == NULL) {
        json_t *description = sqs_error_describe_query(call.service, &error, &(struct http_response){0});
        query_encode_error(call.service, description, "id", &xml);
        check_document(&xml, 6);
        json_decref(description);
    }
    json_t *output = json_pack("{so}", "Text", json_stringn(size > 0 ? (const char *)data : "", size));
    if (output != NULL) {
        query_encode_result(&(struct query_call){&sqs_service, sqs_service.actions[0]}, output, "id", &xml);
        check_document(&xml, 5);
    }
    json_decref(output);
    json_decref(input);
    bytes_close(&request.body);
    return 0;
}
