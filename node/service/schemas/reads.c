/* The operations that read and list stored schemas. */
#include "node/service/metadata_view.h"
#include "node/service/schemas/operation.h"
#include "node/session/authorize.h"

/* Any number of versions can share a schema, so a list can be much larger than the registry. */
enum { LISTED_BYTES_MAX = 16 << 20, BYTES_PER_REFERENCE = 32 };

/* ---- one schema ---- */

static int serialize_job(struct schema_op *op)
{
    struct schema_attempt *a = &op->attempt;
    struct schema_problem problem;
    const void *compiled = schema_unit_compile(a->stored, &problem);
    if (compiled == NULL)
        return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "cannot serialize the schema: %s",
                              error_describe(&problem.error));
    schema_format_of(a->change.schema.type)->print_serialized(compiled, &a->serialized);
    return 0;
}

static int serialize(struct schema_op *op)
{
    return schema_op_work(op, serialize_job, NULL);
}

static int return_schema(struct schema_op *op, const char *subject, const struct schema_version *version)
{
    struct schema_attempt *a = &op->attempt;
    schema_op_add(op, schema_op_print(op, "%s", subject), version, true);
    if (!op->request.serialized || schema_format_of(version->schema->type)->print_serialized == NULL)
        return 0;
    /* The unit keeps the entry's schema valid. */
    a->stored =
        schema_compiler_get(op->session.service->schema_compiler, schema_op_metadata(op), version->schema);
    a->change.schema.type = version->schema->type;
    return a->stored != NULL ? schema_op_await_turn(op, serialize) : ERR_TOO_LARGE;
}

int schema_op_read_version(struct schema_op *op)
{
    const struct schema_version *version;
    int status = schema_op_find(op, op->request.version, op->request.deleted, &version);
    return status != 0 ? status : return_schema(op, op->request.subject, version);
}

/* Returns the subject's latest version with the id, or NULL. */
static const struct schema_version *version_with_id(const struct schema_subject *subject, int32_t id)
{
    for (size_t i = subject != NULL ? subject->version_count : 0; i-- > 0;)
        if (subject->versions[i].schema->id == id)
            return &subject->versions[i];
    return NULL;
}

static bool may_read(const struct session *session, const struct schema_subject *subject)
{
    return authorize_permits(session, ACL_READ, ACL_SCHEMA, subject->name);
}

bool schema_find_readable_use(const struct session *session, int32_t id, const char *preferred,
                              struct schema_use *use)
{
    const struct metadata *m = view_metadata(session->service);
    const struct schema_meta *schema = metadata_schema(m, id);
    const struct schema_subject *subject = preferred != NULL ? metadata_schema_subject(m, preferred) : NULL;
    bool is_readable = version_with_id(subject, id) != NULL && may_read(session, subject);
    for (size_t i = 0; !is_readable && schema_meta_subject_at(schema, i) != NULL; i++) {
        subject = schema_meta_subject_at(schema, i);
        is_readable = may_read(session, subject);
    }
    *use = (struct schema_use){subject->name, version_with_id(subject, id)};
    return is_readable;
}

static int find_use(struct schema_op *op, struct schema_use *use)
{
    int32_t id = op->request.id;
    if (metadata_schema(schema_op_metadata(op), id) == NULL)
        return SCHEMA_OP_FAIL(op, ERR_UNKNOWN_SCHEMA, "schema %d not found", id);
    bool is_readable = schema_find_readable_use(&op->session, id, op->request.subject, use);
    if (!is_readable && !op->has_caught_up)
        return ERR_UNKNOWN_SCHEMA; /* A readable subject may just have received the schema. */
    if (authorize(&op->session, ACL_READ, ACL_SCHEMA, use->subject) != 0)
        return SCHEMA_OP_FAIL(op, ERR_SCHEMA_DENIED,
                              "user %s lacks the right to read a subject that has schema %d",
                              op->session.user, id);
    return 0;
}

int schema_op_read_id(struct schema_op *op)
{
    struct schema_use use = {0};
    int status = find_use(op, &use);
    return status != 0 ? status : return_schema(op, use.subject, use.version);
}

/* ---- lists ---- */

