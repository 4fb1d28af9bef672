/* Errors and the step limit. */
#include "schema/json/internal.h"
#include <stdlib.h>

void *jschema_allocated(void *pointer)
{
    if (pointer == NULL)
        abort();
    return pointer;
}

/* Removes a UTF-8 sequence that truncation may have cut in two. */
static void end_at_character(char *text, size_t capacity)
{
    size_t size = strlen(text);
    if (size + 1 < capacity)
        return;
    while (size > 1 && (text[size - 1] & 0xc0) == 0x80)
        size--;
    text[size - 1] = '\0';
}

static void print_path(const struct jschema_path *path, char *out, size_t capacity)
{
    if (path == NULL) {
        snprintf(out, capacity, "$");
        return;
    }
    print_path(path->parent, out, capacity);
    size_t used = strlen(out), left = capacity - used;
    if (path->name != NULL)
        snprintf(out + used, left, ".%.*s", (int)left, path->name);
    else if (path->index == SIZE_MAX)
        snprintf(out + used, left, "[*]");
    else
        snprintf(out + used, left, "[%zu]", path->index);
}

void jschema_describe(struct schema_problem *problem, int code, const struct jschema_path *path,
                      const char *format, va_list arguments)
{
    schema_problem_clear(problem);
    print_path(path, problem->path, sizeof problem->path);
    end_at_character(problem->path, sizeof problem->path);
    error_vset(&problem->error, code, format, arguments);
    problem->error.may_quote_message = true;
}

bool jschema_fail(struct jschema_task *task, int status, const struct jschema_path *path, const char *format,
                  ...)
{
    if (task->status != 0)
        return false;
    task->status = status;
    va_list arguments;
    va_start(arguments, format);
    jschema_describe(&task->work->problem, status, path, format, arguments);
    va_end(arguments);
    return false;
}

void jschema_note_unenforced(struct jschema_task *task, const struct jschema_path *path, const char *format,
                             ...)
{
    if (task->unenforced->error.code != 0)
        return;
    va_list arguments;
    va_start(arguments, format);
    jschema_describe(task->unenforced, ERR_UNSUPPORTED, path, format, arguments);
    va_end(arguments);
}

bool jschema_spend(struct jschema_task *task, const struct jschema_path *path, size_t steps)
{
    if (task->status != 0)
        return false;
    if (task->work->steps_left < (int64_t)steps) {
        task->work->steps_left = 0;
        return jschema_fail(task, ERR_TOO_LARGE, path,
                            "the work limit is reached; simplify the schema or send a smaller payload");
    }
    task->work->steps_left -= (int64_t)steps;
    return true;
}

bool jschema_spend_name(struct jschema_task *task, const struct jschema_path *path, const char *name)
{
    return task->status == 0 && jschema_spend(task, path, 2 + strlen(name) / 16);
}
