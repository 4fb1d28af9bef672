#include "client/cli/util/progress.h"

#include "proto/util/units.h"
#include <stdarg.h>
#include <string.h>

enum {
    INTERVAL_MS = 500,
    /* An obstacle is shown once it has lasted this long, because elections cause short ones. */
    OBSTACLE_MS = 3000,
};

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

void cli_obstacle_note(struct cli_obstacle *o, struct cli_progress *p, const char *reason)
{
    uint64_t now_ns = cli_now_ns();
    if (reason[0] == '\0') {
        o->since_ns = 0;
    } else if (o->since_ns == 0) {
        o->since_ns = now_ns;
    } else if (now_ns - o->since_ns >= OBSTACLE_MS * NS_PER_MS && strcmp(reason, o->shown) != 0) {
        snprintf(o->shown, sizeof o->shown, "%s", reason);
        cli_progress_end(p);
        cli_line(stderr, "%s", reason);
    }
}
