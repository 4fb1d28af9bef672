/* Measures how long a node with a lot of data takes to serve again, after kill -9 and after a clean stop. */
#include "tests/bench/cluster/benchmarks.h"

#include <signal.h>
#include <sys/statvfs.h>

enum { FILL_SECONDS = 1200, AFTER_KILL_MS = 2000, AFTER_STOP_MS = 500 };

/* Returns `bytes`, reduced if necessary so that all nodes together use at most half of the free disk
 * space. */
static uint64_t limit_to_free_space(const struct bench_cluster *b, uint64_t bytes)
{
    struct statvfs disk;
    if (statvfs(bench_disk_directory(b), &disk) != 0) {
        return bytes;
    }
    uint64_t fits = (uint64_t)disk.f_bavail * disk.f_frsize / 2 / b->local.count;
    if (fits >= bytes) {
        return bytes;
    }
    fprintf(stderr, "%s has space for only %.1f GiB per node; set TMPDIR to use another disk\n",
            bench_disk_directory(b), (double)fits / (1 << 30));
    return fits > 0 ? fits : 1; /* A byte limit of 0 would mean no limit. */
}

static bool fill(struct bench_cluster *b, const struct bench_load *load, uint64_t bytes)
{
    struct bench_load sustained = *load;
    struct bench_load_result result;
    char topic[64];
    sustained.bytes = bytes;
    sustained.seconds = FILL_SECONDS;
    sustained.rate = 0;
    if (!bench_create_unique_topic(b, "start", sustained.partitions, topic, sizeof(topic))) {
        return false;
    }
    bool ok = bench_produce(b->client, topic, &sustained, &result);
    if (!ok) {
        cli_error(b->command, "cannot fill the topic: %s", result.error);
    }
    bench_load_close(&result);
    return ok;
}

bool bench_start(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                 uint64_t bytes)
{
    if (!bench_require_scratch(b)) {
        return false;
    }
    bytes = limit_to_free_space(b, bytes);
    double after_kill = 0, after_stop = 0, gib = (double)bytes / (1 << 30);
    unsigned node = b->local.nodes[0].id;
    if (!fill(b, load, bytes)) {
        return false;
    }
    if (!bench_stop_and_start(b, node, SIGKILL, &after_kill) ||
        !bench_stop_and_start(b, node, SIGTERM, &after_stop)) {
        return false;
    }
    bench_target_at_most(bench_add(r, after_stop, "ms", "node start with %.1f GiB, after a clean stop", gib),
                         AFTER_STOP_MS);
    bench_target_at_most(bench_add(r, after_kill, "ms", "node start with %.1f GiB, after kill -9", gib),
                         AFTER_KILL_MS);
    return true;
}
