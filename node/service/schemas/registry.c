/* Admits the registry's operations and runs their steps.
 *
 * One operation at a time uses a worker thread, so schemas cannot occupy the threads that storage needs, and
 * only one submitted schema is in memory in compiled form. */
#include "node/base/assert.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/queue_changes.h"
#include "node/env/limit_usage.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/operation.h"
#include "node/session/access.h"
#include "node/session/creators.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <jansson.h>
#include <stdlib.h>

enum {
    OPERATION_MIN_BYTES =
        32 * 1024, /* An operation counts at least this much, which limits their number too. */
    TIMEOUT_MS = 30 * 1000,
};

struct registry {
    struct service *service;
    size_t operations;
    struct schema_op *current; /* It has the turn. NULL only if none waits. */
    struct turn_queue waiting;
    bool is_stopping;
    void (*stopped)(void *data);
    void *stopped_data;
    struct env_task stop_task;
    uint64_t incompatible, conflicts;
    struct metric schemas_metric, subjects_metric, bytes_metric, operations_metric, incompatible_metric,
        conflicts_metric;
};

enum { NEEDS_SUBJECT = 1, NEEDS_VERSION = 2 };

static const struct kind {
    schema_step *start;
    enum acl_operation right; /* On the subject, or else on the cluster. 0 if `start` checks each subject. */
    unsigned needs;
    const char *change; /* The name in the audit log. */
} kinds[] = {
    [REGISTRY_REGISTER] = {schema_op_examine, ACL_WRITE, NEEDS_SUBJECT, "register-schema"},
    [REGISTRY_LOOK_UP] = {schema_op_examine, ACL_READ, NEEDS_SUBJECT, NULL},
    [REGISTRY_CHECK] = {schema_op_examine, ACL_READ, NEEDS_SUBJECT, NULL},
    [REGISTRY_REHEARSE] = {schema_op_examine, ACL_READ, NEEDS_SUBJECT, NULL},
    [REGISTRY_READ_VERSION] = {schema_op_read_version, ACL_READ, NEEDS_SUBJECT | NEEDS_VERSION, NULL},
    [REGISTRY_READ_ID] = {.start = schema_op_read_id},
    [REGISTRY_LIST_SUBJECTS] = {.start = schema_op_list},
    [REGISTRY_LIST_VERSIONS] = {schema_op_list_versions, ACL_DESCRIBE, NEEDS_SUBJECT, NULL},
    [REGISTRY_LIST_SCHEMAS] = {.start = schema_op_list},
    [REGISTRY_LIST_USES] = {.start = schema_op_list_uses},
    [REGISTRY_LIST_REFERRERS] = {schema_op_list_referrers, ACL_DESCRIBE, NEEDS_SUBJECT | NEEDS_VERSION, NULL},
    [REGISTRY_DELETE_VERSION] = {schema_op_delete_version, ACL_DELETE, NEEDS_SUBJECT | NEEDS_VERSION,
                                 "delete-schema-version"},
    [REGISTRY_DELETE_SUBJECT] = {schema_op_delete_subject, ACL_DELETE, NEEDS_SUBJECT,
                                 "delete-schema-subject"},
    [REGISTRY_GET_COMPATIBILITY] = {schema_op_get_setting, ACL_DESCRIBE_CONFIGS, 0, NULL},
    [REGISTRY_GET_MODE] = {schema_op_get_setting, ACL_DESCRIBE_CONFIGS, 0, NULL},
    [REGISTRY_SET_COMPATIBILITY] = {schema_op_set_setting, ACL_ALTER_CONFIGS, 0, "set-schema-compatibility"},
    [REGISTRY_SET_MODE] = {schema_op_set_setting, ACL_ALTER_CONFIGS, 0, "set-schema-mode"},
};

static void conclude(struct schema_op *op, int status);

/* The limits apply where an operation begins to wait, so waiting ones cannot exclude local reads. */
static bool is_overloaded(struct schema_op *op)
{
    return op->hold.account == NULL &&
           !session_take(&op->session, POOL_SCHEMA_BYTES,
                         max_u64(op->request.schema.size, OPERATION_MIN_BYTES), &op->hold);
}