struct filter {
    const char *prefix;
    bool latest_only;
    int32_t id;
    int32_t referenced_version; /* Of the request's subject. */
};

static bool matches(const struct schema_op *op, const struct filter *filter, const struct schema_meta *schema)
{
    if (filter->referenced_version == 0)
        return filter->id == 0 || filter->id == schema->id;
    for (size_t i = 0; i < schema->reference_count; i++)
        if (schema->references[i].version == filter->referenced_version &&
            strcmp(schema->references[i].subject, op->request.subject) == 0)
            return true;
    return false;
}

static size_t listed_size(const struct schema_meta *schema)
{
    size_t size = schema->size;
    for (size_t i = 0; i < schema->reference_count; i++)
        size +=
            BYTES_PER_REFERENCE + strlen(schema->references[i].name) + strlen(schema->references[i].subject);
    return size;
}

static int list(struct schema_op *op, struct filter filter)
{
    const struct metadata *m = schema_op_metadata(op);
    bool has_schemas = op->request.operation == REGISTRY_LIST_SCHEMAS, deleted = op->request.deleted;
    size_t bytes = 0;
    for (size_t i = 0; i < metadata_schema_subject_count(m); i++) {
        const struct schema_subject *subject = metadata_schema_subject_at(m, i);
        const struct schema_version *latest = schema_subject_latest(subject, false);
        /* A subject counts as deleted only if all its versions are. */
        if (deleted && (latest == NULL || op->request.operation != REGISTRY_LIST_SUBJECTS))
            latest = schema_subject_latest(subject, true);
        if (latest == NULL ||
            (filter.prefix != NULL && strncmp(subject->name, filter.prefix, strlen(filter.prefix)) != 0) ||
            !authorize_permits(&op->session, has_schemas ? ACL_READ : ACL_DESCRIBE, ACL_SCHEMA,
                               subject->name))
            continue;
        for (const struct schema_version *v = filter.latest_only ? latest : subject->versions; v <= latest;
             v++) {
            if ((v->is_deleted && !deleted) || !matches(op, &filter, v->schema))
                continue;
            bytes += has_schemas ? listed_size(v->schema) : 0;
            if (bytes > LISTED_BYTES_MAX)
                return SCHEMA_OP_FAIL(op, ERR_TOO_LARGE,
                                      "the schemas exceed %d bytes; select fewer subjects with a prefix",
                                      LISTED_BYTES_MAX);
            schema_op_add(op, subject->name, v, has_schemas);
        }
    }
    return 0;
}

int schema_op_list(struct schema_op *op)
{
    bool latest_only = op->request.latest_only || op->request.operation == REGISTRY_LIST_SUBJECTS;
    return list(op, (struct filter){.prefix = op->request.prefix, .latest_only = latest_only});
}

int schema_op_list_uses(struct schema_op *op)
{
    int status = find_use(op, &(struct schema_use){0});
    return status != 0 ? status : list(op, (struct filter){.id = op->request.id});
}

int schema_op_list_referrers(struct schema_op *op)
{
    const struct schema_version *version;
    int status = schema_op_find(op, op->request.version, op->request.version != REGISTRY_LATEST, &version);
    return status != 0 ? status : list(op, (struct filter){.referenced_version = version->version});
}

int schema_op_list_versions(struct schema_op *op)
{
    const struct schema_version *latest;
    int status = schema_op_find(op, REGISTRY_LATEST, op->request.deleted, &latest);
    if (status != 0)
        return status;
    for (const struct schema_version *v = schema_op_subject(op)->versions; v <= latest; v++)
        if (op->request.deleted || !v->is_deleted)
            schema_op_add(op, op->request.subject, v, false);
    return 0;
}

bool registry_shows_all_subjects(const struct session *session)
{
    const struct metadata *m = view_metadata(session->service);
    for (size_t i = 0; i < metadata_schema_subject_count(m); i++) {
        const struct schema_subject *subject = metadata_schema_subject_at(m, i);
        if (schema_subject_latest(subject, false) != NULL &&
            !authorize_permits(session, ACL_DESCRIBE, ACL_SCHEMA, subject->name))
            return false;
    }
    return true;
}
