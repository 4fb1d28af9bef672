/* Runs the stages of a job and the calls of its tasks; see job.h. */
#include "node/api/definitions/job.h"
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "node/base/retry.h"
#include "node/env/limit_usage.h"
#include "node/service/access/imported_users.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
    RETRY_DELAY_MS = 100,
    /* What a job needs apart from its counted memory, mostly for the definition that it is reading. */
    BASE_BYTES = 1024 * 1024,
    SPARE_BYTES = 512 * 1024,
    /* Costs as in pace.h. */
    TASK_COST = 40 * 1000,
    ALLOWANCE_BYTE_COST = 50,
};

static void advance(struct apply_job *job);

static bool is_interrupted(const struct apply_job *job)
{
    return api_is_canceled(job->call) || job->call->service->is_stopped;
}

void apply_job_fail(struct apply_job *job, int error, const char *format, ...)
{
    if (job->error.code != 0)
        return;
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(&job->error, error, format, arguments);
    va_end(arguments);
}

void apply_job_warn(struct apply_job *job, const char *text)
{
    size_t count = json_array_size(job->warnings);
    if (count < APPLY_WARNINGS_MAX &&
        (count == 0 || strcmp(json_string_value(json_array_get(job->warnings, count - 1)), text) != 0))
        json_array_append_new(job->warnings, value_of_text(text));
}

void apply_job_omit(struct apply_job *job, const char *text)
{
    job->omissions++;
    if (api_boolean(job->call, "partial"))
        apply_job_warn(job, text);
    else
        apply_job_fail(job, ERR_CONFLICT, "the export would be incomplete: %s; set partial to get the rest",
                       text);
}

/* ---- memory ---- */

/* Sets the allowance to what it has counted, plus as much of `spare_bytes` as the user's share has left. */
static void resize_allowance(struct apply_job *job, size_t spare_bytes)
{
    struct fair_pool *pool = sessions_pool(job->session->sessions, POOL_PLAN_BYTES);
    const bool is_admin = session_is_admin(job->session);
    const size_t max_bytes = fair_share(fair_pool_capacity(pool), 0, false),
                 needed_bytes = job->allowance.used_bytes;
    if (needed_bytes > max_bytes) {
        limit_reached(job->env, LIMIT_PLAN_BYTES);
        apply_job_fail(job, ERR_TOO_LARGE,
                       "the definitions need more than %zu MiB of memory, which is a user's share of the "
                       "limit plan_bytes; split the document, raise memory-bytes, or lower cores",
                       max_bytes >> 20);
        return;
    }
    size_t bytes = MIN(needed_bytes + spare_bytes, max_bytes);
    if (bytes <= job->memory.amount) {
        fair_hold_set(&job->memory, bytes);
    } else {
        const size_t held_bytes = job->memory.amount;
        fair_hold_close(&job->memory);
        const uint64_t room = fair_pool_room(pool, session_pool_user(job->session), is_admin);
        if (!session_take(job->session, POOL_PLAN_BYTES, MAX(needed_bytes, MIN(bytes, room)), &job->memory)) {
            fair_hold_open(&job->memory, pool, session_pool_user(job->session));
            fair_hold_set(&job->memory, held_bytes);
            if (needed_bytes > held_bytes)
                apply_job_fail(job, ERR_OVERLOADED, "%s",
                               session_pool_message(job->session, POOL_PLAN_BYTES));
        }
    }
    job->allowance.limit_bytes = job->memory.amount;
}

bool apply_job_cover_memory(struct apply_job *job)
{
    if (job->error.code == 0 && job->allowance.used_bytes > job->allowance.limit_bytes)
        resize_allowance(job, SPARE_BYTES);
    return job->error.code == 0;
}

/* ---- tasks ---- */

void *apply_task_alloc(struct apply_task *task, size_t size)
{
    return memset(memory_checked(arena_alloc(&task->arena, size + 1)), 0, size);
}

void apply_task_end(struct apply_task *task, int error, const char *detail)
{
    struct apply_job *job = task->job;
    if (error != 0)
        apply_job_fail(job, error, "%s", detail != NULL ? detail : "");
    list_remove(&task->node);
    job->task_count--;
    json_decref(task->arguments);
    arena_close(&task->arena);
    free(task);
    advance(job);
}

static void attempt(struct apply_task *task);

