/* The commands `./run bench steady` and `./run bench warm-up`. */
#include "tests/bench/cluster/steady/steady.h"

#include "tests/bench/cluster/steady/nodes.h"
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ROW_NAMES "idle,keyed,after,backup,queues,bulk"

static bool select_rows(struct steady_plan *plan, const char *list)
{
    static const char *const names[STEADY_ROWS] = {"idle", "keyed", "after", "backup", "queues", "bulk"};
    do {
        size_t size = strcspn(list, ","), row = 0;
        while (row < STEADY_ROWS && (strlen(names[row]) != size || strncmp(list, names[row], size) != 0)) {
            row++;
        }
        if (row == STEADY_ROWS) {
            cli_error(plan->command, "--only takes some of " ROW_NAMES);
            return false;
        }
        plan->rows[row] = true;
        list += size;
    } while (*list++ == ',');
    plan->rows[ROW_KEYED] |= plan->rows[ROW_AFTER];
    return true;
}

static bool select_partitions(struct steady_plan *plan, const char *list)
{
    char *end;
    for (size_t i = 0; i < STEADY_TOPICS_MAX; i++, list = end + 1) {
        unsigned long count = strtoul(list, &end, 10);
        if (count < 1 || count > 10000 || (*end != ',' && *end != 0)) {
            break;
        }
        plan->partitions[i] = (uint32_t)count;
        if (*end == 0) {
            return true;
        }
    }
    cli_error(plan->command, "--partitions takes up to %d numbers from 1 to 10000, such as 12,1000",
              STEADY_TOPICS_MAX);
    return false;
}

static bool check(struct steady_plan *plan)
{
    if (plan->baseline != NULL && access(plan->baseline, X_OK) != 0) {
        cli_error(plan->command, "--baseline takes a directory of programs, but %s is not a program",
                  plan->baseline);
        return false;
    }
    if (!cli_target_is_explicit(&plan->target)) {
        return true;
    }
    if (plan->rows[ROW_BACKUP] || plan->baseline != NULL || plan->archive != NULL || plan->cores > 0 ||
        plan->sync_limit > 0 || plan->idle_ms > 0) {
        cli_error(plan->command,
                  "the row backup, --baseline, --archive, --cores, --sync-limit and --idle need temporary "
                  "clusters; omit --bootstrap and --context, and unset FLOTILLA_BOOTSTRAP");
        return false;
    }
    return cli_resolve(plan->command, &plan->target); /* It asks for a password only once. */
}

static int run_steady(const struct cli_command *self, int argc, char **argv)
{
    struct steady_plan plan = {.command = self,
                               .target = {.timeout_ms = STEADY_TIMEOUT_MS},
                               .duration_ms = STEADY_DURATION_MS,
                               .rate = 3000,
                               .queues = 200,
                               .rounds = 1};
    const char *only = NULL, *partitions = "12,1000", *directory = NULL;
    struct cli_option options[] = {
        CLI_TARGET_OPTIONS(plan.target),
        {"only", 0, CLI_TEXT, &only, "ROWS", "some of " ROW_NAMES, 0, 0},
        {"duration", 'd', CLI_DURATION, &plan.duration_ms, "TIME", "measured time of each load", 100,
         3600000},
        {"no-warm-up", 0, CLI_FLAG, &plan.skips_warm_up, NULL,
         "do not wait until the WAL has recycled a file", 0, 0},
        {"rate", 'r', CLI_NUMBER, &plan.rate, "N", "keyed records or queue messages per second", 1, 1000000},
        {"partitions", 'p', CLI_TEXT, &partitions, "LIST", "partitions of the keyed loads", 0, 0},
        {"queues", 0, CLI_NUMBER, &plan.queues, "N", "number of queues", 1, 10000},
        {"rounds", 0, CLI_NUMBER, &plan.rounds, "N", "report the medians of N rounds", 1, 100},
        {"baseline", 0, CLI_TEXT, &directory, "DIR", "alternate with the flotillad in this directory", 0, 0},
        {"archive", 0, CLI_TEXT, &plan.archive, "URL", "write backups below this URL, and leave them there",
         0, 0},
        {"sync-limit", 0, CLI_NUMBER, &plan.sync_limit, "N", "limit each node's disk to N syncs per second",
         1, 1000000},
        {"cores", 'c', CLI_NUMBER, &plan.cores, "N", "event loops of each node (default: 1)", 1, 64},
        {"idle", 0, CLI_DURATION, &plan.idle_ms, "TIME",
         "report the memory after each load, and again this much later", 100, 3600000}};
    char baseline[PATH_MAX], **rest = NULL;
    int count = 0;
    options[0].help = BENCH_TARGET_HELP;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    if (directory != NULL) {
        snprintf(baseline, sizeof(baseline), "%s/flotillad", directory);
        plan.baseline = baseline;
    }
    if (only == NULL) {
        only = cli_target_is_explicit(&plan.target) ? "idle,keyed,after,queues,bulk" : ROW_NAMES;
    }
    if (!select_rows(&plan, only) || !select_partitions(&plan, partitions) || !check(&plan)) {
        return CLI_USAGE;
    }
    struct bench_report report = {.count = 0};
    bool ok = steady_compare(&plan, &report);
    bench_print(&report, plan.target.json);
    if (plan.target.json) { /* The run is too long to repeat for the other format. */
        bench_print_table(&report, stderr);
    }
    return ok ? CLI_OK : CLI_FAILED;
}

static int run_warm_up(const struct cli_command *self, int argc, char **argv)
{
    struct cli_target target = {.timeout_ms = STEADY_TIMEOUT_MS};
    struct cli_option options[] = {CLI_TARGET_OPTIONS(target)};
    struct bench_cluster b;
    char **rest = NULL;
    int count = 0;
    options[0].help = BENCH_TARGET_HELP;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    bool ok = bench_cluster_open(&b, self, &target) && nodes_warm_up(&b, 0, NULL);
    bench_cluster_close(&b);
    return ok ? CLI_OK : CLI_FAILED;
}

const struct cli_command cmd_steady = {
    .name = "bench steady",
    .arguments = "",
    .summary = "Measure keyed records, single records, queues and bulk loads in the steady state",
    .examples = "  ./run bench steady --baseline ../previous/build/production --json\n"
                "  ./run bench steady --context staging\n"
                "  ./run bench steady --only keyed --partitions 48 --sync-limit 500 --cores 8",
    .run = run_steady,
};

const struct cli_command cmd_warm_up = {
    .name = "bench warm-up",
    .arguments = "",
    .summary = "Load a cluster until every WAL has recycled a file, before another tool measures it",
    .examples = "  ./run bench warm-up --context staging",
    .run = run_warm_up,
};
