#include "schema/avro/walk.h"
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

enum { PROBLEM_STEPS = 8 };

void avro_walk_start(struct avro_walk *w, struct schema_work *work, struct bytes *out)
{
    /* Clearing the path would take longer than validating a small payload. */
    memset(w, 0, offsetof(struct avro_walk, path));
    w->work = work;
    w->out = out;
    w->out_start = out != NULL ? out->size : 0;
}

int avro_walk_finish(struct avro_walk *w)
{
    if (w->status != 0 && w->out != NULL)
        w->out->size = w->out_start;
    return w->status;
}

/* Makes truncated, untrusted text safe for logs and JSON responses. */
static void sanitize(char *text)
{
    text[utf8_span(text, strlen(text))] = '\0';
    for (; *text != '\0'; text++)
        if ((unsigned char)*text < ' ')
            *text = '?';
}

static void format_path(const struct avro_walk *w, char *path, size_t size)
{
    size_t at = (size_t)snprintf(path, size, "$");
    for (const struct avro_segment *s = w->path; s < w->path + w->depth && at < size; s++) {
        if (s->name != NULL)
            at += (size_t)snprintf(path + at, size - at, ".%.*s", (int)MIN(s->number, size), s->name);
        else if (s->number == AVRO_ANY_ELEMENT.number)
            at += (size_t)snprintf(path + at, size - at, "[*]");
        else
            at += (size_t)snprintf(path + at, size - at, "[%zu]", s->number);
    }
}

bool avro_fail(struct avro_walk *w, int status, const char *format, ...)
{
    struct schema_problem *problem = &w->work->problem;
    va_list arguments;
    schema_problem_clear(problem);
    va_start(arguments, format);
    error_vset(&problem->error, status != 0 ? status : ERR_INCOMPATIBLE_SCHEMA, format, arguments);
    va_end(arguments);
    problem->error.may_quote_message = true;

    format_path(w, problem->path, sizeof problem->path);
    sanitize(problem->error.message);
    sanitize(problem->path);

    /* The search for a union's branch continues after a failure, so failures must count as work. */
    w->work->steps_left -= PROBLEM_STEPS + (int64_t)w->depth;
    w->problem_depth = w->depth;
    w->status = status;
    return false;
}

bool avro_check_memory(struct avro_walk *w, bool is_allocated)
{
    return is_allocated || avro_fail(w, ERR_TOO_LARGE, "the schema or value needs too much memory");
}

bool avro_spend(struct avro_walk *w, size_t steps)
{
    w->work->steps_left -= (int64_t)steps;
    return w->work->steps_left >= 0 ||
           avro_fail(w, ERR_TOO_LARGE, "the schema or value takes too long to process; make it smaller");
}

bool avro_enter(struct avro_walk *w, struct avro_segment segment)
{
    if (w->depth == SCHEMA_DEPTH_MAX)
        return avro_fail(w, ERR_TOO_LARGE, "the nesting is deeper than %d levels", SCHEMA_DEPTH_MAX);
    if (!avro_spend(w, 1 + (segment.name != NULL ? segment.number / AVRO_BYTES_PER_STEP : 0)))
        return false;
    w->path[w->depth++] = segment;
    return true;
}

bool avro_leave(struct avro_walk *w, bool result)
{
    w->depth--;
    return result;
}

bool avro_write(struct avro_walk *w, const void *data, size_t size)
{
    if (w->out == NULL)
        return true;
    if (size > SCHEMA_OUTPUT_MAX - (w->out->size - w->out_start))
        return avro_fail(w, ERR_TOO_LARGE, "the result is larger than %d bytes", SCHEMA_OUTPUT_MAX);
    bytes_append(w->out, data, size);
    return true;
}

bool avro_write_text(struct avro_walk *w, const char *text)
{
    return w->out == NULL || avro_write(w, text, strlen(text));
}

json_t *avro_load_json(struct avro_walk *w, const char *text, size_t size, size_t flags)
{
    if (!avro_spend(w, size))
        return NULL;
    json_error_t error;
    json_t *json = json_loadb(size > 0 ? text : "", size, flags | JSON_DECODE_ANY | JSON_ALLOW_NUL, &error);
    if (json == NULL)
        avro_fail(w,
                  json_error_code(&error) == json_error_stack_overflow ? ERR_TOO_LARGE : ERR_INVALID_ARGUMENT,
                  "invalid JSON at line %d, column %d: %s", error.line, error.column, error.text);
    return json;
}
