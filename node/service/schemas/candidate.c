/* The operations that submit a schema, the candidate: register, look up and check.
 *
 * One job compiles the candidate. Each comparison with a version is a further job, so a long history needs
 * neither a long job nor all of its schemas in memory. */
#include "node/service/schemas/operation.h"
#include "proto/util/utf8.h"

enum {
    COMPARE_STEPS = 50 * 1000 * 1000, /* For all comparisons of an attempt together. */
    PROBLEMS_IN_MESSAGE = 5,
};

static const struct {
    bool backward, forward, transitive;
} levels[SCHEMA_COMPATIBILITIES] = {
    [SCHEMA_BACKWARD] = {.backward = true},
    [SCHEMA_BACKWARD_TRANSITIVE] = {.backward = true, .transitive = true},
    [SCHEMA_FORWARD] = {.forward = true},
    [SCHEMA_FORWARD_TRANSITIVE] = {.forward = true, .transitive = true},
    [SCHEMA_FULL] = {.backward = true, .forward = true},
    [SCHEMA_FULL_TRANSITIVE] = {.backward = true, .forward = true, .transitive = true},
};

/* ---- jobs, which run on a worker thread ---- */

static bool is_text(const struct schema_meta *schema)
{
    return memchr(schema->text, '\0', schema->size) == NULL &&
           utf8_span(schema->text, schema->size) == schema->size;
}

static int compile_job(struct schema_op *op)
{
    /* A comparison holds a second schema. */
    const size_t max_bytes = decode_pool_large_bytes(op->session.service->env) / 2;
    if (schema_unit_parse_memory(op->attempt.candidate) > max_bytes)
        return SCHEMA_OP_FAIL(
            op, ERR_INVALID_SCHEMA,
            "the schema's JSON needs more than %zu MiB of memory; use a smaller schema%s", max_bytes >> 20,
            max_bytes < DECODE_LARGE_BYTES / 2 ? ", or raise memory-bytes or lower cores" : "");
    struct schema_attempt *a = &op->attempt;
    const struct schema_format *format = schema_format_of(a->change.schema.type);
    struct schema_problem problem;
    const void *compiled = schema_unit_compile(a->candidate, &problem);
    const struct schema_problem *flaw = compiled == NULL       ? &problem
                                        : format->flaw != NULL ? format->flaw(compiled)
                                                               : NULL;
    if (flaw != NULL)
        a->flaw =
            schema_op_print(op, "invalid %s schema%s%s: %s", format->name,
                            flaw->path[0] != '\0' ? " at " : "", flaw->path, error_describe(&flaw->error));
    if (compiled != NULL)
        format->print(compiled, &a->text);
    else if (is_text(&a->change.schema))
        bytes_append(&a->text, a->change.schema.text, a->change.schema.size);
    else
        return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "%s", a->flaw);
    a->change.schema.size = a->text.size;
    bytes_put_u8(&a->text, 0);
    a->change.schema.text = (const char *)a->text.data;
    if (compiled != NULL && op->request.serialized && format->print_serialized != NULL)
        format->print_serialized(compiled, &a->serialized);
    return 0;
}

static void add_problem(struct schema_op *op, const struct schema_problem *problem, const char *relation)
{
    struct schema_attempt *a = &op->attempt;
    if (a->result.problem_count == 0 && problem->unreadable_type != NULL) {
        a->result.unreadable_type = schema_op_print(op, "%.255s", problem->unreadable_type);
        a->result.has_other_root_kind = problem->has_other_root_kind;
    }
    if (a->result.problem_count < SCHEMA_PROBLEMS_MAX)
        a->problems[a->result.problem_count++] =
            schema_op_print(op, "%s at %s: %s (not %s with version %d)", problem->rule, problem->path,
                            error_describe(&problem->error), relation, a->compared_version);
}

static void report_backward(void *data, const struct schema_problem *problem)
{
    add_problem(data, problem, "backward compatible");
}

static void report_forward(void *data, const struct schema_problem *problem)
{
    add_problem(data, problem, "forward compatible");
}

static int compare_job(struct schema_op *op)
{
    struct schema_attempt *a = &op->attempt;
    const struct schema_format *format = schema_format_of(a->change.schema.type);
    const void *candidate = schema_unit_compile(a->candidate, &a->work.problem);
    const void *stored = schema_unit_compile(a->stored, &a->work.problem);
    int status = candidate != NULL && stored != NULL ? 0 : ERR_INVALID_SCHEMA;
    if (status == 0 && levels[a->level].backward)
        status = format->compare(candidate, stored, report_backward, op, &a->work);
    if (status == 0 && levels[a->level].forward)
        status = format->compare(stored, candidate, report_forward, op, &a->work);
    if (status == 0 || a->result.problem_count > 0)
        return 0;
    return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "cannot compare the schema with version %d: %s%s",
                          a->compared_version, error_describe(&a->work.problem.error),
                          stored == NULL ? "; delete that version, or set the compatibility to NONE" : "");
}

