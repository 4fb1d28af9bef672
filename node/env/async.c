/* The state machine of a request; see async.h. */
#include "node/env/async.h"

#include "node/base/assert.h"
#include "node/env/env_ops.h"
#include <stdlib.h>

_Static_assert(sizeof(struct async) <= 80, "every produced batch and every fetch has a header");

static const struct error no_error;

void async_watch(struct env *env, const void *request, const char *file)
{
    if (env != NULL && env->watcher.notify != NULL)
        env->watcher.notify(env->watcher.data, request, file);
}

void async_begin_in(const char *file, struct async *a, const struct async_type *type, struct env *env)
{
    ASSERT(a->state == ASYNC_IDLE);
    ASSERT(type->has_timeout || a->timeout_ms == 0);

    a->error = &no_error;
    a->details = NULL;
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

static struct error *details_of(struct async *a)
{
    ASSERT(a->state != ASYNC_IDLE); /* Otherwise no completion would free the error. */
    if (a->details == NULL)
        a->error = a->details = error_clone(&no_error);
    return a->details;
}

void async_vexplain(struct async *a, const char *format, va_list arguments)
{
    struct error error;
    (void)error_vset(&error, ERR_UNKNOWN, format, arguments);
    async_explain_with(a, &error);
}

void async_explain(struct async *a, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    async_vexplain(a, format, arguments);
    va_end(arguments);
}

void async_explain_text(struct async *a, const char *text)
{
    if (text != NULL && text[0] != '\0')
        async_explain(a, "%s", text);
    else
        error_clear(a->details);
}

void async_explain_with(struct async *a, const struct error *cause)
{
    if (cause->message[0] != '\0')
        (void)error_copy(details_of(a), cause);
    else
        error_clear(a->details);
}

static void deliver(struct async *a)
{
    ASSERT(!a->is_in_call);
    async_watch_end(a->env, a);

    if (a->status == 0 && a->details == NULL) {
        a->state = ASYNC_IDLE;
        a->type->deliver(a);
        return;
    }

    /* The callback may free the request, or submit it again. */
    struct error *details = details_of(a);
    details->code = a->status;
    a->details = NULL;
    a->state = ASYNC_IDLE;
    a->type->deliver(a);
    free(details);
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
