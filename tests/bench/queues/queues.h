/* The queue benchmarks. Each one uses a new scratch cluster, adds its figures to the report, and returns
 * false after printing an error. */
#ifndef BENCH_QUEUES_QUEUES_H
#define BENCH_QUEUES_QUEUES_H

#include "tests/bench/host.h"
#include "tests/bench/support/bench.h"

#include <amqp.h>

enum { MESSAGE_SIZE = 1024, ADMIN_TIMEOUT_MS = 30000, URLS_SIZE = 1024 };

struct queue_plan {
    const char *against; /* The other broker's comma-separated AMQP URLs, or NULL. */
    struct host_processes against_processes;
    int64_t duration_ms; /* The measured time of each load, except those at a fixed rate. */
    int64_t latency_duration_ms, jvm_warm_up_ms;
    bool skips_warm_up;
    int64_t queues, kills, delayed;
};

/* ---- perftest.c ---- */
bool bench_amqp_throughput(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);
bool bench_amqp_latency(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);
bool bench_amqp_many_queues(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);

/* ---- failover.c ---- */
bool bench_amqp_failover(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);

/* ---- native.c ---- */
/* `settings` holds `count` pairs of a name and a value. */
bool create_queue(struct bench_cluster *b, const char *queue, const char *const *settings, size_t count);
bool bench_native_throughput(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);
bool bench_native_burst(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);
bool bench_native_delayed(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r);

/* ---- channel.c ---- */
enum { CHANNEL = 1 };

/* Writes the AMQP URL of a node, or the comma-separated URLs of all nodes if `node` is 0. */
void cluster_urls(const struct bench_cluster *b, unsigned node, char urls[URLS_SIZE]);
/* Connects to the first of `urls` without TLS, and opens CHANNEL. Returns NULL on an error. */
amqp_connection_state_t channel_open(const char *urls);
/* Returns true if the connection's last synchronous method succeeded. */
bool channel_is_ok(amqp_connection_state_t connection);
void channel_close(amqp_connection_state_t connection);

#endif