static void run(struct schema_op *op, schema_step *step)
{
    if (op->registry->is_stopping)
        conclude(op, ERR_SHUTTING_DOWN);
    else if (env_now_ns(op->session.service->env) > op->deadline_ns)
        conclude(op, ERR_TIMED_OUT);
    else
        conclude(op, step(op));
}

static void on_task(struct env_task *task)
{
    struct schema_op *op = container_of(task, struct schema_op, task);
    run(op, op->next);
}

/* ---- worker threads ---- */

static void on_stopped(struct env_task *task)
{
    struct registry *r = container_of(task, struct registry, stop_task);
    r->stopped(r->stopped_data);
}

static void pass_turn(struct registry *r)
{
    r->current =
        r->waiting.size > 0 ? container_of(turn_queue_pop(&r->waiting), struct schema_op, turn) : NULL;
    if (r->current != NULL)
        env_defer(r->service->env, &r->current->task, on_task);
    else if (r->is_stopping)
        env_defer(r->service->env, &r->stop_task, on_stopped);
}

static void end_turn(struct schema_op *op)
{
    schema_unit_unref(op->attempt.candidate);
    schema_unit_unref(op->attempt.stored);
    op->attempt.candidate = op->attempt.stored = NULL;
    if (op->registry->current == op)
        pass_turn(op->registry);
}

int schema_op_await_turn(struct schema_op *op, schema_step *next)
{
    if (!op->has_caught_up && is_overloaded(op))
        return ERR_OVERLOADED;
    op->next = next;
    turn_queue_push(&op->registry->waiting, &op->turn, turn_owner_of(op->session.account), 0, 1);
    if (op->registry->current == NULL)
        pass_turn(op->registry);
    return SCHEMA_OP_PENDING;
}

static size_t compile_memory(const struct schema_unit *unit)
{
    return unit != NULL ? schema_unit_compile_memory(unit) : 0;
}

static void run_job(struct decode_job *job)
{
    struct schema_op *op = container_of(job, struct schema_op, job);
    job->needs_more =
        compile_memory(op->attempt.candidate) + compile_memory(op->attempt.stored) > job->max_bytes;
    if (!job->needs_more)
        op->job_status = op->job_step(op);
}

static void on_job_done(struct decode_job *job)
{
    struct schema_op *op = container_of(job, struct schema_op, job);
    if (op->job_status == 0 && op->next != NULL)
        run(op, op->next);
    else
        conclude(op, op->job_status);
}

int schema_op_work(struct schema_op *op, schema_step *job, schema_step *next)
{
    ASSERT(op->registry->current == op);
    op->job_step = job;
    op->next = next;
    if (op->attempt.has_worked) {
        decode_job_continue(&op->job, run_job, on_job_done); /* The candidate is still in memory. */
    } else {
        op->attempt.has_worked = true;
        decode_job_start(op->session.service->env, &op->job, turn_owner_of(op->session.account), run_job,
                         on_job_done);
    }
    return SCHEMA_OP_PENDING;
}

/* ---- the controller ---- */

static void on_proposed(struct cluster_op *proposal)
{
    struct schema_op *op = proposal->data;
    struct schema_attempt *a = &op->attempt;
    int status = proposal->status;
    const char *message = schema_op_print(op, "%s", proposal->error->message);
    if (status == 0 && a->change.action == SCHEMA_REGISTER) {
        a->change.schema.id = proposal->schema_id;
        a->change.version = proposal->schema_version;
        schema_op_add(op, op->request.subject,
                      &(struct schema_version){a->change.version, false, &a->change.schema, 0}, true);
    } else if (status == ERR_PERMISSION || status == ERR_EXISTS) {
        status = schema_op_reject(op, REGISTRY_NOT_PERMITTED, message);
    } else if (status == ERR_IN_USE) {
        status = schema_op_reject(op, REGISTRY_REFERENCED, message);
    } else if (status == ERR_UNSAFE) {
        status = schema_op_reject(op, REGISTRY_NOT_SOFT_DELETED, message);
    } else if (proposal->error->message[0] != '\0') {
        a->result.message = message;
    }
    conclude(op, status);
}

