/* The commands `flotilla cluster balance` and `flotilla cluster moves`. */
#include "client/cli/cluster/balance_report.h"
#include "client/cli/commands/commands.h"
#include "client/cli/util/placement.h"

#include <string.h>

enum { WAIT_POLL_MS = 200, WATCH_POLL_MS = 1000 };

/* These functions return the status of the library call. */

static int show(struct cli_session *s, enum flotilla_balance_view view)
{
    const struct flotilla_balance *b;
    int rc = flotilla_balance_describe(s->client, view, (int)s->target.timeout_ms, &b, CLI_ERROR(*s));
    if (rc == 0)
        balance_print(b, view, s->target.json);
    flotilla_result_free(b);
    return rc;
}

static int set_paused(struct cli_session *s, bool paused)
{
    int rc = flotilla_balance_pause(s->client, paused, (int)s->target.timeout_ms, CLI_ERROR(*s));
    if (rc == 0 && s->target.json)
        printf("{\"paused\":%s}\n", paused ? "true" : "false");
    else if (rc == 0)
        puts(paused ? "paused the balancer; repairs and the moves in progress continue"
                    : "resumed the balancer");
    return rc;
}

static int watch(struct cli_session *s)
{
    bool redraws = !s->target.json && cli_is_terminal(stdout) && !cli_is_dumb_terminal();
    for (;;) {
        const struct flotilla_balance *b;
        int rc = flotilla_balance_describe(s->client, FLOTILLA_BALANCE_MOVES, (int)s->target.timeout_ms, &b,
                                           CLI_ERROR(*s));
        if (rc != 0)
            return rc;
        if (redraws)
            fputs("\033[H\033[J", stdout);
        balance_print(b, FLOTILLA_BALANCE_MOVES, s->target.json);
        flotilla_result_free(b);
        if (fflush(stdout) != 0)
            return 0;
        cli_sleep_ms(WATCH_POLL_MS);
    }
}

/* Returns one reason why the moves do not end, or an empty string. */
static const char *find_obstacle(char out[CLI_OBSTACLE_SIZE], const struct flotilla_balance *b)
{
    if (b->stuck > 0 && b->move_count > 0)
        return cli_stuck_text(out, b->moves[0]);
    return b->queued_without_leader > 0 ? "a queued move cannot start, because its partition has no leader; "
                                          "see flotilla cluster status"
                                        : "";
}

static int wait_until_idle(struct cli_session *s)
{
    struct cli_progress progress = {0};
    struct cli_obstacle obstacle = {0};
    const struct flotilla_balance *b;
    char summary[BALANCE_SUMMARY_SIZE], stuck[CLI_OBSTACLE_SIZE];
    int rc;
    while ((rc = flotilla_balance_describe(s->client, FLOTILLA_BALANCE_MOVES, (int)s->target.timeout_ms, &b,
                                           CLI_ERROR(*s))) == 0 &&
           !b->idle) {
        cli_obstacle_note(&obstacle, &progress, find_obstacle(stuck, b));
        if (cli_progress_is_due(&progress))
            cli_progress_print(&progress, "%s", balance_summary(b, summary));
        flotilla_result_free(b);
        cli_sleep_ms(WAIT_POLL_MS);
    }
    cli_progress_end(&progress);
    if (rc == 0)
        balance_print(b, FLOTILLA_BALANCE_MOVES, s->target.json);
    flotilla_result_free(b);
    return rc;
}

/* ---- the commands ---- */

static int finish(const struct cli_command *self, struct cli_session *s, int status)
{
    int rc = cli_end(self, s, status);
    return rc >= 0 ? rc : CLI_OK;
}

static int balance(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool dry_run = false;
    struct cli_option options[] = {
        {"dry-run", 0, CLI_FLAG, &dry_run, NULL,
         "show every move that the balancer would make if it were not paused", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (rc >= 0)
        return rc;
    bool pauses = s.rest_count == 1 && strcmp(s.rest[0], "pause") == 0;
    if (s.rest_count == 1 && (dry_run || (!pauses && strcmp(s.rest[0], "resume") != 0))) {
        cli_error(self, "give at most one of pause, resume and --dry-run");
        return CLI_USAGE;
    }
    if ((rc = cli_open(self, &s)) >= 0)
        return rc;
    if (s.rest_count == 1)
        return finish(self, &s, set_paused(&s, pauses));
    return finish(self, &s, show(&s, dry_run ? FLOTILLA_BALANCE_PLAN : FLOTILLA_BALANCE_NODES));
}

static int moves(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool watches = false, waits = false;
    struct cli_option options[] = {
        {"watch", 0, CLI_FLAG, &watches, NULL, "show the moves every second, until interrupted", 0, 0},
        {"wait", 'w', CLI_FLAG, &waits, NULL,
         "return once no partition is moving and the balancer has nothing to start", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 0);
    if (rc >= 0)
        return rc;
    if (watches && waits) {
        cli_error(self, "give either --watch or --wait");
        return CLI_USAGE;
    }
    if ((rc = cli_open(self, &s)) >= 0)
        return rc;
    if (watches)
        return finish(self, &s, watch(&s));
    return finish(self, &s, waits ? wait_until_idle(&s) : show(&s, FLOTILLA_BALANCE_MOVES));
}

const struct cli_command balance_commands[] = {
    {
        .name = "cluster balance",
        .arguments = "[pause | resume]",
        .summary = "Show how replicas are spread over the nodes, or pause the balancer",
        .examples = "  flotilla cluster balance\n  flotilla cluster balance pause\n"
                    "  flotilla cluster balance --dry-run\n  flotilla cluster balance resume",
        .run = balance,
    },
    {
        .name = "cluster moves",
        .arguments = "",
        .summary = "Show the partitions that are moving between nodes, with the time left",
        .examples =
            "  flotilla cluster moves\n  flotilla cluster moves --watch\n  flotilla cluster moves --wait",
        .run = moves,
    },
    {0},
};
