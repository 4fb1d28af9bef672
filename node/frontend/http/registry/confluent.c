/* The conventions of Confluent's API, and its unsupported features; see confluent.h. */
#include "node/frontend/http/registry/confluent.h"
#include "node/api/values.h"
#include "node/frontend/common/error_message.h"
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

#define CONTENT_TYPE "application/vnd.schemaregistry.v1+json"
#define NO_SUCH_PATH "the schema registry has no such path"

/* A pattern includes the paths below it, and the first match applies. Unsupported paths have the status 404,
 * because serializers probe for associations and fall back to the topic's name only after that status. */
static const struct {
    const char *pattern, *if_missing;
} paths[] = {
    {"/associations", "associations are not supported; name the subject after the topic or the record"},
    {"/contexts", "schema contexts are not supported; give the subjects a prefix instead"},
    {"/dek-registry", "the DEK registry for field-level encryption is not supported"},
    {"/exporters", "exporters are not supported; copy schemas with the mode IMPORT"},
    {"/schemas/guids", "schema GUIDs are not supported; put the schema id in the payload"},
    {"/subjects/*/metadata", "schema metadata is not supported; select a version by its number"},
    {"/subjects/*/versions/*/tags", "schema tags are not supported"},
    {"/compatibility", NO_SUCH_PATH},
    {"/config", NO_SUCH_PATH},
    {"/mode", NO_SUCH_PATH},
    {"/schemas", NO_SUCH_PATH},
    {"/subjects", NO_SUCH_PATH},
};

static const char *const unsupported_members[] = {
    "alias",           "compatibilityGroup",  "compatibilityPolicy",
    "defaultMetadata", "defaultRuleSet",      "guid",
    "metadata",        "normalize",           "overrideMetadata",
    "overrideRuleSet", "propagateSchemaTags", "ruleSet",
    "schemaTagsToAdd", "schemaTagsToRemove",  "validateFields",
    "validateRules",
};

static const char *explain_missing(const char *path)
{
    for (size_t i = 0; i < COUNT(paths); i++)
        if (fnmatch(paths[i].pattern, path, FNM_PATHNAME | FNM_LEADING_DIR) == 0)
            return paths[i].if_missing;
    return NULL;
}

bool confluent_has_path(const char *path)
{
    return explain_missing(path) != NULL;
}

static const struct api_operation *confluent_operation_at(size_t index)
{
    return confluent_operations[index].id != NULL ? &confluent_operations[index] : NULL;
}

static bool is_empty(const json_t *value)
{
    return json_is_null(value) || json_is_false(value) ||
           (json_is_object(value) && json_object_size(value) == 0) ||
           (json_is_array(value) && json_array_size(value) == 0);
}

static bool is_unset(json_t *value)
{
    const char *name;
    json_t *member;
    json_object_foreach (value, name, member) {
        if (!is_empty(member))
            return false;
    }
    return json_is_object(value) || is_empty(value);
}

/* Many clients send every member that they know, even those of features that are not in use. */
static bool prepare_body(json_t *body, struct error *reason)
{
    const char *name;
    json_t *value;
    void *next;
    json_object_foreach_safe (body, next, name, value) {
        if (is_unset(value))
            json_object_del(body, name);
    }
    for (size_t i = 0; i < COUNT(unsupported_members); i++) {
        if (json_object_get(body, unsupported_members[i]) != NULL) {
            error_set(reason, ERR_INVALID_ARGUMENT,
                      "\"%s\" is not supported by this schema registry; omit it", unsupported_members[i]);
            return false;
        }
    }
    return true;
}

void confluent_fail(struct api_call *call, unsigned code, const char *message)
{
    unsigned status = code < 1000 ? code : code / 100;
    api_fail_with(
        call, api_keep(call, json_pack("{si si so}", "status", (int)status, "error_code", (int)code, "detail",
                                       value_of_text(error_message_or_text(ERR_UNKNOWN, message)))));
}

/* Problems from the shared checks have no error_code. Like Confluent's server, they repeat the status. */
static void translate_problem(struct http_response *response)
{
    json_t *problem = json_loadb((const char *)response->body.data, response->body.size, 0, NULL);
    json_t *code = json_object_get(problem, "error_code");
    json_t *error =
        json_pack("{sO sO}", "error_code", code != NULL ? code : json_object_get(problem, "status"),
                  "message", json_object_get(problem, "detail"));
    char *text = json_dumps(error, JSON_COMPACT);
    bytes_close(&response->body);
    if (text != NULL)
        bytes_append(&response->body, text, strlen(text));
    bytes_append(&response->body, "\n", 1);
    free(text);
    json_decref(error);
    json_decref(problem);
}

static void finish(const struct http_request *request, struct http_response *response)
{
    bool wants_plain_json = request->accept != NULL && strcmp(request->accept, "application/json") == 0;
    response->content_type = wants_plain_json ? "application/json" : CONTENT_TYPE;
    if (response->status >= 400)
        translate_problem(response);
}

const struct api_dialect confluent_dialect = {confluent_operation_at, explain_missing, prepare_body, finish,
                                              .final_slash = FINAL_SLASH_COUNTS_FOR_DELETE};