/* The key of an entry in session/creators.h. The version 0 stands for a subject that has only settings. */
struct version_key {
    int32_t version;
    char subject[SCHEMA_SUBJECT_MAX + 1];
};

static bool version_exists(const void *metadata, const void *key, size_t size)
{
    struct version_key k = {0};
    memcpy(&k, key, size);
    const struct schema_subject *subject = metadata_schema_subject(metadata, k.subject);
    return subject != NULL && (k.version == 0 || schema_subject_version(subject, k.version, true) != NULL);
}

/* A text that several subjects share counts in the first of them. */
static double owned_schemas(const void *metadata, const char *user)
{
    uint64_t creator = user_tag(user);
    size_t bytes = 0;
    for (size_t i = 0; i < metadata_schema_subject_count(metadata); i++) {
        const struct schema_subject *s = metadata_schema_subject_at(metadata, i);
        bytes += s->creator == creator ? schema_subject_cost(s->name) : 0;
        for (size_t j = 0; j < s->version_count; j++) {
            const struct schema_meta *schema = s->versions[j].schema;
            if (s->versions[j].creator == creator)
                bytes += schema_version_cost(schema) +
                         (schema_meta_subject_at(schema, 0) == s ? schema_cost(schema) : 0);
        }
    }
    return (double)bytes / (double)metadata_limit(metadata, LIMIT_REGISTRY_BYTES);
}

static bool is_within_share(const struct schema_op *op)
{
    const struct metadata *m = schema_op_metadata(op);
    const struct schema_change *change = &op->attempt.change;
    const struct schema_subject *subject = schema_op_subject(op);
    bool registers = change->action == SCHEMA_REGISTER;
    if (op->request.subject == NULL || (subject != NULL && !registers))
        return true;
    struct version_key key = {0};
    snprintf(key.subject, sizeof(key.subject), "%s", op->request.subject);
    size_t bytes = subject == NULL ? schema_subject_cost(key.subject) : 0;
    if (registers) {
        const struct schema_version *latest = schema_subject_latest(subject, true);
        key.version = change->version > 0 ? change->version : latest != NULL ? latest->version + 1 : 1;
        bytes += schema_version_cost(&change->schema);
        /* Subjects share the text of equal schemas. */
        bytes += schema_tables_find(m->schemas, &change->schema) == NULL ? schema_cost(&change->schema) : 0;
    }
    const struct charged_creation creation = {
        .kind = CREATES_SCHEMA,
        .limit = LIMIT_REGISTRY_BYTES,
        .key = &key,
        .key_size = sizeof(key.version) + strlen(key.subject),
        .cost = (double)bytes / (double)metadata_limit(m, LIMIT_REGISTRY_BYTES),
        .used = (double)metadata_schema_bytes(m) / (double)metadata_limit(m, LIMIT_REGISTRY_BYTES),
        .exists = version_exists,
        .owned = owned_schemas,
        .context = m};
    return creators_admit(&op->session, &creation);
}

int schema_op_propose(struct schema_op *op)
{
    if (!is_within_share(op))
        return SCHEMA_OP_FAIL(
            op, ERR_TOO_LARGE,
            "user %s has its share of the limit registry_bytes: delete unused versions permanently",
            op->session.user);
    end_turn(op);
    op->has_proposed = true;
    op->proposal = (struct cluster_op){.data = op, .requester = creators_requester(&op->session)};
    op->attempt.change.subject = op->request.subject;
    op->attempt.change.creator = creators_tag(&op->session);
    cluster_change_schemas(op->session.service->cluster, &op->proposal, &op->attempt.change, on_proposed);
    return SCHEMA_OP_PENDING;
}

static void on_caught_up(struct cluster_op *req)
{
    struct schema_op *op = req->data;
    int status = req->status;
    op->has_caught_up = true;
    if (status == 0)
        run(op, kinds[op->request.operation].start);
    else
        conclude(op, SCHEMA_OP_FAIL(op, status, "cannot reach the controller: %s", error_text(status)));
}

static int catch_up(struct schema_op *op)
{
    if (is_overloaded(op))
        return ERR_OVERLOADED;
    op->catch_up = (struct cluster_op){.data = op};
    cluster_catch_up(op->session.service->cluster, &op->catch_up, on_caught_up);
    return SCHEMA_OP_PENDING;
}

