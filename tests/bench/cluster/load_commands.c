/* The commands `./run bench produce`, `consume`, `e2e` and `failover`. Unlike `flotilla bench`, they can
 * start a temporary cluster, and they report costs, baselines and targets. */
#include "tests/bench/cluster/benchmarks.h"
#include "tests/bench/cluster/measure.h"
#include "tests/bench/cluster/runner.h"

static bool step_produce(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return load.one_in_flight ? measure_one_in_flight(b, r, &load) : measure_sustained(b, r, &load);
}

static bool step_consume(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return o->topic != NULL ? measure_consume(b, r, o->topic) : measure_read_back(b, r, &load);
}

static bool step_e2e(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return measure_e2e(b, r, &load);
}

static bool step_failover(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = bench_load_of(o);
    return bench_require_scratch(b) && measure_fill(b, &load, (uint64_t)o->fill_bytes) &&
           (o->leads > 0 ? bench_mass_failover(b, r, (uint32_t)o->leads, (unsigned)o->kills)
                         : measure_failover(b, r, o->fault, (unsigned)o->kills));
}

static int run_produce(const struct cli_command *self, int argc, char **argv)
{
    return bench_run(self, bench_default_options(), "psdaK1", step_produce, argc, argv);
}

static int run_consume(const struct cli_command *self, int argc, char **argv)
{
    return bench_run(self, bench_default_options(), "psaKt", step_consume, argc, argv);
}

static int run_e2e(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = bench_default_options();
    o.rate = 10000;
    return bench_run(self, o, "psdraK", step_e2e, argc, argv);
}

static int run_failover(const struct cli_command *self, int argc, char **argv)
{
    return bench_run(self, bench_default_options(), "pskflF", step_failover, argc, argv);
}

const struct cli_command load_commands[] = {
    {
        .name = "bench produce",
        .arguments = "",
        .summary = "Measure sustained throughput, or latency with one record in flight",
        .examples = "  ./run bench produce --record-size 100\n  ./run bench produce --one-in-flight",
        .run = run_produce,
    },
    {
        .name = "bench consume",
        .arguments = "",
        .summary = "Measure how fast a topic can be read from the beginning",
        .examples = "  ./run bench consume",
        .run = run_consume,
    },
    {
        .name = "bench e2e",
        .arguments = "",
        .summary = "Measure acknowledgement and end-to-end latency at a fixed rate",
        .examples = "  ./run bench e2e --rate 10000",
        .run = run_e2e,
    },
    {
        .name = "bench failover",
        .arguments = "",
        .summary = "Kill, freeze or stop the leader and time the next acknowledgement",
        .examples = "  ./run bench failover --kills 30\n  ./run bench failover --fault drain --kills 5\n"
                    "  ./run bench failover --leads 1000 --kills 5",
        .run = run_failover,
    },
    {0},
};
