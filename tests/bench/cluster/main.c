/* Runs the benchmarks that use libflotilla on real nodes. tests/bench/benchmarks.sh lists them. */
#include "client/cli/util/interrupt.h"
#include "proto/node_id.h"
#include "tests/bench/cluster/benchmarks.h"
#include "tests/bench/cluster/groups/groups.h"
#include "tests/bench/cluster/measure.h"
#include "tests/bench/cluster/runner.h"
#include "tests/bench/cluster/steady/steady.h"

#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

enum {
    SCALING_SECONDS = 10,
    SCALING_RATE = 5000,
    SALE_SECONDS = 10,
    LIGHT_RATE = 100,
    SCALE_PARTITIONS = 1000,
    SECURITY_ROUNDS = 5,
    TRACE_ROUNDS = 4,
    TRACE_SECONDS = 5,
    STORM_CLIENTS = 2000
};
#define BACKGROUND_BYTES ((int64_t)1 << 30)
#define GROWTH_BYTES     ((int64_t)3 << 30)
#define START_BYTES      ((int64_t)10 << 30)

/* ---- steps ---- */

static bool step_background(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return bench_background(b, r, &load, (uint64_t)o->fill_bytes);
}

static bool step_growth(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return bench_growth(b, r, &load, (uint64_t)o->fill_bytes);
}

static bool step_sale(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return bench_flash_sale(b, r, &load, SALE_SECONDS);
}

static bool step_groups(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    (void)o;
    return bench_groups(b, r, NULL, 1);
}

static bool step_start(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return bench_start(b, r, &load, (uint64_t)o->fill_bytes);
}

static bool step_instructions(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return bench_instructions(b, r, &load);
}

static bool step_scale(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    return bench_scale(b, r, (uint32_t)o->partitions);
}

/* Runs all measurements that can share one cluster. */
static bool loads(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o), small = load;
    small.record_size = 100;
    return measure_sustained(b, r, &load) && measure_read_back(b, r, &load) &&
           measure_sustained(b, r, &small);
}

/* Returns how often to repeat the drain, stop and SIGSTOP measurements, which take longer than a kill. The
 * result is a tenth of --kills, and at least one. */
static unsigned slow_fault_count(const struct bench_options *o)
{
    return (unsigned)(o->kills >= 10 ? o->kills / 10 : 1);
}

/* Measures all kinds of failover on a cluster that has just received a gigabyte of data. */
static bool faults(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    unsigned few = slow_fault_count(o);
    return measure_fill(b, &load, MEASURE_READ_BYTES) && measure_failover(b, r, BENCH_DRAIN, few) &&
           measure_failover(b, r, BENCH_PLANNED, few) &&
           measure_failover(b, r, BENCH_KILL, (unsigned)o->kills) && measure_failover(b, r, BENCH_PAUSE, few);
}

static bool standard_scale(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    (void)o;
    return bench_scale(b, r, SCALE_PARTITIONS);
}

static bool mass_failover(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    return bench_mass_failover(b, r, SCALE_PARTITIONS, slow_fault_count(o));
}

static bool standard_background(struct bench_cluster *b, const struct bench_options *o,
                                struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    load.rate = LIGHT_RATE;
    return bench_background(b, r, &load, BACKGROUND_BYTES);
}

/* ---- commands ---- */

static int run_all(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    o.fill_bytes = START_BYTES;
    int status = bench_parse(self, &o, "psdaKkD", argc, argv);
    bool scratch = !cli_target_is_explicit(&o.target);
    /* Two steps measure the creation of many files, and they must not run back to back. On ext4 without a
     * journal, creating a file is slow for a minute after many files were deleted, because it scans every
     * deleted inode. */
    const struct bench_step steps[] = {
        {"throughput and reading", loads},
        {"drain, stop, kill -9 and SIGSTOP of leaders", faults},
        {"flash sale", step_sale},
        {"a thousand partitions", standard_scale},
        {"the client, and consumer groups", step_groups},
        {"replay, catch-up and topic creation, with and without a producer", standard_background},
        {"kill -9 of a node that leads a thousand partitions", mass_failover},
        {"node start with a large log", step_start},
        {"instructions per record", step_instructions}};
    if (status != CLI_OK) {
        return status;
    }

    return scratch ? bench_run_steps(self, &o, steps, CLI_COUNT(steps))
                   : bench_run_steps(self, &o, &(struct bench_step){"", loads}, 1);
}

