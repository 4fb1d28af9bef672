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

void problem_add(struct problem_list *list, enum problem_kind kind, const char *format, ...)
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
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(p->message, sizeof p->message, format, arguments);
    va_end(arguments);
}
