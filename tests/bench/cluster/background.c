/* Measures how much a light producer slows down background I/O, and how much background I/O raises that
 * producer's latency. Idle and busy runs alternate, and every run is reported. The growth of a cluster is
 * measured in the same way. */
#include "client/cli/util/operation.h"
#include "tests/bench/cluster/benchmarks.h"

#include <ftw.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

enum { RUNS = 3, CREATED_PARTITIONS = 300, SLOWDOWN_MAX = 2 };
/* The producer runs for this long before the operation starts. Its latency until then is not counted. */
enum { LEAD_IN_SECONDS = 1 };
enum { ALONE_SECONDS = 5, TIMEOUT_SECONDS = 600 };

struct background {
    struct bench_cluster *cluster;
    struct bench_report *report;
    const struct bench_load *light; /* The light producer's load. */
    char live_topic[64];            /* The topic that the light producer writes. */
    char old_topic[64];             /* The topic that is filled once and used for replay and catch-up. */
    double quantile;                /* The quantile of the producer's latency that is reported. */
};

/* Both functions return false after printing an error. */
struct operation {
    const char *name;
    bool (*prepare)(struct background *bg); /* Runs before the timing starts. May be NULL. */
    bool (*run)(struct background *bg);
};

/* ---- the operations ---- */

/* Reads the old topic. It uses a separate client, so it shares no connection or thread with the producer. */
static bool replay(struct background *bg)
{
    struct bench_load_result result;
    struct bench_cluster reader = *bg->cluster;
    reader.client = cli_connect(reader.command, &reader.target, NULL);
    if (reader.client == NULL) {
        return false;
    }
    bool ok = bench_consume(reader.client, bg->old_topic, 0, &result);
    if (!ok) {
        cli_error(reader.command, "replay: %s", result.error);
    }
    bench_load_close(&result);
    flotilla_client_destroy(reader.client);
    return ok;
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *position)
{
    (void)status;
    (void)type;
    (void)position;
    return remove(path);
}

/* Kills the last node and deletes its data, as if its disk were replaced. */
static bool wipe_node(struct background *bg)
{
    enum { OPEN_DIRECTORIES = 8 };
    struct bench_cluster *b = bg->cluster;
    unsigned node = b->local.count;
    char path[sizeof(b->local.directory) + 64];
    if (!local_signal(&b->local, node, SIGKILL) ||
        !local_wait_down(&b->local, node, TIMEOUT_SECONDS * 1000) || !bench_wait_for_replicas(b, false)) {
        cli_error(b->command, "%s", b->local.error);
        return false;
    }
    local_node_path(&b->local, node, "data", path, sizeof(path));
    if (nftw(path, remove_entry, OPEN_DIRECTORIES, FTW_DEPTH | FTW_PHYS) != 0) {
        cli_error(b->command, "cannot delete %s", path);
        return false;
    }
    return true;
}

static bool catch_up(struct background *bg)
{
    double ms;
    return bench_stop_and_start(bg->cluster, bg->cluster->local.count, 0, &ms);
}

static bool create_topic(struct background *bg)
{
    double led_ms, written_ms;
    return bench_create_topic(bg->cluster, CREATED_PARTITIONS, &led_ms, &written_ms);
}

/* ---- timing ---- */

struct producer {
    struct background *bg;
    struct bench_load load;
    bool ok;
    double latency_ms;
};

/* Runs the load and sets `latency_ms` from the records after the first `skipped`. Returns false after
 * printing an error. */
static bool produce(struct background *bg, const char *topic, const struct bench_load *load, size_t skipped,
                    double *latency_ms)
{
    struct bench_load_result result;
    struct samples counted = {0};
    bool ok = bench_produce(bg->cluster->client, topic, load, &result);
    if (!ok) {
        cli_error(bg->cluster->command, "producing to %s: %s", topic, result.error);
    }
    for (size_t i = skipped; i < result.acknowledged.count; i++) {
        samples_add(&counted, result.acknowledged.values[i]);
    }
    *latency_ms = samples_ms(&counted, bg->quantile);
    samples_close(&counted);
    bench_load_close(&result);
    return ok;
}

static void *producer_main(void *data)
{
    struct producer *p = data;
    p->ok = produce(p->bg, p->bg->live_topic, &p->load, p->load.rate * LEAD_IN_SECONDS, &p->latency_ms);
    return NULL;
}

/* Times the operation, concurrently with the light producer if `latency_ms` is not NULL. The operation runs
 * on the calling thread, because the nodes of a scratch cluster are killed when the thread that started them
 * exits. Returns false on an error. */
