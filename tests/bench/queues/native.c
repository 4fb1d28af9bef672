/* The queue benchmarks that use libflotilla: throughput, a burst into a rate-limited queue, and the memory
 * for delayed messages. */
#include "tests/bench/queues/queues.h"

#include "flotilla_queues.h"
#include <math.h>
#include <pthread.h>
#include <stdlib.h>

#define QUEUE "native"

enum {
    BURST_RATE = 100000,
    DRAIN_RATE = 10000,
    DRAIN_TOLERANCE_PERCENT = 5,
    DELAYED_SIZE = 16,
    DELAY_MS = 3600000,
    DELAYED_TARGET_MIB = 32,
    BACKLOG_MAX = 10000
};

/* A sender, and optionally a thread that acknowledges every message. */
struct load {
    struct bench_cluster *cluster;
    struct flotilla_sender *sender;
    struct flotilla_receiver *receiver;
    pthread_t thread;
    uint64_t sent;
    uint64_t blocked; /* Messages for which the sender had no buffer space. */
    _Atomic uint64_t received;
    uint64_t start_ns;
    double start_cpu_s;
    char error[512];
};

bool create_queue(struct bench_cluster *b, const char *queue, const char *const *settings, size_t count)
{
    char error[512];
    if (flotilla_queue_create(b->client,
                              &FLOTILLA_QUEUE(.name = queue, .settings = settings, .setting_count = count),
                              ADMIN_TIMEOUT_MS, NULL, error, sizeof(error)) != 0) {
        cli_error(b->command, "cannot create %s: %s", queue, error);
        return false;
    }
    return true;
}

static void *receiver_main(void *argument)
{
    struct load *load = argument;
    for (const struct flotilla_message *m; flotilla_receive(load->receiver, -1, &m, NULL, 0) == 0;) {
        flotilla_ack(m, NULL, 0);
        load->received++;
    }
    return NULL;
}

static bool start_receiver(struct load *load)
{
    struct flotilla_options *options = flotilla_options_create();
    flotilla_options_set(options, "prefetch.messages", "1000", NULL, 0);
    int status = flotilla_receiver_create(&load->receiver, load->cluster->client, QUEUE, options,
                                          ADMIN_TIMEOUT_MS, load->error, sizeof(load->error));
    flotilla_options_destroy(options);
    if (status == 0 && pthread_create(&load->thread, NULL, receiver_main, load) != 0) {
        abort();
    }
    return status == 0;
}

/* Starts the sender and the clocks. `block_ms` limits each wait for buffer space. */
static bool start_sender(struct load *load, const char *block_ms)
{
    struct flotilla_options *options = flotilla_options_create();
    flotilla_options_set(options, "block.ms", block_ms, NULL, 0);
    int status = flotilla_sender_create(&load->sender, load->cluster->client, options, NULL, NULL,
                                        load->error, sizeof(load->error));
    flotilla_options_destroy(options);
    load->start_ns = cli_now_ns();
    load->start_cpu_s = bench_server_cpu_seconds(load->cluster);
    return status == 0;
}

static bool send_one(struct load *load, size_t size, int64_t delay_ms)
{
    static const char body[MESSAGE_SIZE];
    const struct flotilla_outgoing message =
        FLOTILLA_OUTGOING(.body = body, .body_size = size, .delay_ms = delay_ms);
    int status = flotilla_send_async(load->sender, QUEUE, &message, NULL, load->error, sizeof(load->error));
    load->sent += status == 0;
    load->blocked += status == FLOTILLA_ERR_OVERLOADED;
    return status == 0 || status == FLOTILLA_ERR_OVERLOADED;
}

static bool flush(struct load *load)
{
    return flotilla_sender_flush(load->sender, ADMIN_TIMEOUT_MS, load->error, sizeof(load->error)) == 0;
}

static double elapsed_s(const struct load *load)
{
    return (double)(cli_now_ns() - load->start_ns) / 1e9;
}

static void report_cpu(struct bench_report *r, const struct load *load, const char *label, uint64_t messages)
{
    double cpu_s = bench_server_cpu_seconds(load->cluster) - load->start_cpu_s;
    bench_add(r, cpu_s * 1e6 / (double)messages, "us/message", "%s: CPU time of all nodes", label);
}

