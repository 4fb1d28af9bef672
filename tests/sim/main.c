/* The `sim` command: parses the options and starts the requested set of runs. */
#include "node/env/sabotage.h"
#include "tests/sim/clients/members.h"
#include "tests/sim/run/choices.h"
#include "tests/sim/sabotages.h"
#include "tests/sim/suite.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static const char help[] =
    "usage: sim [--seed N | --seeds A..B | --minutes M] [options]\n"
    "\n"
    "Seeds:\n"
    "  --seed N           run one seed\n"
    "  --seeds A..B       run the seeds from A to B\n"
    "  --minutes M        run for M minutes, starting at --seed or at a seed derived from the clock\n"
    "  --jobs J           use J processes in parallel (default 1)\n"
    "  --twice            run each seed twice and verify that the event hashes are equal\n"
    "\n"
    "Overrides for choices that the seed normally makes:\n"
    "  --nodes 3|5|7      number of nodes\n"
    "  --cores 1..3       cores with which each node starts (default: several in an eighth of the seeds)\n"
    "  --level N          feature level before any upgrade (default: a lower one in a quarter of the seeds)\n"
    "  --clients 1..4     number of client machines\n"
    "  --members 0..6     number of native consumer group members\n"
    "  --kafka            add Kafka clients to every run (default: even seeds only)\n"
    "  --no-kafka         add Kafka clients to no run\n"
    "  --queues           add a queue workload to every run (default: half of the seeds)\n"
    "  --no-queues        add a queue workload to no run\n"
    "  --protocols        add AMQP, NATS, SQS and HTTP clients to every run, in place of --queues and "
    "--secure\n"
    "  --no-protocols     add them to no run (default: an eighth of the seeds)\n"
    "  --exchanges        route through exchanges in every run, in place of the seed's other workloads\n"
    "  --groups           end every run with a trial of consumer groups, in place of those workloads\n"
    "  --transactions     add a transaction workload to every run (default: a third of the seeds)\n"
    "  --no-transactions  add a transaction workload to no run\n"
    "  --compaction       add a compacted topic to every run (default: a third of the seeds)\n"
    "  --no-compaction    add a compacted topic to no run\n"
    "  --membership       move partitions and change nodes in every run (default: a third of the seeds)\n"
    "  --no-membership    do that in no run\n"
    "  --secure           enforce access control in every run (default: about a third of the seeds)\n"
    "  --no-secure        enforce access control in no run\n"
    "  --backup           lose the site and restore a point in every run (default: one seed in eleven);\n"
    "                     with --pauses, only add a backup with a faulty bucket\n"
    "  --no-backup        have a backup in no run\n"
    "  --clients-ahead    with --backup: keep the clients running from the loss of the site, in every run\n"
    "  --remote           give the topics remote storage in every run, and keep the runs short\n"
    "  --no-remote        do that in no run (default: half of the runs with a backup)\n"
    "  --corruption       corrupt all nodes in two runs of three, and destroy a last copy in the third\n"
    "  --tiny-limits      draw tiny values for the limits, and check that every request gets an answer\n"
    "  --faults LIST      allowed faults: all, none, or comma-separated names (see --faults help)\n"
    "  --duration-ms N    duration of the fault phase\n"
    "  --profile N        1: fast disks and network, 2: slow disks, 3: slow network\n"
    "  --scenario NAME    scripted fault scenario (see --scenario help)\n"
    "  --pauses           judge the pauses of all clients under one long fault: split, cut, slow-disk or "
    "freeze\n"
    "\n"
    "Output:\n"
    "  --verbose          print a timeline of the faults and the log messages of all nodes\n"
    "  --list             print one line per seed\n"
    "  --counters         print how often each event occurred\n"
    "\n"
    "Other modes:\n"
    "  --reduce           search for a smaller version of the failing run given by --seed\n"
    "  --no-reduce        do not start that search after a failure\n"
    "  --ci               run the standard set of seeds and verify that it covers all required events\n"
    "\n"
    "Testing the checkers:\n"
    "  --break NAME       enable a sabotage, which is a deliberate bug (see --break help)\n"
    "  --guards-off MASK  disable guards around libraft\n"
    "  --sabotage         enable each sabotage in turn and verify that a checker detects it\n"
    "  --only NAME        with --sabotage: test only this sabotage\n"
    "  --runs N           with --sabotage: try at most N seeds per sabotage (default 100)\n"
    "  --tries N          with --sabotage: repeat each test N times with different seeds (default 1)\n"
    "  --rates            with --sabotage: run all seeds and print how many detect the sabotage\n";

struct command {
    struct suite_options suite;
    bool seed_given, ci, reduce, sabotage;
    unsigned tries;
    const char *only;
};

