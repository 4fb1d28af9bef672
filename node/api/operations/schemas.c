/* The operations of the schema registry. Confluent's API, whose results omit much of this, is a frontend. */
#include "node/api/operations.h"
#include "node/api/values.h"
#include "node/service/schemas/registry.h"
#include <strings.h>

/* ---- requests ---- */

struct pending {
    struct api_call *call;
    json_t *result; /* Collects the parts of an operation that makes several requests. */
    void (*next)(struct pending *p, const struct registry_result *result);
};

static struct registry_schema decode_schema(struct api_call *call)
{
    const json_t *list = json_object_get(call->arguments, "references"),
                 *text = json_object_get(call->arguments, "schema");
    size_t count = json_array_size(list);
    struct registry_reference *references = api_allocate(call, count * sizeof(*references));
    for (size_t i = 0; i < count; i++)
        json_unpack(json_array_get(list, i), "{ss ss si}", "name", &references[i].name, "subject",
                    &references[i].subject, "version", &references[i].version);
    return (struct registry_schema){api_string(call, "format", NULL), json_string_value(text),
                                    json_string_length(text), references, count};
}

/* An argument means the same in every operation, and the table decides which ones an operation takes. */
static struct registry_request decode_request(struct api_call *call, enum registry_operation operation)
{
    return (struct registry_request){
        .operation = operation,
        .subject = api_string(call, "subject", NULL),
        .prefix = api_string(call, "prefix", NULL),
        .version =
            (int32_t)api_integer(call, "version", operation == REGISTRY_READ_VERSION ? REGISTRY_LATEST : 0),
        .id = (int32_t)api_integer(call, "id", 0),
        .schema = decode_schema(call),
        .deleted = api_boolean(call, "deleted"),
        .permanent = api_boolean(call, "permanent"),
        .force = api_boolean(call, "force"),
    };
}

static struct registry_call *create_call(struct api_call *call, void *data)
{
    struct registry_call *req = api_allocate(call, sizeof(*req));
    req->data = data;
    return req;
}

static void on_result(struct registry_call *req, const struct registry_result *result)
{
    struct pending *p = req->data;
    if (result->status != 0)
        api_fail(p->call, result->status, result->message);
    else
        p->next(p, result);
}

static struct pending *begin(struct api_call *call)
{
    struct pending *p = api_allocate(call, sizeof(*p));
    *p = (struct pending){call, api_keep(call, json_object()), NULL};
    return p;
}

/* Runs `next` after success, and otherwise fails the call. */
static void submit(struct pending *p, enum registry_operation operation,
                   void (*next)(struct pending *p, const struct registry_result *result))
{
    const struct registry_request request = decode_request(p->call, operation);
    p->next = next;
    registry_submit(p->call->session, create_call(p->call, p), &request, on_result);
}

/* ---- versions ---- */

static json_t *describe_version(const struct registry_entry *e)
{
    return json_pack("{so si si ss sb}", "subject", value_of_text(e->subject), "version", e->version, "id",
                     e->id, "format", e->schema.format, "deleted", e->is_deleted);
}

static void respond_version(struct pending *p, const struct registry_result *result)
{
    api_respond(p->call, describe_version(&result->entries[0]));
}

static void respond_schema(struct pending *p, const struct registry_result *result)
{
    const struct registry_schema *s = &result->entries[0].schema;
    json_t *version = describe_version(&result->entries[0]), *references = json_array();
    for (const struct registry_reference *r = s->references; json_array_size(references) < s->reference_count;
         r++)
        json_array_append_new(references, json_pack("{so so si}", "name", value_of_text(r->name), "subject",
                                                    value_of_text(r->subject), "version", r->version));
    json_object_set_new(version, "references", references);
    json_object_set_new(version, "schema", value_of_text(s->text));
    api_respond(p->call, version);
}

