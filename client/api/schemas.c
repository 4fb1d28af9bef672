/* Implements flotilla_schemas.h. Every request may be repeated after a lost response: a registration finds
 * the version that it added, a setting keeps its value, and a deletion names its version by number. */
#include "client/api/client.h"
#include "client/include/flotilla_schemas.h"
#include "proto/schema/client_schemas.pb-c.h"

enum {
    /* A node has lower limits, but closes the connection without a reason if a frame is too large. */
    REQUEST_MAX_BYTES = 4 * 1024 * 1024,
    /* Limits the memory that responses take, because client_result_alloc aborts if the arena is full. */
    RESPONSES_MAX_BYTES = 96 * 1024 * 1024,
};

#define OPERATION(name) FLOTILLA__SCHEMAS__OPERATION__##name

struct call {
    struct flotilla_client *client;
    uint64_t deadline_ns;
    char *error;
    size_t error_size;
    Flotilla__Schemas__Request request;
    Flotilla__Schemas__Response *response;
    void *result; /* Its arena holds the responses. */
    bool maybe_applied;
};

union result {
    struct flotilla_schema_version version;
    struct flotilla_schema_versions versions;
    struct flotilla_schema_problems problems;
    struct flotilla_config_entry setting;
};

static struct call call_begin(struct flotilla_client *client, Flotilla__Schemas__Operation operation,
                              const char *subject, unsigned flags, int timeout_ms, char *error,
                              size_t error_size)
{
    struct call c = {.client = client,
                     .deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms),
                     .error = error,
                     .error_size = error_size,
                     .request = FLOTILLA__SCHEMAS__REQUEST__INIT,
                     .result = client_result_create(sizeof(union result))};

    c.request.operation = operation;
    c.request.subject = (char *)(uintptr_t)subject;
    c.request.deleted = (flags & FLOTILLA_SCHEMA_DELETED) != 0;
    c.request.permanent = (flags & FLOTILLA_SCHEMA_PERMANENT) != 0;
    c.request.force = (flags & FLOTILLA_SCHEMA_FORCE) != 0;
    return c;
}

/* Returns the result if `rc` is 0. Otherwise frees it and returns NULL. */
static void *call_end(const struct call *c, int rc)
{
    if (rc == 0)
        return c->result;
    flotilla_result_free(c->result);
    return NULL;
}

static int call_fail(const struct call *c, int status, const char *message)
{
    return client_error(c->error, c->error_size, status, "%s", message);
}

static int call_check_response(const struct call *c)
{
    if (client_result_arena(c->result)->allocated_bytes > RESPONSES_MAX_BYTES)
        return call_fail(c, ERR_TOO_LARGE, "the response is too large");
    for (size_t i = 0; i < c->response->n_versions; i++)
        if (c->response->versions[i]->schema == NULL)
            return call_fail(c, ERR_PROTOCOL, "the response has a version without a schema");
    return 0;
}

static int call_run(struct call *c)
{
    uint64_t now = client_now_ns();
    const struct client_request request = {
        .call = {.type = FRAME_SCHEMA_REGISTRY,
                 .timeout_ns = c->deadline_ns > now ? c->deadline_ns - now : 0},
        .message = &c->request.base,
    };

    if (c->result == NULL)
        return call_fail(c, ERR_OUT_OF_MEMORY, "out of memory");
    /* A node would take an empty subject for the global setting. */
    if (c->request.subject != NULL && c->request.subject[0] == '\0')
        return call_fail(c, ERR_INVALID_ARGUMENT, "the subject is empty");
    if (protobuf_c_message_get_packed_size(request.message) > REQUEST_MAX_BYTES)
        return call_fail(c, ERR_TOO_LARGE, "the request is too large; a schema is limited to 1 MiB");
    int rc = client_request_run(c->client, &request, client_result_arena(c->result),
                                &flotilla__schemas__response__descriptor, &c->response, &c->maybe_applied,
                                c->error, c->error_size);
    return rc != 0 ? rc : call_check_response(c);
}

