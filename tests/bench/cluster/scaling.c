/* Measures how one node scales with its cores. The topic has one replica and the same number of partitions
 * per core. Every record is a batch of its own, so the event loops are the bottleneck and not the disk. One
 * thread per core sends prebuilt requests (raw_producer.h), which costs far less than a client library. */
#include "client/cli/base/connect_profile.h"
#include "tests/bench/cluster/benchmarks.h"

#include "proto/batch.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "tests/bench/raw_producer.h"
#include "tests/cluster/support/raw.h"
#include <glob.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    PARTITIONS_PER_CORE = 32,
    RECORD_BYTES = 100,
    IN_FLIGHT_MAX = 512, /* For each core. */
    MEMORY_MIB_PER_CORE = 256,
    TIMEOUT_MS = 60000,
};
static const double WARM_UP_SECONDS = 1, CPU_RATIO_TARGET = 1.15, SHARE_RATIO_TARGET = 1.2;
#define TOPIC "scaling"

/* The load on one core. */
struct sender {
    struct raw_producer producer;
    pthread_t thread;
    double seconds;
    double rate; /* Records per second, or 0 to keep IN_FLIGHT_MAX in flight. */
    uint64_t sent, acknowledged;
};

struct scaled_node {
    const struct cli_command *command;
    struct local_cluster local;
    struct bytes batch;
    struct sender *senders; /* One for each core. */
    unsigned cores, open_senders;
};

struct scaling_result {
    double records_per_s;
    double node_us, senders_us; /* CPU time per record. */
    double busiest_share;       /* Of the CPU time of all event loops. */
    double busiest_load;        /* The fraction of the time in which that loop ran. */
};

/* ---- the load ---- */

static void on_acknowledged(void *data, struct raw_producer *producer, struct raw_request *request)
{
    (void)producer, (void)request;
    ((struct sender *)data)->acknowledged++;
}

static void *send_records(void *data)
{
    struct sender *s = data;
    struct raw_producer *p = &s->producer;
    uint64_t began_ns = cli_now_ns();
    s->sent = s->acknowledged = 0;
    for (;;) {
        double seconds = (double)(cli_now_ns() - began_ns) / 1e9;
        if (seconds >= s->seconds && (s->acknowledged == s->sent || seconds > s->seconds + TIMEOUT_MS / 1000))
            return NULL;
        while (seconds < s->seconds && s->sent - s->acknowledged < IN_FLIGHT_MAX &&
               (s->rate == 0 || (double)s->sent < seconds * s->rate))
            raw_producer_enqueue(p, &p->requests[s->sent++ % p->request_count]);
        raw_producer_send(p);
        struct pollfd end = {p->fd, (short)(POLLIN | (raw_producer_has_output(p) ? POLLOUT : 0)), 0};
        if (poll(&end, 1, 1) == 1 && (end.revents & ~POLLOUT) != 0)
            raw_producer_receive(p, on_acknowledged, s);
    }
}

/* ---- CPU time ---- */

static bool read_line(const char *directory, const char *name, char line[128])
{
    char path[128];
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    FILE *f = fopen(path, "re");
    bool ok = f != NULL && fgets(line, 128, f) != NULL;
    if (f != NULL)
        fclose(f);
    return ok;
}

/* Reads the CPU time of each event loop. That of core 0 is the main thread, and the others are named. */
static void read_loop_seconds(const struct scaled_node *n, double seconds[HOST_CORES_MAX])
{
    char pattern[64], line[128];
    glob_t threads = {0};
    pid_t pid = 0;
    local_node_state(&n->local, 1, &pid);
    snprintf(pattern, sizeof(pattern), "/proc/%d/task/*", (int)pid);
    for (size_t i = glob(pattern, 0, NULL, &threads) == 0 ? threads.gl_pathc : 0; i-- > 0;) {
        const char *thread = threads.gl_pathv[i];
        unsigned core = 0;
        bool is_loop = atoi(strrchr(thread, '/') + 1) == pid ||
                       (read_line(thread, "comm", line) && sscanf(line, "core-%u", &core) == 1);
        /* Threads that a loop has started may have inherited its name, but they use less time. */
        if (is_loop && core < n->cores && read_line(thread, "schedstat", line) &&
            atof(line) / 1e9 > seconds[core])
            seconds[core] = atof(line) / 1e9;
    }
    globfree(&threads);
}

