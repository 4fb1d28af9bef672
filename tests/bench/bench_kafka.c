/* Measures one cluster through librdkafka, with acks=all and three replicas. It prints a line for each
 * figure: the name, the value and the unit, separated by tabs. tests/bench/compare/kafka starts the clusters.
 *
 * With commands that kill and restart node {}, it also measures failover, reads from the disk, and the
 * client's own limit. */
#include "tests/bench/kafka_client.h"
#include "tests/bench/kafka_stub.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { RATE_PER_S = 10000, READ_RECORDS = 600000 /* Each record is 1 KiB. */, KILLS = 5 };

/* ---- measurements ---- */

static void flush(struct meter *m, rd_kafka_t *client)
{
    if (rd_kafka_flush(client, 120000) != 0 || m->failed > 0)
        meter_die("produce", "some records were not acknowledged");
}

/* Creates a topic and produces as fast as possible until `seconds` or `count` is reached. Writes the topic's
 * name to `topic` and returns records per second. */
static double produce_until(struct meter *m, size_t size, double seconds, uint64_t count, char *topic)
{
    meter_create_topic(m, topic, PARTITIONS);
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "5");
    char *value = meter_random_value(size);
    meter_begin(m);
    double start = meter_now_s();
    for (uint64_t n = 0; n < count && meter_now_s() - start < seconds; n++) {
        meter_send(client, topic, value, size, meter_now_s());
        rd_kafka_poll(client, 0);
    }
    flush(m, client);
    double rate = (double)m->acked / (meter_now_s() - start);
    rd_kafka_destroy(client);
    free(value);
    return rate;
}

static void send_at_rate(struct meter *m, rd_kafka_t *client, const char *topic, double seconds)
{
    char *value = meter_random_value(1024);
    meter_begin(m);
    double start = m->measure_from = meter_now_s();
    for (uint64_t n = 0; (double)n < seconds * RATE_PER_S; n++) {
        double intended = start + (double)n / RATE_PER_S;
        while (meter_now_s() < intended)
            rd_kafka_poll(client, 1);
        meter_send(client, topic, value, 1024, intended);
        rd_kafka_poll(client, 0);
    }
    flush(m, client);
    free(value);
}

/* Produces at a fixed rate and records the latency from each intended send time. The warm-up is a separate
 * pass, so that the backlog of a cold JVM does not count. */
static void produce_at_rate(struct meter *m)
{
    char topic[TOPIC_SIZE];
    meter_create_topic(m, topic, PARTITIONS);
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "1");
    send_at_rate(m, client, topic, m->warm_up_s);
    send_at_rate(m, client, topic, m->seconds);
    rd_kafka_destroy(client);
}

static void one_in_flight(struct meter *m)
{
    char topic[TOPIC_SIZE];
    meter_create_topic(m, topic, 1);
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "0");
    char *value = meter_random_value(1024);
    meter_begin(m);
    for (double end = meter_now_s() + m->seconds + m->warm_up_s;
         meter_now_s() < end || m->latency_count == 0;) {
        uint64_t before = m->acked + m->failed;
        meter_send(client, topic, value, 1024, meter_now_s());
        while (m->acked + m->failed == before)
            rd_kafka_poll(client, POLL_MS);
    }
    flush(m, client);
    rd_kafka_destroy(client);
    free(value);
}

/* ---- the report ---- */

static int by_value(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return x < y ? -1 : x > y;
}

static double quantile(struct meter *m, double q)
{
    if (m->latency_count == 0)
        return 0;
    qsort(m->latencies_ms, m->latency_count, sizeof(double), by_value);
    return m->latencies_ms[(size_t)((double)(m->latency_count - 1) * q)];
}

static void print_quantiles(struct meter *m, const char *name)
{
    printf("%s, p50\t%f\tms\n", name, quantile(m, 0.5));
    printf("%s, p99\t%f\tms\n", name, quantile(m, 0.99));
}

static void print_read(const char *source, struct read_figures f)
{
    if (f.mb_per_s == 0) {
        fprintf(stderr, "not measured without root: consume from %s\n", source);
        return;
    }
    printf("consume from %s\t%f\tMB/s\n", source, f.mb_per_s);
    printf("consume from %s: CPU time\t%f\ts/GB\n", source, f.node_cpu_s);
    printf("consume from %s: CPU time of the client\t%f\ts/GB\n", source, f.client_cpu_s);
}

/* Filling the topic and reading it once also warm up a JVM's code for large batches. */
static void measure_consuming(struct meter *m)
{
    char topic[TOPIC_SIZE];
    produce_until(m, 1024, m->warm_up_s + m->seconds, READ_RECORDS, topic);
    meter_consume(m, topic, false);
    print_read("the page cache", meter_consume(m, topic, false));
    if (m->kill != NULL)
        print_read("the disk", meter_consume(m, topic, true));
}

static void measure_producing(struct meter *m)
{
    char topic[TOPIC_SIZE];
    double cpu_s = host_cpu_s(&m->processes);
    printf("produce 1 KiB\t%f\tMB/s\n", produce_until(m, 1024, m->seconds, UINT64_MAX, topic) * 1024 / 1e6);
    printf("produce 1 KiB: CPU time\t%f\ts/GB\n",
           (host_cpu_s(&m->processes) - cpu_s) / ((double)m->acked * 1024 / 1e9));
    printf("produce 100 B\t%f\trecords/s\n", produce_until(m, 100, m->seconds, UINT64_MAX, topic));
    printf("memory of all nodes\t%f\tMiB\n", host_resident_mib(&m->processes));
}

/* Measures the client's maximum read rate on this machine, using the stub broker. */
static void measure_client_limit(double seconds)
{
    struct kafka_stub stub;
    kafka_stub_start(&stub, PARTITIONS, READ_RECORDS / PARTITIONS);
    struct meter m = {.bootstrap = stub.bootstrap, .seconds = seconds, .processes = {{stub.pid}, 1}};
    print_read("a stub broker", meter_consume(&m, "limit", false));
    kafka_stub_stop(&stub);
}

int main(int argc, char **argv)
{
    struct meter m = {.kills = KILLS};
    if ((argc != 5 && argc != 7) || !host_processes_parse(&m.processes, argv[2]))
        meter_die("usage", "BOOTSTRAP PID,... SECONDS WARM_UP_SECONDS [KILL_COMMAND RESTART_COMMAND]");
    m.bootstrap = argv[1];
    m.seconds = atof(argv[3]);
    m.warm_up_s = atof(argv[4]);
    if (argc == 7) {
        m.kill = argv[5];
        m.revive = argv[6];
        measure_client_limit(m.seconds);
    }
    /* The latencies come first, because the disk stays busy for a while after the bulk loads. */
    one_in_flight(&m);
    print_quantiles(&m, "latency, one in flight");
    produce_at_rate(&m);
    print_quantiles(&m, "latency at 10,000/s");
    measure_consuming(&m);
    measure_producing(&m);
    if (m.kill != NULL) {
        meter_fail_over(&m);
        print_quantiles(&m, "pause after kill -9 of the leader");
    }
    free(m.latencies_ms);
    return 0;
}