static int call_run_with_schema(struct call *c, const struct flotilla_schema *schema)
{
    Flotilla__Schemas__Schema m = FLOTILLA__SCHEMAS__SCHEMA__INIT;
    Flotilla__Schemas__Reference *references =
        core_alloc((schema->reference_count + 1) * sizeof(*references));

    m.format = (char *)(uintptr_t)schema->format;
    m.text = (ProtobufCBinaryData){schema->size, (uint8_t *)(uintptr_t)schema->text};
    m.references = core_alloc((schema->reference_count + 1) * sizeof(*m.references));
    m.n_references = schema->reference_count;
    for (size_t i = 0; i < schema->reference_count; i++) {
        flotilla__schemas__reference__init(&references[i]);
        references[i].name = (char *)(uintptr_t)schema->references[i].name;
        references[i].subject = (char *)(uintptr_t)schema->references[i].subject;
        references[i].version = schema->references[i].version;
        m.references[i] = &references[i];
    }
    c->request.schema = &m;
    int rc = call_run(c);
    c->request.schema = NULL;
    free(m.references);
    free(references);
    return rc;
}

/* ---- results ---- */

static struct flotilla_schema_version unpack_version(void *result, const Flotilla__Schemas__Version *m)
{
    const Flotilla__Schemas__Schema *schema = m->schema;
    struct flotilla_schema_reference *references =
        client_result_alloc(result, schema->n_references * sizeof(*references));
    char *text = client_result_alloc(result, schema->text.len + 1);

    if (schema->text.len > 0)
        memcpy(text, schema->text.data, schema->text.len);
    for (size_t i = 0; i < schema->n_references; i++) {
        const Flotilla__Schemas__Reference *r = schema->references[i];
        references[i] = (struct flotilla_schema_reference){r->name, r->subject, r->version};
    }
    return (struct flotilla_schema_version){
        .subject = m->subject,
        .version = m->version,
        .id = m->id,
        .deleted = m->is_deleted,
        .schema = {schema->format, text, schema->text.len, references, schema->n_references}};
}

/* Ends a call that returned `rc`, and whose result is one version. */
static int return_version(const struct call *c, int rc, const struct flotilla_schema_version **out)
{
    if (rc == 0 && c->response->n_versions != 1)
        rc = call_fail(c, ERR_PROTOCOL, "the response does not have exactly one version");
    struct flotilla_schema_version *version = call_end(c, rc);
    if (rc == 0)
        *version = unpack_version(version, c->response->versions[0]);
    *out = version;
    return rc;
}

/* Requests all pages of a list, and ends the call. */
static int return_list(struct call *c, const struct flotilla_schema_versions **out)
{
    struct bytes pointers;
    int rc;

    bytes_init(&pointers);
    do {
        rc = call_run(c);
        for (size_t i = 0; rc == 0 && i < c->response->n_versions; i++) {
            struct flotilla_schema_version *version = client_result_alloc(c->result, sizeof(*version));
            *version = unpack_version(c->result, c->response->versions[i]);
            bytes_append(&pointers, &version, sizeof(version));
            c->request.after = c->response->versions[i]->subject;
        }
    } while (rc == 0 && c->response->has_more);
    struct flotilla_schema_versions *list = call_end(c, rc);
    if (rc == 0 && pointers.size > 0) {
        list->versions = memcpy(client_result_alloc(list, pointers.size), pointers.data, pointers.size);
        list->count = pointers.size / sizeof(*list->versions);
    }
    bytes_close(&pointers);
    *out = list;
    return rc;
}

/* ---- reads ---- */

int flotilla_schema_read(struct flotilla_client *client, const char *subject, int32_t version, unsigned flags,
                         int timeout_ms, const struct flotilla_schema_version **out, char *error,
                         size_t error_size)
{
    struct call c =
        call_begin(client, OPERATION(READ_VERSION), subject, flags, timeout_ms, error, error_size);

    c.request.version = version;
    return return_version(&c, call_run(&c), out);
}

int flotilla_schema_read_id(struct flotilla_client *client, int32_t id, int timeout_ms,
                            const struct flotilla_schema_version **out, char *error, size_t error_size)
{
    struct call c = call_begin(client, OPERATION(READ_ID), NULL, 0, timeout_ms, error, error_size);

    c.request.id = id;
    return return_version(&c, call_run(&c), out);
}

