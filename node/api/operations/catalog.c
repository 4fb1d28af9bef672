/* The operations that describe the table itself, for clients that cannot read /openapi.json. */
#include "node/api/operations.h"

#define SUMMARY_FIELDS                                                                                       \
    STRING("id", REQUIRED, "The operation's id."), STRING("method", REQUIRED, "Its HTTP method."),           \
        STRING("path", REQUIRED, "Its HTTP path."), STRING("summary", REQUIRED, "A description."),           \
        STRING("right", REQUIRED, "The right that it requires.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, NAMED("OperationSummary")};

static const struct field argument_fields[] = {
    STRING("name", REQUIRED, "The name of a parameter, or of a member of the body."),
    STRING("type", REQUIRED, "string, integer, number, boolean, map, object or list."),
    BOOLEAN("required", REQUIRED, "False if it may be omitted."),
    STRING("description", REQUIRED, "Its meaning."),
    NAMED("OperationArgument"),
};

static const struct field operation_fields[] = {
    SUMMARY_FIELDS, OBJECT("arguments", REQUIRED | LIST, argument_fields, "Its arguments."),
    NAMED("Operation")};

static json_t *summarize(const struct api_operation *o)
{
    return json_pack("{ss ss ss ss ss}", "id", o->id, "method", o->method, "path", o->path, "summary",
                     o->summary, "right", o->right);
}

static void list_operations(struct api_call *call)
{
    struct api_page page = api_page_start(call);
    const struct api_operation *o;
    for (size_t i = 0; (o = operation_at(i, NULL)) != NULL; i++)
        if (api_page_includes_name(&page, o->id))
            json_array_append_new(page.items, summarize(o));
    api_respond_page(call, &page);
}

static void add_arguments(json_t *list, const struct field *fields)
{
    static const char *const types[] = {
        [FIELD_STRING] = "string",   [FIELD_INTEGER] = "integer", [FIELD_NUMBER] = "number",
        [FIELD_BOOLEAN] = "boolean", [FIELD_MAP] = "map",         [FIELD_OBJECT] = "object"};
    for (const struct field *f = fields; f != NULL && f->name != NULL; f++)
        json_array_append_new(list, json_pack("{ss ss sb ss}", "name", f->name, "type",
                                              f->flags & LIST ? "list" : types[f->type], "required",
                                              f->flags & REQUIRED, "description", f->description));
}

static void get_operation(struct api_call *call)
{
    struct error reason;
    const struct api_operation *o = operation_for_client(api_string(call, "id", NULL), &reason);
    if (o == NULL) {
        api_fail(call, ERR_NOT_FOUND, reason.message);
        return;
    }
    json_t *result = summarize(o), *arguments = json_array();
    add_arguments(arguments, o->parameters);
    add_arguments(arguments, o->body);
    json_object_set_new(result, "arguments", arguments);
    api_respond(call, result);
}

const struct api_operation catalog_operations[] = {
    {"listOperations", "GET", "/v1/operations", "List the operations of this API", "none",
     .parameters = (const struct field[]){SEARCH_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(summary_fields), {0}}, .gate = API_GATE_NONE,
     .run = list_operations},
    {"getOperation", "GET", "/v1/operations/{id}", "Describe an operation and its arguments", "none",
     .parameters = (const struct field[]){STRING("id", REQUIRED, "The operation's id."), {0}},
     .result = operation_fields, .gate = API_GATE_NONE, .run = get_operation},
    {0},
};
