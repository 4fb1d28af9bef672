/* The state machine of a request; see async.h. */
#include "node/env/async.h"

#include "node/base/assert.h"
#include "node/env/env_ops.h"

_Static_assert(sizeof(struct async) <= 72, "every produced batch and every fetch has a header");

void async_watch(struct env *env, const void *request, const char *file)
{
    if (env != NULL && env->watcher.notify != NULL)
        env->watcher.notify(env->watcher.data, request, file);
}

void async_begin_in(const char *file, struct async *a, const struct async_type *type, struct env *env,
                    char *text)
{
    ASSERT(a->state == ASYNC_IDLE);
    ASSERT(type->has_timeout || a->timeout_ms == 0);
    if (text != NULL)
        text[0] = '\0';
    a->message = text != NULL ? text : "";
    a->status = 0;
    a->is_canceled = false;
    a->is_in_call = true;
    a->state = ASYNC_PENDING;
    a->type = type;
    a->env = env;
    async_watch(env, a, file);
}

void async_submitted(struct async *a)
{
    ASSERT(a->state != ASYNC_IDLE);
    a->is_in_call = false;
}

void async_cancel(struct async *a)
{
    if (a->state == ASYNC_IDLE || a->is_canceled)
        return;
    /* A submission can complete another request, whose callback may cancel this one. */
    bool was_in_call = a->is_in_call;
    a->is_canceled = a->is_in_call = true;
    if (a->type->cancel != NULL)
        a->type->cancel(a);
    a->is_in_call = was_in_call;
}

static void deliver(struct async *a)
{
    ASSERT(!a->is_in_call);
    async_watch_end(a->env, a);
    a->state = ASYNC_IDLE;
    if (a->message == NULL)
        a->message = "";
    a->type->deliver(a);
}

void async_complete(struct async *a, int status)
{
    ASSERT(a->state == ASYNC_PENDING);
    a->status = status;
    deliver(a);
}

static void on_completion(struct env_task *task)
{
    struct async *a = container_of(task, struct async, completion);
    ASSERT(a->state == ASYNC_COMPLETING);
    deliver(a);
}

void async_complete_later(struct async *a, int status)
{
    ASSERT(a->state == ASYNC_PENDING);
    a->state = ASYNC_COMPLETING;
    a->status = status;
    env_defer(a->env, &a->completion, on_completion);
}

void async_complete_soon(struct async *a, int status)
{
    if (a->is_in_call)
        async_complete_later(a, status);
    else
        async_complete(a, status);
}
