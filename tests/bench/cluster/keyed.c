/* Measures a fixed rate of keyed records over few and over many partitions. Keys spread small batches over
 * all partitions, so this load shows any cost that grows with the number of partitions. */
#include "tests/bench/cluster/benchmarks.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

enum { RECORD_BYTES = 1024, TIMEOUT_MS = 120000, PATH_SIZE = 4400, LABEL_SIZE = 64 };
enum { P99_RATIO_TARGET = 3, CPU_TARGET_US = 60, LIMITED_P99_TARGET_MS = 50 };
enum { LOADED_TARGET_MIB = 300, IDLE_TARGET_MIB = 120 };
static const double WARM_UP_SECONDS = 2;
static const uint32_t standard_partitions[] = {12, 120, 1000};

/* One load on one build. */
struct keyed_run {
    const struct keyed_benchmark *plan;
    uint32_t partitions;
    bool is_baseline;
    char label[LABEL_SIZE]; /* Starts the name of each figure. plot_keyed.py parses it. */
};

/* ---- the cluster ---- */

/* Replaces the cluster with a new one, so that no load inherits files or memory from an earlier one. */
static bool replace_cluster(struct bench_cluster *b, unsigned cores)
{
    const struct cli_command *command = b->command;
    bench_cluster_close(b);
    return bench_cluster_open_with_cores(b, command, cores);
}

/* Restarts the nodes with sync_meter.so, which counts their syncs and applies the limit. */
static bool restart_with_sync_meter(struct local_cluster *c, int64_t sync_limit)
{
    char path[PATH_SIZE], preload[PATH_SIZE + 32], file[PATH_SIZE + 32], limit[64];
    local_program("sync_meter.so", path, sizeof(path));
    snprintf(preload, sizeof(preload), "LD_PRELOAD=%s", path);
    snprintf(limit, sizeof(limit), "SYNC_METER_LIMIT=%" PRId64, sync_limit);
    const char *const env[] = {"env", "ASAN_OPTIONS=verify_asan_link_order=0", preload,
                               file,  sync_limit > 0 ? limit : NULL,           NULL};
    bool ok = local_stop(c, false, TIMEOUT_MS);
    for (unsigned id = 1; ok && id <= c->count; id++) {
        local_node_path(c, id, "syncs", path, sizeof(path));
        snprintf(file, sizeof(file), "SYNC_METER_FILE=%s", path);
        ok = local_start_node_under(c, id, env);
    }
    return ok && local_wait_ready(c, TIMEOUT_MS);
}

/* Reads the number of syncs of all nodes. Returns false after printing an error. */
static bool read_syncs(const struct bench_cluster *b, uint64_t *total)
{
    *total = 0;
    for (unsigned id = 1; id <= b->local.count; id++) {
        char path[PATH_SIZE];
        uint64_t syncs = 0;
        local_node_path(&b->local, id, "syncs", path, sizeof(path));
        FILE *f = fopen(path, "re");
        bool ok = f != NULL && fread(&syncs, sizeof(syncs), 1, f) == 1;
        if (f != NULL) {
            fclose(f);
        }
        if (!ok) {
            cli_error(b->command, "node %u does not count its syncs; build the target sync_meter", id);
            return false;
        }
        *total += syncs;
    }
    return true;
}

/* ---- one load ---- */

static bool produce(struct bench_cluster *b, const struct keyed_run *run, const char *topic, double seconds,
                    struct bench_load_result *result)
{
    const struct bench_load load = {.partitions = run->partitions,
                                    .record_size = RECORD_BYTES,
                                    .seconds = seconds,
                                    .acks = "all",
                                    .rate = run->plan->rate,
                                    .has_keys = true};
    if (!bench_produce(b, topic, &load, result)) {
        cli_error(b->command, "%s: %s", run->label,
                  result->error[0] != 0 ? result->error : "not all records were acknowledged in time");
        bench_load_close(result);
        return false;
    }
    return true;
}

/* Creates the topic and warms it up, so the measurement excludes elections and first writes. */
static bool prepare(struct bench_cluster *b, const struct keyed_run *run, char *topic, size_t size)
{
    struct bench_load_result result;
    if (!restart_with_sync_meter(&b->local, run->plan->sync_limit)) {
        cli_error(b->command, "%s", b->local.error);
        return false;
    }
    b->target.timeout_ms = TIMEOUT_MS;
    if (!bench_create_unique_topic(b, "keyed", run->partitions, topic, size) ||
        !produce(b, run, topic, WARM_UP_SECONDS, &result)) {
        return false;
    }
    bench_load_close(&result);
    if (!bench_wait_for_replicas(b, true)) {
        cli_error(b->command, "%s", b->local.error);
        return false;
    }
    return true;
}