static bool time_operation(struct background *bg, const struct operation *operation, double *seconds,
                           double *latency_ms)
{
    _Atomic bool done = false;
    struct producer producer = {.bg = bg, .load = *bg->light};
    pthread_t thread;
    producer.load.seconds = TIMEOUT_SECONDS;
    producer.load.until = &done;
    if (operation->prepare != NULL && !operation->prepare(bg)) {
        return false;
    }
    if (latency_ms != NULL && pthread_create(&thread, NULL, producer_main, &producer) != 0) {
        cli_error(bg->cluster->command, "cannot start a thread");
        return false;
    }
    cli_sleep_ms(LEAD_IN_SECONDS * 1000);
    uint64_t began = cli_now_ns();
    bool ok = operation->run(bg);
    *seconds = (double)(cli_now_ns() - began) / 1e9;
    if (latency_ms == NULL) {
        return ok;
    }
    done = true;
    pthread_join(thread, NULL);
    *latency_ms = producer.latency_ms;
    return ok && producer.ok;
}

static bool measure(struct background *bg, const struct operation *operation, double alone_p99_ms)
{
    for (unsigned run = 1; run <= RUNS; run++) {
        double idle_s, busy_s, p99_ms;
        fprintf(stderr, "%s, run %u of %d\n", operation->name, run, RUNS);
        if (!time_operation(bg, operation, &idle_s, NULL) ||
            !time_operation(bg, operation, &busy_s, &p99_ms)) {
            return false;
        }
        bench_add(bg->report, idle_s, "s", "%s, run %u: idle", operation->name, run);
        struct bench_figure *f =
            bench_add(bg->report, busy_s, "s", "%s, run %u: with the producer", operation->name, run);
        bench_set_ratio(f, busy_s / idle_s, "the idle time");
        bench_target_at_most(f, SLOWDOWN_MAX);
        f = bench_add(bg->report, p99_ms, "ms", "%s, run %u: the producer's p99", operation->name, run);
        bench_set_ratio(f, p99_ms / alone_p99_ms, "its p99 alone");
    }
    return true;
}

/* Creates both topics, and fills the old one with `bytes`. */
static bool prepare_topics(struct background *bg, uint64_t bytes, double *alone_ms)
{
    const struct bench_load *load = bg->light;
    struct bench_load alone = *load, fill = *load;
    double unused;
    alone.seconds = LEAD_IN_SECONDS + ALONE_SECONDS;
    fill.rate = 0;
    fill.bytes = bytes;
    fill.seconds = TIMEOUT_SECONDS;
    return bench_require_scratch(bg->cluster) &&
           bench_create_unique_topic(bg->cluster, "live", load->partitions, bg->live_topic,
                                     sizeof(bg->live_topic)) &&
           bench_create_unique_topic(bg->cluster, "old", load->partitions, bg->old_topic,
                                     sizeof(bg->old_topic)) &&
           produce(bg, bg->live_topic, &alone, load->rate * LEAD_IN_SECONDS, alone_ms) &&
           produce(bg, bg->old_topic, &fill, 0, &unused);
}

bool bench_background(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                      uint64_t bytes)
{
    /* Replay comes first, because a catch-up changes which data is in the page cache. */
    static const struct operation operations[] = {
        {"replay", NULL, replay},
        {"catch-up of a wiped node", wipe_node, catch_up},
        {"creation of 300 partitions", NULL, create_topic},
    };
    struct background bg = {.cluster = b, .report = r, .light = load, .quantile = 0.99};
    double alone_p99_ms;
    bool ok = prepare_topics(&bg, bytes, &alone_p99_ms);
    if (ok) {
        bench_add(r, (double)bytes / 1e6, "MB", "data to replay and to catch up");
        bench_add(r, alone_p99_ms, "ms", "producer of %llu records/s alone, p99",
                  (unsigned long long)load->rate);
    }
    for (size_t i = 0; ok && i < CLI_COUNT(operations); i++) {
        ok = measure(&bg, &operations[i], alone_p99_ms);
    }
    return ok;
}

/* ---- growth from three nodes to five ---- */

enum { REPLICAS = 3, GROWN_NODES = 5, PAUSE_MAX_MS = 200, PROBE_INTERVAL_MS = 20 };

/* Returns the difference between the highest and the lowest number of replicas on a node, or UINT32_MAX while
 * a partition has additional replicas because it moves. */
static uint32_t replica_spread(struct bench_cluster *b)
{
    json_t *cluster, *node;
    size_t count;
    uint32_t lowest = UINT32_MAX, highest = 0, total = 0;
    if (cli_cluster_status(b->client, 2000, &cluster, NULL) != 0) {
        return UINT32_MAX;
    }
    json_array_foreach(cli_member(cluster, "nodes"), count, node)
    {
        uint32_t replicas = (uint32_t)cli_member_integer(node, "replicas");
        lowest = replicas < lowest ? replicas : lowest;
        highest = replicas > highest ? replicas : highest;
        total += replicas;
    }
    bool is_moving = count != GROWN_NODES || total != REPLICAS * cli_member_integer(cluster, "partitions");
    json_decref(cluster);
    return is_moving ? UINT32_MAX : highest - lowest;
}