static void on_retry_due(struct env_timer *timer)
{
    attempt(container_of(timer, struct apply_task, timer));
}

bool apply_task_repeat(struct apply_task *task, uint32_t limit_ms)
{
    struct apply_job *job = task->job;
    if (is_interrupted(job) || env_now_ms(job->env) - task->called_ms >= limit_ms)
        return false;
    env_timer_start(job->env, &task->timer, RETRY_DELAY_MS * NS_PER_MS, on_retry_due);
    return true;
}

static void on_response(void *data, unsigned status, json_t *body)
{
    struct apply_task *task = data;
    int error = status >= 400 ? problem_error(body) : 0;
    const bool is_uncertain = error_class_of(error) == ERROR_OUTCOME_UNKNOWN;
    const bool may_repeat = retry_can_help(error) && (!is_uncertain || operation_may_repeat(task->operation));

    task->may_quote_secret = task->call->may_quote_secret;
    task->call = NULL;
    if (may_repeat && apply_task_repeat(task, task->job->timeout_ms))
        task->is_retry |= is_uncertain;
    else
        task->cb(task, task->is_retry && error == task->operation->error_if_done ? 0 : error, body);
}

static void fail_call(struct apply_task *task, int error, const char *detail)
{
    json_t *problem = problem_create(problem_status(error), error, detail);
    task->cb(task, error, problem);
    json_decref(problem);
}

static void attempt(struct apply_task *task)
{
    if (is_interrupted(task->job)) {
        fail_call(task, ERR_CANCELED, NULL);
        return;
    }
    task->call = api_call_start(task->job->call->monitoring, task->operation, task->job->session,
                                json_incref(task->arguments), task->job->timeout_ms, on_response, task);
}

void apply_task_call(struct apply_task *task, const char *operation, json_t *arguments, apply_task_cb cb)
{
    struct error reason;
    json_decref(task->arguments);
    task->operation = operation_by_id(operation);
    task->arguments = arguments;
    task->cb = cb;
    task->is_retry = false;
    task->called_ms = env_now_ms(task->job->env);
    if (operation_accepts(task->operation, arguments, &reason))
        attempt(task);
    else
        fail_call(task, ERR_INVALID_ARGUMENT, reason.message);
}

/* ---- stages ---- */

static void on_turn(struct pace *pace)
{
    advance(container_of(pace, struct apply_job, pace));
}

static bool must_stop(struct apply_job *job)
{
    return !apply_job_cover_memory(job) || is_interrupted(job);
}

/* Starts as many tasks as may run now. Returns true if no more will start in this stage. */
static bool start_tasks(struct apply_job *job, const struct apply_stage *stage)
{
    size_t count = stage->count != NULL ? stage->count(job) : 1;
    while (job->next < count && !must_stop(job)) {
        size_t window = stage->window != NULL ? stage->window(job, job->next) : 1;
        if (window == 0) {
            job->next++;
            continue;
        }
        if (job->task_count >= window || pace_is_waiting(&job->pace) ||
            !pace_spend(job->env, &job->pace, TASK_COST, on_turn))
            return false;
        struct apply_task *task = memory_alloc(sizeof(*task));
        *task = (struct apply_task){job, job->next++, .admin = {.data = task, .timeout_ms = job->timeout_ms},
                                    .inspect = {.data = task, .timeout_ms = job->timeout_ms}};
        arena_init(&task->arena, SIZE_MAX / 2);
        list_push(&job->tasks, &task->node);
        job->task_count++;
        stage->start(task);
    }
    return true;
}

static void next_stage(struct apply_job *job)
{
    job->next = 0;
    job->stage++;
    /* The registry's tests still run after the plan's mistakes, so that one run reports both. */
    while (job->mistakes.count > 0 && job->stage[0] != NULL && job->stage[1] != NULL &&
           !(job->stage[-1] == &stage_plan && job->stage[0] == &stage_test_schemas))
        job->stage++;
}

static void compute(struct costly_job *computation)
{
    struct apply_job *job = container_of(computation, struct apply_job, computation);
    (*job->stage)->compute(job);
}

