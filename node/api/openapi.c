/* Generates the OpenAPI 3.1 document from the table of operations. */
#include "node/api/operations.h"
#include "node/api/problem.h"
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#define RESPONSES "#/components/responses/"

/* A parameter is never an object, so its schema needs no place. */
static json_t *describe_parameter(const struct field *f, const char *location)
{
    return json_pack("{ss ss sb ss so}", "name", f->name, "in", location, "required", f->flags & REQUIRED,
                     "description", f->description, "schema", schema_of_field(f, (struct schema_place){0}));
}

static json_t *describe_parameters(const struct api_operation *o)
{
    static const struct field key =
        STRING_IN(ARGUMENT_IDEMPOTENCY_KEY, OPTIONAL, 1, IDEMPOTENCY_KEY_MAX,
                  "A repeated request with the same key stores nothing, within a "
                  "queue's dedup-window or else 5 minutes, or for a topic within 10 minutes.");
    json_t *list = json_array();
    for (const struct field *f = o->parameters; f != NULL && f->name != NULL; f++)
        json_array_append_new(list, describe_parameter(f, operation_has_in_path(o, f->name) ? "path"
                                                          : strcmp(f->name, ARGUMENT_LAST_EVENT_ID) == 0
                                                              ? "header"
                                                              : "query"));
    if (o->takes_idempotency_key)
        json_array_append_new(list, describe_parameter(&key, "header"));
    return list;
}

static json_t *describe_content(const char *type, const struct field *fields, struct schema_place place)
{
    return fields != NULL ? json_pack("{s{so}}", type, "schema", schema_of_object(fields, place)) : NULL;
}

static json_t *describe_operation(const struct api_operation *o, const char *section, json_t *schemas)
{
    char status[16];
    snprintf(status, sizeof(status), "%u", operation_status(o));
    json_t *body =
        describe_content("application/json", o->body, (struct schema_place){schemas, true, o->id, "Request"});
    json_t *result = describe_content(o->is_stream ? "text/event-stream" : "application/json", o->result,
                                      (struct schema_place){schemas, false, o->id, "Result"});
    json_t *responses =
        json_pack("{s{ss so*} s{ss} s{ss} s{ss}}", status, "description",
                  o->is_stream ? "Server-sent events. The schema describes the data of one." : "Success.",
                  "content", result, "414", "$ref", RESPONSES "HeadTooLarge", "431", "$ref",
                  RESPONSES "HeadTooLarge", "default", "$ref", RESPONSES "Problem");
    return json_pack("{ss s[s] ss ss++ so so* so}", "operationId", o->id, "tags", section, "summary",
                     o->summary, "description", "Required right: ", o->right, ".", "parameters",
                     describe_parameters(o), "requestBody",
                     body != NULL ? json_pack("{sb so}", "required", true, "content", body) : NULL,
                     "responses", responses);
}

static json_t *describe_paths(json_t *schemas)
{
    json_t *paths = json_object();
    const struct api_operation *o;
    const char *section;
    for (size_t i = 0; (o = operation_at(i, &section)) != NULL; i++) {
        char method[8] = "";
        for (size_t k = 0; o->method[k] != '\0'; k++)
            method[k] = (char)tolower((unsigned char)o->method[k]);
        if (json_object_get(paths, o->path) == NULL)
            json_object_set_new(paths, o->path, json_object());
        json_object_set_new(json_object_get(paths, o->path), method, describe_operation(o, section, schemas));
    }
    return paths;
}

json_t *openapi_create(void)
{
    json_t *schemas = json_object();
    json_t *problem =
        describe_content(PROBLEM_CONTENT_TYPE, problem_fields, (struct schema_place){.components = schemas});
    /* libmicrohttpd sends its own page if the head of a request exceeds its buffer. */
    json_t *responses =
        json_pack("{s{ss so} s{ss}}", "Problem", "description", "An error, as problem details (RFC 9457).",
                  "content", problem, "HeadTooLarge", "description",
                  "The URL or the headers are too large. The body may not be JSON.");
    json_t *schemes = json_pack("{s{ss ss} s{ss ss}}", "password", "type", "http", "scheme", "basic", "token",
                                "type", "http", "scheme", "bearer");
    /* The empty requirement stands for an open cluster and for client certificates. */
    return json_pack("{ss s{ss ss} s[{} {s[]} {s[]}] so s{so so so}}", "openapi", "3.1.0", "info", "title",
                     "Flotilla", "version", "1", "security", "password", "token", "paths",
                     describe_paths(schemas), "components", "schemas", schemas, "responses", responses,
                     "securitySchemes", schemes);
}