static void respond_list(struct pending *p, const struct registry_result *result)
{
    struct api_page page = api_page_start(p->call);
    for (size_t i = 0; i < result->count; i++)
        if (api_page_includes_next(&page))
            json_array_append_new(page.items, describe_version(&result->entries[i]));
    api_respond_page(p->call, &page);
}

static void list_subjects(struct api_call *call)
{
    submit(begin(call), REGISTRY_LIST_SUBJECTS, respond_list);
}

static void list_versions(struct api_call *call)
{
    submit(begin(call), REGISTRY_LIST_VERSIONS, respond_list);
}

static void get_version(struct api_call *call)
{
    submit(begin(call), REGISTRY_READ_VERSION, respond_schema);
}

static void get_by_id(struct api_call *call)
{
    submit(begin(call), REGISTRY_READ_ID, respond_schema);
}

static void register_schema(struct api_call *call)
{
    submit(begin(call), REGISTRY_REGISTER, respond_version);
}

static void find_schema(struct api_call *call)
{
    submit(begin(call), REGISTRY_LOOK_UP, respond_version);
}

static void on_subject_read(struct registry_call *req, const struct registry_result *result)
{
    const struct pending *p = req->data;
    if (result->status == 0 || result->status == ERR_UNKNOWN_SCHEMA_SUBJECT)
        json_object_set_new(p->result, "new_subject", json_boolean(result->status != 0));
    api_respond(p->call, json_incref(p->result));
}

/* Every schema is compatible with a misspelled subject, so the result points out a missing one. */
static void on_checked(struct pending *p, const struct registry_result *result)
{
    const struct registry_request request = {REGISTRY_READ_VERSION, api_string(p->call, "subject", NULL),
                                             .version = REGISTRY_LATEST};
    json_t *problems = json_array();
    for (size_t i = 0; i < result->problem_count; i++)
        json_array_append_new(problems, value_of_text(result->problems[i]));
    json_object_set_new(p->result, "compatible", json_boolean(result->problem_count == 0));
    json_object_set_new(p->result, "problems", problems);
    registry_submit(p->call->session, create_call(p->call, p), &request, on_subject_read);
}

static void check_schema(struct api_call *call)
{
    submit(begin(call), REGISTRY_CHECK, on_checked);
}

/* Reports everything that is gone with one error, by which a repeated deletion is recognized. */
static void on_deleted(struct registry_call *req, const struct registry_result *result)
{
    bool is_gone = result->status == ERR_UNKNOWN_SCHEMA_SUBJECT ||
                   result->status == ERR_UNKNOWN_SCHEMA_VERSION || result->cause == REGISTRY_SOFT_DELETED;
    api_finish(req->data, is_gone ? ERR_UNKNOWN_SCHEMA : result->status, result->message);
}

static void delete_schema(struct api_call *call)
{
    const struct registry_request request = decode_request(
        call, api_integer(call, "version", 0) > 0 ? REGISTRY_DELETE_VERSION : REGISTRY_DELETE_SUBJECT);
    registry_submit(call->session, create_call(call, call), &request, on_deleted);
}

/* ---- settings ---- */

static void add_setting(struct pending *p, const char *name, const struct registry_result *result)
{
    bool is_global = result->is_inherited || api_string(p->call, "subject", NULL) == NULL;
    json_object_set_new(
        p->result, name,
        json_pack("{ss ss}", "value", result->setting, "source", is_global ? "global" : "subject"));
}

static void on_mode(struct pending *p, const struct registry_result *result)
{
    add_setting(p, "mode", result);
    api_respond(p->call, json_incref(p->result));
}

static void on_compatibility(struct pending *p, const struct registry_result *result)
{
    add_setting(p, "compatibility", result);
    submit(p, REGISTRY_GET_MODE, on_mode);
}

static void get_settings(struct api_call *call)
{
    submit(begin(call), REGISTRY_GET_COMPATIBILITY, on_compatibility);
}

static void on_setting_changed(struct registry_call *req, const struct registry_result *result)
{
    /* That error means that a reset has found nothing to remove. */
    if (result->status == 0 || result->status == ERR_UNKNOWN_SCHEMA_SUBJECT)
        get_settings(req->data);
    else
        api_fail(req->data, result->status, result->message);
}

