/* Implements flotilla_schemas.h on top of the operations. */
#include "client/api/admin/call.h"
#include "client/include/flotilla_schemas.h"

static const char *copy_text(void *result, const char *text)
{
    return strcpy(client_result_alloc(result, strlen(text) + 1), text);
}

/* Copies the JSON of a version into the result `v`. Returns false if it is malformed. */
static bool unpack_version(json_t *object, struct flotilla_schema_version *v)
{
    const char *subject, *format, *text;
    json_t *list = json_object_get(object, "references");
    size_t count = json_array_size(list);
    if (json_unpack(object, "{ss si si sb ss ss}", "subject", &subject, "version", &v->version, "id", &v->id,
                    "deleted", &v->deleted, "format", &format, "schema", &text) != 0)
        return false;
    struct flotilla_schema *schema = client_result_alloc(v, sizeof(*schema));
    const struct flotilla_schema_reference **references = client_result_alloc(v, count * sizeof(*references));
    v->subject = copy_text(v, subject);
    v->schema = schema;
    *schema =
        (struct flotilla_schema){copy_text(v, format), copy_text(v, text), strlen(text), references, count};
    for (size_t i = 0; i < count; i++) {
        struct flotilla_schema_reference *r = client_result_alloc(v, sizeof(*r));
        references[i] = r;
        if (json_unpack(json_array_get(list, i), "{ss ss si}", "name", &r->name, "subject", &r->subject,
                        "version", &r->version) != 0)
            return false;
        r->name = copy_text(v, r->name);
        r->subject = copy_text(v, r->subject);
    }
    return true;
}

/* Runs an operation whose result is a version, and takes over `arguments`. */
static int call_for_version(struct flotilla_client *client, const char *operation, json_t *arguments,
                            int timeout_ms, const struct flotilla_schema_version **out, char *error,
                            size_t error_size)
{
    json_t *result;
    int rc = client_operation(client, operation, arguments, timeout_ms, &result, error, error_size);
    struct flotilla_schema_version *version = rc == 0 ? client_result_create(sizeof(*version)) : NULL;
    if (rc == 0 && version == NULL)
        rc = client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    else if (rc == 0 && !unpack_version(result, version))
        rc = client_error(error, error_size, ERR_PROTOCOL, "the result of %s is not a version", operation);
    json_decref(result);
    if (rc != 0)
        flotilla_result_free(version);
    *out = rc == 0 ? version : NULL;
    return rc;
}

int flotilla_schema_read(struct flotilla_client *client, const char *subject, int32_t version, unsigned flags,
                         int timeout_ms, const struct flotilla_schema_version **out, char *error,
                         size_t error_size)
{
    json_t *arguments = json_pack("{ss so* sb}", "subject", subject, "version",
                                  version != FLOTILLA_SCHEMA_LATEST ? json_integer(version) : NULL, "deleted",
                                  (flags & FLOTILLA_SCHEMA_DELETED) != 0);
    return call_for_version(client, "getSchema", arguments, timeout_ms, out, error, error_size);
}

int flotilla_schema_read_id(struct flotilla_client *client, int32_t id, int timeout_ms,
                            const struct flotilla_schema_version **out, char *error, size_t error_size)
{
    return call_for_version(client, "getSchemaById", json_pack("{si}", "id", id), timeout_ms, out, error,
                            error_size);
}
