/* Runs the individual measurements and compares their results with the baselines and targets. */
#include "tests/bench/cluster/measure.h"

enum { LOOPBACK_SAMPLES = 5000, READ_FILL_SECONDS = 60, FILL_SECONDS = 600 };
static const uint64_t DISK_BYTES = 256ull << 20;
static const uint64_t BASELINE_BYTES = 512ull << 20;
enum { BASELINE_FRAME_BYTES = 256 * 1024 }; /* The client's default batch.bytes. */

void measure_disk(const struct bench_cluster *b, struct bench_report *r)
{
    bench_add(r, b->disk.p50_ms, "ms", "disk: append 1 KiB + fdatasync, p50");
    bench_add(r, b->disk.p99_ms, "ms", "disk: append 1 KiB + fdatasync, p99");
}

void measure_loopback(struct bench_report *r)
{
    struct samples s = {NULL, 0, 0, false};
    if (bench_loopback(LOOPBACK_SAMPLES, &s)) {
        bench_add(r, samples_ms(&s, 0.5), "ms", "loopback: 1 KiB round trip, p50");
        bench_add(r, samples_ms(&s, 0.99), "ms", "loopback: 1 KiB round trip, p99");
    }
    samples_close(&s);
}

static bool load_failed(struct bench_cluster *b, const char *label, const struct bench_load_result *result)
{
    cli_error(b->command, "%s: %s", label, result->error[0] != 0 ? result->error : "failed");
    return false;
}

/* Runs a load on a new topic, and records its costs and the nodes' events. Returns false after printing an
 * error. */
static bool produce(struct bench_cluster *b, const struct bench_load *load, struct bench_load_result *result,
                    struct bench_costs *costs, struct bench_counters *events)
{
    char topic[64];
    if (!bench_create_unique_topic(b, "produce", load->partitions, topic, sizeof(topic))) {
        return false;
    }
    *costs = bench_costs_begin(b);
    bench_counters_begin(events, b);
    bool ok = bench_produce(b->client, topic, load, result);
    bench_counters_end(events);
    bench_costs_end(costs, b);
    return ok || load_failed(b, "produce", result);
}

bool measure_one_in_flight(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load)
{
    struct bench_load one = *load;
    struct bench_load_result result;
    struct bench_costs costs;
    struct bench_counters events;
    one.one_in_flight = true;
    one.partitions = 1;
    if (!bench_measure_path_baseline(b)) {
        return false;
    }
    if (!produce(b, &one, &result, &costs, &events)) {
        return false;
    }
    double p50 = samples_ms(&result.acknowledged, 0.5), p99 = samples_ms(&result.acknowledged, 0.99);
    uint64_t records = result.records;
    bench_load_close(&result);
    if (!bench_measure_disk_baseline(b) || !bench_measure_path_baseline(b)) {
        return false;
    }
    bench_add(r, b->path.p50_ms, "ms", "baseline: one in flight to three replicas, no broker, p50");
    bench_add(r, b->path.p99_ms, "ms", "baseline: one in flight to three replicas, no broker, p99");
    struct bench_figure *f =
        bench_add(r, p50, "ms", "one in flight, %zu B, acks=%s, p50", one.record_size, one.acks);
    bench_set_ratio(f, p50 / b->disk.p50_ms, "the disk's p50");
    f = bench_add(r, p99, "ms", "one in flight, %zu B, acks=%s, p99", one.record_size, one.acks);
    bench_set_ratio(f, p99 / b->disk.p99_ms, "the disk's p99");
    bench_target_at_most(f, 4);
    bench_set_ratio(bench_add(r, p50, "ms", "  compared with the baseline, p50"), p50 / b->path.p50_ms,
                    "the baseline");
    bench_set_ratio(bench_add(r, p99, "ms", "  compared with the baseline, p99"), p99 / b->path.p99_ms,
                    "the baseline");
    bench_report_counters(r, events.count, records, "one in flight");
    return true;
}

/* Reports CPU time per gigabyte. Unlike throughput, it hardly depends on other load on the machine. */
static void report_cpu(struct bench_report *r, const char *label, const struct bench_load_result *result,
                       const struct bench_costs *costs, double target)
{
    double gigabytes = result->bytes_per_s * result->seconds / 1e9;
    if (costs->server_cpu_seconds > 0 && gigabytes > 0) {
        struct bench_figure *f =
            bench_add(r, costs->server_cpu_seconds / gigabytes, "s/GB", "%s: CPU time of all nodes", label);
        if (target > 0) {
            bench_target_at_most(f, target);
        }
    }
    if (gigabytes > 0) {
        bench_add(r, costs->client_cpu_seconds / gigabytes, "s/GB", "%s: CPU time of the client", label);
    }
}

