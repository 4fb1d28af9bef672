/* Translates the operations of Confluent's API to requests for the registry, and their results to JSON. */
#include "node/api/problem.h"
#include "node/api/values.h"
#include "node/frontend/http/registry/confluent.h"
#include "node/service/schemas/registry.h"
#include <stdlib.h>
#include <string.h>

#define ALL_CONTEXTS    ":*:"
#define DEFAULT_CONTEXT ":.:"
#define CONTEXT_MARKER  ":."

typedef json_t *(*entry_encoder)(const struct registry_entry *entry);

struct pending {
    struct api_call *call;
    struct registry_request request;
    void (*respond)(const struct pending *p, const struct registry_result *result);
    entry_encoder encode; /* NULL if the response has no entries. */
    struct registry_call registry;
};

/* ---- entries ---- */

static json_t *encode_subject(const struct registry_entry *e)
{
    return value_of_text(e->subject);
}

static json_t *encode_version(const struct registry_entry *e)
{
    return json_integer(e->version);
}

static json_t *encode_id(const struct registry_entry *e)
{
    return json_integer(e->id);
}

static json_t *encode_text(const struct registry_entry *e)
{
    return value_of_text(e->schema.text);
}

static json_t *encode_use(const struct registry_entry *e)
{
    return json_pack("{so si}", "subject", encode_subject(e), "version", e->version);
}

/* The defaults are omitted, because clients that only know Avro reject the other members. */
static json_t *encode_schema(const struct registry_entry *e)
{
    const struct registry_schema *s = &e->schema;
    json_t *references = s->reference_count > 0 ? json_array() : NULL;
    for (size_t i = 0; i < s->reference_count; i++) {
        const struct registry_reference *r = &s->references[i];
        json_array_append_new(references, json_pack("{so so si}", "name", value_of_text(r->name), "subject",
                                                    value_of_text(r->subject), "version", r->version));
    }
    return json_pack("{ss* so* so}", "schemaType", strcmp(s->format, "AVRO") != 0 ? s->format : NULL,
                     "references", references, "schema", encode_text(e));
}

static json_t *encode_entry(const struct registry_entry *e)
{
    json_t *object = encode_use(e);
    json_object_set_new(object, "id", encode_id(e));
    json_object_update_new(object, encode_schema(e));
    if (e->is_deleted)
        json_object_set_new(object, "deleted", json_true());
    return object;
}

static json_t *encode_registration(const struct registry_entry *e)
{
    return json_pack("{si si}", "id", e->id, "version", e->version);
}

/* ---- responses ---- */

static bool wants_only_deleted(const struct api_call *call)
{
    return api_boolean(call, "deletedOnly") || api_boolean(call, "deleted_only");
}

static struct api_page start_page(const struct api_call *call)
{
    int64_t limit = api_integer(call, "limit", -1);
    return (struct api_page){.items = json_array(),
                             .skip = api_integer(call, "offset", 0),
                             .limit = limit < 0 ? INT32_MAX : limit};
}

static void respond_entry(const struct pending *p, const struct registry_result *result)
{
    api_respond(p->call, p->encode(&result->entries[0]));
}

static void respond_list(const struct pending *p, const struct registry_result *result)
{
    struct api_page page = start_page(p->call);
    bool only_deleted = wants_only_deleted(p->call);
    for (size_t i = 0; i < result->count; i++)
        if ((result->entries[i].is_deleted || !only_deleted) && api_page_includes_next(&page))
            json_array_append_new(page.items, p->encode(&result->entries[i]));
    api_respond(p->call, page.items);
}

/* Responds with a list in which each value appears once. */
static void respond_set(const struct pending *p, const struct registry_result *result)
{
    struct api_page page = start_page(p->call);
    json_t *seen = api_keep(p->call, json_object());
    for (size_t i = 0; i < result->count; i++) {
        json_t *item = p->encode(&result->entries[i]);
        char *key = json_dumps(item, JSON_ENCODE_ANY);
        if (json_object_get(seen, key) == NULL && api_page_includes_next(&page))
            json_array_append(page.items, item);
        json_object_set_new(seen, key, item);
        free(key);
    }
    api_respond(p->call, page.items);
}

