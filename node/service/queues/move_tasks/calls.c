/* The calls of move_tasks.h. Each finds the queues, reads the counts, and may then change the metadata. */
#include "node/cluster/queue_changes.h"
#include "node/selector/selector.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/move_tasks/runner.h"
#include "node/session/access.h"
#include "node/session/author.h"
#include "node/session/creators.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BRIEF_TASK_MS = 2000, POLL_MS = 20 };

enum call_kind { CALL_START, CALL_CANCEL, CALL_DESCRIBE };

struct call {
    const struct session *session;
    struct move_task_req *req;
    enum call_kind kind;
    struct move_task_spec spec;
    uint64_t started_ns;
    bool has_waited;
    struct env_timer timer;
    struct definition_req lookup;
    struct inspect_req inspection;
    struct cluster_op change;
    struct audited_change *audit;
};

static const char not_active[] = "the move task does not exist or has ended";

static void finish(struct call *c, int status, const char *message)
{
    async_explain_text(&c->req->async, message);
    async_complete(&c->req->async, status);
    free(c);
}

/* Returns NULL if the queue has been deleted. */
static const struct queue_meta *queue_of(const struct call *c)
{
    return metadata_queue_by_id(view_metadata(c->session->service), c->req->queue_id);
}

static const Flotilla__MoveTaskRecord *active_task(const struct call *c)
{
    const struct queue_meta *q = queue_of(c);
    return q != NULL ? queue_active_move_task(q) : NULL;
}

static char *text_of(const char *text)
{
    return (char *)(text != NULL ? text : "");
}

static void find_queue(struct env_timer *timer);

static void find_queue_later(struct call *c)
{
    c->has_waited = true;
    env_timer_start(c->session->service->env, &c->timer, POLL_MS * NS_PER_MS, find_queue);
}

/* ---- changing the metadata ---- */

static void on_stored(struct cluster_op *change)
{
    struct call *c = container_of(change, struct call, change);
    access_change_end(c->audit, change->status);
    /* Another start has come first. This node has applied it, so the next attempt finds that task. */
    if (change->status == ERR_IN_USE || change->status == ERR_EXISTS)
        find_queue_later(c);
    else
        finish(c, change->status, change->status == ERR_NOT_FOUND ? not_active : change->error->message);
}

static void store(struct call *c, Flotilla__MoveTaskRecord *task, const char *operation)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(c->req->vhost, c->req->queue, scoped);
    c->audit = access_change_begin(c->session, operation, "queue", scoped, task->target);
    creators_charge(c->session, &c->change);
    cluster_submit(c->session->service->cluster, &c->change,
                   METADATA_COMMAND(PUT_MOVE_TASK, .put_move_task = task), on_stored);
}

static void store_new_task(struct call *c)
{
    const struct inspect_req *queue = &c->inspection;
    const struct move_task_spec *spec = &c->spec;
    Flotilla__MoveTaskRecord task = FLOTILLA__MOVE_TASK_RECORD__INIT;
    task.id = c->req->task_id;
    task.queue_id = c->req->queue_id;
    task.state = MOVE_TASK_RUNNING;
    Flotilla__Author author;
    task.author = author_of(c->session, &author);
    task.target = text_of(spec->target);
    task.selector = text_of(spec->selector);
    task.source = text_of(spec->source);
    task.rate = spec->rate;
    task.started_ms = cluster_time_ms(c->session->service->cluster);
    task.is_counting = true;
    task.total = queue->stats.ready + queue->stats.delayed + queue->stats.in_flight;
    task.n_end_offsets = queue->partition_count + (queue->end_offset > 0);
    task.end_offsets = memory_alloc((queue->partition_count + 1) * sizeof(*task.end_offsets));
    task.end_offsets[queue->partition_count] = queue->end_offset;
    for (uint32_t i = 0; i < queue->partition_count; i++)
        task.end_offsets[i] = queue->partitions[i].position.end_offset;
    task.n_partitions = task.n_offsets = spec->message_count;
    task.partitions = memory_alloc((spec->message_count + 1) * sizeof(*task.partitions));
    task.offsets = memory_alloc((spec->message_count + 1) * sizeof(*task.offsets));
    for (size_t i = 0; i < spec->message_count; i++) {
        task.partitions[i] = spec->messages[i].partition;
        task.offsets[i] = spec->messages[i].offset;
    }
    store(c, &task, "start-move-task");
    free(task.end_offsets);
    free(task.partitions);
    free(task.offsets);
}

