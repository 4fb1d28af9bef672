#include "client/cli/pipe/run/instance.h"

#include "client/cli/util/interrupt.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdlib.h>

enum { REPEAT_PAUSE_MS = 100 };

void pipe_fail(struct pipe_instance *p, int status, const char *format, ...)
{
    if (p->status != 0)
        return;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(p->error, sizeof(p->error), format, arguments);
    va_end(arguments);
    p->status = status;
}

bool pipe_check(struct pipe_instance *p, int status)
{
    if (status != 0)
        pipe_fail(p, status, "%s", p->call_error);
    return status == 0;
}

bool pipe_error_is_transient(int status)
{
    enum flotilla_error_class class = flotilla_error_class_of(status);
    return class == FLOTILLA_CLASS_RETRIABLE || class == FLOTILLA_CLASS_OUTCOME_UNKNOWN;
}

bool pipe_should_repeat(struct pipe_instance *p, int status)
{
    if (!pipe_error_is_transient(status) || interrupt_count() > 0) {
        pipe_check(p, status);
        return false;
    }
    cli_obstacle_note(&p->obstacle, &p->progress, p->call_error);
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