static void report_sustained(struct bench_report *r, const struct bench_load *load,
                             const struct bench_load_result *result, double baseline)
{
    struct bench_figure *f =
        bench_add(r, result->bytes_per_s / 1e6, "MB/s", "sustained, %zu B, %u partitions, acks=%s",
                  load->record_size, load->partitions, load->acks);
    if (load->record_size >= 1024 && baseline > 0) {
        bench_set_ratio(f, result->bytes_per_s / baseline, "the baseline");
        bench_target_at_least(f, 0.6);
    }
    f = bench_add(r, result->records_per_s, "records/s", "sustained, %zu B, %u partitions, acks=%s",
                  load->record_size, load->partitions, load->acks);
    if (load->record_size <= 100) {
        bench_target_at_least(f, 1e6);
    }
}

static void report_loaded_memory(const struct bench_cluster *b, struct bench_report *r)
{
    if (b->scratch) {
        bench_target_at_most(
            bench_add(r, bench_resident_mib(b), "MiB", "resident memory per node, after this load"), 256);
    }
}

/* Large batches must reach each replica's disk only once. Keys make the batches small, and small records have
 * a large share of headers. */
static void report_writes(const struct bench_cluster *b, struct bench_report *r,
                          const struct bench_load *load, const struct bench_load_result *result,
                          const struct bench_costs *costs)
{
    if (costs->server_written_bytes > 0) {
        /* Every node of a scratch cluster has a replica of every partition. */
        double replicated_bytes = result->bytes_per_s * result->seconds * b->local.count;
        struct bench_figure *f =
            bench_add(r, costs->server_written_bytes / replicated_bytes, "B/B",
                      "sustained, %zu B: bytes written per replicated byte", load->record_size);
        if (load->record_size >= 1024 && !load->has_keys) {
            bench_target_at_most(f, 1.1);
        }
    }
}

static double measure_throughput_baseline(const struct bench_cluster *b)
{
    return bench_baseline_throughput(bench_disk_directory(b), BASELINE_FRAME_BYTES, BASELINE_BYTES);
}

/* The baseline is measured before and after the load, and the higher result is used. */
bool measure_sustained(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load)
{
    struct bench_load_result result;
    struct bench_costs costs;
    struct bench_counters events;
    char label[32];
    double before = measure_throughput_baseline(b);
    if (!produce(b, load, &result, &costs, &events)) {
        return false;
    }
    double after = measure_throughput_baseline(b), baseline = before > after ? before : after;
    bench_add(r, bench_disk_throughput(bench_disk_directory(b), 12, DISK_BYTES) / 1e6, "MB/s",
              "disk: 12 files in parallel, fdatasync every 256 KiB");
    bench_add(r, baseline / 1e6, "MB/s", "baseline: 256 KiB frames to three replicas, no broker");
    report_sustained(r, load, &result, baseline);
    report_cpu(r, "produce", &result, &costs, load->record_size >= 1024 ? 6 : 0);
    snprintf(label, sizeof(label), "sustained, %zu B", load->record_size);
    bench_report_counters(r, events.count, result.records, label);
    report_writes(b, r, load, &result, &costs);
    report_loaded_memory(b, r);
    bench_load_close(&result);
    return true;
}

bool measure_consume(struct bench_cluster *b, struct bench_report *r, const char *topic)
{
    struct bench_load_result result;
    struct bench_costs costs = bench_costs_begin(b);
    if (!bench_consume(b->client, topic, 0, &result)) {
        return load_failed(b, "consume", &result);
    }
    bench_costs_end(&costs, b);
    struct bench_figure *f =
        bench_add(r, result.bytes_per_s / 1e6, "MB/s", "reading a topic from the beginning");
    bench_target_at_least(f, 1000);
    bench_add(r, result.records_per_s, "records/s", "reading a topic from the beginning");
    report_cpu(r, "reading", &result, &costs, 0);
    return true;
}