static void store_cancellation(struct call *c, const Flotilla__MoveTaskRecord *active)
{
    if (active == NULL || active->id != c->req->task_id) {
        finish(c, ERR_NOT_FOUND, not_active);
        return;
    }
    Flotilla__MoveTaskRecord task = *active;
    task.state = MOVE_TASK_CANCELING;
    store(c, &task, "cancel-move-task");
}

static void on_described(struct inspect_req *inspection, int status)
{
    struct call *c = container_of(inspection, struct call, inspection);
    c->req->has_stats = status == 0;
    c->req->stats = inspection->stats;
    if (status != 0 || c->kind == CALL_DESCRIBE)
        finish(c, status, inspection->error->message);
    else if (c->kind == CALL_START)
        store_new_task(c);
    else
        store_cancellation(c, active_task(c));
}

static void describe(struct call *c)
{
    queue_describe(c->session, &c->inspection, c->req->queue_id, false, on_described);
}

/* ---- the checks before a start ---- */

static bool is_equal(const Flotilla__MoveTaskRecord *task, const struct move_task_spec *spec)
{
    bool has_ended = task->state != MOVE_TASK_RUNNING && task->state != MOVE_TASK_CANCELING;
    size_t count = has_ended ? 0 : spec->message_count; /* An ended task no longer lists its messages. */
    if (task->n_offsets != count || task->n_partitions != count)
        return false;
    for (size_t i = 0; i < count; i++)
        if (task->partitions[i] != spec->messages[i].partition ||
            task->offsets[i] != spec->messages[i].offset)
            return false;
    return task->rate == spec->rate && strcmp(task->target, text_of(spec->target)) == 0 &&
           strcmp(task->selector, text_of(spec->selector)) == 0 &&
           strcmp(task->source, text_of(spec->source)) == 0;
}

static void wait_or_reject(struct call *c, const Flotilla__MoveTaskRecord *active)
{
    struct service *s = c->session->service;
    struct error error;
    bool may_end_soon =
        active->state == MOVE_TASK_CANCELING ||
        (active->rate == 0 && cluster_time_ms(s->cluster) - active->started_ms < BRIEF_TASK_MS);
    if (may_end_soon && env_now_ns(s->env) - c->started_ns < BRIEF_TASK_MS * NS_PER_MS) {
        find_queue_later(c);
        return;
    }

    (void)error_set(&error, ERR_IN_USE,
                    "queue '%s' already has the active redrive %" PRIx64 "; wait for it, or cancel it",
                    c->req->queue, active->id);
    finish(c, ERR_IN_USE, error.message);
}

static void on_target_found(struct definition_req *lookup, int status)
{
    struct call *c = container_of(lookup, struct call, lookup);
    const Flotilla__MoveTaskRecord *active = active_task(c);
    if (status != 0)
        finish(c, status, lookup->error->message);
    else if (c->spec.target != NULL && lookup->queue_id == c->req->queue_id)
        finish(c, ERR_INVALID_ARGUMENT, "the target of a redrive must be another queue");
    else if (active != NULL && active->id == c->req->task_id)
        find_queue_later(c);
    else if (active != NULL)
        wait_or_reject(c, active);
    else
        describe(c);
}

static int check_selector(const char *text, struct error *error)
{
    struct selector *selector = NULL;
    int status = text[0] != '\0' ? selector_compile(text, &selector, error) : 0;
    selector_destroy(selector);
    return status;
}

