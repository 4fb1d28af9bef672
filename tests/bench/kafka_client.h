/* The librdkafka clients and measurements of bench_kafka and bench_kafka_load. Any error exits the program.
 */
#ifndef BENCH_KAFKA_CLIENT_H
#define BENCH_KAFKA_CLIENT_H

#include "tests/bench/host.h"
#include <librdkafka/rdkafka.h>
#include <stdbool.h>
#include <stdint.h>

enum { PARTITIONS = 12, REPLICAS = 3, TOPIC_SIZE = 64, POLL_MS = 100 };

/* The settings and counters for one cluster under test. */
struct meter {
    const char *bootstrap;
    double seconds;
    uint64_t acked;
    uint64_t failed;
    double *latencies_ms;
    size_t latency_count, latency_capacity;
    double measure_from; /* Only the records that are due from this time on give latencies. */
    struct host_processes processes;
    const char *kill, *revive;
    unsigned kills;
};

double meter_now_s(void);
__attribute__((noreturn)) void meter_die(const char *operation, const char *reason);

rd_kafka_t *meter_client(struct meter *m, rd_kafka_type_t type, const char *linger_ms);
void meter_create_topic(struct meter *m, char topic[TOPIC_SIZE], int partitions);
void meter_delete_topic(struct meter *m, const char *topic);
/* Resets the counters, and stops recording latencies. */
void meter_begin(struct meter *m);
void meter_add_latency(struct meter *m, double ms);
double meter_quantile_ms(struct meter *m, double quantile);
/* Sends a record, and waits if the producer's queue is full. */
void meter_send(rd_kafka_t *producer, const char *topic, const void *value, size_t size, double intended_s);
/* Serves delivery reports until meter_now_s reaches `due_s`. */
void meter_poll_until(rd_kafka_t *producer, double due_s);
/* Waits until every record is acknowledged. */
void meter_flush(struct meter *m, rd_kafka_t *producer);
/* Produces records of 1 KiB as fast as possible until `seconds` or `count` is reached, and flushes them. */
void meter_produce(struct meter *m, rd_kafka_t *producer, const char *topic, double seconds, uint64_t count);
/* Returns `size` random bytes, which the caller frees. */
char *meter_random_value(size_t size);

struct read_figures {
    double mb_per_s;
    double node_cpu_s, client_cpu_s; /* CPU seconds per gigabyte read. */
};
/* Reads the entire topic repeatedly for at least m->seconds. With `is_cold`, drops the page cache before each
 * pass, and returns zeros if this user may not do that. */
struct read_figures meter_consume(struct meter *m, const char *topic, bool is_cold);

/* Kills and restarts the leader of partition 0 m->kills times. Stores the longest acknowledgement gap of each
 * failover in m->latencies_ms. */
void meter_fail_over(struct meter *m);

#endif
