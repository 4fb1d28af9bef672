/* The program behind `./run bench queues`. with_perftest.sh starts it with PerfTest on the class path. */
#include "client/cli/util/interrupt.h"
#include "tests/bench/cluster/steady/nodes.h"
#include "tests/bench/queues/queues.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

static const struct step {
    const char *name;
    bool (*measure)(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);
} steps[] = {{"latency", bench_amqp_latency},     {"throughput", bench_amqp_throughput},
             {"many", bench_amqp_many_queues},    {"failover", bench_amqp_failover},
             {"native", bench_native_throughput}, {"burst", bench_native_burst},
             {"delayed", bench_native_delayed}};

/* Runs the step named `only`, or all steps if it is NULL. Returns the exit status. */
static int run_steps(const struct cli_command *self, const struct queue_plan *plan, const char *only,
                     bool json)
{
    struct bench_report report = {.count = 0};
    uint64_t start_ns = cli_now_ns();
    bool ok = true, is_known = false;
    for (const struct step *step = steps; step < steps + CLI_COUNT(steps); step++) {
        if (only == NULL || strcmp(only, step->name) == 0) {
            struct bench_cluster b;
            is_known = true;
            fprintf(stderr, "[after %.0f s] %s\n", (double)(cli_now_ns() - start_ns) / 1e9, step->name);
            ok = bench_cluster_open_scratch(&b, self, false) && step->measure(&b, plan, &report) && ok;
            bench_cluster_close(&b);
        }
    }
    if (!is_known) {
        cli_error(self, "there is no step \"%s\"; --help lists the steps", only);
        return CLI_USAGE;
    }
    bench_print(&report, json);
    return ok ? CLI_OK : CLI_FAILED;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct queue_plan plan = {.jvm_warm_up_ms = 30000, .queues = 200, .kills = 10, .delayed = 10000000};
    const char *only = NULL, *pids = NULL;
    bool json = false;
    const struct cli_option options[] = {
        {"against", 0, CLI_TEXT, &plan.against, "AMQP_URL,...", "also run PerfTest against this broker", 0,
         0},
        {"pids", 0, CLI_TEXT, &pids, "P,...", "that broker's processes, to report their CPU time", 0, 0},
        {"only", 0, CLI_TEXT, &only, "STEP", "latency, throughput, many, failover, native, burst or delayed",
         0, 0},
        {"duration", 'd', CLI_DURATION, &plan.duration_ms, "TIME",
         "measured time of each load (default: 3m for latencies, otherwise 10s)", 1000, 3600000},
        {"jvm-warm-up", 0, CLI_DURATION, &plan.jvm_warm_up_ms, "TIME",
         "how long PerfTest runs before each measurement", 1000, 3600000},
        {"no-warm-up", 0, CLI_FLAG, &plan.skips_warm_up, NULL,
         "do not wait until the WAL has recycled a file", 0, 0},
        {"queues", 0, CLI_NUMBER, &plan.queues, "N", "number of lightly used queues", 1, 10000},
        {"kills", 'k', CLI_NUMBER, &plan.kills, "N", "number of leaders to kill", 1, 10000},
        {"delayed", 0, CLI_NUMBER, &plan.delayed, "N", "number of delayed messages", 1, 1000000000},
        {"json", 0, CLI_FLAG, &json, NULL, "print JSON instead of text", 0, 0}};
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    plan.latency_duration_ms = plan.duration_ms > 0 ? plan.duration_ms : STEADY_DURATION_MS;
    plan.duration_ms = plan.duration_ms > 0 ? plan.duration_ms : 10000;
    if (pids != NULL && (plan.against == NULL || !host_processes_parse(&plan.against_processes, pids))) {
        cli_error(self, "--pids needs --against, and takes process ids such as 1234,1235");
        return CLI_USAGE;
    }
    if (plan.against != NULL) {
        amqp_connection_state_t connection = channel_open(plan.against);
        if (connection == NULL) {
            cli_error(self,
                      "cannot connect to the first URL of --against; use amqp://USER:PASSWORD@HOST:PORT");
            return CLI_FAILED;
        }
        channel_close(connection);
    }
    return run_steps(self, &plan, only, json);
}

int main(int argc, char **argv)
{
    const struct cli_command command = {
        .program = "./run",
        .name = "bench queues",
        .arguments = "",
        .summary = "Measure queues with PerfTest and libflotilla, optionally against another AMQP broker",
        .examples = "  ./run bench queues\n"
                    "  ./run bench queues --against amqp://guest:guest@127.0.0.1:5672 --only latency --json",
        .run = run};
    signal(SIGPIPE, SIG_IGN);
    interrupt_init();
    return cli_run(&command, argc, argv);
}
