/* Lookups and results that the registry's operations share. */
#include "node/base/assert.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/operation.h"
#include "node/session/authorize.h"
#include <stdarg.h>
#include <stdio.h>

const struct metadata *schema_op_metadata(const struct schema_op *op)
{
    return view_metadata(op->session.service);
}

const struct schema_subject *schema_op_subject(const struct schema_op *op)
{
    const char *name = op->request.subject;
    return name != NULL ? metadata_schema_subject(schema_op_metadata(op), name) : NULL;
}

void *schema_op_alloc(struct schema_op *op, size_t size)
{
    void *memory = arena_alloc(&op->attempt.arena, size);
    ASSERT(memory != NULL);
    return memory;
}

const char *schema_op_print(struct schema_op *op, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    size_t size = (size_t)vsnprintf(NULL, 0, format, arguments) + 1;
    va_end(arguments);
    char *text = schema_op_alloc(op, size);
    va_start(arguments, format);
    vsnprintf(text, size, format, arguments);
    va_end(arguments);
    return text;
}

int schema_op_reject(struct schema_op *op, enum registry_cause cause, const char *message)
{
    op->attempt.result.cause = cause;
    op->attempt.result.message = message;
    return ERR_INVALID_ARGUMENT;
}

int schema_op_require(struct schema_op *op, enum acl_operation right, const char *subject)
{
    int denial = subject != NULL ? authorize(&op->session, right, ACL_SCHEMA, subject)
                                 : authorize(&op->session, right, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial == 0)
        return 0;
    return SCHEMA_OP_FAIL(
        op, denial, "user %s lacks the right to %s on %s", op->session.user, acl_operation_name(right),
        subject != NULL ? schema_op_print(op, "the schema subject '%s'", subject) : "the cluster");
}

int schema_op_find(struct schema_op *op, int32_t number, bool deleted, const struct schema_version **version)
{
    const struct schema_subject *subject = schema_op_subject(op);
    *version = schema_subject_latest(subject, deleted);
    if (*version == NULL)
        return SCHEMA_OP_FAIL(op, ERR_UNKNOWN_SCHEMA_SUBJECT, "subject '%s' not found", op->request.subject);
    if (number != REGISTRY_LATEST)
        *version = schema_subject_version(subject, number, deleted);
    if (*version == NULL)
        return SCHEMA_OP_FAIL(op, ERR_UNKNOWN_SCHEMA_VERSION, "version %d of subject '%s' not found", number,
                              subject->name);
    return 0;
}

void schema_op_add(struct schema_op *op, const char *subject, const struct schema_version *version,
                   bool has_schema)
{
    const struct schema_meta *schema = version->schema;
    const char *format = schema_format_of(schema->type)->name;
    struct registry_entry entry = {
        subject, version->version, schema->id, version->is_deleted, {.format = format}};
    if (has_schema) {
        struct registry_reference *references =
            schema_op_alloc(op, schema->reference_count * sizeof(*references));
        for (size_t i = 0; i < schema->reference_count; i++) {
            const struct schema_reference *r = &schema->references[i];
            references[i] = (struct registry_reference){r->name, r->subject, r->version};
        }
        entry.schema =
            (struct registry_schema){format, schema->text, schema->size, references, schema->reference_count};
    }
    bytes_append(&op->attempt.entries, &entry, sizeof(entry));
}
