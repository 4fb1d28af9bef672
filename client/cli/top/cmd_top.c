/* The command `flotilla top`, which shows a cluster's nodes, topics, consumer groups and queues live.
 *
 * The command changes no lasting state of the terminal, so any signal may end it. */
#include "client/cli/queues/session.h"
#include "client/cli/top/snapshot.h"

#include <sys/ioctl.h>
#include <unistd.h>

enum {
    /* The limit for each call of a repeated refresh, so that a lost majority does not freeze the view. */
    REFRESH_TIMEOUT_MS = 2000,
    FRAME_BUFFER_SIZE = 64 * 1024,
    LINES_DEFAULT = 24,
};

/* A frame is drawn from the top left corner, and long lines are cut. The terminal shows the frame only when
 * it is complete, if it supports mode 2026 (synchronized output). */
static const char frame_begin[] = "\033[?2026h\033[?7l\033[H\033[J", frame_end[] = "\033[?7h\033[?2026l";

struct top {
    struct cli_session session;
    int64_t interval_ms;
    int64_t count; /* The number of refreshes, or 0 for no limit. */
    bool redraws;  /* Whether each refresh replaces the last one on a terminal. */
};

static size_t terminal_lines(void)
{
    struct winsize size = {0};
    return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 1 ? size.ws_row : LINES_DEFAULT;
}

/* Returns false if the output has failed. */
static bool show(const struct top *t, const struct top_snapshot *s, bool is_first)
{
    if (t->session.target.json) {
        top_print_json(s);
    } else if (t->redraws) {
        fputs(frame_begin, stdout);
        top_print(s, terminal_lines() - 1); /* The cursor needs the last line. */
        fputs(frame_end, stdout);
    } else {
        fputs(is_first ? "" : "\n", stdout);
        top_print(s, 0);
    }
    return fflush(stdout) == 0;
}

static void sleep_until(uint64_t due_ns)
{
    uint64_t now = cli_now_ns();
    if (now < due_ns) {
        cli_sleep_ms((int64_t)((due_ns - now) / 1000000));
    }
}

/* Returns the error of the first section that has failed, or 0. */
static int first_failure(struct top *t, const struct top_snapshot *s)
{
    for (size_t i = 0; i < TOP_SECTIONS; i++) {
        if (s->failures[i].code != 0) {
            return error_copy(&t->session.error, &s->failures[i]);
        }
    }
    return 0;
}

/* Returns 0, or the library error that prevented the start or left the last refresh incomplete. */
static int watch(struct top *t)
{
    struct cli_session *s = &t->session;
    struct top_snapshot last = {0}, now;
    int timeout_ms = session_timeout(s);
    int rc = topic_usage_fetch(&last.usage, s->client, false, NULL, timeout_ms, &s->error);
    if (rc != 0) {
        return rc;
    }
    if (t->count != 1 && timeout_ms > REFRESH_TIMEOUT_MS) {
        timeout_ms = REFRESH_TIMEOUT_MS;
    }
    uint64_t due_ns = last.usage.measured_ns + TOPIC_USAGE_SAMPLE_MS * 1000000ull;
    bool is_shown = true;
    for (int64_t i = 0; is_shown && (t->count == 0 || i < t->count); i++) {
        sleep_until(due_ns);
        due_ns = cli_now_ns() + (uint64_t)t->interval_ms * 1000000;
        top_snapshot_init(&now, s->client, s->target.vhost, &last.usage, timeout_ms);
        top_snapshot_close(&last);
        last = now;
        is_shown = show(t, &last, i == 0);
    }
    rc = first_failure(t, &last);
    top_snapshot_close(&last);
    return rc;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    static char frame_buffer[FRAME_BUFFER_SIZE];
    struct top t = {.session = CLI_SESSION, .interval_ms = 2000};
    struct cli_option options[] = {
        {"interval", 'i', CLI_DURATION, &t.interval_ms, "TIME", "time between refreshes", 100, 3600000},
        {"count", 'n', CLI_NUMBER, &t.count, "N", "exit after N refreshes; 1 prints all rows", 1, INT64_MAX},
        QUEUE_TARGET_OPTIONS(t.session.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &t.session.rest, 0,
                           &t.session.rest_count, 0);
    if (status != CLI_OK) {
        return status;
    }

    t.redraws = t.count != 1 && cli_is_terminal(stdout) && !cli_is_dumb_terminal();
    if (t.redraws) { /* A single write for each frame avoids flicker. */
        setvbuf(stdout, frame_buffer, _IOFBF, sizeof(frame_buffer));
    }
    status = cli_open(self, &t.session);
    if (status == CLI_OK) {
        status = cli_end(self, &t.session, watch(&t));
    }
    return status;
}

const struct cli_command top_commands[] = {
    {
        .name = "top",
        .arguments = "",
        .summary = "Watch nodes, topic rates, consumer lag and queue depths live",
        .examples = "  flotilla top                # Ctrl-C ends it\n"
                    "  flotilla top --count 1\n"
                    "  flotilla top --json --interval 10s      # one line for each refresh",
        .run = run,
    },
    {0},
};