static void respond_verdict(const struct pending *p, const struct registry_result *result)
{
    json_t *messages = api_boolean(p->call, "verbose") ? json_array() : NULL;
    for (size_t i = 0; messages != NULL && i < result->problem_count; i++)
        json_array_append_new(messages, value_of_text(result->problems[i]));
    api_respond(p->call,
                json_pack("{sb so*}", "is_compatible", result->problem_count == 0, "messages", messages));
}

static bool is_about_mode(const struct registry_request *r)
{
    return r->operation == REGISTRY_GET_MODE || r->operation == REGISTRY_SET_MODE;
}

static void respond_setting(const struct pending *p, const struct registry_result *result)
{
    const char *name = is_about_mode(&p->request)   ? "mode"
                       : p->request.setting != NULL ? "compatibility"
                                                    : "compatibilityLevel";
    api_respond(p->call, json_pack("{ss}", name, result->setting));
}

static void respond_own_setting(const struct pending *p, const struct registry_result *result)
{
    if (p->request.subject != NULL && result->is_inherited && !api_boolean(p->call, "defaultToGlobal"))
        confluent_fail(p->call,
                       is_about_mode(&p->request) ? CONFLUENT_NO_SUBJECT_MODE
                                                  : CONFLUENT_NO_SUBJECT_COMPATIBILITY,
                       "the subject has no setting of its own; defaultToGlobal=true returns the global one");
    else
        respond_setting(p, result);
}

static unsigned code_of_status(int status)
{
    switch (status) {
    case ERR_UNKNOWN_SCHEMA_SUBJECT:
        return CONFLUENT_UNKNOWN_SUBJECT;
    case ERR_UNKNOWN_SCHEMA_VERSION:
        return CONFLUENT_UNKNOWN_VERSION;
    case ERR_UNKNOWN_SCHEMA:
        return CONFLUENT_UNKNOWN_SCHEMA;
    case ERR_INVALID_SCHEMA:
        return CONFLUENT_INVALID_SCHEMA;
    case ERR_INCOMPATIBLE_SCHEMA:
        return CONFLUENT_INCOMPATIBLE;
    case ERR_SCHEMA_DENIED:
    case ERR_CLUSTER_DENIED:
        return CONFLUENT_DENIED;
    /* The HTTP API uses 409 for this, which clients would report as an incompatible schema. */
    case ERR_CONFLICT:
        return 503;
    default:
        return problem_status(status);
    }
}

static unsigned code_of(const struct registry_request *r, const struct registry_result *result)
{
    bool is_subject = r->operation == REGISTRY_DELETE_SUBJECT;
    switch (result->cause) {
    case REGISTRY_INVALID_SUBJECT:
        return CONFLUENT_INVALID_SUBJECT;
    case REGISTRY_INVALID_VERSION:
        return CONFLUENT_INVALID_VERSION;
    case REGISTRY_INVALID_SETTING:
        return is_about_mode(r) ? CONFLUENT_INVALID_MODE : CONFLUENT_INVALID_COMPATIBILITY;
    case REGISTRY_NOT_PERMITTED:
        return CONFLUENT_NOT_PERMITTED;
    case REGISTRY_REFERENCED:
        return CONFLUENT_REFERENCED;
    case REGISTRY_SOFT_DELETED:
        return is_subject ? CONFLUENT_SUBJECT_SOFT_DELETED : CONFLUENT_VERSION_SOFT_DELETED;
    case REGISTRY_NOT_SOFT_DELETED:
        return is_subject ? CONFLUENT_SUBJECT_NOT_SOFT_DELETED : CONFLUENT_VERSION_NOT_SOFT_DELETED;
    case REGISTRY_CAUSE_NONE:
        break;
    }
    return code_of_status(result->status);
}

static void on_result(struct registry_call *req, const struct registry_result *result)
{
    const struct pending *p = req->data;
    if (result->status == 0)
        p->respond(p, result);
    else
        confluent_fail(p->call, code_of(&p->request, result),
                       result->message[0] != '\0' ? result->message : error_text(result->status));
}

/* ---- requests ---- */

static bool starts_with(const char *text, const char *prefix)
{
    return text != NULL && strncmp(text, prefix, strlen(prefix)) == 0;
}

static const char *without(const char *prefix, const char *text)
{
    return starts_with(text, prefix) ? text + strlen(prefix) : text;
}

/* Returns NULL for an empty argument, which is how several clients omit one. */
static const char *optional_string(const struct api_call *call, const char *name)
{
    const char *text = api_string(call, name, "");
    return text[0] != '\0' ? text : NULL;
}

