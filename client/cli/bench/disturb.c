/* What others pay for it: the latency of an open loop while a node catches up, while old data is read, and
 * while a large topic is deleted or created, against the same loop before. What can be stopped and begun
 * again takes turns with quiet, so that a machine that is busier at times is so for both. */
#include "client/cli/bench/bench.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/statvfs.h>

enum {
    POLL_MS = 50,
    QUIET_SECONDS = 10,
    READ_SECONDS = 10,
    ROUNDS = 3,
    AT_MOST_SECONDS = 600,
    DOWN_TIMEOUT_MS = 30000,
    TOPIC_TIMEOUT_MS = 60000
};

static const char created_topic[] = "bench-thousand";

/* One disturbance. Its functions return whether they did what they should. */
struct disturbance {
    struct bench_cluster *b;
    const char *name;
    const char *filled; /* a topic with much in it */
    unsigned node;
    uint32_t partitions;
    bool (*prepare)(struct disturbance *d, const struct bench_load *load); /* after quiet; or NULL */
    bool (*disturb)(struct disturbance *d);                                /* on a thread of its own */
    bool (*undo)(struct disturbance *d); /* before the next quiet; or NULL */
    unsigned rounds;                     /* of quiet and disturbance; 0: one */
    bool aside;                          /* the processors are the nodes' first */
    _Atomic bool over;
    bool failed;
    double seconds;       /* in all rounds, as are these: */
    double stolen;        /* seconds that the host kept from the processors meanwhile */
    struct samples quiet; /* the open loop's latencies */
    struct samples beside;
    uint64_t bytes;
    char error[512];
};

/* ---- the disturbances ---- */

static bool all_in_sync(struct bench_cluster *b, const char *topic)
{
    const struct flotilla_topic_info *info = NULL;
    if (flotilla_topic_describe(b->client, topic, 2000, &info, NULL, 0) != 0) {
        return false;
    }
    bool all = info->partition_count > 0;
    for (size_t i = 0; i < info->partition_count; i++) {
        all = all && info->partitions[i]->in_sync_count == info->partitions[i]->replica_count;
    }
    flotilla_result_free(info);
    return all;
}

static bool catch_up(struct disturbance *d)
{
    uint64_t deadline = cli_now_ns() + AT_MOST_SECONDS * 1000000000ull;
    while (!all_in_sync(d->b, d->filled)) {
        if (cli_now_ns() > deadline) {
            snprintf(d->error, sizeof(d->error), "the node did not catch up within %d s", AT_MOST_SECONDS);
            return false;
        }
        cli_sleep_ms(POLL_MS);
    }
    return true;
}

/* As a process of its own would: the producer's connections and thread are left alone. */
static bool read_old(struct disturbance *d)
{
    struct bench_load_result result;
    struct bench_cluster reader = *d->b;
    reader.client = cli_connect(d->b->command, &d->b->target, NULL);
    bool ok = reader.client != NULL && bench_consume(&reader, d->filled, READ_SECONDS, &result);
    flotilla_client_destroy(reader.client);
    if (!ok) {
        return false;
    }
    d->bytes += (uint64_t)(result.bytes_per_s * result.seconds);
    bench_load_close(&result);
    return true;
}

static bool create_topic(struct disturbance *d)
{
    return flotilla_topic_create(d->b->client, created_topic, d->partitions, 0, NULL, 0, TOPIC_TIMEOUT_MS,
                                 d->error, sizeof(d->error)) == 0;
}

static bool delete_created(struct disturbance *d)
{
    return flotilla_topic_delete(d->b->client, created_topic, TOPIC_TIMEOUT_MS, d->error, sizeof(d->error)) ==
           0;
}

static uint64_t free_bytes(const struct bench_cluster *b)
{
    struct statvfs disk;
    return statvfs(bench_disk_directory(b), &disk) == 0 ? (uint64_t)disk.f_bavail * disk.f_frsize : 0;
}