/* Releases the load, prints its error unless `ok`, and returns `ok`. */
static bool finish(struct load *load, const char *label, bool ok)
{
    if (load->receiver != NULL) {
        flotilla_receiver_stop(load->receiver);
        pthread_join(load->thread, NULL);
        flotilla_receiver_destroy(load->receiver);
    }
    flotilla_sender_destroy(load->sender);
    if (!ok && load->error[0] != 0) {
        cli_error(load->cluster->command, "%s: %s", label, load->error);
    }
    return ok;
}

bool bench_native_throughput(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r)
{
    const char *label = "native, one queue";
    struct load load = {.cluster = b};
    bool ok = create_queue(b, QUEUE, NULL, 0) && start_receiver(&load) && start_sender(&load, "30000");
    while (ok && elapsed_s(&load) * 1000 < (double)plan->duration_ms) {
        /* Without this limit, the sender would take the CPU time of the receiver to build a backlog. */
        if (load.sent < load.received + BACKLOG_MAX) {
            ok = send_one(&load, MESSAGE_SIZE, 0);
        } else {
            cli_sleep_ms(1);
        }
    }
    if (ok) {
        bench_add(r, (double)load.received / elapsed_s(&load), "messages/s", "%s: throughput", label);
        report_cpu(r, &load, label, load.received);
    }
    return finish(&load, label, ok && flush(&load));
}

bool bench_native_burst(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r)
{
    const char *label = "burst of 100,000/s, rate=10000";
    const char *const settings[] = {"rate", "10000"};
    const uint64_t count = (uint64_t)plan->duration_ms * BURST_RATE / 1000;
    struct load load = {.cluster = b};
    bool ok = create_queue(b, QUEUE, settings, 1) && start_receiver(&load) && start_sender(&load, "0");
    while (ok && load.sent + load.blocked < count) {
        if ((double)(load.sent + load.blocked) < elapsed_s(&load) * BURST_RATE) {
            ok = send_one(&load, MESSAGE_SIZE, 0);
        } else {
            cli_sleep_ms(1);
        }
    }
    if (ok && (ok = flush(&load))) {
        double drained_per_s = (double)load.received / elapsed_s(&load);
        bench_add(r, (double)load.sent / elapsed_s(&load), "messages/s", "%s: confirmed", label);
        bench_target_at_most(bench_add(r, (double)load.blocked, "messages", "%s: would have blocked", label),
                             0);
        bench_add(r, drained_per_s, "messages/s", "%s: drained", label);
        bench_target_at_most(bench_add(r, fabs(drained_per_s / DRAIN_RATE - 1) * 100, "%",
                                       "%s: error of the drain rate", label),
                             DRAIN_TOLERANCE_PERCENT);
        report_cpu(r, &load, label, load.sent);
    }
    return finish(&load, label, ok);
}

bool bench_native_delayed(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r)
{
    char label[48];
    struct load load = {.cluster = b};
    snprintf(label, sizeof(label), "%lld delayed messages", (long long)plan->delayed);
    /* The receiver makes the leader search the messages for due ones. */
    bool ok = create_queue(b, QUEUE, NULL, 0) && start_receiver(&load) && start_sender(&load, "30000");
    double before_mib = bench_resident_mib(b);
    while (ok && load.sent < (uint64_t)plan->delayed) {
        /* The prime factor scatters the due times over an hour, so they are not in the order of the log. */
        ok = send_one(&load, DELAYED_SIZE, DELAY_MS + (int64_t)(load.sent * 104729 % DELAY_MS));
    }
    if (ok && (ok = flush(&load))) {
        bench_add(r, (double)load.sent / elapsed_s(&load), "messages/s", "%s: confirmed", label);
        report_cpu(r, &load, label, load.sent);
        bench_add(r, bench_peak_resident_mib(b) - before_mib, "MiB", "%s: peak growth of a node's memory",
                  label);
        cli_sleep_ms((unsigned)plan->duration_ms);
        bench_target_at_most(bench_add(r, bench_resident_mib(b) - before_mib, "MiB",
                                       "%s: growth of a node's memory, %.0f s later", label,
                                       (double)plan->duration_ms / 1000),
                             DELAYED_TARGET_MIB);
    }
    return finish(&load, label, ok);
}
