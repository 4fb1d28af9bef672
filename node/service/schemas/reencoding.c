/* Implements reencoding.h. */
#include "node/service/schemas/reencoding.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/operation.h"
#include "proto/contract.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include "schema/protobuf/type_name.h"
#include <stdio.h>
#include <string.h>

enum { STEPS = 2 * 1000 * 1000 };

static int convert(struct reencoding *r, const void *schema, struct schema_work *work)
{
    struct bytes type = {0};
    int status = r->format != &schema_protobuf
                     ? 0
                     : schema_protobuf_type_name(schema, r->original + SCHEMA_PREFIX_SIZE,
                                                 r->original_size - SCHEMA_PREFIX_SIZE, &type, work);
    schema_prefix_append(&r->encoded, schema_prefix_id(r->original, r->original_size));
    if (status == 0)
        status = r->format->from_json(schema, (const char *)type.data, r->json, strlen(r->json), &r->encoded,
                                      work);
    bytes_close(&type);
    return status;
}

static void encode(struct decode_job *job)
{
    struct reencoding *r = container_of(job, struct reencoding, job);
    job->needs_more = schema_unit_compile_memory(r->unit) > job->max_bytes ||
                      json_text_exceeds(r->json, strlen(r->json), job->max_bytes);
    if (job->needs_more)
        return;
    struct schema_work work = {.steps_left = STEPS};
    const void *schema = schema_unit_compile(r->unit, &work.problem);
    int status = schema != NULL ? convert(r, schema, &work) : ERR_INVALID_ARGUMENT;
    error_clear(&r->failure);
    if (status != 0)
        error_set(&r->failure, status == ERR_TOO_LARGE ? status : ERR_INVALID_ARGUMENT, "%s%s%s",
                  work.problem.path, work.problem.path[0] != '\0' ? ": " : "",
                  error_describe(&work.problem.error));
}

static void on_encoded(struct decode_job *job)
{
    struct reencoding *r = container_of(job, struct reencoding, job);
    schema_unit_unref(r->unit);
    async_explain_with(&r->async, &r->failure);
    async_complete(&r->async, r->failure.code);
}

static int reject(struct reencoding *r, int status, const char *reason)
{
    async_explain_text(&r->async, reason);
    return status;
}

static int start_job(const struct session *session, struct reencoding *r)
{
    const struct service *s = session->service;
    int32_t id = schema_prefix_id(r->original, r->original_size);
    const struct schema_meta *schema = metadata_schema(view_metadata(s), id);
    struct schema_use use;
    if (id == 0)
        return reject(r, ERR_INVALID_ARGUMENT, "the original has no schema id; send text or base64 instead");
    if (schema == NULL)
        return reject(r, ERR_UNKNOWN_SCHEMA, "this node has no schema with the original's id");
    if (!schema_find_readable_use(session, id, NULL, &use))
        return reject(r, ERR_SCHEMA_DENIED, "the user lacks the right to read a subject that has the schema");
    if (json_text_exceeds(r->json, strlen(r->json), decode_pool_large_bytes(s->env)))
        return reject(r, ERR_TOO_LARGE, "the JSON needs more memory than memory-bytes allows");
    r->unit = schema_compiler_get(s->schema_compiler, view_metadata(s), schema);
    if (r->unit == NULL)
        return reject(r, ERR_TOO_LARGE, "the schema and its references are too large");
    r->format = schema_format_of(schema->type);
    decode_job_start(s->env, &r->job, turn_owner_of(session->account), encode, on_encoded);
    return 0;
}

ASYNC_DEFINE_DELIVER(deliver, struct reencoding)

void reencoding_start(const struct session *session, struct reencoding *r,
                      void (*cb)(struct reencoding *r, int status))
{
    static const struct async_type type = {.deliver = deliver};
    r->cb = cb;
    async_begin(&r->async, &type, session->service->env);
    int status = start_job(session, r);
    if (status != 0)
        async_complete_later(&r->async, status);
    async_submitted(&r->async);
}
