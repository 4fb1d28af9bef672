/* JSON Schema as a schema format. A payload is JSON text, so the conversions only validate and minify it. */
#include "schema/json/internal.h"
#include <stdlib.h>

static void destroy(void *compiled)
{
    struct jschema *schema = compiled;
    if (schema == NULL)
        return;
    jschema_graph_close(schema);
    bytes_close(&schema->text);
    free(schema);
}

static int compile(const struct schema_source *sources, size_t count, void **compiled,
                   struct schema_work *work)
{
    struct jschema *schema = jschema_allocated(calloc(1, sizeof *schema));
    struct jschema_task task = {.work = work, .unenforced = &schema->unenforced};
    *compiled = NULL;
    if (count == 0)
        jschema_fail(&task, ERR_INVALID_ARGUMENT, NULL, "the schema is missing");
    jschema_graph_compile(&task, schema, sources, count);
    for (struct jschema_node *n = schema->nodes; n != NULL && task.status == 0; n = n->next) {
        jschema_tags_find(&task, &n->any_of, &n->any_of_tags);
        jschema_tags_find(&task, &n->one_of, &n->one_of_tags);
    }
    if (task.status != 0) {
        destroy(schema);
        return task.status;
    }
    jschema_minify(sources[count - 1].text, sources[count - 1].size, &schema->text);
    *compiled = schema;
    return 0;
}

static void print(const void *compiled, struct bytes *out)
{
    const struct jschema *schema = compiled;
    bytes_append(out, schema->text.data, schema->text.size);
}

static bool is_enforced(const struct jschema *schema)
{
    return schema->unenforced.error.code == 0;
}

/* Parses a payload, and validates it if that is possible. */
static int examine(const struct jschema *schema, const void *payload, size_t size, struct schema_work *work)
{
    struct jschema_task task = {.work = work};
    if (size > SCHEMA_OUTPUT_MAX)
        jschema_fail(&task, ERR_TOO_LARGE, NULL, "the payload is larger than %d bytes", SCHEMA_OUTPUT_MAX);
    json_t *value = jschema_parse(&task, payload, size);
    if (value != NULL && is_enforced(schema))
        jschema_validate(&task, schema, value);
    json_decref(value);
    return task.status;
}

static int validate(const void *compiled, const void *payload, size_t size, struct schema_work *work)
{
    const struct jschema *schema = compiled;
    if (is_enforced(schema))
        return examine(schema, payload, size, work);
    work->problem = schema->unenforced;
    return ERR_UNSUPPORTED;
}

static int to_json(const void *schema, const void *payload, size_t size, struct bytes *out,
                   struct schema_work *work)
{
    int status = examine(schema, payload, size, work);
    if (status == 0)
        jschema_minify(payload, size, out);
    return status;
}

static int from_json(const void *schema, const char *type, const char *json, size_t size, struct bytes *out,
                     struct schema_work *work)
{
    (void)type;
    int status = validate(schema, json, size, work);
    if (status == 0)
        jschema_minify(json, size, out);
    return status;
}

const struct schema_format schema_json = {
    .name = "JSON",
    .compile = compile,
    .destroy = destroy,
    .print = print,
    .compare = jschema_compare,
    .validate = validate,
    .to_json = to_json,
    .from_json = from_json,
};
