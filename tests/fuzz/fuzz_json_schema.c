/* Fuzzes JSON Schema. The input's first line is a schema, and the rest serves as a payload and as a second
 * schema. The printed form of a schema must compile and be compatible with the original. */
#include "node/base/assert.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "schema/format.h"

#define WORK (&(struct schema_work){.steps_left = 100000})

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void *compile(const void *text, size_t size)
{
    void *schema;
    return schema_json.compile(&(struct schema_source){"a.json", text, size}, 1, &schema, WORK) == 0 ? schema
                                                                                                     : NULL;
}

static void count(void *counter, const struct schema_problem *problem)
{
    ASSERT(problem->rule != NULL && problem->path[0] == '$');
    ++*(size_t *)counter;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *rest = size > 0 ? memchr(data, '\n', size) : NULL;
    void *schema = rest != NULL ? compile(data, (size_t)(rest - data)) : NULL;
    if (schema == NULL)
        return 0;
    size_t rest_size = size - (size_t)(rest - data), problems = 0;
    struct bytes out = {0};
    schema_json.print(schema, &out);
    void *copy = compile(out.data, out.size), *other = compile(rest, rest_size);
    ASSERT(copy != NULL);
    schema_json.compare(schema, copy, count, &problems, WORK);
    ASSERT(problems == 0);
    if (other != NULL) {
        schema_json.compare(schema, other, count, &problems, WORK);
        schema_json.compare(other, schema, count, &problems, WORK);
        schema_json.destroy(other);
    }

    bytes_clear(&out);
    struct schema_work *work = WORK;
    if (schema_json.from_json(schema, NULL, (const char *)rest, rest_size, &out, work) == 0)
        ASSERT(schema_json.validate(copy, out.data, out.size, WORK) == 0);
    else
        ASSERT(out.size == 0 && work->problem.path[0] == '$' && work->problem.error.message[0] != '\0');
    bytes_close(&out);
    schema_json.destroy(copy);
    schema_json.destroy(schema);
    return 0;
}