int flotilla_schema_list_subjects(struct flotilla_client *client, const char *prefix, unsigned flags,
                                  int timeout_ms, const struct flotilla_schema_versions **out, char *error,
                                  size_t error_size)
{
    struct call c = call_begin(client, OPERATION(LIST_SUBJECTS), NULL, flags, timeout_ms, error, error_size);

    c.request.prefix = (char *)(uintptr_t)prefix;
    return return_list(&c, out);
}

int flotilla_schema_list_versions(struct flotilla_client *client, const char *subject, unsigned flags,
                                  int timeout_ms, const struct flotilla_schema_versions **out, char *error,
                                  size_t error_size)
{
    struct call c =
        call_begin(client, OPERATION(LIST_VERSIONS), subject, flags, timeout_ms, error, error_size);

    return return_list(&c, out);
}

/* ---- changes ---- */

int flotilla_schema_register(struct flotilla_client *client, const char *subject,
                             const struct flotilla_schema *schema, int timeout_ms,
                             const struct flotilla_schema_version **out, char *error, size_t error_size)
{
    struct call c = call_begin(client, OPERATION(REGISTER), subject, 0, timeout_ms, error, error_size);

    return return_version(&c, call_run_with_schema(&c, schema), out);
}

int flotilla_schema_check(struct flotilla_client *client, const char *subject, int32_t version,
                          const struct flotilla_schema *schema, int timeout_ms,
                          const struct flotilla_schema_problems **out, char *error, size_t error_size)
{
    struct call c = call_begin(client, OPERATION(CHECK), subject, 0, timeout_ms, error, error_size);

    c.request.version = version;
    int rc = call_run_with_schema(&c, schema);
    struct flotilla_schema_problems *list = call_end(&c, rc);
    if (rc == 0)
        *list = (struct flotilla_schema_problems){(const char *const *)c.response->problems,
                                                  c.response->n_problems};
    *out = list;
    return rc;
}

int flotilla_schema_delete(struct flotilla_client *client, const char *subject, int32_t version,
                           unsigned flags, int timeout_ms, char *error, size_t error_size)
{
    if (version < 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "a deletion needs the version's number");
    struct call c = call_begin(client, version > 0 ? OPERATION(DELETE_VERSION) : OPERATION(DELETE_SUBJECT),
                               subject, flags, timeout_ms, error, error_size);

    c.request.version = version;
    int rc = call_run(&c);
    flotilla_result_free(c.result);
    bool is_gone = rc == ERR_UNKNOWN_SCHEMA_SUBJECT || rc == ERR_UNKNOWN_SCHEMA_VERSION;
    return is_gone && c.maybe_applied ? client_error(error, error_size, 0, "%s", "") : rc;
}

/* ---- settings ---- */

int flotilla_schema_setting_get(struct flotilla_client *client, const char *subject,
                                enum flotilla_schema_setting setting, int timeout_ms,
                                const struct flotilla_config_entry **out, char *error, size_t error_size)
{
    bool is_mode = setting == FLOTILLA_SCHEMA_MODE;
    struct call c = call_begin(client, is_mode ? OPERATION(GET_MODE) : OPERATION(GET_COMPATIBILITY), subject,
                               0, timeout_ms, error, error_size);
    int rc = call_run(&c);
    struct flotilla_config_entry *entry = call_end(&c, rc);

    if (rc == 0)
        *entry = (struct flotilla_config_entry){.name = is_mode ? "mode" : "compatibility",
                                                .value = c.response->setting,
                                                .is_default = c.response->is_inherited};
    *out = entry;
    return rc;
}

int flotilla_schema_setting_set(struct flotilla_client *client, const char *subject,
                                enum flotilla_schema_setting setting, const char *value, unsigned flags,
                                int timeout_ms, char *error, size_t error_size)
{
    /* A node would take an empty value for a reset. */
    if (value != NULL && value[0] == '\0')
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "the value is empty");
    bool is_mode = setting == FLOTILLA_SCHEMA_MODE;
    struct call c = call_begin(client, is_mode ? OPERATION(SET_MODE) : OPERATION(SET_COMPATIBILITY), subject,
                               flags, timeout_ms, error, error_size);

    c.request.setting = (char *)(uintptr_t)value;
    int rc = call_run(&c);
    flotilla_result_free(c.result);
    return value == NULL && rc == ERR_UNKNOWN_SCHEMA_SUBJECT ? client_error(error, error_size, 0, "%s", "")
                                                             : rc;
}
