/* A job plans, applies or exports definitions for one call (docs/decisions/0059-apply-runs-in-the-node.md).
 *
 * It passes through a list of stages. A stage is either a computation on a worker, or a series of tasks on
 * the event loop, of which several may be in flight. The job ends early after an error, a mistake in the
 * document or a cancellation, once its tasks have ended. */
#ifndef API_DEFINITIONS_JOB_H
#define API_DEFINITIONS_JOB_H

#include "node/api/call.h"
#include "node/api/definitions/plan.h"
#include "node/env/costly_job.h"
#include "node/env/pace.h"
#include "node/service/admin/admin.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/session/pools.h"

enum { APPLY_DIGEST_SIZE = 33 }; /* Hexadecimal digits and a zero byte. */
enum { APPLY_WARNINGS_MAX = 1000 };

struct apply_job;
struct apply_task;

struct apply_stage {
    /* Runs on a worker, and may use the job but not the service. It excludes tasks. */
    void (*compute)(struct apply_job *job);
    /* Undoes a computation that has exceeded the allowance, so that it can run again with more. Without this,
     * a computation may only count memory for the later stages. */
    void (*undo)(struct apply_job *job);
    size_t (*count)(const struct apply_job *job); /* The number of items; 1 if it is NULL. */
    /* Returns how many tasks may be in flight with that of the item, or 0 to skip it; 1 if it is NULL. */
    size_t (*window)(const struct apply_job *job, size_t index);
    void (*start)(struct apply_task *task); /* The task must end exactly once. */
};

struct apply_job {
    /* Read-only. */
    struct api_call *call;
    const struct session *session;
    struct env *env;
    uint32_t timeout_ms; /* Limit on one task's attempts. */
    uint64_t started_ms;

    /* Set by the operation. */
    bool is_export, is_dry_run, prunes, deletes_data;

    struct allowance allowance; /* Its limit is what the job holds of POOL_PLAN_BYTES. */
    struct definitions wanted, current;
    struct definitions hidden; /* For pruning: those that the user may not see. They only protect others. */
    struct bytes permissions;  /* See admin_copy_permissions. They are read with the ACLs. */
    struct apply_plan plan;
    struct mistakes mistakes;
    json_t *mistake_list, *warnings;
    size_t omissions;          /* Of an export; see apply_job_omit. */
    json_t *vhosts, *subjects; /* What remains to be read. */
    json_t *latest_versions;   /* By subject. */
    size_t node_count;         /* 0 if it is unknown. */
    const struct step *last_started;
    uint64_t pause_ms; /* If not 0, no step starts after this time. */
    bool has_failed_step;
    json_t *result;
    size_t next; /* The stage's next item. A task that covers several advances it. */

    /* Private. */
    const struct apply_stage *const *stage;
    struct error error; /* The first failure. */
    struct list tasks;
    size_t task_count;
    bool is_advancing, is_computing;
    struct fair_hold hold, memory;
    struct pace pace;
    struct costly_job computation;
};

/* `body` is the result, or after an error the problem details. It may be NULL. */
typedef void (*apply_task_cb)(struct apply_task *task, int error, json_t *body);

struct apply_task {
    struct apply_job *job;
    size_t index;

    /* For the stage. */
    struct admin_req admin;
    struct inspect_req inspect;
    struct arena arena;
    int64_t count, position;
    bool may_quote_secret; /* Applies to the problem details of the last call. */

    /* Private. */
    struct list node;
    const struct api_operation *operation;
    json_t *arguments;
    apply_task_cb cb;
    struct api_call *call;
    uint64_t called_ms;
    bool is_retry; /* True if an earlier attempt of the last call may have taken effect. */
    struct env_timer timer;
};

/* ---- job.c ---- */

/* Returns a job that lives as long as the call. */
struct apply_job *apply_job_create(struct api_call *call);
/* Runs the stages, which end with NULL, and then ends the call with `result`. After a mistake, only the last
 * stage runs. */
void apply_job_run(struct apply_job *job, const struct apply_stage *const *stages);
/* Makes the call fail. The first error counts. */
void apply_job_fail(struct apply_job *job, int error, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Extends the allowance to what it has counted. Returns false if the job has failed, also for that reason. */
bool apply_job_cover_memory(struct apply_job *job);
void apply_job_warn(struct apply_job *job, const char *text);
/* Reports that an export lacks something that its user would expect in it. That fails the call, unless it has
 * the argument `partial`, with which the text becomes a warning. */
void apply_job_omit(struct apply_job *job, const char *text);
/* Adapts the plan's steps for ACLs to the permissions that exist after it. It follows the pruning. */
void apply_job_plan_shared_rules(struct apply_job *job);
/* Counts the memory that this will need for the document. */
void apply_job_count_shared_rules(struct apply_job *job);

/* Runs an operation as the job's user, and repeats it after a transient error. Takes over `arguments`. */
void apply_task_call(struct apply_task *task, const char *operation, json_t *arguments, apply_task_cb cb);
/* Repeats the last call soon. Returns false instead if it began more than `limit_ms` ago. */
bool apply_task_repeat(struct apply_task *task, uint32_t limit_ms);
/* Returns zeroed memory that lives as long as the task. */
void *apply_task_alloc(struct apply_task *task, size_t size);
/* Frees the task. An error fails the job, with `detail`, which may be NULL. */
void apply_task_end(struct apply_task *task, int error, const char *detail);

/* Returns the string, or "" if it is absent. */
static inline const char *member_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

/* Checks a response of applyDefinitions. Returns 0, ERR_CANCELED if steps remain, or ERR_INVALID_ARGUMENT if
 * the call or one of its steps has failed. */
int apply_check_response(unsigned status, const json_t *body, struct error *error);

/* ---- the stages ---- */

/* survey.c reads the cluster into `current`. */
extern const struct apply_stage stage_catch_up, stage_read_cluster, stage_read_vhosts, stage_count_nodes,
    stage_compare_passwords;
/* Returns true if this node knows the topic, and a plan would not change it. */
bool apply_has_topic(const struct apply_job *job, const struct definition *wanted);
/* Compares the password or hash of a user in the document with the cluster's. `cb` may run immediately. */
typedef void (*apply_password_cb)(struct apply_task *task, int error, bool matches);
void apply_compare_password(struct apply_task *task, const struct definition *wanted, apply_password_cb cb);
/* subjects.c does so for the schemas, and has the registry test those that the plan would register. */
extern const struct apply_stage stage_list_subjects, stage_read_subjects, stage_test_schemas;
/* Returns new arguments for registerSchema. */
json_t *apply_schema_arguments(const struct definition *d);
/* execute.c sets the contents of what the plan deletes, and runs the steps. */
extern const struct apply_stage stage_count_contents, stage_execute;
/* report.c converts from the call's arguments, and to its result. */
extern const struct apply_stage stage_read_document, stage_plan, stage_confirm, stage_report,
    stage_measure_export, stage_export;

#endif