/* Parses a list such as "1,2,8". Without one, the numbers double up to the CPUs that this process may use. */
static bool choose_cores(const char *list, struct scaling_benchmark *plan)
{
    cpu_set_t cpus;
    if (list == NULL) {
        int count = sched_getaffinity(0, sizeof(cpus), &cpus) == 0 ? CPU_COUNT(&cpus) : 1;
        for (int cores = 1; cores <= count && cores <= HOST_CORES_MAX; cores *= 2) {
            plan->cores[plan->step_count++] = (unsigned)cores;
        }
        return true;
    }
    for (char *end; plan->step_count < SCALING_STEPS_MAX; list = end + 1) {
        unsigned long cores = strtoul(list, &end, 10);
        if (cores < 1 || cores > HOST_CORES_MAX) {
            return false;
        }
        plan->cores[plan->step_count++] = (unsigned)cores;
        if (*end != ',') {
            return *end == 0;
        }
    }
    return false;
}

static int run_scaling(const struct cli_command *self, int argc, char **argv)
{
    int64_t duration_ms = SCALING_SECONDS * 1000, rate = SCALING_RATE;
    const char *cores = NULL;
    bool json = false;
    const struct cli_option options[] = {
        {"cores", 'c', CLI_TEXT, &cores, "LIST", "numbers of cores; default: 1,2,4,... up to this machine's",
         0, 0},
        {"duration", 'd', CLI_DURATION, &duration_ms, "TIME", "duration of each of the two loads", 100,
         3600000},
        {"rate", 'r', CLI_NUMBER, &rate, "N", "records per second and core of the fixed load", 100, 1000000},
        {"json", 0, CLI_FLAG, &json, NULL, "print JSON instead of text", 0, 0}};
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    struct scaling_benchmark plan = {.seconds = (double)duration_ms / 1000, .rate = (uint64_t)rate};
    if (!choose_cores(cores, &plan)) {
        cli_error(self, "--cores takes up to %d numbers from 1 to %d, such as 1,2,4", SCALING_STEPS_MAX,
                  HOST_CORES_MAX);
        return CLI_USAGE;
    }
    struct bench_report report = {.count = 0};
    bool ok = bench_scaling(self, &plan, &report);
    bench_print(&report, json);
    return ok ? CLI_OK : CLI_FAILED;
}

static int run_background(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    o.rate = LIGHT_RATE;
    o.fill_bytes = BACKGROUND_BYTES;
    return bench_run(self, o, "psraF", step_background, argc, argv);
}

static int run_growth(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    o.rate = LIGHT_RATE;
    o.fill_bytes = GROWTH_BYTES;
    return bench_run(self, o, "psraF", step_growth, argc, argv);
}

static int run_sale(const struct cli_command *self, int argc, char **argv)
{
    return bench_run(self, bench_default_options(), "paK", step_sale, argc, argv);
}

static int run_start(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    o.fill_bytes = START_BYTES;
    return bench_run(self, o, "psaKF", step_start, argc, argv);
}

static int run_scale(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    o.partitions = SCALE_PARTITIONS;
    return bench_run(self, o, "p", step_scale, argc, argv);
}

static int run_instructions(const struct cli_command *self, int argc, char **argv)
{
    return bench_run(self, bench_default_options(), "psdaK", step_instructions, argc, argv);
}

static int run_security(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    int64_t bytes = MEASURE_READ_BYTES, rounds = SECURITY_ROUNDS, clients = STORM_CLIENTS;
    const struct cli_option options[] = {
        {"fill", 'F', CLI_SIZE, &bytes, "SIZE", "amount of data to produce and consume in a round", 1 << 20,
         INT64_MAX},
        {"rounds", 0, CLI_NUMBER, &rounds, "N", "number of throughput comparisons", 1, SECURITY_ROUNDS_MAX},
        {"kills", 'k', CLI_NUMBER, &o.kills, "N", "number of leaders to kill", 1, 10000},
        {"clients", 0, CLI_NUMBER, &clients, "N", "number of clients that log in at once", 1, 10000},
        {"json", 0, CLI_FLAG, &o.target.json, NULL, "print JSON instead of text", 0, 0}};
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    struct security_benchmark plan = {.load = bench_load_of(&o),
                                      .rounds = (unsigned)rounds,
                                      .kills = (unsigned)o.kills,
                                      .clients = (unsigned)clients};
    struct bench_report report = {.count = 0};
    plan.load.bytes = (uint64_t)bytes;
    bool ok = bench_security(self, &plan, &report);
    bench_print(&report, o.target.json);
    return ok ? CLI_OK : CLI_FAILED;
}

static int run_trace(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    int64_t bytes = START_BYTES, rounds = TRACE_ROUNDS, duration_ms = TRACE_SECONDS * 1000;
    const struct cli_option options[] = {
        {"fill", 'F', CLI_SIZE, &bytes, "SIZE", "amount of data to trace", 1 << 20, INT64_MAX},
        {"partitions", 'p', CLI_NUMBER, &o.partitions, "N", "number of partitions", 1, 10000},
        {"rounds", 0, CLI_NUMBER, &rounds, "N", "number of throughput comparisons", 0, 100},
        {"duration", 'd', CLI_DURATION, &duration_ms, "TIME", "duration of each load and its warm-up", 100,
         3600000},
        {"json", 0, CLI_FLAG, &o.target.json, NULL, "print JSON instead of text", 0, 0}};
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    struct trace_benchmark plan = {bench_load_of(&o), (unsigned)rounds, (uint64_t)bytes};
    struct bench_report report = {.count = 0};
    plan.load.seconds = (double)duration_ms / 1000;
    bool ok = bench_trace(self, &plan, &report);
    bench_print(&report, o.target.json);
    return ok ? CLI_OK : CLI_FAILED;
}

