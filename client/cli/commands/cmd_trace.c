/* The command `flotilla trace`, which shows the messages with one id as a time line. */
#include "client/cli/queues/display.h"
#include "client/cli/queues/time_line.h"
#include "client/cli/util/operation.h"
#include "proto/trace_id.h"

#include <string.h>

static void print_time_line(const json_t *messages)
{
    char start[DISPLAY_TEXT_SIZE];
    size_t count = json_array_size(messages);
    if (count == 0) {
        puts("found no message with this id in a header such as correlation-id, message-id or traceparent.\n"
             "A trace shows only what you may read, and the history of a deleted message expires.\n"
             "A record that its topic has deleted before any queue has read it leaves no history.");
        return;
    }
    int64_t first_ms = cli_member_integer(json_array_get(messages, 0), "timestamp_ms");
    printf("%zu message%s since %s\n\n", count, plural(count), display_time(start, first_ms));
    time_line_print(messages);
}

/* An id that is not UTF-8 is sent in hexadecimal. */
static json_t *arguments_for(const char *id)
{
    char hex[2 * TRACE_ID_MAX + 1];
    json_t *arguments = json_pack("{ss}", "id", id);
    if (arguments != NULL || strlen(id) > TRACE_ID_MAX)
        return arguments;
    for (size_t i = 0; id[i] != '\0'; i++)
        snprintf(hex + 2 * i, 3, "%02x", (unsigned char)id[i]);
    return json_pack("{ss sb}", "id", hex, "hex", true);
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    json_t *trace;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status == CLI_OK)
        status = cli_end(self, &s, cli_call(&s, "getTrace", arguments_for(s.rest[0]), &trace));
    if (status != CLI_OK)
        return status;

    const json_t *problems = cli_member(trace, "problems");
    s.target.json ? cli_print_json(json_incref(trace)) : print_time_line(cli_member(trace, "messages"));
    fflush(stdout);
    for (size_t i = 0; !s.target.json && i < json_array_size(problems); i++)
        cli_error(self, "incomplete: %s", cli_member_text(json_array_get(problems, i), ""));
    status = json_array_size(problems) > 0 ? CLI_FAILED : CLI_OK;
    json_decref(trace);
    return status;
}

const struct cli_command trace_commands[] = {
    {
        .name = "trace",
        .arguments = "ID",
        .summary = "Follow a correlation id or trace id through topics and queues",
        .examples = "  flotilla trace order-1042\n"
                    "  flotilla trace 4bf92f3577b34da6a3ce929d0e0e4736    # from a traceparent\n"
                    "  flotilla trace order-1042 --json                   # with keys and headers",
        .run = run,
    },
    {0},
};