static void on_computed(struct costly_job *computation)
{
    struct apply_job *job = container_of(computation, struct apply_job, computation);
    job->is_computing = false;
    if ((*job->stage)->undo != NULL && allowance_has_ended(&job->allowance)) {
        /* Tripling keeps the attempts few. */
        resize_allowance(job, 2 * job->allowance.used_bytes);
        (*job->stage)->undo(job);
        job->allowance.used_bytes = BASE_BYTES;
    } else {
        resize_allowance(job, SPARE_BYTES);
        next_stage(job);
    }
    advance(job);
}

static void finish(struct apply_job *job)
{
    pace_stop(job->env, &job->pace);
    fair_hold_close(&job->hold);
    fair_hold_close(&job->memory);
    apply_plan_close(&job->plan);
    definitions_close(&job->wanted);
    definitions_close(&job->current);
    definitions_close(&job->hidden);
    permission_copies_close(&job->permissions);
    json_decref(job->mistake_list);
    json_decref(job->warnings);
    json_decref(job->vhosts);
    json_decref(job->subjects);
    json_decref(job->latest_versions);
    if (job->result != NULL)
        api_respond(job->call, job->result);
    else if (is_interrupted(job))
        api_fail(job->call, ERR_CANCELED, "the call was interrupted; repeat it to continue");
    else
        api_fail_from(job->call, job->error.code, &job->error);
}

static void advance(struct apply_job *job)
{
    if (job->is_advancing || job->is_computing)
        return;
    job->is_advancing = true;
    while (*job->stage != NULL && (*job->stage)->compute == NULL && start_tasks(job, *job->stage) &&
           job->task_count == 0)
        next_stage(job);
    job->is_advancing = false;
    if (job->task_count == 0 && (*job->stage == NULL || must_stop(job))) {
        finish(job);
    } else if (job->task_count == 0 && (*job->stage)->compute != NULL) {
        job->is_computing = true;
        costly_job_start(job->env, &job->computation, job->pace.owner,
                         job->allowance.limit_bytes * ALLOWANCE_BYTE_COST, compute, on_computed);
    }
}

static void cancel(struct api_call *call)
{
    struct apply_job *job = call->state;
    atomic_store(&job->allowance.is_revoked, true);
    if (job->is_computing && costly_job_try_stop(&job->computation))
        job->is_computing = false;
    job->is_advancing = true;
    for (struct list *node = job->tasks.next, *next; node != &job->tasks; node = next) {
        next = node->next;
        struct apply_task *task = LIST_ITEM(node, struct apply_task, node);
        if (task->call != NULL) {
            async_cancel(&task->call->async);
        } else if (env_timer_running(&task->timer)) {
            env_timer_stop(job->env, &task->timer);
            attempt(task);
        } else {
            async_cancel(&task->inspect.async);
        }
    }
    job->is_advancing = false;
    advance(job);
}

static void add_mistake(const struct mistakes *m, size_t line, const char *text)
{
    const struct apply_job *job = m->context;
    json_array_append_new(job->mistake_list,
                          json_pack("{sI so}", "line", (json_int_t)line, "text", value_of_text(text)));
}

struct apply_job *apply_job_create(struct api_call *call)
{
    struct apply_job *job = call->state = api_allocate(call, sizeof(*job));
    struct env *env = call->service->env;
    /* A step that times out leaves the client time to receive the report. */
    *job = (struct apply_job){call,
                              call->session,
                              env,
                              (uint32_t)MAX(call->timeout_ms / 3, MIN(call->timeout_ms, API_TIMEOUT_MS)),
                              env_now_ms(env),
                              .mistakes = {add_mistake, job},
                              .mistake_list = json_array(),
                              .warnings = json_array(),
                              .vhosts = json_array(),
                              .subjects = json_array(),
                              .latest_versions = json_object(),
                              .pace = {.owner = turn_owner_of(call->session->account)}};
    definitions_init(&job->wanted);
    definitions_init(&job->current);
    definitions_init(&job->hidden);
    job->allowance.used_bytes = BASE_BYTES;
    job->wanted.allowance = job->current.allowance = job->hidden.allowance = &job->allowance;
    list_init(&job->tasks);
    return job;
}

void apply_job_run(struct apply_job *job, const struct apply_stage *const *stages)
{
    job->stage = stages;
    if (!session_take(job->session, POOL_DEFINITION_JOBS, 1, &job->hold))
        apply_job_fail(job, ERR_OVERLOADED, "%s", session_pool_message(job->session, POOL_DEFINITION_JOBS));
    api_on_cancel(job->call, cancel);
    advance(job);
}