static void alter_settings(struct api_call *call)
{
    const char *level = api_string(call, "compatibility", NULL), *mode = api_string(call, "mode", NULL);
    /* Two changes are not atomic, and the mode decides whether the level may change. */
    if ((level == NULL) == (mode == NULL)) {
        api_fail(call, ERR_INVALID_ARGUMENT, "give either compatibility or mode");
        return;
    }
    struct registry_request request =
        decode_request(call, mode != NULL ? REGISTRY_SET_MODE : REGISTRY_SET_COMPATIBILITY);
    const char *value = mode != NULL ? mode : level;
    request.setting = strcasecmp(value, "default") != 0 ? value : NULL;
    registry_submit(call->session, create_call(call, call), &request, on_setting_changed);
}

/* ---- the table ---- */

#define FIELDS(...)                                                                                          \
    (const struct field[])                                                                                   \
    {                                                                                                        \
        __VA_ARGS__,                                                                                         \
        {                                                                                                    \
            0                                                                                                \
        }                                                                                                    \
    }
#define SUBJECT STRING_IN("subject", REQUIRED, 1, 1024, "The subject's name.")
#define SETTINGS_SUBJECT                                                                                     \
    STRING_IN("subject", OPTIONAL, 1, 1024, "The subject. Without one, the global settings are meant.")
#define VERSION(text) INTEGER_IN("version", OPTIONAL, 1, INT32_MAX, text)
#define DELETED       BOOLEAN("deleted", OPTIONAL, "Includes soft-deleted versions.")
#define VERSION_FIELDS                                                                                       \
    SUBJECT, INTEGER("version", REQUIRED, "The number within the subject."),                                 \
        INTEGER("id", REQUIRED, "The schema's id, which is unique in the cluster."),                         \
        STRING("format", REQUIRED, "AVRO, PROTOBUF or JSON."),                                               \
        BOOLEAN("deleted", REQUIRED, "True if the version is soft-deleted.")
#define TEXT_FIELDS                                                                                          \
    OBJECT("references", OPTIONAL | LIST, reference_fields, "The schemas that it refers to directly."),      \
        STRING("schema", REQUIRED, "The schema's text.")
#define NEW_SCHEMA_FIELDS                                                                                    \
    STRING("format", OPTIONAL, "AVRO, which is the default, PROTOBUF or JSON."), TEXT_FIELDS

static const struct field reference_fields[] = {
    STRING("name", REQUIRED, "Avro's full type name, Protobuf's import path, or JSON Schema's $ref."),
    SUBJECT,
    INTEGER_IN("version", REQUIRED, -1, INT32_MAX, "The version. In a request, -1 selects the latest."),
    NAMED("SchemaReference"),
};
static const struct field version_fields[] = {VERSION_FIELDS, NAMED("SchemaVersion")};
static const struct field schema_fields[] = {VERSION_FIELDS, TEXT_FIELDS, NAMED("RegisteredSchema")};
static const struct field verdict_fields[] = {
    BOOLEAN("compatible", REQUIRED, "True if there are no problems."),
    STRING("problems", REQUIRED | LIST,
           "Each names a field, the rule that it breaks, and the other version."),
    BOOLEAN("new_subject", OPTIONAL, "True if the subject has no version to compare the schema with."),
    {0},
};
static const struct field setting_fields[] = {
    STRING("value", REQUIRED, "The value that applies."),
    STRING("source", REQUIRED, "subject or global."),
    NAMED("SchemaSetting"),
};
static const struct field settings_fields[] = {
    OBJECT("compatibility", REQUIRED, setting_fields, "How a new version must relate to earlier ones."),
    OBJECT("mode", REQUIRED, setting_fields, "Which changes are allowed."),
    NAMED("SchemaSettings"),
};
static const struct field setting_change_fields[] = {
    SETTINGS_SUBJECT,
    STRING("compatibility", OPTIONAL,
           "BACKWARD, FORWARD or FULL, each also with _TRANSITIVE; NONE; or default."),
    STRING("mode", OPTIONAL, "READWRITE, READONLY, READONLY_OVERRIDE, IMPORT or default."),
    BOOLEAN("force", OPTIONAL, "Allows the mode IMPORT although versions exist."),
    {0},
};