static bool measure(struct scaled_node *n, double seconds, double rate, struct scaling_result *result)
{
    double before[HOST_CORES_MAX] = {0}, after[HOST_CORES_MAX] = {0}, all = 0, busiest = 0, records = 0;
    double node_seconds = bench_nodes_cpu_seconds(&n->local), own_seconds = bench_client_cpu_seconds();
    uint64_t began_ns = cli_now_ns();
    unsigned started = 0;
    read_loop_seconds(n, before);
    for (; started < n->cores; started++) {
        struct sender *s = &n->senders[started];
        s->seconds = seconds;
        s->rate = rate;
        if (pthread_create(&s->thread, NULL, send_records, s) != 0)
            break;
    }
    bool ok = started == n->cores;
    for (struct sender *s = n->senders; s < n->senders + started; s++) {
        pthread_join(s->thread, NULL);
        records += (double)s->acknowledged;
        ok &= s->acknowledged == s->sent;
    }
    double took = (double)(cli_now_ns() - began_ns) / 1e9;
    read_loop_seconds(n, after);
    for (unsigned core = 0; core < n->cores; core++) {
        all += after[core] - before[core];
        if (after[core] - before[core] > busiest)
            busiest = after[core] - before[core];
    }
    *result = (struct scaling_result){
        .records_per_s = records / took,
        .node_us = (bench_nodes_cpu_seconds(&n->local) - node_seconds) * 1e6 / records,
        .senders_us = (bench_client_cpu_seconds() - own_seconds) * 1e6 / records,
        .busiest_share = busiest / all,
        .busiest_load = busiest / took};
    if (!ok)
        cli_error(n->command, "a sender could not start, or its records were not acknowledged in time");
    return ok;
}

/* ---- the node ---- */

static void destroy_node(void *data)
{
    local_destroy(&((struct scaled_node *)data)->local);
}

static bool start_node(struct scaled_node *n)
{
    char directory[1024], memory[48];
    const char *options[] = {memory};
    snprintf(directory, sizeof(directory), "%s/flotilla-XXXXXX", local_scratch_parent());
    snprintf(memory, sizeof(memory), "--memory-bytes=%uMiB", n->cores * MEMORY_MIB_PER_CORE);
    if (mkdtemp(directory) == NULL) {
        cli_error(n->command, "cannot create %s; set TMPDIR to a writable directory", directory);
        return false;
    }
    bool ok = local_create_with_cores(&n->local, directory, 1, n->cores, 0, &(struct cli_list){options, 1});
    n->local.owned = true;
    if (ok && local_start_node(&n->local, 1) && local_wait_ready(&n->local, TIMEOUT_MS))
        return true;
    cli_error(n->command, "%s", n->local.error);
    return false;
}

/* Finds the core that leads the partition, which is the one that accepts a record. */
static bool assign_partition(struct scaled_node *n, const uint8_t topic_id[16], uint32_t partition)
{
    for (uint64_t end_ns = cli_now_ns() + TIMEOUT_MS * UINT64_C(1000000); cli_now_ns() < end_ns;
         cli_sleep_ms(10)) {
        for (unsigned i = 0; i < n->cores; i++) {
            struct raw_producer *p = &n->senders[(partition + i) % n->cores].producer;
            if (raw_produce(p->fd, topic_id, partition, "first", TIMEOUT_MS) == 0) {
                raw_producer_add_partition(p, TOPIC, topic_id, partition);
                return true;
            }
        }
    }
    cli_error(n->command, "no core accepts records for partition %u", partition);
    return false;
}

static bool connect_senders(struct scaled_node *n, const uint8_t topic_id[16])
{
    for (; n->open_senders < n->cores; n->open_senders++)
        raw_producer_open(&n->senders[n->open_senders].producer, RAW_PROTOCOL_NATIVE,
                          (uint16_t)(n->local.nodes[0].client_port + n->open_senders), &n->batch);
    for (uint32_t partition = 0; partition < n->cores * PARTITIONS_PER_CORE; partition++)
        if (!assign_partition(n, topic_id, partition))
            return false;
    for (unsigned core = 0; core < n->cores; core++) {
        if (n->senders[core].producer.request_count == 0) {
            cli_error(n->command, "core %u has received no partition", core);
            return false;
        }
    }
    return true;
}