/* ---- the life cycle of an operation ---- */

/* Frees the attempt's resources, and leaves an empty attempt. */
static void reset_attempt(struct schema_op *op)
{
    struct schema_attempt *a = &op->attempt;
    end_turn(op);
    arena_close(&a->arena);
    bytes_close(&a->entries);
    bytes_close(&a->text);
    bytes_close(&a->serialized);
    *a = (struct schema_attempt){0};
    arena_init(&a->arena, SIZE_MAX);
    op->has_proposed = false;
}

static const char *describe_change(struct schema_op *op)
{
    const struct schema_change *change = &op->attempt.change;
    const char *permanent = op->request.permanent ? "permanent=true" : "permanent=false";
    switch (op->request.operation) {
    case REGISTRY_REGISTER:
        return change->schema.id == 0
                   ? ""
                   : schema_op_print(op, "version=%d id=%d", change->version, change->schema.id);
    case REGISTRY_DELETE_VERSION:
        return schema_op_print(op, "version=%d %s", change->version, permanent);
    case REGISTRY_DELETE_SUBJECT:
        return permanent;
    default:
        return op->request.setting != NULL ? op->request.setting : "default";
    }
}

static void audit(struct schema_op *op, int status)
{
    const char *change = kinds[op->request.operation].change, *subject = op->request.subject;
    if (op->has_proposed || status == ERR_INCOMPATIBLE_SCHEMA)
        access_change_end(access_change_begin(&op->session, change, subject != NULL ? "schema" : "cluster",
                                              subject, describe_change(op)),
                          status);
}

static void finish(struct schema_op *op, int status)
{
    struct schema_attempt *a = &op->attempt;
    struct registry_entry *entries = (struct registry_entry *)a->entries.data;
    a->result.status = status;
    a->result.entries = entries;
    a->result.count = status == 0 ? a->entries.size / sizeof(*entries) : 0;
    a->result.problems = a->problems;
    if (a->result.message == NULL)
        a->result.message = status != 0 ? error_text(status) : "";
    if (a->result.count == 1 && a->serialized.size > 0) {
        entries->schema.size = a->serialized.size;
        bytes_put_u8(&a->serialized, 0);
        entries->schema.text = (const char *)a->serialized.data;
    }
    audit(op, status);
    op->registry->incompatible += status == ERR_INCOMPATIBLE_SCHEMA;
    op->call->result = &a->result;
    async_explain_text(&op->call->async, a->result.message);
    async_complete(&op->call->async, status);
    op->registry->operations--;
    fair_hold_close(&op->hold);
    reset_attempt(op);
    free(op);
}

static void conclude(struct schema_op *op, int status)
{
    bool is_missing = status == ERR_UNKNOWN_SCHEMA || status == ERR_UNKNOWN_SCHEMA_SUBJECT ||
                      status == ERR_UNKNOWN_SCHEMA_VERSION;
    if (status == ERR_CONFLICT) {
        op->registry->conflicts++;
        reset_attempt(op);
        run(op, kinds[op->request.operation].start);
    } else if (is_missing && !op->has_caught_up) {
        reset_attempt(op);
        run(op, catch_up);
    } else if (status != SCHEMA_OP_PENDING) {
        finish(op, status);
    }
}

/* Every protocol must be able to name a subject. In Confluent's API, ":." begins the name of a context. */
static bool is_valid_subject(const char *name)
{
    json_t *string = json_string(name);
    bool is_utf8 = string != NULL;
    json_decref(string);
    return is_utf8 && schema_subject_name_is_valid(name) && strncmp(name, ":.", 2) != 0 &&
           strcmp(name, ACL_WILDCARD) != 0;
}