/* ---- compatibility ---- */

static int fail_too_large(struct schema_op *op)
{
    return SCHEMA_OP_FAIL(
        op, ERR_INVALID_SCHEMA,
        "with its direct and indirect references, a schema is limited to %d references and %d bytes",
        SCHEMA_UNIT_REFERENCES_MAX, SCHEMA_UNIT_BYTES_MAX);
}

static int act_on_verdict(struct schema_op *op)
{
    struct schema_attempt *a = &op->attempt;
    if (op->request.operation != REGISTRY_REGISTER)
        return 0;
    if (a->result.problem_count == 0)
        return schema_op_propose(op);
    const char *text = a->problems[0];
    for (size_t i = 1; i < a->result.problem_count && i < PROBLEMS_IN_MESSAGE; i++)
        text = schema_op_print(op, "%s; %s", text, a->problems[i]);
    return SCHEMA_OP_FAIL(op, ERR_INCOMPATIBLE_SCHEMA,
                          "the schema is incompatible with an earlier schema of subject '%s': %s",
                          op->request.subject, text);
}

/* Returns the newest version that remains to be compared, or NULL. */
static const struct schema_version *next_version(struct schema_op *op)
{
    struct schema_attempt *a = &op->attempt;
    const struct schema_subject *subject = schema_op_subject(op);
    int32_t only = op->request.operation == REGISTRY_CHECK ? op->request.version : 0;
    while (a->unvisited > 0) {
        const struct schema_version *version = &subject->versions[--a->unvisited];
        if (version->is_deleted || (only > 0 && version->version != only))
            continue;
        if (only != 0 || !levels[a->level].transitive)
            a->unvisited = 0;
        return version;
    }
    return NULL;
}

static int compare_next(struct schema_op *op)
{
    static const struct schema_problem other_type = {
        .path = "$",
        .rule = "SCHEMA_TYPE_CHANGED",
        .error = {ERR_INCOMPATIBLE_SCHEMA, .message = "the formats differ"}};
    struct schema_attempt *a = &op->attempt;
    const struct metadata *m = schema_op_metadata(op);
    if (metadata_schema_revision(m, op->request.subject) != a->change.revision)
        return ERR_CONFLICT;
    const struct schema_version *version = next_version(op);
    if (version == NULL || a->result.problem_count > 0)
        return act_on_verdict(op);
    a->compared_version = version->version;
    if (version->schema->type != a->change.schema.type) {
        add_problem(op, &other_type, "compatible");
        return act_on_verdict(op);
    }
    schema_unit_unref(a->stored);
    a->stored = schema_compiler_get(op->session.service->schema_compiler, m, version->schema);
    return a->stored != NULL ? schema_op_work(op, compare_job, compare_next) : fail_too_large(op);
}

static int start_comparing(struct schema_op *op)
{
    struct schema_attempt *a = &op->attempt;
    const struct schema_subject *subject = schema_op_subject(op);
    a->level = op->request.operation == REGISTRY_REHEARSE
                   ? schema_op_assumed_level(op)
                   : metadata_schema_compatibility(schema_op_metadata(op), op->request.subject);
    if (op->request.only_reads && a->level != SCHEMA_NONE)
        a->level = levels[a->level].backward && levels[a->level].transitive ? SCHEMA_BACKWARD_TRANSITIVE
                                                                            : SCHEMA_BACKWARD;
    a->work.ignores_record_names = op->request.ignores_record_names;
    a->unvisited = subject != NULL && a->level != SCHEMA_NONE ? subject->version_count : 0;
    a->work.steps_left = COMPARE_STEPS;
    return compare_next(op);
}

/* ---- the operations, once the candidate is compiled ---- */

static int look_up(struct schema_op *op)
{
    const struct registry_request *q = &op->request;
    const struct schema_version *version;
    int status = schema_op_find(op, REGISTRY_LATEST, q->deleted, &version);
    if (status != 0)
        return status;
    version = schema_subject_find(schema_op_subject(op), &op->attempt.change.schema, q->deleted);
    if (version == NULL)
        return SCHEMA_OP_FAIL(op, ERR_UNKNOWN_SCHEMA, "schema not found in subject '%s'", q->subject);
    schema_op_add(op, q->subject, version, true);
    return 0;
}

