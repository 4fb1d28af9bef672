/* The flash sale benchmark: for a few seconds, records arrive ten times faster than the consumer processes
 * them. The producer must never fail or block, memory must stay within its limit, and the consumer must
 * finish the backlog. */
#include "tests/bench/cluster/benchmarks.h"

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

enum {
    RATE = 100000,
    WORKER_RATE = 10000,
    RECORD_SIZE = 1024,
    POLL_MS = 20,
    DRAIN_TIMEOUT_S = 120,
    MEMORY_MIB = 256
};

struct worker {
    struct flotilla_consumer *consumer;
    pthread_t thread;
    _Atomic bool unthrottled; /* Set after the burst, to make the consumer read at full speed. */
    _Atomic bool stop;
    _Atomic uint64_t done;
    uint64_t began_ns;
    char error[512];
};

/* Waits until WORKER_RATE allows the next record to be processed. */
static void limit_rate(const struct worker *w)
{
    uint64_t due_ns = w->began_ns + w->done * (1000000000ull / WORKER_RATE);
    while (!w->unthrottled && !w->stop && cli_now_ns() < due_ns) {
        cli_sleep_ms(1);
    }
}

static void process_batch(struct worker *w, struct flotilla_batch *batch)
{
    while (flotilla_batch_kind(batch) == FLOTILLA_BATCH_RECORDS && flotilla_batch_next(batch) != NULL) {
        w->done++;
        limit_rate(w);
    }
}

static void *worker_main(void *argument)
{
    struct worker *w = argument;
    while (!w->stop) {
        struct flotilla_batch *batch;
        char error[sizeof(w->error)];
        int status = flotilla_consumer_poll(w->consumer, POLL_MS, &batch, error, sizeof(error));
        if (status != 0 && status != FLOTILLA_ERR_TIMED_OUT) {
            snprintf(w->error, sizeof(w->error), "%s", error);
        }
        if (batch != NULL) {
            process_batch(w, batch);
            flotilla_batch_release(batch);
        }
    }
    return NULL;
}

static bool worker_start(struct worker *w, struct bench_cluster *b, const char *topic)
{
    memset(w, 0, sizeof(*w));
    w->began_ns = cli_now_ns();
    w->consumer = bench_consumer(b->client, topic, w->error, sizeof(w->error));
    if (w->consumer == NULL) {
        return false;
    }
    if (pthread_create(&w->thread, NULL, worker_main, w) == 0) {
        return true;
    }
    flotilla_consumer_destroy(w->consumer);
    return false;
}

static void worker_stop(struct worker *w)
{
    w->stop = true;
    pthread_join(w->thread, NULL);
    flotilla_consumer_destroy(w->consumer);
}

/* Lets the consumer read at full speed until it has processed `records` or times out. Returns the elapsed
 * seconds. */
static double drain(struct worker *w, uint64_t records)
{
    uint64_t began = cli_now_ns(), deadline = began + DRAIN_TIMEOUT_S * 1000000000ull;
    w->unthrottled = true;
    while (w->done < records && w->error[0] == 0 && cli_now_ns() < deadline) {
        cli_sleep_ms(POLL_MS);
    }
    return (double)(cli_now_ns() - began) / 1e9;
}

static void report_sale(struct bench_cluster *b, struct bench_report *r,
                        const struct bench_load_result *result, uint64_t backlog)
{
    struct bench_figure *f =
        bench_add(r, result->records_per_s, "records/s", "flash sale: accepted, %d/s of 1 KiB for %.0f s",
                  RATE, (double)result->records / RATE);
    bench_target_at_least(f, 0.98 * RATE);
    f = bench_add(r, (double)result->failed, "records",
                  "flash sale: records that failed or would have blocked");
    bench_target_at_most(f, 0);
    bench_add(r, (double)backlog, "records", "flash sale: backlog after the burst, consuming %d/s",
              WORKER_RATE);
    if (b->scratch) {
        bench_target_at_most(
            bench_add(r, bench_peak_resident_mib(b), "MiB", "flash sale: peak of resident memory per node"),
            MEMORY_MIB);
    }
}

static void report_drain(struct bench_report *r, uint64_t left, uint64_t backlog, double seconds)
{
    bench_target_at_most(bench_add(r, (double)left, "records", "flash sale: backlog after catching up"), 0);
    bench_add(r, seconds > 0 ? (double)backlog / seconds : 0, "records/s",
              "flash sale: catch-up rate after the burst");
}

bool bench_flash_sale(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                      double seconds)
{
    struct bench_load sale = *load;
    struct bench_load_result result = {.records = 0};
    struct worker w;
    char topic[64];
    sale.record_size = RECORD_SIZE;
    sale.rate = RATE;
    sale.seconds = seconds;
    sale.fail_when_full = true;
    if (!bench_create_unique_topic(b, "sale", sale.partitions, topic, sizeof(topic)) ||
        !worker_start(&w, b, topic)) {
        cli_error(b->command, "flash sale: %s", w.error);
        return false;
    }
    (void)bench_produce(b->client, topic, &sale, &result);
    uint64_t backlog = result.records - (w.done < result.records ? w.done : result.records);
    report_sale(b, r, &result, backlog);
    double drained_s = drain(&w, result.records);
    report_drain(r, result.records - (w.done < result.records ? w.done : result.records), backlog, drained_s);
    worker_stop(&w);
    const char *error = result.error[0] != 0 ? result.error : w.error;
    if (error[0] != 0) {
        fprintf(stderr, "flash sale: %s\n", error);
    }
    bench_load_close(&result);
    return true;
}
