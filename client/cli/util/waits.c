#include "client/cli/util/waits.h"

#include <stdint.h>
#include <string.h>

/* Runs on the library's thread. */
static void on_log(void *command, enum flotilla_log_level level, const char *message)
{
    static const char bucket[] = "msg=\"waiting for the bucket\" ",
                      primary[] = "msg=\"waiting for the primary\" ";
    if (level != FLOTILLA_LOG_WARNING)
        return;
    if (strncmp(message, bucket, strlen(bucket)) == 0)
        cli_error(command, "warning: waiting for the bucket: %s; `flotilla cluster status` gives the details",
                  message + strlen(bucket));
    else if (strncmp(message, primary, strlen(primary)) == 0)
        cli_error(command, "warning: waiting for the primary: %s", message + strlen(primary));
}

void waits_report(const struct cli_command *command, struct flotilla_options *options)
{
    flotilla_options_set_log(options, on_log, (void *)(uintptr_t)command);
}
