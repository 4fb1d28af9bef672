#include "client/cli/pipe/run/instance.h"

#include "client/cli/util/interrupt.h"
#include "client/cli/util/operation.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { REPEAT_PAUSE_MS = 100 };

void pipe_fail(struct pipe_instance *p, int status, const char *format, ...)
{
    if (p->error.code != 0)
        return;
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(&p->error, status, format, arguments);
    va_end(arguments);
}

bool pipe_check(struct pipe_instance *p, int status)
{
    if (status != 0)
        pipe_fail(p, status, "%s", p->call_error.message);
    return status == 0;
}

bool pipe_error_is_transient(int status)
{
    enum flotilla_error_class class = flotilla_error_class_of(status);
    return class == FLOTILLA_CLASS_RETRIABLE || class == FLOTILLA_CLASS_OUTCOME_UNKNOWN ||
           status == FLOTILLA_ERR_NOT_PRIMARY;
}

/* Writes and changes get NOT_PRIMARY in every role, and a pipe has no timeout that would end its retries. */
static bool is_superseded(const struct pipe_instance *p)
{
    json_t *self = NULL;
    cli_client_call(p->client, "whoami", json_object(), false, p->timeout_ms, &self, NULL);
    const char *mode = json_string_value(json_object_get(self, "cluster_mode"));
    bool result = mode != NULL && strcmp(mode, "superseded") == 0;
    json_decref(self);
    return result;
}

bool pipe_may_repeat(const struct pipe_instance *p, int status)
{
    return pipe_error_is_transient(status) && interrupt_count() == 0 &&
           !(status == FLOTILLA_ERR_NOT_PRIMARY && is_superseded(p));
}

bool pipe_should_repeat(struct pipe_instance *p, int status)
{
    if (!pipe_may_repeat(p, status)) {
        pipe_check(p, status);
        return false;
    }
    cli_obstacle_note(&p->obstacle, &p->progress, p->call_error.message);
    cli_sleep_ms(REPEAT_PAUSE_MS);
    return true;
}

int32_t pipe_partition_of_group(const struct pipe_instance *p, const char *group)
{
    return flotilla_partition_for_key(group, strlen(group), (int32_t)p->state_partitions);
}

struct flotilla_options *pipe_options(const char *name, ...)
{
    struct flotilla_options *options = flotilla_options_create();
    va_list arguments;
    va_start(arguments, name);
    for (; name != NULL; name = va_arg(arguments, const char *))
        if (flotilla_options_set(options, name, va_arg(arguments, const char *), NULL, 0) != 0)
            abort();
    va_end(arguments);
    return options;
}

void *pipe_allocate(size_t count, size_t size)
{
    void *memory = memory_zalloc((count > 0 ? count : 1) * size);
    return memory;
}