static const struct cli_command cmd_all = {
    .name = "bench all",
    .arguments = "",
    .summary = "Run most benchmarks of throughput, failover, groups and start-up",
    .examples = "  ./run bench all\n  ./run bench all --json --kills 10",
    .run = run_all,
};

static const struct cli_command cmd_scaling = {
    .name = "bench scaling",
    .arguments = "",
    .summary = "Measure the throughput and the CPU time per record of one node with 1, 2, 4, ... cores",
    .examples =
        "  ./run bench scaling\n  ./run bench scaling --cores 1,2,4,8 --duration 5s --rate 2000 --json",
    .run = run_scaling,
};

static const struct cli_command cmd_background = {
    .name = "bench background",
    .arguments = "",
    .summary = "Time replay, catch-up and topic creation, with and without a light producer",
    .examples = "  ./run bench background\n  ./run bench background --fill 200MiB --rate 1000",
    .run = run_background,
};

static const struct cli_command cmd_growth = {
    .name = "bench growth",
    .arguments = "",
    .summary = "Grow a cluster from three nodes to five, beside a light producer",
    .examples = "  ./run bench growth\n  ./run bench growth --fill 200MiB",
    .run = run_growth,
};

static const struct cli_command cmd_sale = {
    .name = "bench sale",
    .arguments = "",
    .summary = "Produce 100,000 records/s for 10 s while a consumer processes 10,000/s",
    .examples = "  ./run bench sale",
    .run = run_sale,
};

static const struct cli_command cmd_start = {
    .name = "bench start",
    .arguments = "",
    .summary = "Time the start of a node with a large log, after kill -9 and after a clean stop",
    .examples = "  ./run bench start\n  ./run bench start --fill 1GiB",
    .run = run_start,
};

static const struct cli_command cmd_scale = {
    .name = "bench scale",
    .arguments = "",
    .summary = "Measure start-up time, and the creation and idle cost of a thousand partitions",
    .examples = "  ./run bench scale\n  ./run bench scale --partitions 10000 --json",
    .run = run_scale,
};

static const struct cli_command cmd_instructions = {
    .name = "bench instructions",
    .arguments = "",
    .summary = "Count the nodes' instructions per record with valgrind, to compare builds",
    .examples = "  ./run bench instructions\n  ./run bench instructions --duration 20s --json",
    .run = run_instructions,
};

static const struct cli_command cmd_security = {
    .name = "bench security",
    .arguments = "",
    .summary = "Measure throughput, failover and a storm of logins with TLS, SCRAM and ACLs",
    .examples = "  ./run bench security\n  ./run bench security --fill 256MiB --rounds 3 --json",
    .run = run_security,
};

static const struct cli_command cmd_bench_trace = {
    .name = "bench trace",
    .arguments = "",
    .summary = "Time a trace over 10 GiB, and measure what its index costs producers",
    .examples = "  ./run bench trace\n  ./run bench trace --fill 1GiB --rounds 0",
    .run = run_trace,
};

static const struct cli_command *const commands[] = {
    &cmd_all,          &cmd_steady,       &cmd_warm_up,      &cmd_scaling, &load_commands[0],
    &load_commands[1], &load_commands[2], &load_commands[3], &cmd_groups,  &cmd_background,
    &cmd_growth,       &cmd_sale,         &cmd_start,        &cmd_scale,   &cmd_instructions,
    &cmd_security,     &cmd_bench_trace};

static const char *short_name(const struct cli_command *command)
{
    return command->name + strlen("bench ");
}

/* Runs the command with "./run" as the program name in its help and errors. Returns the exit status. */
static int run_command(const struct cli_command *command, int argc, char **argv)
{
    struct cli_command renamed = *command;
    renamed.program = "./run";
    return cli_run(&renamed, argc, argv);
}

int main(int argc, char **argv)
{
    signal(SIGPIPE, SIG_IGN);
    interrupt_init();
    for (size_t i = 0; argc > 1 && i < CLI_COUNT(commands); i++) {
        if (strcmp(argv[1], short_name(commands[i])) == 0) {
            return run_command(commands[i], argc - 1, argv + 1);
        }
    }
    fprintf(stderr, "usage: bench_cluster NAME [OPTIONS]; ./run bench help lists the names\n");
    return CLI_USAGE;
}
