/* Measures how long a node with a lot of data takes to serve again, after kill -9 and after a clean stop. */
#include "tests/bench/cluster/benchmarks.h"

#include <signal.h>
#include <sys/statvfs.h>

enum { FILL_SECONDS = 1200, AFTER_KILL_MS = 2000, AFTER_STOP_MS = 500 };

/* Returns `bytes`, reduced if necessary so that all nodes together use at most half of the free disk
 * space. */
static uint64_t what_fits(const struct bench_cluster *b, uint64_t bytes)
{
    struct statvfs disk;
    if (statvfs(bench_disk_directory(b), &disk) != 0) {
        return bytes;
    }
    uint64_t fits = (uint64_t)disk.f_bavail * disk.f_frsize / 2 / b->local.count;
    if (fits >= bytes) {
        return bytes;
    }
    fprintf(stderr, "%s has room for %.1f GiB per node only; TMPDIR names another place\n",
            bench_disk_directory(b), (double)fits / (1 << 30));
    return fits > 0 ? fits : 1; /* A byte limit of 0 would mean no limit. */
}

static bool fill(struct bench_cluster *b, const struct bench_load *load, uint64_t bytes)
{
    struct bench_load most = *load;
    struct bench_load_result result;
    char topic[64];
    most.bytes = bytes;
    most.seconds = FILL_SECONDS;
    most.rate = 0;
    if (!bench_topic(b, "start", most.partitions, topic, sizeof(topic))) {
        return false;
    }
    bool ok = bench_produce(b, topic, &most, &result);
    if (!ok) {
        cli_error(b->command, "filling: %s", result.error);
    }
    bench_load_close(&result);
    return ok;
}

bool bench_start(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                 uint64_t bytes)
{
    if (!bench_may_kill(b)) {
        return false;
    }
    bytes = what_fits(b, bytes);
    double after_kill = 0, after_stop = 0, gib = (double)bytes / (1 << 30);
    unsigned node = b->local.nodes[0].id;
    if (!fill(b, load, bytes)) {
        return false;
    }
    if (!bench_stop_and_start(b, node, SIGKILL, &after_kill) ||
        !bench_stop_and_start(b, node, SIGTERM, &after_stop)) {
        return false;
    }
    bench_target_at_most(bench_add(r, after_stop, "ms", "start of a node with %.1f GiB of clean data", gib),
                         AFTER_STOP_MS);
    bench_target_at_most(
        bench_add(r, after_kill, "ms", "start of a node with %.1f GiB after kill -9 under load", gib),
        AFTER_KILL_MS);
    return true;
}