static int check(struct schema_op *op)
{
    const struct schema_version *version;
    int status = op->request.version > 0 ? schema_op_find(op, op->request.version, false, &version) : 0;
    if (status == 0 && op->request.only_reads)
        status = schema_op_find(op, REGISTRY_LATEST, false, &version);
    return status != 0 ? status : start_comparing(op);
}

static int rehearse(struct schema_op *op)
{
    enum schema_mode mode = metadata_schema_mode(schema_op_metadata(op), op->request.subject);
    if (mode == SCHEMA_READWRITE)
        return start_comparing(op);
    return schema_op_reject(op, REGISTRY_NOT_PERMITTED,
                            mode == SCHEMA_IMPORT ? "the subject is in import mode"
                                                  : "the subject is in read-only mode");
}

static int register_version(struct schema_op *op)
{
    const struct registry_request *q = &op->request;
    const struct metadata *m = schema_op_metadata(op);
    struct schema_change *change = &op->attempt.change;
    const struct schema_version *existing =
        schema_subject_find(schema_op_subject(op), &change->schema, false);
    if (existing != NULL && (q->id == 0 || q->id == existing->schema->id) &&
        (q->version <= 0 || q->version == existing->version)) {
        schema_op_add(op, q->subject, existing, true);
        return 0;
    }
    /* The stored text can be longer than the submitted one, and must respect the limits too. */
    struct schema_unit *as_stored = schema_unit_create(m, &change->schema);
    if (as_stored == NULL)
        return fail_too_large(op);
    schema_unit_unref(as_stored);

    change->action = SCHEMA_REGISTER;
    change->setting = q->defaults_to_full ? SCHEMA_FULL : SCHEMA_COMPATIBILITY_UNSET;
    change->schema.id = q->id;
    change->version = q->version > 0 ? q->version : 0;
    /* An import copies a history unchecked. In the read-only modes, the controller rejects the change. */
    return metadata_schema_mode(m, q->subject) == SCHEMA_READWRITE ? start_comparing(op)
                                                                   : schema_op_propose(op);
}

/* Stored records name the ids of an import, so it keeps even a schema that does not compile. The producers of
 * those records then register it again, or look it up. */
static bool tolerates_flaw(const struct schema_op *op)
{
    const struct registry_request *q = &op->request;
    return (q->operation == REGISTRY_REGISTER || q->operation == REGISTRY_LOOK_UP) &&
           (metadata_schema_mode(schema_op_metadata(op), q->subject) == SCHEMA_IMPORT ||
            schema_subject_find(schema_op_subject(op), &op->attempt.change.schema,
                                q->operation == REGISTRY_LOOK_UP && q->deleted) != NULL);
}

static int on_compiled(struct schema_op *op)
{
    const struct metadata *m = schema_op_metadata(op);
    struct schema_change *change = &op->attempt.change;
    for (size_t i = 0; i < change->schema.reference_count; i++)
        if (change->schema.references[i].version >= 0 &&
            metadata_schema(m, change->schema.references[i].id) == NULL)
            return ERR_CONFLICT;
    if (op->attempt.flaw != NULL && !tolerates_flaw(op))
        return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "%s", op->attempt.flaw);
    change->revision = metadata_schema_revision(m, op->request.subject);
    if (op->request.operation == REGISTRY_LOOK_UP)
        return look_up(op);
    if (op->request.operation == REGISTRY_REHEARSE)
        return rehearse(op);
    return op->request.operation == REGISTRY_CHECK ? check(op) : register_version(op);
}

/* ---- references ---- */

static bool has_size(const char *text, size_t max)
{
    return text != NULL && text[0] != '\0' && strlen(text) <= max;
}

/* Returns the position among the first `count` planned schemas of the one that the reference names, or
 * `count`. */
static size_t find_planned(const struct schema_op *op, const struct registry_reference *r, size_t count)
{
    const struct schema_version *last =
        schema_subject_latest(metadata_schema_subject(schema_op_metadata(op), r->subject), true);
    bool is_next = r->version == REGISTRY_LATEST || r->version - 1 == (last != NULL ? last->version : 0);
    size_t i = 0;
    while (i < count && (!is_next || strcmp(op->request.planned[i].subject, r->subject) != 0))
        i++;
    return i;
}

