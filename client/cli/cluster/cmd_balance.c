/* The commands `flotilla cluster balance` and `flotilla cluster moves`. */
#include "client/cli/base/cli.h"
#include "client/cli/util/placement.h"

#include <inttypes.h>
#include <string.h>

enum { WAIT_POLL_MS = 200, WATCH_POLL_MS = 1000, TEXT_SIZE = 32, SUMMARY_SIZE = 200 };

/* Returns a member that is a size or a count, and 0 if it is absent. */
static uint64_t amount(const json_t *object, const char *path)
{
    return (uint64_t)json_integer_value(cli_member(object, path));
}

/* ---- tables ---- */

static void name_cell(struct cli_table *table, const json_t *move)
{
    char name[CLI_MOVE_NAME_SIZE];
    cli_table_cell(table, "%s", cli_move_name(name, move));
}

/* A move has no size until it is measured. */
static void total_cell(struct cli_table *table, const json_t *move)
{
    char text[TEXT_SIZE];
    uint64_t bytes = amount(move, "total_bytes");
    cli_table_cell(table, "%s", bytes > 0 ? cli_bytes(text, sizeof(text), bytes) : "-");
}

static void rate_cell(struct cli_table *table, const json_t *move)
{
    char text[TEXT_SIZE];
    cli_table_cell(table, "%s/s", cli_bytes(text, sizeof(text), amount(move, "bytes_per_s")));
}

static const struct cli_column move_columns[] = {
    {"PARTITION", .cell = name_cell},
    {"FROM NODES", .path = "from"},
    {"TO NODES", .path = "to"},
    {"REASON", .path = "reason"},
    {"COPIED", .path = "copied_bytes", .format = COLUMN_BYTES},
    {"TOTAL", .format = COLUMN_BYTES, .cell = total_cell},
    {"RATE", .format = COLUMN_BYTES, .cell = rate_cell},
    {"LEFT", .path = "left_ms", .format = COLUMN_DURATION},
    {"PROBLEM", .path = "problem"},
    {0},
};

static const struct cli_column plan_columns[] = {
    {"PARTITION", .cell = name_cell},
    {"FROM NODES", .path = "from"},
    {"TO NODES", .path = "to"},
    {"REASON", .path = "reason"},
    {"TOTAL", .path = "total_bytes", .format = COLUMN_BYTES},
    {0},
};

static void print_moves(const json_t *moves, uint64_t total, const struct cli_column *columns)
{
    if (json_array_size(moves) == 0)
        return;
    cli_print_table(moves, columns);
    if (total > json_array_size(moves))
        printf("and %" PRIu64 " more\n", total - json_array_size(moves));
    printf("\n");
}

/* Adds a member of the node's load and, if a plan changes it, its new value. */
static void add_load(struct cli_table *table, const json_t *node, const char *name)
{
    char a[TEXT_SIZE], b[TEXT_SIZE];
    const json_t *planned = cli_member(node, "planned");
    uint64_t now = amount(cli_member(node, "load"), name),
             then = planned != NULL ? amount(planned, name) : now;
    const char *(*format)(char *, size_t, uint64_t) = strcmp(name, "bytes") == 0 ? cli_bytes : cli_count;
    cli_table_cell(table, now != then ? "%s -> %s" : "%s", format(a, sizeof(a), now),
                   format(b, sizeof(b), then));
}

