/* The loads that compare Flotilla with the same replicated, synced I/O without a broker. ../measure.py
 * describes the interface.
 *
 *   bench_limit_load bulk | one-in-flight
 *
 * With $FLOTILLA_BOOTSTRAP, libflotilla produces to that cluster. Otherwise this process runs a baseline of
 * tests/bench/support in $TMPDIR. */
#include "tests/bench/support/bench.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    RECORD_SIZE = 1024,
    PARTITIONS = 12,
    FRAME_SIZE = 256 * 1024, /* The client's default batch.bytes. */
    /* A baseline stores a fixed amount, and is repeated until the time is up. */
    PASS_BYTES = 512 * 1024 * 1024,
    PASS_RECORDS = 2000,
};

/* Prints the fields of a response that Flotilla and the baselines share, and leaves the object open. */
static void print_figures(uint64_t records, double seconds, struct samples *latencies)
{
    printf("{\"messages\": %ju, \"seconds\": %f", (uintmax_t)records, seconds);
    if (latencies->count > 0) {
        printf(", \"p50_ms\": %f, \"p99_ms\": %f", samples_ms(latencies, 0.5), samples_ms(latencies, 0.99));
    }
}

static bool next_request(double *seconds)
{
    fflush(stdout);
    return scanf("%lf", seconds) == 1;
}

/* Returns the CPU time of a baseline's replicas, which are all threads except the calling one, the client. */
static double replicas_cpu_s(void)
{
    struct timespec all, own;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &all);
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &own);
    return (double)(all.tv_sec - own.tv_sec) + (double)(all.tv_nsec - own.tv_nsec) / 1e9;
}

/* Returns the duration of one pass without the creation of its files, or a negative number on an error. */
static double run_pass(bool is_bulk, struct samples *latencies)
{
    const char *directory = getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp";
    if (is_bulk) {
        return PASS_BYTES / bench_baseline_throughput(directory, FRAME_SIZE, PASS_BYTES);
    }
    size_t first = latencies->count;
    uint64_t total_ns = 0;
    if (!bench_baseline_latency(directory, PASS_RECORDS, latencies)) {
        return -1;
    }
    for (size_t i = first; i < latencies->count; i++) {
        total_ns += latencies->values[i];
    }
    return (double)total_ns / 1e9;
}

static bool run_baseline(const struct cli_command *self, bool is_bulk)
{
    for (double seconds; next_request(&seconds);) {
        struct samples latencies = {0};
        double elapsed = 0, cpu_s = replicas_cpu_s();
        uint64_t records = 0;
        while (elapsed < seconds) {
            double pass_s = run_pass(is_bulk, &latencies);
            if (pass_s < 0) {
                cli_error(self, "the baseline failed; check that the temporary directory has 2 GiB free");
                samples_close(&latencies);
                return false;
            }
            elapsed += pass_s;
            records += is_bulk ? PASS_BYTES / RECORD_SIZE : PASS_RECORDS;
        }
        print_figures(records, elapsed, &latencies);
        printf(", \"cpu_s\": %f}\n", replicas_cpu_s() - cpu_s);
        samples_close(&latencies);
    }
    return true;
}

static bool run_flotilla(const struct cli_command *self, bool is_bulk)
{
    const struct cli_target target = CLI_TARGET_DEFAULT;
    struct bench_load load = {.partitions = is_bulk ? PARTITIONS : 1,
                              .record_size = RECORD_SIZE,
                              .acks = "all",
                              .one_in_flight = !is_bulk};
    struct bench_cluster b;
    char topic[64];
    bool ok = bench_cluster_open(&b, self, &target) &&
              bench_create_unique_topic(&b, "limit", load.partitions, topic, sizeof(topic));
    while (ok && next_request(&load.seconds)) {
        struct bench_load_result result;
        ok = bench_produce(b.client, topic, &load, &result);
        if (ok) {
            print_figures(result.records, result.seconds, &result.acknowledged);
            puts("}");
        } else {
            cli_error(self, "cannot produce: %s", result.error);
        }
        bench_load_close(&result);
    }
    bench_cluster_close(&b);
    return ok;
}

int main(int argc, char **argv)
{
    const struct cli_command command = {.program = "./run", .name = "bench compare"};
    bool is_bulk = argc == 2 && strcmp(argv[1], "bulk") == 0;
    if (!is_bulk && (argc != 2 || strcmp(argv[1], "one-in-flight") != 0)) {
        fputs("usage: bench_limit_load bulk | one-in-flight\n", stderr);
        return CLI_USAGE;
    }
    bool ok = (getenv("FLOTILLA_BOOTSTRAP") != NULL ? run_flotilla : run_baseline)(&command, is_bulk);
    return ok ? CLI_OK : CLI_FAILED;
}
