/* Handles SCHEMA_REGISTRY. */
#include "node/frontend/native/dispatch.h"
#include "node/service/schemas/registry.h"
#include "proto/schema/client_schemas.pb-c.h"
#include <string.h>

/* The names of all subjects can exceed the limit on a frame's header. The versions of one subject cannot. */
enum { PAGE_MAX_SUBJECTS = 1000 };

#define OPERATION(name) [FLOTILLA__SCHEMAS__OPERATION__##name] = REGISTRY_##name
static const enum registry_operation operations[] = {
    OPERATION(REGISTER),          OPERATION(CHECK),          OPERATION(READ_VERSION),
    OPERATION(READ_ID),           OPERATION(LIST_SUBJECTS),  OPERATION(LIST_VERSIONS),
    OPERATION(DELETE_VERSION),    OPERATION(DELETE_SUBJECT), OPERATION(GET_COMPATIBILITY),
    OPERATION(SET_COMPATIBILITY), OPERATION(GET_MODE),       OPERATION(SET_MODE),
};

/* ---- responses ---- */

/* This function and the following two fail if the request's arena is full. */
static void *create_message(struct request *r, const ProtobufCMessageDescriptor *type)
{
    void *message = request_array(r, 1, type->sizeof_message);
    if (message != NULL)
        protobuf_c_message_init(type, message);
    return message;
}

static Flotilla__Schemas__Schema *pack_schema(struct request *r, const struct registry_schema *schema)
{
    Flotilla__Schemas__Schema *m = create_message(r, &flotilla__schemas__schema__descriptor);
    Flotilla__Schemas__Reference **references =
        request_array(r, schema->reference_count, sizeof(*references));
    if (m == NULL || references == NULL)
        return NULL;
    for (size_t i = 0; i < schema->reference_count; i++) {
        references[i] = create_message(r, &flotilla__schemas__reference__descriptor);
        if (references[i] == NULL)
            return NULL;
        references[i]->name = (char *)(uintptr_t)schema->references[i].name;
        references[i]->subject = (char *)(uintptr_t)schema->references[i].subject;
        references[i]->version = schema->references[i].version;
    }
    m->format = (char *)(uintptr_t)schema->format;
    m->text = (ProtobufCBinaryData){schema->size, (uint8_t *)(uintptr_t)schema->text};
    m->references = references;
    m->n_references = schema->reference_count;
    return m;
}

static int pack_versions(struct request *r, const struct registry_result *result,
                         Flotilla__Schemas__Response *response)
{
    const Flotilla__Schemas__Request *request = r->message;
    bool is_paged = request->operation == FLOTILLA__SCHEMAS__OPERATION__LIST_SUBJECTS;
    size_t first = 0;
    while (is_paged && first < result->count && strcmp(result->entries[first].subject, request->after) <= 0)
        first++;
    response->has_more = is_paged && result->count - first > PAGE_MAX_SUBJECTS;
    response->n_versions = response->has_more ? PAGE_MAX_SUBJECTS : result->count - first;
    response->versions = request_array(r, response->n_versions, sizeof(*response->versions));
    if (response->versions == NULL)
        return ERR_TOO_LARGE;
    for (size_t i = 0; i < response->n_versions; i++) {
        const struct registry_entry *entry = &result->entries[first + i];
        Flotilla__Schemas__Version *m = create_message(r, &flotilla__schemas__version__descriptor);
        if (m == NULL || (m->schema = pack_schema(r, &entry->schema)) == NULL)
            return ERR_TOO_LARGE;
        m->subject = (char *)(uintptr_t)entry->subject;
        m->version = entry->version;
        m->id = entry->id;
        m->is_deleted = entry->is_deleted;
        response->versions[i] = m;
    }
    return 0;
}

static int error_of(const Flotilla__Schemas__Request *m, const struct registry_result *result)
{
    /* A client recognizes the retry of a successful deletion by these errors. */
    if (result->cause == REGISTRY_SOFT_DELETED)
        return m->operation == FLOTILLA__SCHEMAS__OPERATION__DELETE_VERSION ? ERR_UNKNOWN_SCHEMA_VERSION
                                                                            : ERR_UNKNOWN_SCHEMA_SUBJECT;
    return result->status;
}

static void on_result(void *data, const struct registry_result *result)
{
    struct request *r = data;
    Flotilla__Schemas__Response response = FLOTILLA__SCHEMAS__RESPONSE__INIT;
    int error = result->status != 0 ? error_of(r->message, result) : request_check_output(r);
    if (error == 0)
        error = pack_versions(r, result, &response);
    if (error != 0) {
        request_fail(r, error, result->message);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    response.status = &status;
    response.problems = (char **)(uintptr_t)result->problems;
    response.n_problems = result->problem_count;
    response.setting = (char *)(uintptr_t)result->setting;
    response.is_inherited = result->is_inherited;
    request_respond(r, &response.base);
}

/* ---- requests ---- */

static const char *optional(const char *text)
{
    return text[0] != '\0' ? text : NULL;
}

static bool unpack_schema(struct request *r, const Flotilla__Schemas__Schema *m,
                          struct registry_schema *schema)
{
    struct registry_reference *references = request_array(r, m->n_references, sizeof(*references));
    if (references == NULL)
        return false;
    for (size_t i = 0; i < m->n_references; i++) {
        const Flotilla__Schemas__Reference *reference = m->references[i];
        references[i] = (struct registry_reference){reference->name, reference->subject, reference->version};
    }
    *schema = (struct registry_schema){optional(m->format), (const char *)m->text.data, m->text.len,
                                       references, m->n_references};
    return true;
}

void native_schema_registry(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Schemas__Request *m = (const Flotilla__Schemas__Request *)message;
    if (m->operation == FLOTILLA__SCHEMAS__OPERATION__NONE ||
        (size_t)m->operation >= sizeof(operations) / sizeof(operations[0])) {
        request_fail(r, ERR_UNSUPPORTED, "this node does not know this operation of the schema registry");
        return;
    }
    struct registry_request request = {.operation = operations[m->operation],
                                       .subject = optional(m->subject),
                                       .prefix = optional(m->prefix),
                                       .version = m->version,
                                       .id = m->id,
                                       .setting = optional(m->setting),
                                       .deleted = m->deleted,
                                       .permanent = m->permanent,
                                       .force = m->force};
    if (m->schema != NULL && !unpack_schema(r, m->schema, &request.schema))
        request_fail(r, ERR_TOO_LARGE, "the schema has too many references");
    else
        registry_submit(request_session(r), &request, on_result, r);
}
