#include "node/service/backup/clone.h"
#include "node/archive/clone/runner.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "node/service/metadata_view.h"
#include "node/service/storage_quota.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>

static void finish(struct clone_req *req, int status, const char *message)
{
    access_change_end(req->change, status);
    async_explain_text(&req->async, message);
    async_complete_soon(&req->async, status);
}

static void on_changed(struct cluster_op *op)
{
    finish(container_of(op, struct clone_req, op), op->status, op->error->message);
}

ASYNC_DEFINE_DELIVER(deliver, struct clone_req)

static void cancel(struct async *a)
{
    struct clone_req *req = container_of(a, struct clone_req, async);
    if (req->is_planning)
        clone_plan_abort(req->service->clone_runner, ERR_CANCELED);
}

static const struct async_type copy_type = {.deliver = deliver, .cancel = cancel, .has_timeout = true};

static void submit(const struct session *session, struct clone_req *req,
                   void (*run)(const struct session *session, struct clone_req *req), clone_cb cb)
{
    int status = authorize(session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    req->service = session->service;
    req->cb = cb;
    async_begin(&req->async, &copy_type, session->service->env);
    if (status == 0 && req->service->is_stopped)
        status = ERR_SHUTTING_DOWN;
    if (status == 0 && !view_is_loaded(req->service))
        status = ERR_LEADER_NOT_AVAILABLE;
    if (status != 0)
        finish(req, status, NULL);
    else
        run(session, req);
    async_submitted(&req->async);
}

/* The clone has the owner of the original. */
static int check_quota(const struct service *s, const Flotilla__CloneJob *job, struct error *error)
{
    const char *owner = job->topic->name[0] != '\0' ? job->topic->owner : job->queue->user;
    uint64_t limit = owner[0] != '\0' ? metadata_storage_quota(cluster_metadata(s->cluster), owner) : 0;
    int64_t used = limit != 0 ? storage_quota_used_bytes(s, owner) : 0;
    uint64_t nodes = metadata_host_count(cluster_metadata(s->cluster)),
             replicas = job->topic->wanted_replicas;
    uint64_t needed =
        job->replica_bytes * (replicas < nodes ? replicas : nodes) + (uint64_t)(used > 0 ? used : 0);
    if (limit == 0 || needed <= limit)
        return 0;
    return error_set(error, ERR_STORAGE_QUOTA_EXCEEDED,
                     "with the clone, user '%s' would store %" PRIu64
                     " bytes, and has a storage quota of %" PRIu64 "; raise it with flotilla quota set",
                     owner, needed, limit);
}

static void on_planned(void *data, const Flotilla__CloneJob *job, const struct error *error)
{
    struct clone_req *req = data;
    struct error excess;
    req->is_planning = false;
    if (error == NULL && check_quota(req->service, job, &excess) != 0)
        error = &excess;
    if (error != NULL) {
        finish(req, error->code, error_describe(error));
        return;
    }
    Flotilla__ChangeClone change = FLOTILLA__CHANGE_CLONE__INIT;
    env_random_bytes(req->service->env, &change.id, sizeof change.id);
    change.change_case = FLOTILLA__CHANGE_CLONE__CHANGE_START;
    change.start = (Flotilla__CloneJob *)(uintptr_t)job;
    req->op.timeout_ms = req->timeout_ms;
    cluster_change_clone(req->service->cluster, &req->op, &change, on_changed);
}

static void start_job(const struct session *session, struct clone_req *req)
{
    struct error error;
    char detail[700];
    snprintf(detail, sizeof detail, "source=%s", req->source);
    req->change =
        access_change_begin(session, "restore", req->vhost != NULL ? "queue" : "topic", req->name, detail);
    const struct clone_query query = {req->url, req->vhost, req->source, req->name, req->at_ms};
    int status = clone_plan(req->service->clone_runner, &query, on_planned, req, &error);
    req->is_planning = status == 0;
    if (status != 0)
        finish(req, status, error.message);
}

void admin_start_clone(const struct session *session, struct clone_req *req, clone_cb cb)
{
    submit(session, req, start_job, cb);
}

static void on_aborted(struct cluster_op *op)
{
    finish(container_of(op, struct clone_req, op), op->status,
           op->status == ERR_CONFLICT ? "the clone is complete; delete it like any other"
                                      : op->error->message);
}

static void abort_job(const struct session *session, struct clone_req *req)
{
    const Flotilla__CloneJob *job = metadata_clone_job(cluster_metadata(req->service->cluster));
    if (job == NULL) {
        finish(req, view_missing_error(req->service, ERR_NOT_FOUND), "no topic or queue is being restored");
        return;
    }
    Flotilla__ChangeClone change = FLOTILLA__CHANGE_CLONE__INIT;
    change.id = job->id;
    change.change_case = FLOTILLA__CHANGE_CLONE__CHANGE_CANCEL;
    change.cancel = true;
    req->change = access_change_begin(session, "cancel-restore", job->queue != NULL ? "queue" : "topic",
                                      clone_job_name(job), "");
    req->op.timeout_ms = req->timeout_ms;
    cluster_change_clone(req->service->cluster, &req->op, &change, on_aborted);
}

void admin_abort_clone(const struct session *session, struct clone_req *req, clone_cb cb)
{
    submit(session, req, abort_job, cb);
}

int admin_describe_clone(const struct session *session, const Flotilla__CloneJob **job)
{
    int denial = authorize(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        return denial;
    if (!view_is_loaded(session->service))
        return ERR_LEADER_NOT_AVAILABLE;
    *job = metadata_clone_job(cluster_metadata(session->service->cluster));
    return *job != NULL ? 0 : view_missing_error(session->service, ERR_NOT_FOUND);
}
