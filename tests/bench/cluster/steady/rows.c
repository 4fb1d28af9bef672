/* Measures one row on one cluster. A latency load runs on a thread of its own, without a pause between the
 * warm-up and the measured time. */
#include "tests/bench/cluster/steady/steady.h"

#include "client/cli/init/cluster_files.h"
#include "proto/util/minmax.h"
#include "tests/bench/cluster/measure.h"
#include "tests/bench/cluster/steady/nodes.h"
#include <inttypes.h>
#include <math.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum {
    PATH_SIZE = 4400,
    POLL_MS = 100,
    CONNECT_MS = 300,  /* A new producer first needs metadata and an id. */
    SINGLE_RATE = 200, /* Records per second. A second one is in flight only after a stall of 5 ms. */
    EARLY_SECONDS = 20,
    BULK_PARTITIONS = 12,
};

struct row_run {
    const struct steady_plan *plan;
    struct bench_cluster *cluster;
    struct bench_report *report;
    enum steady_row row;
    char label[STEADY_LABEL_SIZE];
    char topic[64];
    struct queue_load *queues; /* If not NULL, it replaces the topic. */
    struct bench_load load;
    _Atomic uint64_t from_ns;
    _Atomic bool stops, has_failed;
    struct bench_load_result result;
};

/* The totals of all nodes at one moment. */
struct work_done {
    uint64_t time_ns;
    unsigned nodes;
    double cpu_seconds, syncs, frames, other_syncs, written_bytes, backup_bytes;
};

void steady_label(const struct steady_plan *plan, enum steady_row row, uint32_t partitions,
                  char label[STEADY_LABEL_SIZE])
{
    static const char *const names[STEADY_ROWS] = {[ROW_IDLE] = "one in flight, idle",
                                                   [ROW_KEYED] = "keyed",
                                                   [ROW_AFTER] = "one in flight, after keyed",
                                                   [ROW_BACKUP] = "keyed with a backup",
                                                   [ROW_QUEUES] = "queues",
                                                   [ROW_BULK] = "bulk"};
    int used = snprintf(label, STEADY_LABEL_SIZE, "%s", names[row]);
    if (partitions > 0) {
        used += snprintf(label + used, (size_t)(STEADY_LABEL_SIZE - used), ", %u partitions", partitions);
    }
    if (plan->sync_limit > 0) {
        snprintf(label + used, (size_t)(STEADY_LABEL_SIZE - used), ", %" PRId64 " syncs/s", plan->sync_limit);
    }
}

/* ---- the cluster ---- */