static bool grow(struct background *bg)
{
    struct local_cluster *local = &bg->cluster->local;
    bool ok = true;
    while (ok && local->count < GROWN_NODES) {
        ok = local_add_node(local, NULL, 0) && local_start_node(local, local->count);
    }
    if (!ok) {
        cli_error(bg->cluster->command, "%s", local->error);
        return false;
    }
    for (uint64_t end_ns = cli_now_ns() + TIMEOUT_SECONDS * UINT64_C(1000000000); cli_now_ns() < end_ns;
         cli_sleep_ms(100)) {
        if (replica_spread(bg->cluster) <= 1) {
            return true;
        }
    }
    cli_error(bg->cluster->command, "the replica counts did not end within one of each other");
    return false;
}

/* Returns the size of the old topic's replicas that are on the added nodes. */
static double moved_bytes(struct background *bg)
{
    const struct flotilla_topic_info *info = NULL;
    double bytes = 0;
    if (flotilla_topic_describe(bg->cluster->client, bg->old_topic, 10000, &info, NULL, 0) != 0) {
        return 0;
    }
    for (size_t i = 0; i < info->partition_count; i++) {
        for (size_t k = 0; k < info->partitions[i]->replica_count; k++) {
            bytes +=
                info->partitions[i]->replicas[k] > REPLICAS ? (double)info->partitions[i]->size_bytes : 0;
        }
    }
    flotilla_result_free(info);
    return bytes;
}

/* Syncs a file that belongs to no node. All nodes share the disk, so its stalls pause the producer too. */
struct disk_probe {
    int fd;
    _Atomic bool done;
    bool ok;
    struct samples syncs;
};

static void *disk_probe_main(void *data)
{
    struct disk_probe *p = data;
    for (p->ok = true; p->ok && !p->done; cli_sleep_ms(PROBE_INTERVAL_MS)) {
        uint64_t began = cli_now_ns();
        p->ok = pwrite(p->fd, &began, sizeof(began), 0) == sizeof(began) && fdatasync(p->fd) == 0;
        samples_add(&p->syncs, cli_now_ns() - began);
    }
    return NULL;
}

/* Times the growth, and sets `stall_ms` to the longest sync of the probe. Returns false on an error. */
static bool time_growth(struct background *bg, double *seconds, double *pause_ms, double *stall_ms)
{
    struct disk_probe probe = {.fd = bench_scratch_file(bench_disk_directory(bg->cluster), sizeof(uint64_t))};
    pthread_t thread;
    bool ok = false;
    if (probe.fd >= 0 && pthread_create(&thread, NULL, disk_probe_main, &probe) == 0) {
        ok = time_operation(bg, &(struct operation){"growth", NULL, grow}, seconds, pause_ms);
        probe.done = true;
        pthread_join(thread, NULL);
    }
    if (!probe.ok) {
        cli_error(bg->cluster->command, "cannot sync a file in %s", bench_disk_directory(bg->cluster));
    }
    if (probe.fd >= 0) {
        close(probe.fd);
    }
    *stall_ms = samples_ms(&probe.syncs, 1);
    samples_close(&probe.syncs);
    return ok && probe.ok;
}

bool bench_growth(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                  uint64_t bytes)
{
    struct background bg = {.cluster = b, .report = r, .light = load, .quantile = 1};
    double alone_ms, catch_up_s, grow_s, pause_ms, stall_ms;
    if (!prepare_topics(&bg, bytes, &alone_ms) ||
        !time_operation(&bg, &(struct operation){"catch-up", wipe_node, catch_up}, &catch_up_s, NULL) ||
        !time_growth(&bg, &grow_s, &pause_ms, &stall_ms)) {
        return false;
    }
    double moved = moved_bytes(&bg), idle_rate = (double)bytes / catch_up_s;
    bench_add(r, (double)bytes / 1e6, "MB", "data on each of the three nodes");
    bench_add(r, idle_rate / 1e6, "MB/s", "catch-up of a wiped node, idle");
    bench_add(r, grow_s, "s", "from starting two nodes until the replica counts are within one");
    bench_add(r, moved / 1e6, "MB", "data moved");
    struct bench_figure *f = bench_add(r, moved / grow_s / 1e6, "MB/s", "moves, with the producer");
    bench_set_ratio(f, moved / grow_s / idle_rate, "the idle catch-up");
    bench_target_at_least(f, 0.5);
    bench_add(r, alone_ms, "ms", "the producer's longest pause, alone");
    bench_target_at_most(bench_add(r, pause_ms, "ms", "the producer's longest pause, during the moves"),
                         PAUSE_MAX_MS);
    bench_add(r, stall_ms, "ms", "the longest sync of an unrelated file, during the moves");
    return true;
}
