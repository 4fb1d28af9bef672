#include "client/cli/util/waits.h"

#include <stdint.h>
#include <string.h>

/* The library's log lines are pairs of key and value. The first one, `msg`, is the constant name of an event.
 */
static const struct {
    const char *event, *advice;
} waits[] = {
    {"waiting for the bucket", "; `flotilla cluster status` gives the details"},
    {"waiting for the primary", ""},
    {"missed records", "; raise the topic's retention, or consume faster"},
    {"log truncated", ""},
};

/* Runs on the library's thread. */
static void on_log(void *command, enum flotilla_log_level level, const char *line)
{
    char event[64];
    int size = 0;
    if (level != FLOTILLA_LOG_WARNING || sscanf(line, "msg=\"%63[^\"]\" %n", event, &size) != 1)
        return;

    for (size_t i = 0; i < CLI_COUNT(waits); i++)
        if (strcmp(event, waits[i].event) == 0)
            cli_error(command, "warning: %s: %s%s", event, line + size, waits[i].advice);
}

void waits_report(const struct cli_command *command, struct flotilla_options *options)
{
    flotilla_options_set_log(options, on_log, (void *)(uintptr_t)command);
}