static bool parse_version(const char *text, int32_t *version)
{
    if (strcmp(text, "latest") == 0 || strcmp(text, "-1") == 0) {
        *version = REGISTRY_LATEST;
        return true;
    }
    char *end;
    long long number = strtoll(text, &end, 10);
    *version = (int32_t)number;
    return *end == '\0' && number >= 1 && number <= INT32_MAX;
}

static struct registry_schema decode_schema(struct api_call *call)
{
    const json_t *list = json_object_get(call->arguments, "references");
    size_t count = json_array_size(list);
    struct registry_reference *references = api_allocate(call, count * sizeof(*references));
    for (size_t i = 0; i < count; i++) {
        json_unpack(json_array_get(list, i), "{ss ss si}", "name", &references[i].name, "subject",
                    &references[i].subject, "version", &references[i].version);
        references[i].subject = without(DEFAULT_CONTEXT, references[i].subject);
    }
    const char *text = api_string(call, "schema", "");
    return (struct registry_schema){optional_string(call, "schemaType"), text, strlen(text), references,
                                    count};
}

/* Clients send 0 or -1 to let the registry choose the number. */
static int32_t chosen_number(const struct api_call *call, const char *name)
{
    int64_t number = api_integer(call, name, 0);
    return number > 0 ? (int32_t)number : 0;
}

/* An argument means the same in every operation, and the table decides which ones an operation takes. */
static struct registry_request decode_request(struct api_call *call, enum registry_operation operation)
{
    const char *prefix = optional_string(call, "subjectPrefix");
    bool registers = operation == REGISTRY_REGISTER;
    return (struct registry_request){
        .operation = operation,
        .subject =
            without(DEFAULT_CONTEXT, api_string(call, "subjectName", optional_string(call, "subject"))),
        .prefix = without(DEFAULT_CONTEXT, without(ALL_CONTEXTS, prefix)),
        .version = registers ? chosen_number(call, "version") : 0,
        .id = chosen_number(call, registers ? "id" : "schemaId"),
        .schema = decode_schema(call),
        .setting = api_string(call, "compatibility", api_string(call, "mode", NULL)),
        .deleted = api_boolean(call, "deleted") || wants_only_deleted(call),
        .latest_only = api_boolean(call, "latestOnly"),
        .permanent = api_boolean(call, "permanent"),
        .force = api_boolean(call, "force"),
        .serialized = optional_string(call, "format") != NULL,
    };
}

static void submit(struct api_call *call, enum registry_operation operation,
                   void (*respond)(const struct pending *, const struct registry_result *),
                   entry_encoder encode)
{
    struct pending *p = api_allocate(call, sizeof(*p));
    *p = (struct pending){call, decode_request(call, operation), respond, encode, .registry.data = p};
    const char *version = api_string(call, "versionId", NULL), *format = optional_string(call, "format");
    if (version != NULL && !parse_version(version, &p->request.version))
        confluent_fail(call, CONFLUENT_INVALID_VERSION, "a version must be 1 to 2147483647, latest or -1");
    else if (starts_with(p->request.subject, CONTEXT_MARKER) ||
             starts_with(p->request.prefix, CONTEXT_MARKER))
        confluent_fail(call, CONFLUENT_INVALID_SUBJECT,
                       "schema contexts are not supported, so a subject cannot begin with \"" CONTEXT_MARKER
                       "\"");
    else if (format != NULL && strcmp(format, "serialized") != 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "this format is not supported; use serialized, or omit it");
    else if (api_boolean(call, "fetchMaxId"))
        api_fail(call, ERR_INVALID_ARGUMENT, "fetchMaxId is not supported; /schemas lists the ids");
    else
        registry_submit(call->session, &p->registry, &p->request, on_result);
}

/* ---- operations ---- */

static void list_subjects(struct api_call *call)
{
    submit(call, REGISTRY_LIST_SUBJECTS, respond_list, encode_subject);
}

static void look_up_schema(struct api_call *call)
{
    submit(call, REGISTRY_LOOK_UP, respond_entry, encode_entry);
}

static void delete_subject(struct api_call *call)
{
    submit(call, REGISTRY_DELETE_SUBJECT, respond_list, encode_version);
}

static void list_versions(struct api_call *call)
{
    submit(call, REGISTRY_LIST_VERSIONS, respond_list, encode_version);
}

static void register_schema(struct api_call *call)
{
    submit(call, REGISTRY_REGISTER, respond_entry, encode_registration);
}

