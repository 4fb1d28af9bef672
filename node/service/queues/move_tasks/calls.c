/* The calls of move_tasks.h. Each finds the queues, reads the counts, and may then change the metadata. */
#include "node/base/memory.h"
#include "node/cluster/queue_changes.h"
#include "node/service/access/access.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions.h"
#include "node/service/queues/inspect.h"
#include "node/service/queues/move_tasks/runner.h"
#include "node/service/queues/queue_access.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>

enum call_kind { CALL_START, CALL_CANCEL, CALL_DESCRIBE };

struct call {
    const struct session *session;
    struct move_task_req *req;
    move_task_cb cb;
    enum call_kind kind;
    const char *target;
    uint32_t rate;
    struct definition_req lookup;
    struct inspect_req inspection;
    struct cluster_op change;
    struct audited_change *audit;
};

static const char not_active[] = "the move task does not exist or has ended";

static void finish(struct call *c, int status, const char *message)
{
    snprintf(c->req->message, sizeof(c->req->message), "%s", message);
    c->cb(c->req, status);
    free(c);
}

static const Flotilla__MoveTaskRecord *active_task(const struct call *c)
{
    const struct queue_meta *q = metadata_queue_by_id(view_metadata(c->session->service), c->req->queue_id);
    return q != NULL ? queue_active_move_task(q) : NULL;
}

static void on_stored(struct cluster_op *change)
{
    struct call *c = container_of(change, struct call, change);
    access_change_end(c->audit, change->status);
    if (change->status == ERR_IN_USE)
        finish(c, ERR_IN_USE, "the queue already has an active move task; wait for it, or cancel it");
    else
        finish(c, change->status, change->status == ERR_NOT_FOUND ? not_active : change->message);
}

static void store(struct call *c, const Flotilla__MoveTaskRecord *task, const char *operation)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(c->req->vhost, c->req->queue, scoped);
    c->audit = access_change_begin(c->session, operation, "queue", scoped, task->target);
    cluster_put_move_task(c->session->service->cluster, &c->change, task, on_stored);
}

static void store_new_task(struct call *c)
{
    const struct inspect_req *queue = &c->inspection;
    struct service *s = c->session->service;
    Flotilla__MoveTaskRecord task = FLOTILLA__MOVE_TASK_RECORD__INIT;
    env_random_bytes(s->env, &c->req->task_id, sizeof(c->req->task_id));
    task.id = c->req->task_id;
    task.queue_id = c->req->queue_id;
    task.state = MOVE_TASK_RUNNING;
    task.user = (char *)(c->session->is_authenticated ? c->session->user : "");
    task.peer = (char *)c->session->peer;
    task.target = (char *)(c->target != NULL ? c->target : "");
    task.rate = c->rate;
    task.started_ms = cluster_time_ms(s->cluster);
    task.total = queue->stats.ready + queue->stats.delayed;
    task.redriven = queue->stats.redriven;
    task.has_redriven = true;
    task.n_end_offsets = queue->partition_count + (queue->end_offset > 0);
    task.end_offsets = memory_alloc((queue->partition_count + 1) * sizeof(*task.end_offsets));
    task.end_offsets[queue->partition_count] = queue->end_offset;
    for (uint32_t i = 0; i < queue->partition_count; i++)
        task.end_offsets[i] = queue->partitions[i].position.end_offset;
    store(c, &task, "start-move-task");
    free(task.end_offsets);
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
    if (status != 0) {
        finish(c, status, inspection->message);
        return;
    }
    const Flotilla__MoveTaskRecord *active = active_task(c);
    if (active != NULL)
        c->req->moved = move_task_progress(active, &inspection->stats);
    if (c->kind == CALL_START)
        store_new_task(c);
    else if (c->kind == CALL_CANCEL)
        store_cancellation(c, active);
    else
        finish(c, 0, "");
}

static void on_target_found(struct definition_req *lookup, int status)
{
    struct call *c = container_of(lookup, struct call, lookup);
    if (status != 0)
        finish(c, status, lookup->message);
    else if (lookup->queue_id == c->req->queue_id)
        finish(c, ERR_INVALID_ARGUMENT, "the target of a move task must be another queue");
    else
        queue_describe(c->session, &c->inspection, c->req->queue_id, false, on_described);
}

static void on_queue_found(struct definition_req *lookup, int status)
{
    struct call *c = container_of(lookup, struct call, lookup);
    c->req->queue_id = lookup->queue_id;
    if (status != 0 || (c->kind == CALL_DESCRIBE && active_task(c) == NULL))
        finish(c, status, lookup->message);
    else if (c->target != NULL)
        queue_find(c->session, lookup, c->req->vhost, c->target, ACL_WRITE, on_target_found);
    else
        queue_describe(c->session, &c->inspection, c->req->queue_id, false, on_described);
}

static void begin(const struct call *arguments, enum acl_operation right)
{
    struct call *c = memory_dup(arguments, sizeof(*arguments));
    c->req->moved = 0;
    c->inspection.timeout_ms = c->req->timeout_ms;
    queue_find(c->session, &c->lookup, c->req->vhost, c->req->queue, right, on_queue_found);
}

void move_task_start(const struct session *session, struct move_task_req *req, const char *target,
                     uint32_t rate, move_task_cb cb)
{
    begin(&(struct call){session, req, cb, .kind = CALL_START, .target = target, .rate = rate}, ACL_READ);
}

void move_task_cancel(const struct session *session, struct move_task_req *req, uint64_t task_id,
                      move_task_cb cb)
{
    req->task_id = task_id;
    begin(&(struct call){session, req, cb, .kind = CALL_CANCEL}, ACL_READ);
}

void move_task_describe(const struct session *session, struct move_task_req *req, move_task_cb cb)
{
    begin(&(struct call){session, req, cb, .kind = CALL_DESCRIBE}, ACL_DESCRIBE);
}
