#include "node/remote/walk.h"
#include "node/base/assert.h"
#include "node/remote/chunk.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct remote_walk_state {
    struct remote_walk *walk;
    struct env *env;
    struct remote_buckets buckets;
    uint64_t raft_group_id;
    int64_t first_offset;
    struct remote_part *stack; /* The parts that are left, with the next one last. */
    size_t count;
    void (*cb)(struct remote_walk *w, int status);
    struct env_task task;
    struct bucket_req req;
    size_t tried; /* The buckets that have failed to deliver the page. */
};

static void push(struct remote_walk_state *s, const struct remote_part *parts, size_t count)
{
    s->stack = memory_realloc(s->stack, (s->count + count + 1) * sizeof *parts);
    while (count > 0 && parts[count - 1].end_offset > s->first_offset)
        s->stack[s->count++] = parts[--count];
}

void remote_walk_start(struct remote_walk *w, struct env *env, struct remote_buckets buckets,
                       uint64_t raft_group_id, const struct remote_log *log)
{
    ASSERT(w->state == NULL);
    struct remote_walk_state *s = w->state = memory_alloc(sizeof *s);
    *s = (struct remote_walk_state){.walk = w,
                                    .env = env,
                                    .buckets = buckets,
                                    .raft_group_id = raft_group_id,
                                    .first_offset = log->first_offset,
                                    .req.data = s};
    w->is_done = false;
    push(s, log->parts, log->count);
}

static void read_page(struct remote_walk_state *s);

static void on_page(struct bucket_req *req, int status)
{
    struct remote_walk_state *s = req->data;
    struct remote_walk *w = s->walk;
    struct remote_listing listing;
    char name[BUCKET_NAME_SIZE];
    if (status == 0) {
        status = remote_listing_decode(&w->part, req->content.data, req->content.size, &listing);
        slice_unref(&req->content);
        if (status == 0) {
            push(s, listing.parts, listing.count);
            free(listing.parts);
            error_clear(&w->error);
            s->cb(w, 0);
            return;
        }
        error_set(&req->error, status, "cannot read the object %s: its content is corrupt",
                  remote_object_name(s->raft_group_id, w->part.object, name));
    }
    /* An object is missing only if every bucket lacks it. */
    if (s->tried++ == 0 || (w->error.code == ERR_NOT_FOUND && status != ERR_NOT_FOUND))
        error_copy(&w->error, &req->error);
    read_page(s);
}

static void read_page(struct remote_walk_state *s)
{
    const struct remote_part *page = &s->walk->part;
    char name[BUCKET_NAME_SIZE];
    remote_object_name(s->raft_group_id, page->object, name);
    if (s->tried < s->buckets.count) {
        bucket_get(s->buckets.items[s->tried], &s->req, name, page->position, page->size, on_page);
        return;
    }
    if (s->tried == 0)
        error_set(&s->walk->error, ERR_UNREACHABLE, "cannot read the object %s: this node has no archive",
                  name);
    s->cb(s->walk, s->walk->error.code);
}

static void advance(struct env_task *task)
{
    struct remote_walk_state *s = container_of(task, struct remote_walk_state, task);
    struct remote_walk *w = s->walk;
    error_clear(&w->error);
    w->is_done = s->count == 0;
    if (!w->is_done)
        w->part = s->stack[--s->count];
    s->tried = 0;
    if (w->is_done || w->part.level == REMOTE_CHUNK)
        s->cb(w, 0);
    else
        read_page(s);
}

void remote_walk_next(struct remote_walk *w, void (*cb)(struct remote_walk *w, int status))
{
    w->state->cb = cb;
    env_defer(w->state->env, &w->state->task, advance);
}

void remote_walk_close(struct remote_walk *w)
{
    struct remote_walk_state *s = w->state;
    if (s == NULL)
        return;
    env_task_stop(s->env, &s->task);
    bucket_req_stop(&s->req);
    free(s->stack);
    free(s);
    w->state = NULL;
}

int remote_object_verify(const struct remote_part *part, const void *data, size_t size)
{
    const unsigned char *bytes = data;
    struct remote_listing listing;
    if (size != (size_t)part->position + part->size)
        return ERR_CORRUPT;
    int status = remote_listing_decode(part, bytes + part->position, part->size, &listing);
    for (size_t i = 0; status == 0 && part->level == REMOTE_CHUNK && i < listing.count; i++) {
        const struct remote_part *block = &listing.parts[i];
        struct remote_block parsed;
        status = remote_block_parse(block, bytes + block->position, block->size, &parsed);
        free(parsed.aborts);
    }
    free(listing.parts);
    return status;
}
