/* Fuzzes Avro. The input's first line is a schema. The rest serves as a payload, as JSON and as a second
 * schema. A stored schema must equal its source, and whatever one conversion writes, the other must accept.
 */
#include "node/base/assert.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "schema/format.h"

#define WORK (&(struct schema_work){.steps_left = 20000})

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int compile(const void *text, size_t size, void **schema)
{
    return schema_avro.compile(&(struct schema_source){"", text, size}, 1, schema, WORK);
}

static void check_report(void *is_same, const struct schema_problem *problem)
{
    ASSERT(problem->path[0] == '$' && problem->rule != NULL);
    ASSERT(!*(bool *)is_same || strcmp(problem->rule, "AMBIGUOUS_FIELD_ALIAS") == 0);
}

static void check_print(const void *schema)
{
    struct bytes first = {0}, second = {0};
    void *stored;
    schema_avro.print(schema, &first);
    int status = compile(first.data, first.size, &stored);
    ASSERT(status != ERR_INVALID_ARGUMENT);
    if (status == 0) {
        schema_avro.print(stored, &second);
        ASSERT(first.size == second.size && memcmp(first.data, second.data, first.size) == 0);
        schema_avro.compare(schema, stored, check_report, &(bool){true}, WORK);
    }
    schema_avro.destroy(stored);
    bytes_close(&first);
    bytes_close(&second);
}

/* A payload may have a zero in a map's key, or repeat a key. */
static bool is_only_valid_in_binary(const char *problem)
{
    return strstr(problem, "NUL byte in object key") != NULL ||
           strstr(problem, "duplicate object key") != NULL;
}

/* A payload may exceed the precision of a decimal, and a union may then report another branch's problem. */
static bool has_decimal(const void *schema)
{
    struct bytes text = {0};
    schema_avro.print(schema, &text);
    bool is_found = memmem(text.data, text.size, "decimal", strlen("decimal")) != NULL;
    bytes_close(&text);
    return is_found;
}

static int check_payload(const void *schema, const void *payload, size_t size)
{
    struct bytes json = {0}, again = {0};
    int status = schema_avro.to_json(schema, payload, size, &json, WORK);
    int validity = schema_avro.validate(schema, payload, size, WORK);
    ASSERT(status == validity || status == ERR_TOO_LARGE);
    ASSERT((status == 0) == (json.size > 0));
    struct schema_work *work = WORK;
    if (status == 0 && schema_avro.from_json(schema, NULL, (char *)json.data, json.size, &again, work) ==
                           ERR_INVALID_ARGUMENT)
        ASSERT(is_only_valid_in_binary(work->problem.error.message) || has_decimal(schema));
    bytes_close(&json);
    bytes_close(&again);
    return status;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *rest = size > 0 ? memchr(data, '\n', size) : NULL;
    void *schema, *other;
    if (rest == NULL || compile(data, (size_t)(rest++ - data), &schema) != 0)
        return 0;
    size -= (size_t)(rest - data);
    check_print(schema);
    check_payload(schema, rest, size);
    struct bytes payload = {0};
    if (schema_avro.from_json(schema, NULL, (const char *)rest, size, &payload, WORK) == 0)
        ASSERT(check_payload(schema, payload.data, payload.size) != ERR_INVALID_ARGUMENT);
    if (compile(rest, size, &other) == 0)
        schema_avro.compare(schema, other, check_report, &(bool){false}, WORK);
    bytes_close(&payload);
    schema_avro.destroy(other);
    schema_avro.destroy(schema);
    return 0;
}
