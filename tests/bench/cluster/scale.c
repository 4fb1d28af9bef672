/* Measures start-up time, and the cost of creating many partitions and of keeping them idle. */
#include "tests/bench/cluster/benchmarks.h"

#include <signal.h>

enum { SETTLE_MS = 5000, IDLE_MS = 5000 };

static void report_memory(struct bench_report *r, double mib, const char *when, double target)
{
    struct bench_figure *f = bench_add(r, mib, "MiB", "resident memory per node, %s", when);
    bench_target_at_most(f, target);
}

/* Reports the cost of partitions without traffic. The targets apply to up to 10,000 partitions. */
static void measure_idle(const struct bench_cluster *b, struct bench_report *r, uint32_t partitions)
{
    cli_sleep_ms(SETTLE_MS);
    double before = bench_server_cpu_seconds(b);
    cli_sleep_ms(IDLE_MS);
    double cores = (bench_server_cpu_seconds(b) - before) / (IDLE_MS / 1e3) / b->local.count;
    bench_target_at_most(
        bench_add(r, cores * 100, "% of a core", "CPU time per node, with these partitions idle"), 2);
    report_memory(r, bench_resident_mib(b), "with these partitions", partitions <= 1000 ? 64 : 100);
}

/* Times a node's restart after kill -9, and again after a clean stop. Returns false after printing an
 * error. */
static bool measure_restarts(struct bench_cluster *b, struct bench_report *r)
{
    unsigned node = b->local.nodes[0].id;
    double after_kill = 0, after_stop = 0;
    if (!bench_stop_and_start(b, node, SIGKILL, &after_kill) ||
        !bench_stop_and_start(b, node, SIGTERM, &after_stop)) {
        return false;
    }
    bench_target_at_most(bench_add(r, after_kill, "ms", "node start with these partitions, after kill -9"),
                         2000);
    bench_target_at_most(
        bench_add(r, after_stop, "ms", "node start with these partitions, after a clean stop"), 500);
    return true;
}

bool bench_scale(struct bench_cluster *b, struct bench_report *r, uint32_t partitions)
{
    double led_ms, written_ms;
    if (!bench_require_scratch(b)) {
        return false;
    }
    bench_target_at_most(bench_add(r, b->start_ms, "ms", "first start of three nodes, until ready"), 500);
    report_memory(r, b->idle_mib, "idle", 12);
    if (!bench_create_topic(b, partitions, &led_ms, &written_ms)) {
        return false;
    }
    bench_add(r, led_ms, "ms", "a topic with %u partitions until all have leaders", partitions);
    bench_target_at_most(
        bench_add(r, written_ms, "ms", "a topic with %u partitions until all accept records", partitions),
        partitions <= 1000 ? 300 : 0.3 * partitions);
    measure_idle(b, r, partitions);
    return measure_restarts(b, r);
}
