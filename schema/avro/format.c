#include "schema/avro/avro.h"
#include <stdlib.h>

enum { TYPES_BYTES_MAX = 64 * 1024 * 1024 };

static void destroy(void *compiled)
{
    struct avro_schema *schema = compiled;
    if (schema == NULL)
        return;
    json_decref(schema->owned);
    arena_close(&schema->arena);
    bytes_close(&schema->text);
    free(schema);
}

static int compile(const struct schema_source *sources, size_t count, void **compiled,
                   struct schema_work *work)
{
    struct avro_walk w;
    avro_walk_start(&w, work, NULL);
    *compiled = NULL;
    struct avro_schema *schema = calloc(1, sizeof *schema);
    if (!avro_check_memory(&w, schema != NULL))
        return w.status;
    arena_init(&schema->arena, TYPES_BYTES_MAX);
    bytes_init(&schema->text);
    schema->owned = json_array();
    if (avro_parse(&w, schema, sources, count)) {
        avro_walk_start(&w, work, &schema->text);
        if (avro_print(&w, schema) && schema->text.size > SCHEMA_TEXT_MAX)
            avro_fail(&w, ERR_TOO_LARGE, "the stored schema would be larger than %d bytes", SCHEMA_TEXT_MAX);
    }
    if (w.status == 0)
        *compiled = schema;
    else
        destroy(schema);
    return w.status;
}

static void print(const void *compiled, struct bytes *out)
{
    const struct avro_schema *schema = compiled;
    bytes_append(out, schema->text.data, schema->text.size);
}

static const struct schema_problem *flaw(const void *compiled)
{
    const struct avro_schema *schema = compiled;
    return schema->flaw.error.code != 0 ? &schema->flaw : NULL;
}

static const struct avro_type *root_of(const struct avro_schema *schema)
{
    return schema->root;
}

static int compare(const void *reader, const void *writer,
                   void (*report)(void *data, const struct schema_problem *problem), void *data,
                   struct schema_work *work)
{
    struct avro_walk w;
    avro_walk_start(&w, work, NULL);
    avro_compare(&w, root_of(reader), root_of(writer), report, data);
    return avro_walk_finish(&w);
}

static int to_json(const void *schema, const void *payload, size_t size, struct bytes *out,
                   struct schema_work *work)
{
    struct avro_walk w;
    avro_walk_start(&w, work, out);
    struct reader in;
    reader_init(&in, size > 0 ? payload : "", size);
    if (avro_spend(&w, 1 + size / AVRO_BYTES_PER_STEP) && avro_decode(&w, root_of(schema), &in) &&
        reader_left(&in) > 0)
        avro_reject(&w, "%zu bytes follow the value; it may have another schema", reader_left(&in));
    return avro_walk_finish(&w);
}

static int validate(const void *schema, const void *payload, size_t size, struct schema_work *work)
{
    return to_json(schema, payload, size, NULL, work);
}

static int from_json(const void *schema, const char *type, const char *json, size_t size, struct bytes *out,
                     struct schema_work *work)
{
    struct avro_walk w;
    avro_walk_start(&w, work, out);
    json_t *value = NULL;
    if (type != NULL)
        avro_reject(&w, "only a Protobuf schema has message types to choose from");
    else if ((value = avro_load_json(&w, json, size, JSON_REJECT_DUPLICATES)) != NULL)
        avro_encode(&w, root_of(schema), value, false);
    json_decref(value);
    return avro_walk_finish(&w);
}

const struct schema_format schema_avro = {
    .name = "AVRO",
    .compile = compile,
    .destroy = destroy,
    .flaw = flaw,
    .print = print,
    .compare = compare,
    .validate = validate,
    .to_json = to_json,
    .from_json = from_json,
};