const struct api_operation schema_operations[] = {
    {"listSubjects", "GET", "/v1/schemas/subjects", "List the latest version of each subject",
     "describe on each listed subject",
     .parameters = FIELDS(STRING("prefix", OPTIONAL, "Only subjects that start with this text."), DELETED,
                          PAGE_PARAMETERS),
     .result = FIELDS(PAGE_RESULT(version_fields)), .run = list_subjects},
    {"getSchema", "GET", "/v1/schemas/subjects/{subject}", "Read a version of a subject",
     "read on the subject", .parameters = FIELDS(SUBJECT, VERSION("The default is the latest."), DELETED),
     .result = schema_fields, .run = get_version},
    {"deleteSchema", "DELETE", "/v1/schemas/subjects/{subject}", "Delete a subject or one of its versions",
     "delete on the subject",
     .parameters =
         FIELDS(SUBJECT, VERSION("Deletes only this version."),
                BOOLEAN("permanent", OPTIONAL,
                        "Removes what is soft-deleted, which stays readable by its id until then.")),
     .error_if_done = ERR_UNKNOWN_SCHEMA, .run = delete_schema},
    {"listSchemaVersions", "GET", "/v1/schemas/subjects/{subject}/versions", "List the versions of a subject",
     "describe on the subject", .parameters = FIELDS(SUBJECT, DELETED, PAGE_PARAMETERS),
     .result = FIELDS(PAGE_RESULT(version_fields)), .run = list_versions},
    {"registerSchema", "POST", "/v1/schemas/subjects/{subject}/versions",
     "Add a version, or find the one that has this schema", "write on the subject",
     .parameters = FIELDS(SUBJECT),
     .body =
         FIELDS(NEW_SCHEMA_FIELDS, INTEGER_IN("id", OPTIONAL, 1, INT32_MAX, "The id, in the mode IMPORT."),
                VERSION("The number, in the mode IMPORT.")),
     .result = version_fields, .is_idempotent = true, .run = register_schema},
    {"checkSchema", "POST", "/v1/schemas/subjects/{subject}/check",
     "Test whether a schema is compatible with a subject", "read on the subject",
     .parameters = FIELDS(SUBJECT),
     .body = FIELDS(NEW_SCHEMA_FIELDS, VERSION("The default is those that a registration checks.")),
     .result = verdict_fields, .is_read = true, .run = check_schema},
    {"findSchema", "POST", "/v1/schemas/subjects/{subject}/find", "Find the version that has this schema",
     "read on the subject", .parameters = FIELDS(SUBJECT), .body = FIELDS(NEW_SCHEMA_FIELDS),
     .result = version_fields, .is_read = true, .run = find_schema},
    {"getSchemaById", "GET", "/v1/schemas/ids/{id}", "Read one of the versions that have an id",
     "read on one of its subjects",
     .parameters = FIELDS(INTEGER_IN("id", REQUIRED, INT32_MIN, INT32_MAX, "The schema's id.")),
     .result = schema_fields, .run = get_by_id},
    {"getSchemaSettings", "GET", "/v1/schemas/settings", "Read the compatibility level and the mode",
     "describe-configs on the subject, or else on the cluster", .parameters = FIELDS(SETTINGS_SUBJECT),
     .result = settings_fields, .run = get_settings},
    {"alterSchemaSettings", "PATCH", "/v1/schemas/settings", "Set the compatibility level or the mode",
     "alter-configs on the subject, or else on the cluster", .body = setting_change_fields,
     .result = settings_fields, .run = alter_settings},
    {0},
};