static int resolve_reference(struct schema_op *op, const struct registry_reference *r, size_t planned_count,
                             struct schema_reference *resolved)
{
    if (!has_size(r->name, SCHEMA_REFERENCE_NAME_MAX) || !has_size(r->subject, SCHEMA_SUBJECT_MAX))
        return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA,
                              "a reference needs a name of 1 to %d bytes and a subject of 1 to %d bytes",
                              SCHEMA_REFERENCE_NAME_MAX, SCHEMA_SUBJECT_MAX);
    int denial = schema_op_require(op, ACL_READ, r->subject);
    if (denial != 0)
        return denial;
    size_t planned = planned_count > 0 ? find_planned(op, r, planned_count) : 0;
    if (planned < planned_count) {
        *resolved = (struct schema_reference){r->name, r->subject, .version = -1 - (int32_t)planned};
        return strcmp(op->request.planned[planned].schema.format, op->request.schema.format) == 0
                   ? 0
                   : SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "reference '%s' names a schema of another format",
                                    r->name);
    }
    const struct schema_subject *subject = metadata_schema_subject(schema_op_metadata(op), r->subject);
    bool deleted = op->request.operation == REGISTRY_LOOK_UP && op->request.deleted;
    const struct schema_version *version = r->version == REGISTRY_LATEST
                                               ? schema_subject_latest(subject, false)
                                               : schema_subject_version(subject, r->version, deleted);
    if (version == NULL && schema_subject_version(subject, r->version, true) != NULL)
        return SCHEMA_OP_FAIL(
            op, ERR_INVALID_SCHEMA,
            "reference '%s' names version %d of subject '%s', which is soft-deleted; use another version",
            r->name, r->version, r->subject);
    if (version == NULL)
        return SCHEMA_OP_FAIL(
            op, ERR_INVALID_SCHEMA,
            "reference '%s' names version %d of subject '%s', which does not exist; register it first",
            r->name, r->version, r->subject);
    if (version->schema->type != op->attempt.change.schema.type)
        return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "reference '%s' names a schema of another format",
                              r->name);
    *resolved = (struct schema_reference){r->name, r->subject, version->version, version->schema->id};
    return 0;
}

static int resolve_references(struct schema_op *op, const struct registry_schema *schema,
                              size_t planned_count, struct schema_meta *resolved)
{
    struct schema_reference *references = schema_op_alloc(op, schema->reference_count * sizeof(*references));
    int status = 0;
    for (size_t i = 0; i < schema->reference_count && status == 0; i++)
        status = resolve_reference(op, &schema->references[i], planned_count, &references[i]);
    resolved->references = references;
    resolved->reference_count = schema->reference_count;
    return status;
}

static int start_compiling(struct schema_op *op)
{
    struct schema_attempt *a = &op->attempt;
    const struct registry_request *q = &op->request;
    struct schema_meta *planned = schema_op_alloc(op, q->planned_count * sizeof(*planned));
    int status = 0;
    for (size_t i = 0; i < q->planned_count && status == 0; i++) {
        const struct registry_schema *schema = &q->planned[i].schema;
        planned[i] =
            (struct schema_meta){.type = a->change.schema.type, .text = schema->text, .size = schema->size};
        status = resolve_references(op, schema, i, &planned[i]);
    }
    if (status != 0 ||
        (status = resolve_references(op, &q->schema, q->planned_count, &a->change.schema)) != 0)
        return status;
    a->candidate = schema_unit_create_planned(schema_op_metadata(op), &a->change.schema, planned);
    if (a->candidate == NULL)
        return fail_too_large(op);
    /* Errors and verdicts also reveal the fields of indirect references. */
    const struct schema_reference *r;
    for (size_t i = 0; status == 0 && (r = schema_unit_reference(a->candidate, i)) != NULL; i++)
        status = schema_op_require(op, ACL_READ, r->subject);
    return status != 0 ? status : schema_op_work(op, compile_job, on_compiled);
}

int schema_op_examine(struct schema_op *op)
{
    const struct registry_schema *schema = &op->request.schema;
    enum schema_type type = SCHEMA_AVRO;
    while (schema->format != NULL && strcmp(schema->format, schema_format_of(type)->name) != 0)
        if (++type == SCHEMA_TYPES)
            return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "unknown schema type; use AVRO, PROTOBUF or JSON");
    if (schema->size == 0 || schema->size > SCHEMA_TEXT_MAX ||
        schema->reference_count > SCHEMA_REFERENCES_MAX)
        return SCHEMA_OP_FAIL(op, ERR_INVALID_SCHEMA, "a schema has 1 to %d bytes and at most %d references",
                              SCHEMA_TEXT_MAX, SCHEMA_REFERENCES_MAX);
    op->attempt.change.schema =
        (struct schema_meta){.type = type, .text = schema->text, .size = schema->size};
    return schema_op_await_turn(op, start_compiling);
}