static void read_version(struct api_call *call)
{
    submit(call, REGISTRY_READ_VERSION, respond_entry, encode_entry);
}

static void delete_version(struct api_call *call)
{
    submit(call, REGISTRY_DELETE_VERSION, respond_entry, encode_version);
}

static void read_version_text(struct api_call *call)
{
    submit(call, REGISTRY_READ_VERSION, respond_entry, encode_text);
}

static void list_referrers(struct api_call *call)
{
    submit(call, REGISTRY_LIST_REFERRERS, respond_set, encode_id);
}

static void list_schemas(struct api_call *call)
{
    submit(call, REGISTRY_LIST_SCHEMAS, respond_list, encode_entry);
}

static void read_id(struct api_call *call)
{
    submit(call, REGISTRY_READ_ID, respond_entry, encode_schema);
}

static void read_id_text(struct api_call *call)
{
    submit(call, REGISTRY_READ_ID, respond_entry, encode_text);
}

static void list_id_subjects(struct api_call *call)
{
    submit(call, REGISTRY_LIST_USES, respond_set, encode_subject);
}

static void list_id_versions(struct api_call *call)
{
    submit(call, REGISTRY_LIST_USES, respond_list, encode_use);
}

static void check_schema(struct api_call *call)
{
    submit(call, REGISTRY_CHECK, respond_verdict, NULL);
}

static void get_compatibility(struct api_call *call)
{
    submit(call, REGISTRY_GET_COMPATIBILITY, respond_own_setting, NULL);
}

static void set_compatibility(struct api_call *call)
{
    submit(call, REGISTRY_SET_COMPATIBILITY, respond_setting, NULL);
}

static void get_mode(struct api_call *call)
{
    submit(call, REGISTRY_GET_MODE, respond_own_setting, NULL);
}

static void set_mode(struct api_call *call)
{
    submit(call, REGISTRY_SET_MODE, respond_setting, NULL);
}

static void list_types(struct api_call *call)
{
    api_respond(call, json_pack("[sss]", "AVRO", "JSON", "PROTOBUF"));
}

static void list_contexts(struct api_call *call)
{
    struct api_page page = start_page(call);
    if (api_page_includes_next(&page))
        json_array_append_new(page.items, json_string("."));
    api_respond(call, page.items);
}

/* The fields have no descriptions, because /openapi.json does not include this API. */

static const struct field reference_fields[] = {
    STRING("name", REQUIRED, ""),
    STRING("subject", REQUIRED, ""),
    INTEGER_IN("version", REQUIRED, -1, INT32_MAX, ""),
    {0},
};

/* A version that a client has read is a valid body. The subject in the path takes precedence. */
static const struct field schema_body[] = {
    STRING("schema", OPTIONAL, ""),
    STRING("schemaType", OPTIONAL, ""),
    OBJECT("references", OPTIONAL | LIST, reference_fields, ""),
    STRING("subject", OPTIONAL, ""),
    INTEGER_IN("version", OPTIONAL, -1, INT32_MAX, ""),
    INTEGER_IN("id", OPTIONAL, -1, INT32_MAX, ""),
    {0},
};
static const struct field compatibility_body[] = {STRING("compatibility", REQUIRED, ""), {0}};
static const struct field mode_body[] = {STRING("mode", REQUIRED, ""), {0}};

#define FLAG(name) BOOLEAN(name, OPTIONAL, "")
#define SUBJECT    STRING("subjectName", REQUIRED, "")
#define VERSION    STRING("versionId", REQUIRED, "")
#define ID         INTEGER_IN("schemaId", REQUIRED, INT32_MIN, INT32_MAX, ""), STRING("subject", OPTIONAL, "")
#define PREFIX     STRING("subjectPrefix", OPTIONAL, "")
#define FORMAT     STRING("format", OPTIONAL, "")
#define PAGING                                                                                               \
    INTEGER_IN("offset", OPTIONAL, 0, INT32_MAX, ""), INTEGER_IN("limit", OPTIONAL, -1, INT32_MAX, "")
#define LISTING FLAG("deleted"), PAGING
/* The second spelling is that of the Python client. */
#define DELETED_ONLY FLAG("deletedOnly"), FLAG("deleted_only")
/* The registry normalizes every schema, so both values have the same effect. */
#define NORMALIZE FLAG("normalize")

