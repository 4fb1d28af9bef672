/* Writes an object: put, read back, compare, and check the anchor. The anchor comes last, because a directory
 * can be unmounted at any time. Unless the previous write succeeded, it is also checked first, so that
 * retries do not fill the disk beneath the mount point. */
#include "node/base/assert.h"
#include "node/env/compute.h"
#include "node/env/sabotage.h"
#include "node/remote/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { FAILING_PAUSE_MS = 500 };

struct remote_put_operation {
    struct remote_store *store;
    struct remote_put *req; /* NULL once it is canceled. */
    void (*cb)(struct remote_put *req, int status);
    char name[BUCKET_NAME_SIZE], anchor[BUCKET_NAME_SIZE];
    struct env_timer timer;
    struct bucket_req call;
    bool is_stored;

    struct env_work job; /* It may outlive the store, and uses only the following fields. */
    bool has_job, is_equal;
    struct slice content, copy;
};

static void free_operation(struct remote_put_operation *op)
{
    slice_unref(&op->content);
    slice_unref(&op->copy);
    free(op);
}

/* `cause` is NULL after a success. */
static void finish(struct remote_put_operation *op, const struct error *cause)
{
    struct remote_store *s = op->store;
    struct remote_put *req = op->req;
    void (*cb)(struct remote_put * req, int status) = op->cb;
    int status = cause == NULL ? 0 : ERR_REMOTE_UNAVAILABLE;
    error_clear(&req->error);
    if (cause != NULL)
        error_set(&req->error, status, "%s", error_describe(cause));

    s->pending_writes--;
    s->has_written = status == 0;
    s->write_resume_ms = status == 0 ? 0 : env_now_ms(s->env) + FAILING_PAUSE_MS;
    s->counts.written_bytes += status == 0 ? op->content.size : 0;
    remote_store_note_write(s, cause);
    req->operation = NULL;
    free_operation(op);
    cb(req, status);
}

static void fail(struct remote_put_operation *op, const char *reason)
{
    struct error error;
    error_set(&error, ERR_REMOTE_UNAVAILABLE, "cannot write the object %s: %.300s", op->name, reason);
    finish(op, &error);
}

static void put_object(struct remote_put_operation *op);
static void check_anchor(struct remote_put_operation *op);

static void on_anchor(struct bucket_req *call, int status)
{
    struct remote_put_operation *op = call->data;
    slice_unref(&call->content);
    /* The sweep may have deleted an anchor that has been replaced meanwhile. */
    if (!remote_store_is_writable(op->store) ||
        (status == ERR_NOT_FOUND && strcmp(op->anchor, op->store->anchor) != 0))
        check_anchor(op);
    else if (status == ERR_NOT_FOUND)
        fail(op, "the bucket lacks the cluster's backup; check that it is the same on all nodes, and that a "
                 "directory is mounted");
    else if (status != 0)
        fail(op, call->error.message);
    else if (op->is_stored)
        finish(op, NULL);
    else
        put_object(op);
}

static void check_anchor(struct remote_put_operation *op)
{
    if (!remote_store_is_writable(op->store)) {
        fail(op, "this node may not write to the archive; see flotilla backup status");
        return;
    }
    strcpy(op->anchor, op->store->anchor);
    bucket_get(op->store->bucket, &op->call, op->anchor, 0, 1, on_anchor);
}

static void compare(struct env_work *job)
{
    struct remote_put_operation *op = container_of(job, struct remote_put_operation, job);
    op->is_equal = op->copy.size == op->content.size &&
                   (op->copy.size == 0 || memcmp(op->copy.data, op->content.data, op->copy.size) == 0);
}

static void on_compared(struct env_work *job)
{
    struct remote_put_operation *op = container_of(job, struct remote_put_operation, job);
    op->has_job = false;
    slice_unref(&op->copy);
    if (op->req == NULL)
        free_operation(op);
    else if (op->is_equal)
        check_anchor(op);
    else
        fail(op, "the bucket returns other content than it has received");
}

static void on_read_back(struct bucket_req *call, int status)
{
    struct remote_put_operation *op = call->data;
    if (status != 0) {
        finish(op, &call->error);
        return;
    }
    op->copy = call->content;
    op->has_job = true;
    env_compute(op->store->env, &op->job, compare, on_compared);
}

static void on_put(struct bucket_req *call, int status)
{
    struct remote_put_operation *op = call->data;
    op->is_stored = true;
    if (status != 0)
        finish(op, &call->error);
    else if (env_sabotaged(op->store->env, SABOTAGE_CHUNK_UNVERIFIED))
        check_anchor(op);
    else
        bucket_get(op->store->bucket, call, op->name, 0, BUCKET_WHOLE, on_read_back);
}

static void put_object(struct remote_put_operation *op)
{
    op->store->counts.writes++;
    bucket_put(op->store->bucket, &op->call, op->name, slice_ref(op->content), on_put);
}

static void on_start(struct env_timer *timer)
{
    struct remote_put_operation *op = container_of(timer, struct remote_put_operation, timer);
    if (op->store->has_written && remote_store_is_writable(op->store))
        put_object(op);
    else
        check_anchor(op);
}

void remote_put_named(struct remote_store *s, struct remote_put *req, const char *name, struct slice content,
                      void (*cb)(struct remote_put *req, int status))
{
    ASSERT(req->operation == NULL);
    struct remote_put_operation *op = req->operation = memory_alloc(sizeof *op);
    *op =
        (struct remote_put_operation){.store = s, .req = req, .cb = cb, .call.data = op, .content = content};
    snprintf(op->name, sizeof op->name, "%s", name);
    s->pending_writes++;
    uint64_t pause_ms = s->write_resume_ms - min_u64(s->write_resume_ms, env_now_ms(s->env));
    env_timer_start(s->env, &op->timer, pause_ms * NS_PER_MS, on_start);
}

void remote_put(struct remote_store *s, struct remote_put *req, uint64_t raft_group_id,
                struct remote_object object, struct slice content,
                void (*cb)(struct remote_put *req, int status))
{
    char name[BUCKET_NAME_SIZE];
    remote_put_named(s, req, remote_object_name(raft_group_id, object, name), content, cb);
}

void remote_put_stop(struct remote_put *req)
{
    struct remote_put_operation *op = req->operation;
    if (op == NULL)
        return;
    req->operation = NULL;
    op->req = NULL;
    op->store->pending_writes--;
    env_timer_stop(op->store->env, &op->timer);
    bucket_req_stop(&op->call);
    if (!op->has_job)
        free_operation(op);
}
