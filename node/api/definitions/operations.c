/* The operations that plan, apply and export a document of definitions. node/api/definitions/ does the work.
 */
#include "node/api/operations.h"
#include "node/api/definitions/job.h"
#include "node/api/problem.h"

#define PLANNING_STAGES                                                                                      \
    &stage_read_document, &stage_catch_up, &stage_read_cluster, &stage_read_vhosts, &stage_count_nodes,      \
        &stage_compare_passwords, &stage_list_subjects, &stage_read_subjects, &stage_plan,                   \
        &stage_test_schemas, &stage_count_contents

static void plan_definitions(struct api_call *call)
{
    static const struct apply_stage *const stages[] = {PLANNING_STAGES, &stage_report, NULL};
    struct apply_job *job = apply_job_create(call);
    job->is_dry_run = true;
    job->prunes = api_boolean(call, "prune");
    apply_job_run(job, stages);
}

static void apply_definitions(struct api_call *call)
{
    static const struct apply_stage *const stages[] = {PLANNING_STAGES, &stage_confirm, &stage_execute,
                                                       &stage_report, NULL};
    struct apply_job *job = apply_job_create(call);
    job->prunes = api_boolean(call, "prune");
    job->deletes_data = api_boolean(call, "delete_data");
    if (job->deletes_data && !job->prunes)
        apply_job_fail(job, ERR_INVALID_ARGUMENT, "delete_data applies only with prune");
    apply_job_run(job, stages);
}

static void export_definitions(struct api_call *call)
{
    static const struct apply_stage *const stages[] = {&stage_read_cluster,
                                                       &stage_read_vhosts,
                                                       &stage_list_subjects,
                                                       &stage_read_subjects,
                                                       &stage_measure_export,
                                                       &stage_export,
                                                       NULL};
    static const struct apply_stage *const rabbitmq_stages[] = {&stage_read_cluster, &stage_read_vhosts,
                                                                &stage_measure_export, &stage_export, NULL};
    struct apply_job *job = apply_job_create(call);
    job->is_export = true;
    if (api_string(call, "vhost", NULL) != NULL && !api_boolean(call, "rabbitmq"))
        apply_job_fail(job, ERR_INVALID_ARGUMENT, "vhost applies only with rabbitmq");
    apply_job_run(job, api_boolean(call, "rabbitmq") ? rabbitmq_stages : stages);
}

static const struct field file_fields[] = {
    STRING("path", REQUIRED, "The path as the document has it."),
    STRING("text", REQUIRED, "The schema."),
    STRING("format", OPTIONAL,
           "AVRO, which is the default, PROTOBUF or JSON, unless the document has a format."),
    NAMED("DefinitionFile"),
};

#define DOCUMENT_FIELDS                                                                                      \
    STRING("document", OPTIONAL, "The definitions, as the text of a file, which may be RabbitMQ's."),        \
        STRING("document_gzip_base64", OPTIONAL, "That text compressed, for a large document."),             \
        MAP("variables", OPTIONAL, "The secrets that the document writes as ${NAME}."),                      \
        OBJECT("files", OPTIONAL | LIST, file_fields, "The files of the schemas that the document names."),  \
        STRING_IN("vhost", OPTIONAL, 1, 255, "The destination of RabbitMQ's export of one virtual host."),   \
        BOOLEAN("prune", OPTIONAL, "Also delete the definitions that the document's sections lack."),        \
        BOOLEAN("optional_access", OPTIONAL, "Skip the users and ACLs if access control is off.")

static const struct field plan_body[] = {DOCUMENT_FIELDS, {0}};
static const struct field apply_body[] = {
    DOCUMENT_FIELDS,
    BOOLEAN("delete_data", OPTIONAL, "Let pruning delete topics and queues that are not empty."),
    STRING("digest", OPTIONAL,
           "That of a result. If the steps differ now, the call fails and changes nothing."),
    INTEGER_IN("pause_after_ms", OPTIONAL, 1, API_TIMEOUT_MAX_MS,
               "Return after about this time. A call with the result's digest continues, on any node."),
    {0},
};