static int admit(struct schema_op *op)
{
    const struct registry_request *q = &op->request;
    const struct kind *kind = &kinds[q->operation];
    if (q->subject != NULL ? kind->right != 0 && !is_valid_subject(q->subject)
                           : (kind->needs & NEEDS_SUBJECT) != 0)
        return schema_op_reject(op, REGISTRY_INVALID_SUBJECT,
                                "a subject has 1 to 255 bytes of UTF-8 without control characters, is not *, "
                                "and does not begin with \":.\"");
    if (q->version < REGISTRY_LATEST || (q->version == 0 && (kind->needs & NEEDS_VERSION)))
        return schema_op_reject(op, REGISTRY_INVALID_VERSION, "a version is a positive number or 'latest'");
    int denial = kind->right != 0 ? schema_op_require(op, kind->right, q->subject) : 0;
    if (denial != 0)
        return denial;
    bool is_immutable = q->operation == REGISTRY_READ_ID ||
                        (q->operation == REGISTRY_READ_VERSION && q->version != REGISTRY_LATEST);
    return is_immutable && cluster_metadata_loaded(op->session.service->cluster) ? kind->start(op)
                                                                                 : catch_up(op);
}

static void deliver(struct async *a)
{
    struct registry_call *call = container_of(a, struct registry_call, async);
    call->cb(call, call->result);
}

void registry_submit(const struct session *session, struct registry_call *call,
                     const struct registry_request *request, registry_cb cb)
{
    static const struct async_type type = {.deliver = deliver};
    struct service *s = session->service;
    struct schema_op *op = memory_alloc(sizeof(*op));
    *op = (struct schema_op){.session = *session,
                             .request = *request,
                             .registry = s->registry,
                             .call = call,
                             .deadline_ns = env_now_ns(s->env) + TIMEOUT_MS * NS_PER_MS,
                             .next = admit};
    arena_init(&op->attempt.arena, SIZE_MAX);
    s->registry->operations++;
    call->cb = cb;
    async_begin(&call->async, &type, s->env);
    env_defer(s->env, &op->task, on_task);
    async_submitted(&call->async);
}

/* ---- the registry ---- */

static double read_metadata(const struct registry *r, size_t (*read)(const struct metadata *m))
{
    return r->is_stopping || r->service->cluster == NULL ? 0 : (double)read(view_metadata(r->service));
}

static double read_schemas(void *data)
{
    return read_metadata(data, metadata_schema_count);
}

static double read_subjects(void *data)
{
    return read_metadata(data, metadata_schema_subject_count);
}

static double read_bytes(void *data)
{
    return read_metadata(data, metadata_schema_bytes);
}

static double read_operations(void *data)
{
    const struct registry *r = data;
    return (double)r->operations;
}

struct registry *registry_create(struct service *s)
{
    struct registry *r = memory_zalloc(sizeof(*r));
    r->service = s;
    metrics_add_gauge(s->metrics, &r->schemas_metric, "flotilla_schemas", "Distinct schemas in the registry.",
                      "", read_schemas, r);
    metrics_add_gauge(s->metrics, &r->subjects_metric, "flotilla_schema_subjects",
                      "Subjects in the schema registry.", "", read_subjects, r);
    metrics_add_gauge(s->metrics, &r->bytes_metric, "flotilla_schema_registry_bytes",
                      "Size of the schema registry, which is limited to 16 MiB.", "", read_bytes, r);
    metrics_add_gauge(s->metrics, &r->operations_metric, "flotilla_schema_operations",
                      "Operations of the schema registry in progress.", "", read_operations, r);
    metrics_add_counter(s->metrics, &r->incompatible_metric, "flotilla_schema_incompatible_total",
                        "Registrations rejected because the schema was incompatible.", "", &r->incompatible);
    metrics_add_counter(s->metrics, &r->conflicts_metric, "flotilla_schema_conflicts_total",
                        "Times that an operation started again because its subject had changed.", "",
                        &r->conflicts);
    return r;
}

void registry_stop(struct registry *r, void (*stopped)(void *data), void *data)
{
    r->is_stopping = true;
    r->stopped = stopped;
    r->stopped_data = data;
    if (r->operations == 0)
        stopped(data);
    else if (r->current == NULL)
        pass_turn(r);
}

void registry_destroy(struct registry *r)
{
    ASSERT(r->operations == 0);
    turn_queue_close(&r->waiting);
    metrics_remove(&r->schemas_metric);
    metrics_remove(&r->subjects_metric);
    metrics_remove(&r->bytes_metric);
    metrics_remove(&r->operations_metric);
    metrics_remove(&r->incompatible_metric);
    metrics_remove(&r->conflicts_metric);
    free(r);
}