static void print_nodes(const json_t *nodes)
{
    static const char *const headings[] = {"NODE",      "STATE", "RACK",     "REPLICAS",
                                           "PREFERRED", "BYTES", "DISK USED"};
    static const bool right[] = {true, false, false, true, true, true, true};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    char text[TEXT_SIZE];
    const json_t *node;
    size_t i;
    json_array_foreach(nodes, i, node)
    {
        uint64_t disk = amount(node, "disk_bytes");
        cli_table_cell(table, "%" PRIu64, amount(node, "id"));
        cli_table_cell(table, "%s", cli_member_text(node, "state"));
        cli_table_cell(table, "%s", cli_member_text(node, "rack"));
        add_load(table, node, "replicas");
        add_load(table, node, "leaders");
        add_load(table, node, "bytes");
        if (disk == 0)
            cli_table_cell(table, "-");
        else /* Rounds up, as df does. */
            cli_table_cell(table, "%" PRIu64 " %% of %s",
                           (100 * amount(node, "disk_used_bytes") + disk - 1) / disk,
                           cli_bytes(text, sizeof(text), disk));
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    printf("\n");
}

/* ---- the report of getBalance or getMoves ---- */

static bool is_idle(const json_t *report)
{
    return strcmp(cli_member_text(report, "state"), "idle") == 0;
}

/* Writes one line about the moves in progress and the queued ones to `out`, and returns `out`. */
static const char *summarize(const json_t *report, char out[SUMMARY_SIZE])
{
    char bytes[TEXT_SIZE], rate[TEXT_SIZE], left[TEXT_SIZE], ending[3 * TEXT_SIZE] = "";
    uint64_t moving = amount(report, "moving.count"), queued = amount(report, "queued.count");
    if (moving + queued == 0) {
        snprintf(out, SUMMARY_SIZE, "no partition is moving%s",
                 is_idle(report) ? "" : "; the balancer is evaluating a change");
        return out;
    }
    if (amount(report, "stuck") > 0)
        snprintf(ending, sizeof(ending), "; %" PRIu64 " cannot finish", amount(report, "stuck"));
    else if (cli_member(report, "left_ms") != NULL)
        snprintf(ending, sizeof(ending), " at %s/s, about %s left",
                 cli_bytes(rate, sizeof(rate), amount(report, "bytes_per_s")),
                 cli_duration(left, sizeof(left), cli_member_integer(report, "left_ms")));
    snprintf(out, SUMMARY_SIZE, "%" PRIu64 " moving, %" PRIu64 " queued, %s to copy%s", moving, queued,
             cli_bytes(bytes, sizeof(bytes), amount(report, "moving.bytes") + amount(report, "queued.bytes")),
             ending);
    return out;
}

static void print_state(const json_t *report)
{
    char summary[SUMMARY_SIZE];
    printf("%s\n", summarize(report, summary));
    if (amount(report, "queued_without_leader") > 0)
        printf("queued moves whose partition has no leader: %" PRIu64 "\n",
               amount(report, "queued_without_leader"));
    if (cli_member_is_true(report, "paused"))
        printf("the balancer is paused and only repairs; `flotilla cluster balance resume` ends the pause\n");
    if (cli_member_text(report, "waits_for")[0] != '\0')
        cli_line(stdout, "the balancer only repairs while %s", cli_member_text(report, "waits_for"));
    if (amount(report, "unrepairable") > 0)
        printf("partitions that keep a replica on a lost or leaving node: %" PRIu64
               "; they need a free node, and a majority that is up\n",
               amount(report, "unrepairable"));
}

static void print_balance(const json_t *report)
{
    char bytes[TEXT_SIZE];
    uint64_t moves = amount(report, "planned.count"), others = amount(report, "planned_leader_changes");
    print_moves(cli_member(report, "plan"), moves, plan_columns);
    print_nodes(cli_member(report, "nodes"));
    if (moves + others > 0)
        printf("the balancer would make %" PRIu64 " moves, which copy %s, and %" PRIu64
               " other changes of preferred leaders\n",
               moves, cli_bytes(bytes, sizeof(bytes), amount(report, "planned.bytes")), others);
    else if (cli_member(report, "plan") != NULL)
        printf("the balancer would change nothing\n");
    print_state(report);
}

/* Takes over `report`. */
static void print_progress(const struct cli_session *s, json_t *report)
{
    if (s->target.json) {
        cli_print_json(report);
        return;
    }
    print_moves(cli_member(report, "moves"), amount(report, "moving.count"), move_columns);
    print_state(report);
    json_decref(report);
}

/* ---- following the moves ---- */

/* Returns the status of the last call. */
static int watch(struct cli_session *s)
{
    bool redraws = !s->target.json && cli_is_terminal(stdout) && !cli_is_dumb_terminal();
    json_t *report;
    int rc;
    while ((rc = cli_call(s, "getMoves", json_object(), &report)) == 0) {
        if (redraws)
            fputs("\033[H\033[J", stdout);
        print_progress(s, report);
        if (fflush(stdout) != 0)
            break;
        cli_sleep_ms(WATCH_POLL_MS);
    }
    return rc;
}

/* Returns one reason why the moves do not end, or an empty string. */
static const char *find_obstacle(char out[CLI_OBSTACLE_SIZE], const json_t *report)
{
    if (amount(report, "stuck") > 0)
        return cli_stuck_text(out, json_array_get(cli_member(report, "moves"), 0));
    return amount(report, "queued_without_leader") > 0 ? "a queued move cannot start, because its partition "
                                                         "has no leader; see flotilla cluster status"
                                                       : "";
}

/* Shows the moves, and if `waits` first waits until there are none. Returns the status of the last call. */
static int show_moves(struct cli_session *s, bool waits)
{
    struct cli_progress progress = {0};
    struct cli_obstacle obstacle = {0};
    char summary[SUMMARY_SIZE], stuck[CLI_OBSTACLE_SIZE];
    json_t *report;
    int rc;
    while ((rc = cli_call(s, "getMoves", json_object(), &report)) == 0 && waits && !is_idle(report)) {
        cli_obstacle_note(&obstacle, &progress, find_obstacle(stuck, report));
        if (cli_progress_is_due(&progress))
            cli_progress_print(&progress, "%s", summarize(report, summary));
        json_decref(report);
        cli_sleep_ms(WAIT_POLL_MS);
    }
    cli_progress_end(&progress);
    if (rc == 0)
        print_progress(s, report);
    return rc;
}

/* ---- the commands ---- */

static const struct cli_operation get_balance = {"getBalance", .print = print_balance};
static const struct cli_operation pause_balancer = {
    "pauseBalancer", .text = "paused the balancer; repairs and the moves in progress continue"};
static const struct cli_operation resume_balancer = {"resumeBalancer", .text = "resumed the balancer"};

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
    if (rc != CLI_OK)
        return rc;

    bool pauses = s.rest_count == 1 && strcmp(s.rest[0], "pause") == 0;
    if (s.rest_count == 1 && (dry_run || (!pauses && strcmp(s.rest[0], "resume") != 0))) {
        cli_error(self, "give at most one of pause, resume and --dry-run");
        return CLI_USAGE;
    }
    rc = cli_open(self, &s);
    if (rc != CLI_OK)
        return rc;

    if (s.rest_count == 1)
        return cli_finish_operation(self, &s, pauses ? &pause_balancer : &resume_balancer, json_object());
    return cli_finish_operation(self, &s, &get_balance, json_pack("{sb}", "plan", dry_run));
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
    if (rc != CLI_OK)
        return rc;

    if (watches && waits) {
        cli_error(self, "give either --watch or --wait");
        return CLI_USAGE;
    }
    rc = cli_open(self, &s);
    if (rc != CLI_OK)
        return rc;

    return cli_end(self, &s, watches ? watch(&s) : show_moves(&s, waits));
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