static bool parse_seeds(struct suite_options *o, const char *value)
{
    uint64_t first, last;
    if (sscanf(value, "%" SCNu64 "..%" SCNu64, &first, &last) != 2 || last < first)
        return false;
    o->run.seed = first;
    o->runs = last - first + 1;
    return true;
}

static bool parse_number(struct command *c, const char *name, uint64_t number)
{
    struct suite_options *o = &c->suite;
    if (strcmp(name, "--seed") == 0) {
        o->run.seed = number;
        c->seed_given = true;
    } else if (strcmp(name, "--runs") == 0 && number > 0)
        o->runs = number;
    else if (strcmp(name, "--minutes") == 0)
        o->minutes = number;
    else if (strcmp(name, "--jobs") == 0 && number > 0 && number <= SUITE_JOBS_MAX)
        o->jobs = (unsigned)number;
    else if (strcmp(name, "--nodes") == 0 && number <= CLUSTER_MAX_FOUNDERS)
        o->run.nodes = (unsigned)number;
    else if (strcmp(name, "--cores") == 0 && number <= CLUSTER_MAX_CORES)
        o->run.cores = (unsigned)number;
    else if (strcmp(name, "--level") == 0 && number <= FEATURE_LEVEL_MAX)
        o->run.level = (uint32_t)number;
    else if (strcmp(name, "--clients") == 0 && number <= WORKLOAD_MACHINES)
        o->run.clients = (unsigned)number;
    else if (strcmp(name, "--members") == 0 && number <= MEMBERS_MAX)
        o->run.members = (unsigned)number + 1;
    else if (strcmp(name, "--profile") == 0 && number <= NEMESIS_PROFILES)
        o->run.profile = (unsigned)number;
    else if (strcmp(name, "--guards-off") == 0)
        o->run.guards_off = (unsigned)number;
    else if (strcmp(name, "--duration-ms") == 0)
        o->run.duration_ms = number;
    else if (strcmp(name, "--tries") == 0 && number > 0)
        c->tries = (unsigned)number;
    else
        return false;
    return true;
}

static bool parse_value(struct command *c, const char *name, const char *value)
{
    if (strcmp(name, "--faults") == 0)
        return faults_parse(value, &c->suite.run.faults);
    if (strcmp(name, "--scenario") == 0)
        return scenario_parse(value, &c->suite.run.scenario);
    if (strcmp(name, "--break") == 0)
        return sabotage_parse(value, &c->suite.run.sabotage);
    if (strcmp(name, "--seeds") == 0)
        return parse_seeds(&c->suite, value);
    if (strcmp(name, "--only") == 0) {
        c->only = value;
        return true;
    }
    char *end;
    uint64_t number = strtoull(value, &end, 0);
    return *value != '\0' && *end == '\0' && parse_number(c, name, number);
}

static bool parse_switch(struct command *c, const char *name)
{
    struct suite_options *o = &c->suite;
    if (strcmp(name, "--kafka") == 0 || strcmp(name, "--no-kafka") == 0) {
        o->run.kafka = strcmp(name, "--kafka") == 0 ? RUN_KAFKA_ON : RUN_KAFKA_OFF;
        return true;
    }
    if (strcmp(name, "--queues") == 0 || strcmp(name, "--no-queues") == 0) {
        o->run.queues = strcmp(name, "--queues") == 0 ? RUN_QUEUES_ON : RUN_QUEUES_OFF;
        return true;
    }
    if (strcmp(name, "--protocols") == 0 || strcmp(name, "--no-protocols") == 0) {
        o->run.protocols = strcmp(name, "--protocols") == 0 ? RUN_PROTOCOLS_ON : RUN_PROTOCOLS_OFF;
        return true;
    }
    if (strcmp(name, "--transactions") == 0 || strcmp(name, "--no-transactions") == 0) {
        o->run.transactions =
            strcmp(name, "--transactions") == 0 ? RUN_TRANSACTIONS_ON : RUN_TRANSACTIONS_OFF;
        return true;
    }
    if (strcmp(name, "--compaction") == 0 || strcmp(name, "--no-compaction") == 0) {
        o->run.compaction = strcmp(name, "--compaction") == 0 ? RUN_COMPACTION_ON : RUN_COMPACTION_OFF;
        return true;
    }
    if (strcmp(name, "--membership") == 0 || strcmp(name, "--no-membership") == 0) {
        o->run.membership = strcmp(name, "--membership") == 0 ? RUN_MEMBERSHIP_ON : RUN_MEMBERSHIP_OFF;
        return true;
    }
    if (strcmp(name, "--secure") == 0 || strcmp(name, "--no-secure") == 0) {
        o->run.security = strcmp(name, "--secure") == 0 ? RUN_SECURITY_ON : RUN_SECURITY_OFF;
        return true;
    }
    if (strcmp(name, "--backup") == 0 || strcmp(name, "--no-backup") == 0) {
        o->run.backup = strcmp(name, "--backup") == 0 ? RUN_BACKUP_ON : RUN_BACKUP_OFF;
        return true;
    }
    if (strcmp(name, "--remote") == 0 || strcmp(name, "--no-remote") == 0) {
        o->run.remote = strcmp(name, "--remote") == 0 ? RUN_REMOTE_ON : RUN_REMOTE_OFF;
        return true;
    }
    bool *field = strcmp(name, "--verbose") == 0         ? &o->run.verbose
                  : strcmp(name, "--pauses") == 0        ? &o->run.judges_pauses
                  : strcmp(name, "--clients-ahead") == 0 ? &o->run.has_clients_ahead
                  : strcmp(name, "--tiny-limits") == 0   ? &o->run.has_tiny_limits
                  : strcmp(name, "--exchanges") == 0     ? &o->run.has_only_exchanges
                  : strcmp(name, "--groups") == 0        ? &o->run.has_only_groups
                  : strcmp(name, "--corruption") == 0    ? &o->run.has_corruption
                  : strcmp(name, "--twice") == 0         ? &o->twice
                  : strcmp(name, "--counters") == 0      ? &o->counters
                  : strcmp(name, "--list") == 0          ? &o->list
                  : strcmp(name, "--ci") == 0            ? &c->ci
                  : strcmp(name, "--sabotage") == 0      ? &c->sabotage
                  : strcmp(name, "--reduce") == 0        ? &c->reduce
                  : strcmp(name, "--no-reduce") == 0     ? &o->no_reduce
                  : strcmp(name, "--rates") == 0         ? &o->rates
                                                         : NULL;
    if (field != NULL)
        *field = true;
    return field != NULL;
}