static const struct field change_fields[] = {
    STRING("setting", REQUIRED, "The setting's name."),
    STRING("old", OPTIONAL, "Absent for the default. A secret is (hidden)."),
    STRING("new", OPTIONAL, "Absent for the default. A secret is (hidden)."),
    NAMED("PropertyChange"),
};
static const struct field step_fields[] = {
    STRING("action", REQUIRED, "create, change, delete or keep."),
    STRING(
        "kind", REQUIRED,
        "schema, topic, vhost, exchange, queue, binding, policy, operator-policy, user, acl or permission."),
    STRING("vhost", OPTIONAL, "The virtual host, for the kinds that have one."),
    STRING("name", REQUIRED, "The name, or a description of a binding or an ACL."),
    INTEGER("line", REQUIRED, "The line in the document, or 0."),
    OBJECT("changes", REQUIRED | LIST, change_fields, "The settings that change."),
    STRING("contents", OPTIONAL, "What a deletion would destroy. It then needs delete_data."),
    STRING("on_failure", OPTIONAL, "What now happens to a failing message, if the step has changed that."),
    STRING("reason", OPTIONAL, "Why pruning keeps the definition."),
    OBJECT("error", OPTIONAL, problem_fields, "Present if the step has failed."),
    NAMED("PlanStep"),
};
static const struct field mistake_fields[] = {INTEGER("line", REQUIRED, "The line in the document."),
                                              STRING("text", REQUIRED, "What is wrong."),
                                              NAMED("DefinitionMistake")};

#define WARNINGS_FIELD STRING("warnings", REQUIRED | LIST, "Remarks for the user.")
#define RESULT_FIELDS(steps_text)                                                                            \
    INTEGER("create", REQUIRED, "The plan's creations."), INTEGER("change", REQUIRED, "Its changes."),       \
        INTEGER("unchanged", REQUIRED, "The definitions that the cluster has already."),                     \
        INTEGER("delete", REQUIRED, "The plan's deletions."),                                                \
        INTEGER("keep", REQUIRED, "The definitions that pruning spares."),                                   \
        INTEGER("done", REQUIRED, "The steps that this call has completed."),                                \
        INTEGER("remaining", REQUIRED, "The steps that remain."),                                            \
        STRING("digest", REQUIRED, "Identifies the remaining steps."),                                       \
        OBJECT("steps", REQUIRED | LIST, step_fields, steps_text),                                           \
        INTEGER("omitted_steps", REQUIRED, "The creations after the first 25,000 steps."), WARNINGS_FIELD

static const struct field plan_fields[] = {
    RESULT_FIELDS("The differences, in the order of their execution."),
    OBJECT("mistakes", REQUIRED | LIST, mistake_fields, "The first 20. If there are any, the plan is empty."),
    {0},
};
static const struct field outcome_fields[] = {
    RESULT_FIELDS("The steps that this call has completed, and those that have failed."),
    BOOLEAN("failed", REQUIRED, "True if a step has failed, which has stopped the run."),
    {0},
};

const struct api_operation definition_operations[] = {
    {"exportDefinitions", "GET", "/v1/definitions", "Export the topics, queues, exchanges, schemas and ACLs",
     "describe on each listed definition",
     .parameters =
         (const struct field[]){
             BOOLEAN("json", OPTIONAL, "Write JSON instead of YAML."),
             BOOLEAN("users", OPTIONAL, "Also list the users, with their tags and permissions."),
             BOOLEAN("rabbitmq", OPTIONAL, "Write RabbitMQ's definitions.json, without password hashes."),
             STRING_IN("vhost", OPTIONAL, 1, 255, "Limits that format to one virtual host."),
             BOOLEAN("partial", OPTIONAL, "Return an export that omits something, instead of failing."),
             {0}},
     .result =
         (const struct field[]){STRING("document", REQUIRED, "The file's text."),
                                WARNINGS_FIELD,
                                BOOLEAN("complete", REQUIRED, "False if the warnings name an omission."),
                                {0}},
     .run = export_definitions},
    {"planDefinitions", "POST", "/v1/definitions/plan", "Compare a document of definitions with the cluster",
     "describe on each compared definition", .body = plan_body, .result = plan_fields, .is_read = true,
     .run = plan_definitions},
    {"applyDefinitions", "POST", "/v1/definitions/apply", "Give the cluster the definitions of a document",
     "that of each step's own operation", .body = apply_body, .result = outcome_fields, .is_idempotent = true,
     .run = apply_definitions},
    {0},
};