/* Until the disk has back most of what the topic had on all nodes. */
static bool delete_topic(struct disturbance *d)
{
    uint64_t before = free_bytes(d->b), deadline = cli_now_ns() + AT_MOST_SECONDS * 1000000000ull;
    if (flotilla_topic_delete(d->b->client, d->filled, TOPIC_TIMEOUT_MS, d->error, sizeof(d->error)) != 0) {
        return false;
    }
    while (free_bytes(d->b) < before + d->bytes * d->b->local.count * 9 / 10) {
        if (cli_now_ns() > deadline) {
            snprintf(d->error, sizeof(d->error), "the disk did not get its space back within %d s",
                     AT_MOST_SECONDS);
            return false;
        }
        cli_sleep_ms(POLL_MS);
    }
    return true;
}

/* Also for the threads that this one starts. */
static bool step_aside(struct disturbance *d)
{
    const struct sched_param none = {0};
    if (sched_setscheduler(0, SCHED_IDLE, &none) != 0) {
        snprintf(d->error, sizeof(d->error), "cannot lower the priority: %s", strerror(errno));
        return false;
    }
    return true;
}

static void *run_disturbance(void *argument)
{
    struct disturbance *d = argument;
    uint64_t began = cli_now_ns();
    d->failed = (d->aside && !step_aside(d)) || !d->disturb(d);
    d->seconds += (double)(cli_now_ns() - began) / 1e9;
    d->over = true;
    return NULL;
}

/* ---- beside the loop ---- */

static bool measure_loop(struct disturbance *d, const char *probed, const struct bench_load *load,
                         struct samples *latencies)
{
    struct bench_load_result result;
    bool ok = bench_produce(d->b, probed, load, &result);
    if (ok) {
        samples_join(latencies, &result.acknowledged);
    } else if (d->error[0] == 0) {
        snprintf(d->error, sizeof(d->error), "%s", result.error);
    }
    bench_load_close(&result);
    return ok;
}

static bool measure_quiet(struct disturbance *d, const char *probed, const struct bench_load *load)
{
    struct bench_load quiet = *load;
    quiet.seconds = QUIET_SECONDS;
    bench_disk_settle(bench_disk_directory(d->b));
    return measure_loop(d, probed, &quiet, &d->quiet);
}

/* The loop runs on until the disturbance is over. */
static bool measure_beside(struct disturbance *d, const char *probed, const struct bench_load *load)
{
    struct bench_load beside = *load;
    pthread_t thread;
    double stolen = bench_stolen_seconds();
    beside.seconds = AT_MOST_SECONDS;
    beside.until = &d->over;
    d->over = false;
    if (pthread_create(&thread, NULL, run_disturbance, d) != 0) {
        snprintf(d->error, sizeof(d->error), "cannot start a thread");
        return false;
    }
    bool ok = measure_loop(d, probed, &beside, &d->beside);
    pthread_join(thread, NULL);
    d->stolen += bench_stolen_seconds() - stolen;
    return ok && !d->failed;
}

static struct bench_figure *add_p99(struct bench_report *r, const char *name, const struct bench_load *load,
                                    double ms, const char *which, double quiet_ms)
{
    struct bench_figure *f =
        bench_add(r, ms, "ms", "open loop, %llu/s, %s, p99%s", (unsigned long long)load->rate, name, which);
    char against[sizeof(f->against)];
    snprintf(against, sizeof(against), "%.2f ms when quiet", quiet_ms);
    bench_against(f, quiet_ms > 0 ? ms / quiet_ms : 0, against);
    return f;
}

static void report_latencies(struct disturbance *d, struct bench_report *r, const struct bench_load *load)
{
    size_t second = (size_t)load->rate;
    double quiet_ms = samples_windows_ms(&d->quiet, second, 0.99);
    double beside_ms = samples_windows_ms(&d->beside, second, 0.99);
    /* One stall of the disk itself decides the first one, whatever goes on beside it. */
    add_p99(r, d->name, load, samples_ms(&d->beside, 0.99), "", samples_ms(&d->quiet, 0.99));
    bench_target_at_most(add_p99(r, d->name, load, beside_ms, " of the median second", quiet_ms), 2);
    bench_add(r, d->stolen * 1e3 / d->seconds, "ms/s", "%s: taken from the processors by the host", d->name);
}