/* Adds the figures of one load. Returns the row with the p99. */
static struct bench_figure *report(const struct bench_cluster *b, struct bench_report *r,
                                   const struct keyed_run *run, struct bench_load_result *result,
                                   uint64_t syncs)
{
    const char *label = run->label;
    struct bench_figure *p99 = bench_add(r, samples_ms(&result->acknowledged, 0.99), "ms", "%s: p99", label);
    bench_add(r, samples_ms(&result->acknowledged, 0.5), "ms", "%s: p50", label);
    struct bench_figure *cpu = bench_add(r, result->server_cpu_seconds * 1e6 / (double)result->records, "us",
                                         "%s: CPU time of all nodes per record", label);
    if (!run->is_baseline) {
        bench_target_at_most(cpu, CPU_TARGET_US);
    }
    bench_add(r, (double)syncs / b->local.count / result->seconds, "syncs/s", "%s: syncs per node", label);
    bench_add(r, bench_write_amplification(b, result), "B/B", "%s: bytes written per replicated byte", label);
    bench_add(r, bench_peak_resident_mib(b), "MiB", "%s: peak resident memory per node", label);
    return p99;
}

static void report_memory(const struct bench_cluster *b, struct bench_report *r, const struct keyed_run *run)
{
    struct bench_figure *loaded =
        bench_add(r, bench_total_resident_mib(b), "MiB", "%s: memory of all nodes", run->label);
    for (int tenths = 0; tenths < run->plan->idle_seconds * 10; tenths++) {
        usleep(100000);
    }
    struct bench_figure *idle =
        bench_add(r, bench_total_resident_mib(b), "MiB", "%s: memory of all nodes, %g s later", run->label,
                  run->plan->idle_seconds);
    if (!run->is_baseline) {
        bench_target_at_most(loaded, LOADED_TARGET_MIB);
        bench_target_at_most(idle, IDLE_TARGET_MIB);
    }
}

/* Returns the row with the p99, or NULL after printing an error. */
static struct bench_figure *measure(struct bench_cluster *b, struct bench_report *r,
                                    const struct keyed_run *run)
{
    char topic[64];
    uint64_t syncs_before, syncs_after;
    struct bench_load_result result;
    if (!prepare(b, run, topic, sizeof(topic)) || !read_syncs(b, &syncs_before) ||
        !produce(b, run, topic, run->plan->seconds, &result)) {
        return NULL;
    }
    struct bench_figure *p99 =
        read_syncs(b, &syncs_after) ? report(b, r, run, &result, syncs_after - syncs_before) : NULL;
    bench_load_close(&result);
    if (p99 != NULL && run->plan->idle_seconds > 0) {
        report_memory(b, r, run);
    }
    return p99;
}

/* Measures one load with the baseline or with this build. Returns the row with the p99, or NULL after
 * printing an error. */
static struct bench_figure *measure_build(struct bench_cluster *b, struct bench_report *r,
                                          const struct keyed_benchmark *plan, uint32_t partitions,
                                          bool is_baseline)
{
    struct keyed_run run = {.plan = plan, .partitions = partitions, .is_baseline = is_baseline};
    char limit[32] = "";
    if (plan->sync_limit > 0) {
        snprintf(limit, sizeof(limit), ", %" PRId64 " syncs/s", plan->sync_limit);
    }
    snprintf(run.label, sizeof(run.label), "keyed, %u partitions%s%s", partitions, limit,
             is_baseline ? ", baseline" : "");
    fprintf(stderr, "%s\n", run.label);
    if (plan->baseline != NULL) {
        setenv(LOCAL_NODE_PROGRAM, is_baseline ? plan->baseline : "", 1);
    }
    return replace_cluster(b, plan->cores) ? measure(b, r, &run) : NULL;
}

bool bench_keyed(struct bench_cluster *b, struct bench_report *r, const struct keyed_benchmark *plan)
{
    const uint32_t *partitions = plan->partitions > 0 ? &plan->partitions : standard_partitions;
    size_t count = plan->partitions > 0 ? 1 : CLI_COUNT(standard_partitions);
    double first_p99_ms = 0;
    for (size_t i = 0; i < count; i++) {
        struct bench_figure *p99 = measure_build(b, r, plan, partitions[i], false);
        if (p99 == NULL) {
            return false;
        }
        if (plan->sync_limit > 0) {
            bench_target_at_most(p99, LIMITED_P99_TARGET_MS);
        } else if (i == 0) {
            first_p99_ms = p99->figure;
        } else {
            bench_set_ratio(p99, p99->figure / first_p99_ms, "12 partitions");
            bench_target_at_most(p99, P99_RATIO_TARGET);
        }
        if (plan->baseline != NULL && measure_build(b, r, plan, partitions[i], true) == NULL) {
            return false;
        }
    }
    return true;
}
