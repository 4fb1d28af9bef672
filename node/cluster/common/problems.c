/* Implements problems.h. */
#include "node/cluster/common/problems.h"

#include <stdarg.h>
#include <stdio.h>

static const struct {
    const char *code;
    enum problem_severity severity;
    const char *advice;
} kinds[PROBLEM_KINDS] = {
#define X(name, code, severity, advice) {code, SEVERITY_##severity, advice},
    PROBLEM_TABLE(X)
#undef X
};

__attribute__((format(printf, 4, 0))) static void add(struct problem_list *list, enum problem_kind kind,
                                                      bool is_count, const char *format, va_list arguments)
{
    for (unsigned i = 0; i < list->count; i++) {
        if (list->items[i].code == kinds[kind].code) {
            return;
        }
    }

    struct problem *p = &list->items[list->count++];
    p->severity = kinds[kind].severity;
    p->code = kinds[kind].code;
    p->advice = kinds[kind].advice;
    p->is_count = is_count;
    (void)vsnprintf(p->message, sizeof p->message, format, arguments);
}

void problem_add(struct problem_list *list, enum problem_kind kind, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    add(list, kind, false, format, arguments);
    va_end(arguments);
}

void problem_add_count(struct problem_list *list, enum problem_kind kind, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    add(list, kind, true, format, arguments);
    va_end(arguments);
}
