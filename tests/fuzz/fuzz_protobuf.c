/* Fuzzes Protobuf schemas and payloads. The input is tried as .proto text, as a binary descriptor, and as a
 * payload and as JSON for a fixed schema. Whatever is accepted must survive a round trip. */
#include "node/base/assert.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/security/base64.h"
#include "schema/format.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define WORK (&(struct schema_work){.steps_left = 1000000})

static const char SCHEMA[] =
    "syntax = 'proto3'; package google.protobuf; import 'google/protobuf/any.proto';"
    "import 'google/protobuf/struct.proto'; import 'google/protobuf/timestamp.proto';"
    "import 'google/protobuf/duration.proto'; import 'google/protobuf/field_mask.proto';"
    "message M { repeated M a = 1; string b = 2; bytes c = 3; repeated sint64 d = 4; float e = 5;"
    "map<int32, M> f = 6; oneof o { double g = 7; E h = 8; } Any i = 9; Value j = 10; Timestamp k = 11;"
    "Duration l = 12; FieldMask m = 13; fixed64 n = 14; enum E { Z = 0; } }";

static int compile(const void *text, size_t size, void **schema)
{
    return schema_protobuf.compile(&(struct schema_source){NULL, text, size}, 1, schema, WORK);
}

static void count_problem(void *count, const struct schema_problem *problem)
{
    (void)problem;
    ++*(int *)count;
}

static void fuzz_payload(const void *schema, const void *payload, size_t size)
{
    struct bytes json = {0}, again = {0};
    if (schema_protobuf.to_json(schema, payload, size, &json, WORK) != 0)
        return;
    /* Other indexes select another type, and jansson rejects U+0000 in a key. */
    if (*(const char *)payload == 0 && memmem(json.data, json.size, "\\u0000", 6) == NULL) {
        int status = schema_protobuf.from_json(schema, NULL, (char *)json.data, json.size, &again, WORK);
        ASSERT(status == 0 || status == ERR_TOO_LARGE);
    }
    bytes_close(&json);
    bytes_close(&again);
}

static void fuzz_schema(const void *source, size_t size)
{
    void *schema, *copy;
    if (compile(source, size, &schema) != 0)
        return;
    struct bytes text = {0}, again = {0};
    schema_protobuf.print(schema, &text);
    ASSERT(compile(text.data, text.size, &copy) == 0);
    schema_protobuf.print(copy, &again);
    ASSERT(text.size == again.size && memcmp(text.data, again.data, text.size) == 0);
    int problems = 0;
    ASSERT(schema_protobuf.compare(schema, copy, count_problem, &problems, WORK) == 0 && problems == 0);
    fuzz_payload(schema, "", 1);
    schema_protobuf.destroy(schema);
    schema_protobuf.destroy(copy);
    bytes_close(&text);
    bytes_close(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void *fixed;
    if (fixed == NULL)
        ASSERT(compile(SCHEMA, sizeof SCHEMA - 1, &fixed) == 0);
    struct bytes base64 = {0}, payload = {0};
    fuzz_schema(data, size);
    base64_encode(data, size, (char *)bytes_extend(&base64, BASE64_TEXT_SIZE(size)));
    fuzz_schema(base64.data, base64.size - 1);
    fuzz_payload(fixed, data, size);
    if (schema_protobuf.from_json(fixed, NULL, (const char *)data, size, &payload, WORK) == 0)
        fuzz_payload(fixed, payload.data, payload.size);
    bytes_close(&base64);
    bytes_close(&payload);
    return 0;
}