#define ROUTE(method, path, function) method " " path, method, path, .status = 200, .run = function
/* clang-format off */
#define TAKES(...) .parameters = (const struct field[]){__VA_ARGS__, {0}}
/* clang-format on */

const struct api_operation confluent_operations[] = {
    {ROUTE("GET", "/subjects", list_subjects), TAKES(PREFIX, DELETED_ONLY, LISTING)},
    {ROUTE("POST", "/subjects/{subjectName}", look_up_schema),
     TAKES(SUBJECT, NORMALIZE, FORMAT, FLAG("deleted")), .body = schema_body},
    {ROUTE("DELETE", "/subjects/{subjectName}", delete_subject), TAKES(SUBJECT, FLAG("permanent"))},
    {ROUTE("GET", "/subjects/{subjectName}/versions", list_versions), TAKES(SUBJECT, DELETED_ONLY, LISTING)},
    {ROUTE("POST", "/subjects/{subjectName}/versions", register_schema), TAKES(SUBJECT, NORMALIZE, FORMAT),
     .body = schema_body},
    {ROUTE("GET", "/subjects/{subjectName}/versions/{versionId}", read_version),
     TAKES(SUBJECT, VERSION, FORMAT, FLAG("deleted"))},
    {ROUTE("DELETE", "/subjects/{subjectName}/versions/{versionId}", delete_version),
     TAKES(SUBJECT, VERSION, FLAG("permanent"))},
    {ROUTE("GET", "/subjects/{subjectName}/versions/{versionId}/schema", read_version_text),
     TAKES(SUBJECT, VERSION, FORMAT, FLAG("deleted"))},
    {ROUTE("GET", "/subjects/{subjectName}/versions/{versionId}/referencedby", list_referrers),
     TAKES(SUBJECT, VERSION, PAGING)},
    {ROUTE("GET", "/schemas", list_schemas), TAKES(PREFIX, FLAG("latestOnly"), LISTING)},
    {ROUTE("GET", "/schemas/types", list_types)},
    {ROUTE("GET", "/schemas/ids/{schemaId}", read_id), TAKES(ID, FORMAT, FLAG("fetchMaxId"))},
    {ROUTE("GET", "/schemas/ids/{schemaId}/schema", read_id_text), TAKES(ID, FORMAT)},
    {ROUTE("GET", "/schemas/ids/{schemaId}/subjects", list_id_subjects), TAKES(ID, LISTING)},
    {ROUTE("GET", "/schemas/ids/{schemaId}/versions", list_id_versions), TAKES(ID, LISTING)},
    {ROUTE("POST", "/compatibility/subjects/{subjectName}/versions", check_schema),
     TAKES(SUBJECT, NORMALIZE, FLAG("verbose")), .body = schema_body},
    {ROUTE("POST", "/compatibility/subjects/{subjectName}/versions/{versionId}", check_schema),
     TAKES(SUBJECT, VERSION, NORMALIZE, FLAG("verbose")), .body = schema_body},
    {ROUTE("GET", "/contexts", list_contexts), TAKES(PAGING)},
    {ROUTE("GET", "/config", get_compatibility), TAKES(FLAG("defaultToGlobal"))},
    {ROUTE("PUT", "/config", set_compatibility), .body = compatibility_body},
    {ROUTE("DELETE", "/config", set_compatibility)},
    {ROUTE("GET", "/config/{subjectName}", get_compatibility), TAKES(SUBJECT, FLAG("defaultToGlobal"))},
    {ROUTE("PUT", "/config/{subjectName}", set_compatibility), TAKES(SUBJECT), .body = compatibility_body},
    {ROUTE("DELETE", "/config/{subjectName}", set_compatibility), TAKES(SUBJECT)},
    {ROUTE("GET", "/mode", get_mode), TAKES(FLAG("defaultToGlobal"))},
    {ROUTE("PUT", "/mode", set_mode), TAKES(FLAG("force")), .body = mode_body},
    {ROUTE("DELETE", "/mode", set_mode)},
    {ROUTE("GET", "/mode/{subjectName}", get_mode), TAKES(SUBJECT, FLAG("defaultToGlobal"))},
    {ROUTE("PUT", "/mode/{subjectName}", set_mode), TAKES(SUBJECT, FLAG("force")), .body = mode_body},
    {ROUTE("DELETE", "/mode/{subjectName}", set_mode), TAKES(SUBJECT)},
    {0},
};
