/* The stages that use the schema registry. A document holds the latest version of a subject. Only the
 * registry knows whether two texts are the same schema, so it does the comparison. */
#include "node/api/definitions/job.h"
#include "node/api/definitions/schemas.h"
#include "node/service/schemas/registry.h"
#include <string.h>

enum { SUBJECTS_IN_FLIGHT = 4, PLANNED_MAX = 256 };

json_t *apply_schema_arguments(const struct definition *d)
{
    json_t *references = json_array();
    for (size_t i = 0; i < d->schema.reference_count; i++) {
        char subject[REFERENCE_SUBJECT_SIZE];
        int version = schema_split_reference(&d->schema.references[i], subject);
        json_array_append_new(references, json_pack("{ss ss si}", "name", d->schema.references[i].name,
                                                    "subject", subject, "version", version));
    }
    return json_pack("{ss ss ss so}", "subject", d->name, "format", d->schema.format, "schema",
                     d->schema.text, "references", references);
}

/* ---- reading ---- */

static void end_reading(struct apply_task *task, int error, const char *detail)
{
    struct apply_job *job = task->job;
    if (job->is_export && error == ERR_SCHEMA_DENIED) {
        apply_job_omit(job, definitions_format(&job->current, "the schemas are incomplete: %s", detail));
        error = 0;
    }
    /* That error means that the subject was deleted after the listing. */
    apply_task_end(task, error == ERR_UNKNOWN_SCHEMA_SUBJECT ? 0 : error, detail);
}

static struct registry_call *create_call(struct apply_task *task)
{
    struct registry_call *req = apply_task_alloc(task, sizeof(*req));
    req->data = task;
    return req;
}

static void on_listed(struct registry_call *req, const struct registry_result *result)
{
    struct apply_task *task = req->data;
    struct apply_job *job = task->job;
    for (size_t i = 0; i < result->count; i++) {
        const struct registry_entry *e = &result->entries[i];
        json_object_set_new(job->latest_versions, e->subject, json_integer(e->version));
        if (job->is_export || job->prunes ||
            definitions_find_name(&job->wanted, KIND_SCHEMA, DEFAULT_VHOST, e->subject) != NULL)
            json_array_append_new(job->subjects, json_string(e->subject));
    }
    end_reading(task, result->status, result->message);
}

static void list_subjects(struct apply_task *task)
{
    struct apply_job *job = task->job;
    if (job->is_export || definitions_cover(&job->wanted, KIND_SCHEMA, job->prunes))
        registry_submit(job->session, create_call(task),
                        &(struct registry_request){.operation = REGISTRY_LIST_SUBJECTS}, on_listed);
    else
        apply_task_end(task, 0, NULL);
}

const struct apply_stage stage_list_subjects = {.start = list_subjects};

/* The set is not sorted yet, so a definition keeps its position. */
static struct definition *subject_of(const struct apply_task *task)
{
    return task->job->current.items[task->position];
}

static void on_version_found(struct apply_task *task, int error, json_t *found)
{
    if (error == 0)
        subject_of(task)->schema.matching_version =
            (int)json_integer_value(json_object_get(found, "version"));
    /* A schema is also invalid while its references are not registered yet. */
    end_reading(task, error == ERR_UNKNOWN_SCHEMA || error == ERR_INVALID_SCHEMA ? 0 : error,
                member_text(found, "detail"));
}

static void on_settings(struct apply_task *task, int error, json_t *settings)
{
    struct apply_job *job = task->job;
    const json_t *level = json_object_get(settings, "compatibility");
    const struct definition *wanted = definitions_find(&job->wanted, subject_of(task));
    if (strcmp(member_text(level, "source"), "subject") == 0)
        definitions_add_property(&job->current, subject_of(task),
                                 (struct property){"compatibility", .value = member_text(level, "value")});
    if (error == 0 && wanted != NULL)
        apply_task_call(task, "findSchema", apply_schema_arguments(wanted), on_version_found);
    else
        end_reading(task, error, member_text(settings, "detail"));
}

/* A reference to the latest version has no number, so that it is valid in another cluster too. */
static void add_references(struct apply_job *job, struct definition *d, const json_t *references)
{
    const json_t *r;
    for (size_t i = 0; (r = json_array_get(references, i)) != NULL; i++) {
        const char *subject = member_text(r, "subject");
        int version = (int)json_integer_value(json_object_get(r, "version"));
        if (version != json_integer_value(json_object_get(job->latest_versions, subject)) ||
            strchr(subject, ':') != NULL)
            subject = definitions_format(&job->current, "%s:%d", subject, version);
        definitions_add_reference(&job->current, d,
                                  (struct property){member_text(r, "name"), .value = subject});
    }
}