/* Restarts the nodes with sync_meter.so, which counts their syncs and applies the limit. */
static bool restart_with_sync_meter(struct local_cluster *c, int64_t sync_limit)
{
    char path[PATH_SIZE], preload[PATH_SIZE + 32], file[PATH_SIZE + 32], limit[64];
    local_program("sync_meter.so", path, sizeof(path));
    snprintf(preload, sizeof(preload), "LD_PRELOAD=%s", path);
    snprintf(limit, sizeof(limit), "SYNC_METER_LIMIT=%" PRId64, sync_limit);
    const char *const env[] = {"env", "ASAN_OPTIONS=verify_asan_link_order=0", preload,
                               file,  sync_limit > 0 ? limit : NULL,           NULL};
    bool ok = local_stop(c, false, STEADY_TIMEOUT_MS);
    for (unsigned id = 1; ok && id <= c->count; id++) {
        local_node_path(c, id, "syncs", path, sizeof(path));
        snprintf(file, sizeof(file), "SYNC_METER_FILE=%s", path);
        ok = local_start_node_under(c, id, env);
    }
    return ok && local_wait_ready(c, STEADY_TIMEOUT_MS);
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

/* Applies at the next start. The default archive is in a node's directory, so it is removed with the cluster.
 */
static bool configure_backup(struct bench_cluster *b, const char *url)
{
    struct local_cluster *c = &b->local;
    char directory[PATH_SIZE];
    local_node_path(c, 1, "", directory, sizeof(directory));
    int size =
        snprintf(c->extra, sizeof(c->extra), "--archive=%s%s%s\n--archive-key-file=%s/" SECRETS_KEY_FILE "\n",
                 url != NULL ? url : "file://", url != NULL ? "/" : directory, strrchr(c->directory, '/') + 1,
                 c->directory);
    if ((size_t)size >= sizeof(c->extra)) {
        cli_error(b->command, "--archive or TMPDIR is too long");
        return false;
    }
    return true;
}

static bool await_backup(struct bench_cluster *b)
{
    struct node_values values;
    for (int seconds = 0; seconds < STEADY_TIMEOUT_MS / 1000 && nodes_read(b, &values); seconds++) {
        if (values.total[BACKUP_CUTS] > 0) {
            return true;
        }
        cli_sleep_ms(1000);
    }
    cli_error(b->command, "the backup has written no restore point; check --archive and its credentials");
    return false;
}

static bool open_cluster(struct bench_cluster *b, const struct steady_plan *plan, bool has_backup)
{
    if (cli_target_is_explicit(&plan->target)) {
        return bench_cluster_open(b, plan->command, &plan->target);
    }
    if (!bench_cluster_open_with_cores(b, plan->command, (unsigned)plan->cores) ||
        (has_backup && !configure_backup(b, plan->archive))) {
        return false;
    }
    b->target.timeout_ms = plan->target.timeout_ms;
    if (!restart_with_sync_meter(&b->local, plan->sync_limit)) {
        cli_error(b->command, "%s", b->local.error);
        return false;
    }
    return !has_backup || await_backup(b);
}

static bool await_replicas(struct bench_cluster *b)
{
    if (!bench_wait_for_replicas(b, true)) {
        cli_error(b->command, "%s", b->local.error);
        return false;
    }
    return true;
}

/* Scratch nodes are also measured from outside, because a baseline need not have this build's metrics. */
static bool read_work(struct bench_cluster *b, struct work_done *work)
{
    struct node_values v;
    uint64_t metered;
    if (!nodes_read(b, &v) || !read_syncs(b, &metered)) {
        return false;
    }
    bool is_metered = b->scratch && isnan(v.total[FRAME_SYNCS]);
    *work = (struct work_done){.time_ns = cli_now_ns(),
                               .nodes = v.count,
                               .cpu_seconds = b->scratch ? bench_server_cpu_seconds(b) : v.total[CPU_SECONDS],
                               .syncs =
                                   is_metered ? (double)metered : v.total[FRAME_SYNCS] + v.total[OTHER_SYNCS],
                               .frames = v.total[FRAMES],
                               .other_syncs = v.total[OTHER_SYNCS],
                               .written_bytes = bench_server_written_bytes(b),
                               .backup_bytes = v.total[BACKUP_BYTES]};
    return true;
}

/* ---- figures ---- */

static void add(const struct row_run *run, const char *quantity, double figure, const char *unit)
{
    bench_add(run->report, figure, unit, "%s: %s", run->label, quantity);
}

static void add_quantiles(const struct row_run *run, struct samples *s, const char *suffix)
{
    static const double percents[] = {50, 99, 99.9};
    for (size_t i = 0; i < CLI_COUNT(percents); i++) {
        bench_add(run->report, samples_ms(s, percents[i] / 100), "ms", "%s: p%g%s", run->label, percents[i],
                  suffix);
    }
}

static void add_latencies(struct row_run *run)
{
    /* The samples are in the order of their arrival until a quantile sorts them. */
    struct samples early = run->result.acknowledged;
    if (run->row == ROW_AFTER && early.count > EARLY_SECONDS * SINGLE_RATE) {
        early.count = EARLY_SECONDS * SINGLE_RATE;
        bench_add(run->report, samples_ms(&early, 0.99), "ms", "%s: p99 of the first %d s", run->label,
                  EARLY_SECONDS);
    }
    add_quantiles(run, &run->result.acknowledged, "");
    if (run->queues != NULL) {
        add_quantiles(run, &run->result.received, " until the delivery");
    }
}

static void add_work(const struct row_run *run, const struct work_done *from, const struct work_done *to)
{
    double records = (double)run->result.acknowledged.count,
           seconds = (double)(to->time_ns - from->time_ns) / 1e9;
    add(run, "CPU time of all nodes per record", (to->cpu_seconds - from->cpu_seconds) * 1e6 / records, "us");
    add(run, "frames per node", (to->frames - from->frames) / to->nodes / seconds, "frames/s");
    add(run, "syncs per node", (to->syncs - from->syncs) / to->nodes / seconds, "syncs/s");
    add(run, "syncs per node, except frames", (to->other_syncs - from->other_syncs) / to->nodes / seconds,
        "syncs/s");
    if (to->backup_bytes > 0) {
        add(run, "written to the archive", (to->backup_bytes - from->backup_bytes) / seconds / 1e6, "MB/s");
    } else if (to->written_bytes > 0) {
        add(run, "bytes written per replicated byte",
            (to->written_bytes - from->written_bytes) / to->nodes / records / STEADY_RECORD_BYTES, "B/B");
    }
    if (run->cluster->scratch) {
        add(run, "peak resident memory per node", bench_peak_resident_mib(run->cluster), "MiB");
    }
}

static void add_idle_memory(const struct row_run *run)
{
    add(run, "memory of all nodes", bench_total_resident_mib(run->cluster), "MiB");
    cli_sleep_ms(run->plan->idle_ms);
    add(run, "memory of all nodes when idle", bench_total_resident_mib(run->cluster), "MiB");
}

/* ---- loads ---- */

static bool load_failed(const struct row_run *run)
{
    cli_error(run->plan->command, "%s: %s", run->label,
              run->result.error[0] != 0 ? run->result.error : "the cluster does not keep up; lower --rate");
    return false;
}

static void *run_load(void *data)
{
    struct row_run *run = data;
    run->has_failed = run->queues != NULL
                          ? !queue_load_run(run->queues, &run->load, &run->result)
                          : !bench_produce(run->cluster->client, run->topic, &run->load, &run->result);
    return NULL;
}

/* Returns at the end of the measured time. Sets `from` to the work at its start, unless that is NULL. */
static bool observe(struct row_run *run, struct work_done *from)
{
    const struct steady_plan *plan = run->plan;
    cli_sleep_ms(CONNECT_MS);
    if (!plan->skips_warm_up && run->row != ROW_AFTER &&
        !nodes_warm_up(run->cluster, min_i64(STEADY_SETTLE_MS, plan->duration_ms), &run->has_failed)) {
        return false;
    }
    if (from != NULL && !read_work(run->cluster, from)) {
        return false;
    }
    run->from_ns = cli_now_ns();
    while (!run->has_failed && (int64_t)(cli_now_ns() - run->from_ns) / 1000000 < plan->duration_ms) {
        cli_sleep_ms(POLL_MS);
    }
    return true;
}

static bool measure_latency(struct row_run *run)
{
    const bool is_single = run->row == ROW_IDLE || run->row == ROW_AFTER;
    struct work_done from = {0}, to;
    pthread_t thread;
    fprintf(stderr, "%s\n", run->label);
    run->from_ns = UINT64_MAX;
    run->load = (struct bench_load){.record_size = STEADY_RECORD_BYTES,
                                    .seconds = 24 * 3600,
                                    .acks = "all",
                                    .rate = is_single ? SINGLE_RATE : (uint64_t)run->plan->rate,
                                    .until = &run->stops,
                                    .from_ns = &run->from_ns,
                                    .has_keys = true};
    if (pthread_create(&thread, NULL, run_load, run) != 0) {
        abort();
    }
    bool ok = observe(run, is_single ? NULL : &from);
    run->stops = true;
    pthread_join(thread, NULL);
    if (run->has_failed || (ok && run->result.acknowledged.count == 0)) {
        ok = load_failed(run);
    }
    if (ok) {
        add_latencies(run);
    }
    if (ok && !is_single && (ok = read_work(run->cluster, &to))) {
        add_work(run, &from, &to);
    }
    bench_load_close(&run->result);
    return ok;
}

static bool create_topic(struct row_run *run, uint32_t partitions)
{
    return bench_create_unique_topic(run->cluster, "steady", partitions, run->topic, sizeof(run->topic)) &&
           await_replicas(run->cluster);
}

static bool measure_keyed(struct row_run *run, uint32_t partitions)
{
    struct row_run after = {
        .plan = run->plan, .cluster = run->cluster, .report = run->report, .row = ROW_AFTER};
    const bool has_after = run->row == ROW_KEYED && run->plan->rows[ROW_AFTER];
    steady_label(run->plan, ROW_AFTER, partitions, after.label);
    return (!has_after || create_topic(&after, 1)) && create_topic(run, partitions) && measure_latency(run) &&
           (!has_after || measure_latency(&after));
}

static bool measure_queues(struct row_run *run)
{
    run->queues = queue_load_create(run->cluster, (unsigned)run->plan->queues);
    bool ok = run->queues != NULL && await_replicas(run->cluster) && measure_latency(run);
    queue_load_destroy(run->queues);
    return ok;
}

/* Large batches bypass the WAL, so they need no warm-up. */
static bool measure_bulk(struct row_run *run)
{
    const struct bench_load load = {.record_size = STEADY_RECORD_BYTES,
                                    .seconds = (double)run->plan->duration_ms / 1000,
                                    .bytes = MEASURE_READ_BYTES,
                                    .acks = "all"};
    fprintf(stderr, "%s\n", run->label);
    if (!create_topic(run, BULK_PARTITIONS)) {
        return false;
    }
    if (!bench_produce(run->cluster->client, run->topic, &load, &run->result)) {
        return load_failed(run);
    }
    add(run, "produce", run->result.bytes_per_s / 1e6, "MB/s");
    if (!bench_consume(run->cluster->client, run->topic, 0, &run->result)) {
        return load_failed(run);
    }
    add(run, "consume", run->result.bytes_per_s / 1e6, "MB/s");
    return true;
}

bool steady_measure(const struct steady_plan *plan, enum steady_row row, uint32_t partitions,
                    struct bench_report *r)
{
    struct bench_cluster b;
    struct row_run run = {.plan = plan, .cluster = &b, .report = r, .row = row};
    steady_label(plan, row, partitions, run.label);
    bool ok = open_cluster(&b, plan, row == ROW_BACKUP) &&
              (row == ROW_BULK     ? measure_bulk(&run)
               : row == ROW_QUEUES ? measure_queues(&run)
                                   : measure_keyed(&run, row == ROW_IDLE ? 1 : partitions));
    if (ok && plan->idle_ms > 0) {
        add_idle_memory(&run);
    }
    bench_cluster_close(&b);
    return ok;
}