static bool measure(struct disturbance *d, struct bench_report *r, const char *probed,
                    const struct bench_load *load)
{
    bool ok = true;
    fprintf(stderr, "open loop, %s\n", d->name);
    for (unsigned i = 0; ok && (i == 0 || i < d->rounds); i++) {
        ok = measure_quiet(d, probed, load) && (d->prepare == NULL || d->prepare(d, load)) &&
             measure_beside(d, probed, load) && (d->undo == NULL || d->undo(d));
    }
    if (ok) {
        report_latencies(d, r, load);
    } else {
        cli_error(d->b->command, "%s: %s", d->name, d->error[0] != 0 ? d->error : "failed");
    }
    samples_close(&d->quiet);
    samples_close(&d->beside);
    return ok;
}

/* Much is produced while one node is away. */
static bool fall_behind(struct disturbance *d, const struct bench_load *load)
{
    struct bench_load most = *load;
    struct samples ignored = {NULL, 0, 0, false};
    most.bytes = d->bytes;
    most.seconds = AT_MOST_SECONDS;
    most.rate = 0;
    fprintf(stderr, "%.1f GB while a node is away\n", (double)d->bytes / 1e9);
    bool ok = local_signal(&d->b->local, d->node, SIGKILL) &&
              local_wait_down(&d->b->local, d->node, DOWN_TIMEOUT_MS) &&
              measure_loop(d, d->filled, &most, &ignored);
    samples_close(&ignored);
    bench_disk_settle(bench_disk_directory(d->b));
    ok = ok && local_start_node(&d->b->local, d->node);
    if (!ok && d->error[0] == 0) {
        snprintf(d->error, sizeof(d->error), "%s", d->b->local.error);
    }
    return ok;
}

static bool measure_catch_up(struct disturbance *d, struct bench_report *r, const char *probed,
                             const struct bench_load *load)
{
    if (!measure(d, r, probed, load)) {
        return false;
    }
    bench_add(r, (double)d->bytes / 1e6 / d->seconds, "MB/s",
              "catching up after %.1f GB, from the start of the process", (double)d->bytes / 1e9);
    return true;
}

static bool measure_reading(struct disturbance *d, struct bench_report *r, const char *probed,
                            const struct bench_load *load)
{
    if (!measure(d, r, probed, load)) {
        return false;
    }
    bench_add(r, (double)d->bytes / 1e6 / d->seconds, "MB/s", "reading old data meanwhile%s",
              d->aside ? ", the reader on idle processors only" : "");
    return true;
}

static bool measure_all(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                        uint64_t bytes, uint32_t partitions)
{
    char filled[64], probed[64], creation[64];
    snprintf(creation, sizeof(creation), "while a topic of %u partitions is created", partitions);
    struct disturbance catching_up = {.b = b,
                                      .filled = filled,
                                      .bytes = bytes,
                                      .node = b->local.count,
                                      .prepare = fall_behind,
                                      .disturb = catch_up,
                                      .name = "while a node catches up"};
    struct disturbance reading = {
        .b = b, .filled = filled, .disturb = read_old, .rounds = ROUNDS, .name = "while old data is read"};
    /* As on a machine of its own, as far as one machine can show that. */
    struct disturbance reading_aside = reading;
    reading_aside.aside = true;
    reading_aside.name = "while old data is read, the reader on idle processors only";
    struct disturbance deleting = {.b = b,
                                   .filled = filled,
                                   .bytes = bytes,
                                   .disturb = delete_topic,
                                   .name = "while a large topic is deleted"};
    struct disturbance creating = {.b = b,
                                   .partitions = partitions,
                                   .disturb = create_topic,
                                   .undo = delete_created,
                                   .rounds = ROUNDS,
                                   .name = creation};
    return bench_topic(b, "away", load->partitions, filled, sizeof(filled)) &&
           bench_topic(b, "probe", load->partitions, probed, sizeof(probed)) &&
           measure_catch_up(&catching_up, r, probed, load) && measure_reading(&reading, r, probed, load) &&
           measure_reading(&reading_aside, r, probed, load) && measure(&deleting, r, probed, load) &&
           measure(&creating, r, probed, load);
}

bool bench_disturbances(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                        uint64_t bytes, uint32_t partitions)
{
    if (!bench_may_kill(b)) {
        return false;
    }
    return measure_all(b, r, load, bytes, partitions);
}
