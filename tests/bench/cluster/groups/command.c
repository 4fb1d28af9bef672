/* The command `./run bench groups`. */
#include "tests/bench/cluster/groups/groups.h"

#include <string.h>

enum {
    CROWD_PARTITIONS = 1000,
    CROWD_MEMBERS = 100,
    IDLE_GROUPS = 1000,
    IDLE_MEMBERS = 3,
    COMMIT_SECONDS = 5
};

static bool wants(const char *part, const char *name)
{
    return part == NULL || strcmp(part, name) == 0;
}

static bool is_part(const char *part)
{
    return wants(part, "churn") || wants(part, "commits") || wants(part, "crowd") || wants(part, "idle") ||
           wants(part, "client");
}

bool bench_groups(struct bench_cluster *b, struct bench_report *r, const char *part, unsigned rounds)
{
    /* The idle benchmark runs first, because the partitions that the other benchmarks create would use more
     * resources than the idle groups. */
    bool ok = !wants(part, "idle") || bench_groups_idle(b, r, IDLE_GROUPS, IDLE_MEMBERS);
    ok = ok && (!wants(part, "client") || bench_client_cost(b, r));
    ok = ok && (!wants(part, "churn") || bench_groups_churn(b, r, rounds));
    ok = ok && (!wants(part, "commits") || bench_groups_commits(b, r, CROWD_MEMBERS, COMMIT_SECONDS));
    return ok && (!wants(part, "crowd") || bench_groups_crowd(b, r, CROWD_MEMBERS, CROWD_PARTITIONS));
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct cli_target target = CLI_TARGET_DEFAULT;
    int64_t rounds = 1;
    const char *part = NULL;
    struct cli_option options[] = {
        {"rounds", 0, CLI_NUMBER, &rounds, "N", "number of times to grow and shrink the group", 1, 1000},
        {"part", 0, CLI_TEXT, &part, "NAME", "run only one part: churn, commits, crowd, idle or client", 0,
         0},
        CLI_TARGET_OPTIONS(target),
    };
    options[2].help = BENCH_TARGET_HELP;
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    if (!is_part(part)) {
        cli_error(self, "--part takes churn, commits, crowd, idle or client, not \"%s\"", part);
        return CLI_USAGE;
    }
    struct bench_cluster b;
    struct bench_report report = {.count = 0};
    bool ok = bench_cluster_open(&b, self, &target) && bench_groups(&b, &report, part, (unsigned)rounds);
    bench_cluster_close(&b);
    bench_print(&report, target.json);
    return ok ? CLI_OK : CLI_FAILED;
}

const struct cli_command cmd_groups = {
    .name = "bench groups",
    .arguments = "",
    .summary = "Measure consumer group rebalances, failover and commits",
    .examples = "  ./run bench groups\n  ./run bench groups --part churn --rounds 5",
    .run = run,
};