static bool create_topic(struct scaled_node *n)
{
    char bootstrap[64], error[512] = "";
    struct flotilla_client *client = NULL;
    const struct flotilla_topic_info *topic = NULL;
    local_bootstrap(&n->local, bootstrap, sizeof(bootstrap));
    bool ok = cli_connect_profile(&client, bootstrap, &(struct client_profile){0}, NULL, error,
                                  sizeof(error)) == 0 &&
              flotilla_topic_create(
                  client,
                  &FLOTILLA_TOPIC(.name = TOPIC, .partitions = n->cores * PARTITIONS_PER_CORE, .replicas = 1),
                  TIMEOUT_MS, error, sizeof(error)) == 0 &&
              flotilla_topic_describe(client, TOPIC, TIMEOUT_MS, &topic, error, sizeof(error)) == 0;
    if (!ok)
        cli_error(n->command, "cannot create the topic: %s", error);
    ok = ok && connect_senders(n, topic->id);
    flotilla_result_free(topic);
    flotilla_client_destroy(client);
    return ok;
}

static bool build_batch(struct bytes *batch)
{
    static const unsigned char value[RECORD_BYTES];
    const struct batch_options options = {
        .codec = BATCH_NONE, .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, cli_wall_ms(), NULL, 0, value, sizeof(value), NULL, 0);
    bool ok = batch_builder_finish(&builder, &options, batch) == 0;
    batch_builder_close(&builder);
    return ok;
}

static bool measure_node(const struct cli_command *command, const struct scaling_benchmark *plan,
                         unsigned cores, struct scaling_result *fixed, struct scaling_result *full)
{
    struct scaled_node *n = memory_zalloc(sizeof(*n));
    struct guard guard = {0};
    n->command = command;
    n->cores = cores;
    n->senders = memory_zalloc(cores * sizeof(*n->senders));
    bool ok = build_batch(&n->batch) && guard_start(&guard, destroy_node, n) && start_node(n) &&
              create_topic(n) && measure(n, WARM_UP_SECONDS, (double)plan->rate, fixed) &&
              measure(n, plan->seconds, (double)plan->rate, fixed) && measure(n, plan->seconds, 0, full);
    guard_stop(&guard);
    for (unsigned core = 0; core < n->open_senders; core++)
        raw_producer_close(&n->senders[core].producer);
    if (n->local.count > 0)
        destroy_node(n);
    bytes_close(&n->batch);
    free(n->senders);
    free(n);
    return ok;
}

/* ---- the report ---- */

bool bench_scaling(const struct cli_command *command, const struct scaling_benchmark *plan,
                   struct bench_report *r)
{
    struct scaling_result fixed, full, first_fixed = {0}, first_full = {0};
    char label[32], reference[32] = "";
    for (unsigned i = 0; i < plan->step_count; i++) {
        unsigned cores = plan->cores[i];
        snprintf(label, sizeof(label), "%u core%s", cores, cores > 1 ? "s" : "");
        fprintf(stderr, "%s\n", label);
        if (!measure_node(command, plan, cores, &fixed, &full))
            return false;
        bench_add(r, fixed.records_per_s / cores, "records/s", "%s, fixed load: throughput per core", label);
        struct bench_figure *cpu =
            bench_add(r, fixed.node_us, "us", "%s, fixed load: CPU time per record", label);
        struct bench_figure *share =
            bench_add(r, 100 * fixed.busiest_share, "%", "%s, fixed load: share of the busiest loop", label);
        bench_set_ratio(share, fixed.busiest_share * cores, "an even share");
        bench_target_at_most(share, SHARE_RATIO_TARGET);
        struct bench_figure *throughput =
            bench_add(r, full.records_per_s, "records/s", "%s, full load: throughput", label);
        bench_add(r, full.node_us, "us", "%s, full load: CPU time per record", label);
        bench_add(r, 100 * full.busiest_load, "%", "%s, full load: utilization of the busiest loop", label);
        bench_add(r, full.senders_us, "us", "%s, full load: the senders' CPU time per record", label);
        if (i == 0) {
            first_fixed = fixed;
            first_full = full;
            memcpy(reference, label, sizeof(reference));
            continue;
        }
        bench_set_ratio(cpu, fixed.node_us / first_fixed.node_us, reference);
        bench_target_at_most(cpu, CPU_RATIO_TARGET);
        bench_set_ratio(throughput, full.records_per_s / first_full.records_per_s, reference);
    }
    return true;
}