static void check_start(struct call *c, const struct queue_meta *q)
{
    const Flotilla__MoveTaskRecord *same = queue_move_task(q, c->req->task_id);
    struct error error;
    int status = check_selector(text_of(c->spec.selector), &error);
    if (same != NULL && is_equal(same, &c->spec))
        finish(c, 0, "");
    else if (same != NULL)
        finish(c, ERR_DEFINITION_DIFFERS, "a different redrive has this id; choose a new one");
    else if (q->owner.session_id != 0)
        finish(c, ERR_INVALID_ARGUMENT,
               "a redrive outlives its client, so it cannot read an exclusive queue");
    else if (status != 0)
        finish(c, status, error_describe(&error));
    else if (c->spec.target != NULL)
        queue_find(c->session, &c->lookup, c->req->vhost, c->spec.target, ACL_WRITE, on_target_found);
    else
        on_target_found(&c->lookup, 0);
}

/* ---- the interface ---- */

static void on_queue_found(struct definition_req *lookup, int status)
{
    struct call *c = container_of(lookup, struct call, lookup);
    c->req->queue_id = lookup->queue_id;
    const struct queue_meta *q = queue_of(c);
    if (status == 0 && q == NULL)
        finish(c, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
    else if (status != 0 || (c->kind == CALL_DESCRIBE && active_task(c) == NULL))
        finish(c, status, lookup->error->message);
    else if (c->kind == CALL_START)
        check_start(c, q);
    else
        describe(c);
}

static void find_queue(struct env_timer *timer)
{
    struct call *c = container_of(timer, struct call, timer);
    c->req->has_stats = false;
    if (c->session->service->is_stopped && c->has_waited) {
        finish(c, ERR_SHUTTING_DOWN, "");
        return;
    }
    queue_find(c->session, &c->lookup, c->req->vhost, c->req->queue,
               c->kind == CALL_DESCRIBE ? ACL_DESCRIBE : ACL_READ, on_queue_found);
}

ASYNC_DEFINE_DELIVER(deliver, struct move_task_req)

static const struct async_type call_type = {.deliver = deliver, .has_timeout = true};

static void begin(const struct call *arguments, move_task_cb cb)
{
    struct call *c = memory_dup(arguments, sizeof(*arguments));
    c->started_ns = env_now_ns(c->session->service->env);
    c->inspection.timeout_ms = c->req->timeout_ms;
    c->req->cb = cb;
    async_begin(&c->req->async, &call_type, c->session->service->env);
    find_queue(&c->timer);
    async_submitted(&c->req->async);
}

void move_task_start(const struct session *session, struct move_task_req *req,
                     const struct move_task_spec *spec, move_task_cb cb)
{
    struct call c = {session, req, .kind = CALL_START, .spec = *spec};
    if (spec->target == NULL)
        c.spec.target = spec->source;
    req->task_id = spec->id;
    if (spec->id == 0)
        env_random_bytes(session->service->env, &req->task_id, sizeof(req->task_id));
    begin(&c, cb);
}

void move_task_abort(const struct session *session, struct move_task_req *req, uint64_t task_id,
                     move_task_cb cb)
{
    req->task_id = task_id;
    begin(&(struct call){session, req, .kind = CALL_CANCEL}, cb);
}

void move_task_describe(const struct session *session, struct move_task_req *req, move_task_cb cb)
{
    begin(&(struct call){session, req, .kind = CALL_DESCRIBE}, cb);
}

struct move_task_texts move_task_texts(const struct session *session, const Flotilla__MoveTaskRecord *task)
{
    const struct queue_meta *q = metadata_queue_by_id(view_metadata(session->service), task->queue_id);
    if (q != NULL && queue_shows_message_texts(session, q))
        return (struct move_task_texts){task->selector, task->error_message};
    return (struct move_task_texts){task->selector[0] != '\0' ? QUEUE_SETTING_HIDDEN : "",
                                    task->error != 0 ? error_text(task->error) : ""};
}