bool measure_read_back(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load)
{
    struct bench_load fill = *load;
    struct bench_load_result result;
    char topic[64];
    fill.bytes = MEASURE_READ_BYTES;
    fill.seconds = READ_FILL_SECONDS;
    if (!bench_create_unique_topic(b, "read", fill.partitions, topic, sizeof(topic)) ||
        !bench_produce(b->client, topic, &fill, &result)) {
        return load_failed(b, "filling a topic", &result);
    }
    bench_load_close(&result);
    return measure_consume(b, r, topic);
}

bool measure_e2e(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load)
{
    struct bench_load_result result = {0};
    char topic[64];
    double steal_seconds = bench_steal_seconds();
    if (!bench_create_unique_topic(b, "e2e", load->partitions, topic, sizeof(topic)) ||
        !bench_e2e(b->client, topic, load, &result)) {
        return load_failed(b, "e2e", &result);
    }
    steal_seconds = bench_steal_seconds() - steal_seconds;
    static const struct {
        double quantile;
        const char *name;
    } quantiles[] = {{0.5, "p50"}, {0.99, "p99"}, {0.999, "p99.9"}};
    for (size_t i = 0; i < 3; i++) {
        struct bench_figure *f =
            bench_add(r, samples_ms(&result.acknowledged, quantiles[i].quantile), "ms",
                      "open loop, %llu/s of %zu B, to the ack, %s", (unsigned long long)load->rate,
                      load->record_size, quantiles[i].name);
        if (quantiles[i].quantile == 0.99) {
            bench_target_at_most(f, 5);
        }
    }
    for (size_t i = 0; i < 3; i++) {
        bench_add(r, samples_ms(&result.received, quantiles[i].quantile), "ms",
                  "open loop, %llu/s of %zu B, to the consumer, %s", (unsigned long long)load->rate,
                  load->record_size, quantiles[i].name);
    }
    bench_add(r, steal_seconds * 1e3, "ms", "open loop, %llu/s: CPU steal time during the run",
              (unsigned long long)load->rate);
    bench_load_close(&result);
    return true;
}

static const char *const fault_names[] = {[BENCH_KILL] = "kill -9 of the leader to the next ack",
                                          [BENCH_PAUSE] = "SIGSTOP of the leader to the next ack",
                                          [BENCH_PLANNED] =
                                              "planned stop of the leader, longest gap between acks",
                                          [BENCH_DRAIN] = "drain of the leader, longest gap between acks"};

bool measure_failover(struct bench_cluster *b, struct bench_report *r, enum bench_fault fault, unsigned times)
{
    static const double targets[][2] = {[BENCH_KILL] = {50, 300},
                                        [BENCH_PAUSE] = {2000, 2000},
                                        [BENCH_PLANNED] = {50, 50},
                                        [BENCH_DRAIN] = {50, 50}};
    const char *name = fault_names[fault];
    struct samples s = {NULL, 0, 0, false};
    uint64_t failed = 0;
    char error[512] = "";
    fprintf(stderr, "failover: %u times %s\n", times, name);
    bool ok = bench_failover(b, fault, times, &s, &failed, error, sizeof(error));
    if (!ok) {
        cli_error(b->command, "%s: %s", name, error);
    } else {
        bench_target_at_most(bench_add(r, samples_ms(&s, 0.5), "ms", "%s, p50 of %u", name, times),
                             targets[fault][0]);
        bench_target_at_most(bench_add(r, samples_ms(&s, 0.99), "ms", "%s, p99 of %u", name, times),
                             targets[fault][1]);
        bench_target_at_most(bench_add(r, (double)failed, "records", "%s, errors at the producer", name), 0);
    }
    samples_close(&s);
    return ok;
}

bool measure_fill(struct bench_cluster *b, const struct bench_load *load, uint64_t bytes)
{
    struct bench_load fill_load = *load;
    struct bench_load_result result;
    char topic[64];
    if (bytes == 0) {
        return true;
    }
    fprintf(stderr, "producing %.1f GB first\n", (double)bytes / 1e9);
    fill_load.bytes = bytes;
    fill_load.seconds = FILL_SECONDS;
    if (!bench_create_unique_topic(b, "fill", fill_load.partitions, topic, sizeof(topic)) ||
        !bench_produce(b->client, topic, &fill_load, &result)) {
        return load_failed(b, "filling", &result);
    }
    bench_load_close(&result);
    return true;
}
