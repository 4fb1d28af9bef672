#include "client/cli/util/progress.h"

#include "proto/util/units.h"
#include <stdarg.h>

enum { INTERVAL_MS = 500 };

bool cli_progress_is_due(struct cli_progress *p)
{
    uint64_t now_ns = cli_now_ns();
    if (now_ns < p->next_ns)
        return false;
    bool has_started = p->next_ns != 0;
    p->next_ns = now_ns + INTERVAL_MS * NS_PER_MS;
    return has_started && cli_is_terminal(stderr) && !cli_is_dumb_terminal();
}

void cli_progress_print(struct cli_progress *p, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    fputs("\r\033[K", stderr);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    p->is_shown = true;
}

void cli_progress_end(struct cli_progress *p)
{
    if (p->is_shown)
        fputs("\r\033[K", stderr);
    *p = (struct cli_progress){0};
}
