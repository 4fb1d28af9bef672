/* Creates librdkafka clients and topics, sends records and counts their deliveries. */
#include "tests/bench/kafka_client.h"
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

double meter_now_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec * 1e-9;
}

void meter_die(const char *operation, const char *reason)
{
    fprintf(stderr, "bench_kafka: %s: %s\n", operation, reason);
    exit(1);
}

static void set(rd_kafka_conf_t *conf, const char *name, const char *value)
{
    char reason[256];
    if (rd_kafka_conf_set(conf, name, value, reason, sizeof(reason)) != RD_KAFKA_CONF_OK)
        meter_die(name, reason);
}

void meter_add_latency(struct meter *m, double ms)
{
    if (m->latency_count == m->latency_capacity) {
        m->latency_capacity = m->latency_capacity == 0 ? 65536 : m->latency_capacity * 2;
        m->latencies_ms = realloc(m->latencies_ms, m->latency_capacity * sizeof(double));
        if (m->latencies_ms == NULL)
            meter_die("memory", "exhausted");
    }
    m->latencies_ms[m->latency_count++] = ms;
}

static int by_value(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return x < y ? -1 : x > y;
}

double meter_quantile_ms(struct meter *m, double quantile)
{
    if (m->latency_count == 0)
        meter_die("latency", "no record was measured");
    qsort(m->latencies_ms, m->latency_count, sizeof(double), by_value);
    return m->latencies_ms[(size_t)((double)(m->latency_count - 1) * quantile)];
}

/* Counts a delivery. The message's opaque pointer holds its intended send time in microseconds. */
static void on_delivery(rd_kafka_t *rk, const rd_kafka_message_t *message, void *opaque)
{
    struct meter *m = opaque;
    (void)rk;
    if (message->err != 0) {
        m->failed++;
        return;
    }
    double intended = (double)(uintptr_t)message->_private * 1e-6;
    m->acked++;
    if (intended >= m->measure_from)
        meter_add_latency(m, (meter_now_s() - intended) * 1e3);
}

rd_kafka_t *meter_client(struct meter *m, rd_kafka_type_t type, const char *linger_ms)
{
    char reason[256];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    set(conf, "bootstrap.servers", m->bootstrap);
    set(conf, "log_level", "2"); /* Suppress the connection errors that killed nodes cause. */
    rd_kafka_conf_set_opaque(conf, m);
    if (type == RD_KAFKA_PRODUCER) {
        set(conf, "acks", "all");
        set(conf, "linger.ms", linger_ms);
        set(conf, "batch.size", "262144");
        rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
    } else {
        set(conf, "group.id", "kafka-meter");
        set(conf, "enable.auto.commit", "false");
        set(conf, "enable.partition.eof", "true");
        set(conf, "queued.min.messages", "1000000");
        /* The queue holds a complete topic, because librdkafka pauses for up to a second once it is full. */
        set(conf, "queued.max.messages.kbytes", "1048576");
        /* A fetch that waits at the end of one partition holds up the others of its node. */
        set(conf, "fetch.wait.max.ms", "5");
        set(conf, "fetch.message.max.bytes", "4194304");
    }
    rd_kafka_t *client = rd_kafka_new(type, conf, reason, sizeof(reason));
    if (client == NULL)
        meter_die("client", reason);
    return client;
}

static void await_result(rd_kafka_queue_t *queue, const char *operation)
{
    rd_kafka_event_t *event = rd_kafka_queue_poll(queue, 30000);
    if (event == NULL || rd_kafka_event_error(event) != 0)
        meter_die(operation, event != NULL ? rd_kafka_event_error_string(event) : "no response");
    rd_kafka_event_destroy(event);
}

void meter_create_topic(struct meter *m, char topic[TOPIC_SIZE], int partitions)
{
    static unsigned count;
    char reason[256];
    snprintf(topic, TOPIC_SIZE, "meter-%lld-%d-%u", (long long)time(NULL), getpid(), ++count);
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "0");
    rd_kafka_queue_t *queue = rd_kafka_queue_new(client);
    rd_kafka_NewTopic_t *wanted = rd_kafka_NewTopic_new(topic, partitions, REPLICAS, reason, sizeof(reason));
    rd_kafka_CreateTopics(client, &wanted, 1, NULL, queue);
    await_result(queue, "create topic");
    rd_kafka_NewTopic_destroy(wanted);
    rd_kafka_queue_destroy(queue);
    rd_kafka_destroy(client);
    sleep(1); /* Give every node time to learn the new partitions' leaders. */
}

void meter_delete_topic(struct meter *m, const char *topic)
{
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "0");
    rd_kafka_queue_t *queue = rd_kafka_queue_new(client);
    rd_kafka_DeleteTopic_t *unwanted = rd_kafka_DeleteTopic_new(topic);
    rd_kafka_DeleteTopics(client, &unwanted, 1, NULL, queue);
    await_result(queue, "delete topic");
    rd_kafka_DeleteTopic_destroy(unwanted);
    rd_kafka_queue_destroy(queue);
    rd_kafka_destroy(client);
}

void meter_send(rd_kafka_t *client, const char *topic, const void *value, size_t size, double intended_s)
{
    rd_kafka_resp_err_t error;
    for (;;) {
        error = rd_kafka_producev(client, RD_KAFKA_V_TOPIC(topic),
                                  RD_KAFKA_V_VALUE((void *)(uintptr_t)value, size),
                                  RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY),
                                  RD_KAFKA_V_OPAQUE((void *)(uintptr_t)(intended_s * 1e6)), RD_KAFKA_V_END);
        if (error != RD_KAFKA_RESP_ERR__QUEUE_FULL)
            break;
        rd_kafka_poll(client, POLL_MS);
    }
    if (error != 0)
        meter_die("produce", rd_kafka_err2str(error));
}

void meter_poll_until(rd_kafka_t *producer, double due_s)
{
    /* librdkafka's timeouts are whole milliseconds, which would add to the measured latencies. */
    for (double left_s; (left_s = due_s - meter_now_s()) > 0;) {
        if (left_s >= 1e-3) {
            rd_kafka_poll(producer, (int)(left_s * 1e3));
        } else {
            usleep(left_s < 1e-4 ? (unsigned)(left_s * 1e6) : 100);
            rd_kafka_poll(producer, 0);
        }
    }
}

void meter_flush(struct meter *m, rd_kafka_t *producer)
{
    if (rd_kafka_flush(producer, 120000) != 0 || m->failed > 0)
        meter_die("produce", "some records were not acknowledged");
}

void meter_produce(struct meter *m, rd_kafka_t *producer, const char *topic, double seconds, uint64_t count)
{
    char *value = meter_random_value(1024);
    meter_begin(m);
    double end = meter_now_s() + seconds;
    for (uint64_t n = 0; n < count && meter_now_s() < end; n++) {
        meter_send(producer, topic, value, 1024, 0);
        rd_kafka_poll(producer, 0);
    }
    meter_flush(m, producer);
    free(value);
}

void meter_begin(struct meter *m)
{
    m->acked = m->failed = 0;
    m->latency_count = 0;
    m->measure_from = INFINITY;
}

char *meter_random_value(size_t size)
{
    char *value = malloc(size);
    if (value == NULL)
        meter_die("memory", "exhausted");
    for (size_t i = 0; i < size; i++)
        value[i] = (char)rand();
    return value;
}
