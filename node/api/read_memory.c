/* Implements read_memory.h. */
#include "node/api/read_memory.h"
#include "node/session/sessions.h"
#include "proto/util/memory.h"

/* Messages exist as a batch, as a JSON tree and as text, and base64 adds a third. */
enum { EXPANSION = 4, PAGE_BYTES = EXPANSION * 1024 * 1024 };

static bool try_take(struct read_memory *m)
{
    const struct fair_pool *pool = sessions_pool(m->sessions, POOL_API_READ_BYTES);
    if (pool->used > 0 && fair_hold_must_wait(&m->hold, 0, pool->used >= fair_pool_capacity(pool)))
        return false;
    fair_hold_set(&m->hold, PAGE_BYTES);
    return true;
}

bool read_memory_acquire(struct read_memory *m, const struct session *session, void (*cb)(void *data),
                         void *data)
{
    read_memory_release(m);
    *m = (struct read_memory){session->sessions, .cb = cb, .data = data};
    list_init(&m->node);
    fair_hold_open(&m->hold, sessions_pool(m->sessions, POOL_API_READ_BYTES), session_pool_user(session));
    if (!fair_hold_has_waiters(&m->hold) && try_take(m))
        return true;
    fair_hold_enqueue(&m->hold, &m->node);
    return false;
}

void read_memory_resize(struct read_memory *m, size_t bytes)
{
    if (m->sessions == NULL)
        return;
    env_task_stop(m->sessions->env, &m->task);
    fair_hold_set(&m->hold, EXPANSION * bytes);
}

static void on_taken(struct env_task *task)
{
    const struct read_memory *m = container_of(task, struct read_memory, task);
    m->cb(m->data);
}

static bool serve(struct list *node, void *data)
{
    struct read_memory *m = LIST_ITEM(node, struct read_memory, node);
    (void)data;
    if (!try_take(m))
        return false;
    list_remove(node);
    env_defer(m->sessions->env, &m->task, on_taken);
    return true;
}

static void end_wait(struct read_memory *m)
{
    list_remove(&m->node);
    env_task_stop(m->sessions->env, &m->task);
}

void read_memory_release(struct read_memory *m)
{
    if (m->sessions == NULL)
        return;
    end_wait(m);
    fair_hold_close(&m->hold);
    (void)fair_pool_serve(sessions_pool(m->sessions, POOL_API_READ_BYTES), serve, NULL);
    m->sessions = NULL;
}

static void on_release_due(struct env_task *task)
{
    read_memory_release(container_of(task, struct read_memory, task));
}

void read_memory_defer_release(struct read_memory *m)
{
    end_wait(m);
    env_defer(m->sessions->env, &m->task, on_release_due);
}