/* Sets the default number of runs. It is one, unless --minutes is given: seeds then run until the time limit,
 * starting at a seed derived from the clock. */
static void choose_runs(struct command *c)
{
    struct suite_options *o = &c->suite;
    if (c->sabotage && o->runs == 0)
        o->runs = 100;
    if (o->runs == 0 && o->minutes == 0)
        o->runs = 1;
    if (o->minutes > 0 && !c->seed_given && o->runs == 0) {
        o->run.seed = (uint64_t)time(NULL) * 1000;
        printf("starting at seed %" PRIu64 "\n", o->run.seed);
    }
    if (o->runs == 1 && !c->ci && !c->sabotage)
        o->list = true;
}

int main(int argc, char **argv)
{
    struct command c = {.suite = {.jobs = 1, .run = {.seed = 1, .faults = FAULTS_ALL}}, .tries = 1};
    if (!SABOTAGE_IS_BUILT) {
        fputs("sim: a production build has no sabotage, so it cannot test the checkers; use ./run sim\n",
              stderr);
        return 2;
    }
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--help") == 0) {
            fputs(help, stdout);
            return 0;
        }
        if (parse_switch(&c, argv[i]))
            continue;
        if (i + 1 == argc || !parse_value(&c, argv[i], argv[i + 1])) {
            fprintf(stderr, "sim: unknown option, or missing or invalid value: %s\n%s", argv[i], help);
            return 2;
        }
        i++;
    }
    if (c.suite.run.has_clients_ahead &&
        (c.suite.run.backup != RUN_BACKUP_ON || !run_allows_clients_ahead(&c.suite.run))) {
        fputs("sim: --clients-ahead needs --backup, and excludes --queues, --compaction, --secure, --remote "
              "and --pauses\n",
              stderr);
        return 2;
    }
    if (c.suite.run.has_tiny_limits && (c.suite.run.backup == RUN_BACKUP_ON || c.suite.run.judges_pauses)) {
        fputs("sim: --tiny-limits excludes --backup and --pauses\n", stderr);
        return 2;
    }
    if (c.suite.run.has_only_exchanges && !run_has_exchanges(&c.suite.run)) {
        fputs("sim: --exchanges excludes --queues, --backup, --remote, --tiny-limits and --pauses\n", stderr);
        return 2;
    }
    if (c.suite.run.has_only_groups && !run_has_group_trial(&c.suite.run)) {
        fputs("sim: --groups excludes --secure, --backup, --remote, --tiny-limits and --pauses\n", stderr);
        return 2;
    }
    if (c.suite.run.has_corruption && !run_allows_corruption(&c.suite.run)) {
        fputs("sim: --corruption excludes --backup, --remote, --membership, --tiny-limits, --pauses and the "
              "scenario lost-majority\n",
              stderr);
        return 2;
    }
    choose_runs(&c);
    if (c.ci)
        return suite_ci(&c.suite);
    if (c.sabotage)
        return suite_sabotage(&c.suite, c.tries, c.only);
    if (c.reduce)
        return suite_reduce(&c.suite.run);
    return suite_sweep(&c.suite);
}
