/* Measures start-up time and memory usage, both idle and with many partitions. */
#include "tests/bench/cluster/benchmarks.h"

#include <signal.h>

static void report_memory(struct bench_report *r, double mib, const char *when, double target)
{
    struct bench_figure *f = bench_add(r, mib, "MiB", "resident memory per node, %s", when);
    bench_target_at_most(f, target);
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
        1000);
    report_memory(r, bench_resident_mib(b), "with these partitions", 64);
    return measure_restarts(b, r);
}