static void on_schema(struct apply_task *task, int error, json_t *schema)
{
    struct apply_job *job = task->job;
    if (error != 0) {
        end_reading(task, error, member_text(schema, "detail"));
        return;
    }
    task->position = (int64_t)job->current.count;
    struct definition *d =
        definitions_add(&job->current, KIND_SCHEMA, DEFAULT_VHOST, member_text(schema, "subject"), 0);
    d->schema.format = definitions_format(&job->current, "%s", member_text(schema, "format"));
    if (job->is_export)
        d->schema.text = definitions_format(&job->current, "%s", member_text(schema, "schema"));
    d->schema.version = (int)json_integer_value(json_object_get(schema, "version"));
    add_references(job, d, json_object_get(schema, "references"));
    apply_task_call(task, "getSchemaSettings", json_pack("{ss}", "subject", d->name), on_settings);
}

static void read_subject(struct apply_task *task)
{
    apply_task_call(task, "getSchema",
                    json_pack("{sO}", "subject", json_array_get(task->job->subjects, task->index)),
                    on_schema);
}

static size_t count_subjects(const struct apply_job *job)
{
    return json_array_size(job->subjects);
}

static size_t reading_window(const struct apply_job *job, size_t index)
{
    (void)job;
    (void)index;
    return SUBJECTS_IN_FLIGHT;
}

const struct apply_stage stage_read_subjects = {
    .count = count_subjects, .window = reading_window, .start = read_subject};

/* ---- testing. A schema is tested with the level and the references that it will have at its step. ---- */

static struct registry_schema schema_of(struct apply_task *task, const struct definition *d)
{
    struct registry_reference *references =
        apply_task_alloc(task, d->schema.reference_count * sizeof(*references));
    for (size_t i = 0; i < d->schema.reference_count; i++) {
        char subject[REFERENCE_SUBJECT_SIZE];
        int version = schema_split_reference(&d->schema.references[i], subject);
        references[i] = (struct registry_reference){
            d->schema.references[i].name, strcpy(apply_task_alloc(task, strlen(subject) + 1), subject),
            version};
    }
    return (struct registry_schema){d->schema.format, d->schema.text, strlen(d->schema.text), references,
                                    d->schema.reference_count};
}

/* Adds the schemas that `d` refers to and that the plan registers, each after its own references. The depth
 * is below SCHEMA_DEPTH_LIMIT. */
static void add_planned(struct apply_task *task, const struct definition *d, struct registry_entry *planned,
                        size_t *count)
{
    for (size_t i = 0; i < d->schema.reference_count && *count < PLANNED_MAX; i++) {
        int version;
        const struct definition *other =
            schema_referenced(&task->job->wanted, &d->schema.references[i], &version);
        bool is_needed = other != NULL && other != d && other->schema.is_planned;
        for (size_t k = 0; is_needed && k < *count; k++)
            is_needed = planned[k].subject != other->name;
        if (is_needed)
            add_planned(task, other, planned, count);
        if (is_needed && *count < PLANNED_MAX)
            planned[(*count)++] = (struct registry_entry){other->name, .schema = schema_of(task, other)};
    }
}

static void on_tested(struct registry_call *req, const struct registry_result *result)
{
    struct apply_task *task = req->data;
    const struct definition *d = task->job->plan.steps[task->index].definition;
    char title[DEFINITION_TEXT_SIZE];
    bool is_rejected = result->status == ERR_INVALID_SCHEMA || result->status == ERR_INVALID_ARGUMENT;
    if (is_rejected)
        mistake(&task->job->mistakes, d->line, "%s: %s", definition_title(d, title), result->message);
    else if (result->problem_count > 0)
        mistake(&task->job->mistakes, d->line, "%s: it is incompatible: %s", definition_title(d, title),
                result->problems[0]);
    apply_task_end(task, is_rejected ? 0 : result->status, result->message);
}

static void test_schema(struct apply_task *task)
{
    const struct step *step = &task->job->plan.steps[task->index];
    const struct definition *d = step->definition;
    const char *level = definition_get(d, "compatibility");
    struct registry_entry *planned = apply_task_alloc(task, PLANNED_MAX * sizeof(*planned));
    struct registry_request request = {REGISTRY_REHEARSE, d->name, .schema = schema_of(task, d),
                                       .setting = level, .planned = planned};
    add_planned(task, d, planned, &request.planned_count);
    registry_submit(task->job->session, create_call(task), &request, on_tested);
}

static size_t count_steps(const struct apply_job *job)
{
    return job->plan.count;
}

/* One at a time, so that the mistakes have the order of the steps. */
static size_t testing_window(const struct apply_job *job, size_t index)
{
    return job->plan.steps[index].definition->schema.is_planned;
}

const struct apply_stage stage_test_schemas = {
    .count = count_steps, .window = testing_window, .start = test_schema};
