#include "node/archive/remote/inventory.h"
#include "node/remote/walk.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct counted_log {
    uint64_t raft_group_id;
    struct remote_log log;
};

struct inventory {
    struct env *env;
    struct bucket *bucket;
    struct counted_log *logs; /* The first one is empty, so that there is always one to walk. */
    size_t count, current;
    struct remote_walk walk;
    struct bucket_req request;
    char name[BUCKET_NAME_SIZE];
    inventory_cb cb;
    void *data;
};

static void on_walked(struct remote_walk *w, int status);

static void walk_log(struct inventory *c)
{
    const struct counted_log *l = &c->logs[c->current];
    remote_walk_close(&c->walk);
    remote_walk_start(&c->walk, c->env, (struct remote_buckets){{c->bucket}, 1}, l->raft_group_id, &l->log);
    remote_walk_next(&c->walk, on_walked);
}

static void end_object(struct inventory *c, int status)
{
    if (status == 0)
        remote_walk_next(&c->walk, on_walked);
    else
        c->cb(c->data, status, c->logs[c->current].raft_group_id, c->name);
}

static void on_read(struct bucket_req *req, int status)
{
    if (status == 0)
        slice_unref(&req->content);
    end_object(req->data, status);
}

static void on_walked(struct remote_walk *w, int status)
{
    struct inventory *c = w->data;
    if (w->is_done) {
        if (++c->current < c->count)
            walk_log(c);
        else
            c->cb(c->data, 0, 0, "");
        return;
    }
    remote_object_name(c->logs[c->current].raft_group_id, w->part.object, c->name);
    if (w->part.level == REMOTE_CHUNK)
        bucket_get(c->bucket, &c->request, c->name, w->part.position, w->part.size, on_read);
    else
        end_object(c, status);
}

struct inventory *inventory_start(struct env *env, struct bucket *bucket, const struct catalog *restore_point,
                                  inventory_cb cb, void *data)
{
    struct inventory *c = memory_alloc(sizeof *c);
    size_t capacity = 1;
    *c = (struct inventory){
        .env = env, .bucket = bucket, .count = 1, .walk.data = c, .request.data = c, .cb = cb, .data = data};
    LIST_FOR_EACH (node, &restore_point->groups)
        capacity++;
    c->logs = memory_zalloc(capacity * sizeof *c->logs);
    LIST_FOR_EACH (node, &restore_point->groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        if (remote_log_is_empty(&g->remote))
            continue;
        c->logs[c->count].raft_group_id = g->id;
        remote_log_copy(&c->logs[c->count++].log, &g->remote);
    }
    walk_log(c);
    return c;
}

void inventory_destroy(struct inventory *c)
{
    if (c == NULL)
        return;
    remote_walk_close(&c->walk);
    bucket_req_stop(&c->request);
    while (c->count > 0)
        remote_log_close(&c->logs[--c->count].log);
    free(c->logs);
    free(c);
}
