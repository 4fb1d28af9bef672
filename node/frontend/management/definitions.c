/* The routes that import and export definitions. */
#include "node/api/definitions/job.h"
#include "node/frontend/management/routes.h"
#include <string.h>

static void on_exported(struct api_call *call, json_t *result)
{
    api_respond_with(call, 200, json_incref(json_object_get(result, "document")));
}

static void export_definitions(struct api_call *call)
{
    management_run(call, "exportDefinitions",
                   json_pack("{sb sb ss*}", "rabbitmq", true, "partial", api_boolean(call, "partial"),
                             "vhost", api_string(call, "vhost", NULL)),
                   on_exported);
}

/* RabbitMQ's clients expect no body, so the log has the warnings too. */
static void on_imported(struct api_call *call, json_t *result)
{
    enum { WARNINGS_LOGGED_MAX = 20 };
    char text[DEFINITION_TEXT_SIZE];
    json_t *warnings = json_object_get(result, "warnings");
    struct error error;
    if (apply_check_response(200, result, &error) != 0) {
        api_fail_from(call, ERR_INVALID_ARGUMENT, &error);
        return;
    }
    bool has_changed = json_integer_value(json_object_get(result, "done")) > 0;
    for (size_t i = 0; has_changed && i < json_array_size(warnings) && i < WARNINGS_LOGGED_MAX; i++)
        LOG(call->service->logger, LOG_WARN, "a part of the imported definitions does not apply as written",
            "reason=%s", logger_quote(text, sizeof(text), json_string_value(json_array_get(warnings, i))));
    if (json_array_size(warnings) > 0)
        api_respond_with(call, 200, json_pack("{sO}", "warnings", warnings));
    else
        api_respond_with(call, 204, NULL);
}

/* A form that uploads the file wraps it in lines without braces. */
static void import_definitions(struct api_call *call)
{
    json_t *document = json_object_get(call->arguments, ARGUMENT_TEXT);
    const char *text = json_string_value(document), *start = strchr(text, '{'), *end = strrchr(text, '}');
    bool is_form = strncmp(text, "--", 2) == 0 && start != NULL && end != NULL && start < end;
    management_run(call, "applyDefinitions",
                   json_pack("{so sb ss*}", "document",
                             is_form ? json_stringn(start, (size_t)(end - start) + 1) : json_incref(document),
                             "optional_access", true, "vhost", api_string(call, "vhost", NULL)),
                   on_imported);
}

static void transfer(struct api_call *call, json_t *vhosts)
{
    const char *vhost = api_string(call, "vhost", NULL);
    const json_t *items = json_object_get(vhosts, "items");
    bool exists = vhost == NULL;
    for (size_t i = 0; !exists && i < json_array_size(items); i++)
        exists = strcmp(management_text(json_array_get(items, i), "name"), vhost) == 0;
    if (!exists)
        management_respond_item(call, NULL);
    else if (strcmp(call->operation->method, "GET") == 0)
        export_definitions(call);
    else
        import_definitions(call);
}

static void find_vhost(struct api_call *call)
{
    management_run(call, "listVhosts", NULL, transfer);
}

static const struct field parameters[] = {PATH_NAME("vhost"), {0}};
static const struct field export_parameters[] = {PATH_NAME("vhost"), BOOLEAN("partial", OPTIONAL, ""), {0}};
static const struct field body[] = {STRING(ARGUMENT_TEXT, REQUIRED, ""), {0}};

const struct api_operation management_definition_routes[] = {
    ROUTE("GET", "/definitions", .parameters = export_parameters, .run = find_vhost),
    ROUTE("GET", "/definitions/{vhost}", .parameters = export_parameters, .run = find_vhost),
    ROUTE("POST", "/definitions", .body = body, .run = find_vhost),
    ROUTE("POST", "/definitions/{vhost}", .parameters = parameters, .body = body, .run = find_vhost),
    {0},
};
