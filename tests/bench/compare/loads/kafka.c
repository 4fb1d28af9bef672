/* The loads of librdkafka, with records of 1 KiB on the cluster at $KAFKA_BOOTSTRAP. ../measure.py describes
 * the interface.
 *
 *   produce         produces as fast as possible
 *   rate PER_S      produces at a fixed rate, and measures from when each record was due
 *   consume COUNT   stores COUNT records, and reads them again and again */
#include "tests/bench/kafka_client.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SIZE = 1024, TIMEOUT_MS = 30000, READ_MAX = 4096, READ_WAIT_MS = 5 };

static bool next_request(double *seconds)
{
    fflush(stdout);
    return scanf("%lf", seconds) == 1;
}

static void produce(struct meter *m, const char *topic)
{
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "5");
    for (double seconds; next_request(&seconds);) {
        double start = meter_now_s();
        meter_produce(m, client, topic, seconds, UINT64_MAX);
        printf("{\"messages\": %ju, \"seconds\": %f}\n", (uintmax_t)m->acked, meter_now_s() - start);
    }
    rd_kafka_destroy(client);
}

static void produce_at_rate(struct meter *m, const char *topic, double rate)
{
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "0");
    char *value = meter_random_value(SIZE);
    for (double seconds; next_request(&seconds);) {
        meter_begin(m);
        double start = m->measure_from = meter_now_s();
        for (unsigned n = 1; n <= seconds * rate; n++) {
            double due = start + n / rate;
            meter_poll_until(client, due);
            meter_send(client, topic, value, SIZE, due);
        }
        meter_flush(m, client);
        double elapsed = meter_now_s() - start;
        printf("{\"messages\": %ju, \"seconds\": %f, \"p50_ms\": %f, \"p99_ms\": %f}\n", (uintmax_t)m->acked,
               elapsed, meter_quantile_ms(m, 0.5), meter_quantile_ms(m, 0.99));
    }
    free(value);
    rd_kafka_destroy(client);
}

/* Returns the number of records read. Each partition starts again after its last record. */
static uint64_t read_until(rd_kafka_queue_t *queue, const int64_t ends[PARTITIONS], double end_s)
{
    rd_kafka_message_t *messages[READ_MAX];
    uint64_t count = 0;
    while (meter_now_s() < end_s) {
        ssize_t n = rd_kafka_consume_batch_queue(queue, READ_WAIT_MS, messages, READ_MAX);
        for (ssize_t i = 0; i < n; i++) {
            rd_kafka_message_t *message = messages[i];
            if (message->err == 0) {
                count++;
                if (message->offset == ends[message->partition] - 1 &&
                    rd_kafka_seek(message->rkt, message->partition, 0, 0) != 0)
                    meter_die("consume", "cannot return to the start of a partition");
            } else if (message->err != RD_KAFKA_RESP_ERR__PARTITION_EOF) {
                meter_die("consume", rd_kafka_message_errstr(message));
            }
            rd_kafka_message_destroy(message);
        }
    }
    return count;
}

static void consume(struct meter *m, const char *topic, uint64_t count)
{
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "5");
    meter_produce(m, client, topic, TIMEOUT_MS / 1e3, count);
    rd_kafka_destroy(client);

    client = meter_client(m, RD_KAFKA_CONSUMER, NULL);
    rd_kafka_poll_set_consumer(client);
    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(client);
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(PARTITIONS);
    int64_t ends[PARTITIONS];
    for (int32_t p = 0; p < PARTITIONS; p++) {
        int64_t *start = &rd_kafka_topic_partition_list_add(list, topic, p)->offset;
        if (rd_kafka_query_watermark_offsets(client, topic, p, start, &ends[p], TIMEOUT_MS) != 0)
            meter_die("consume", "cannot reach all leaders");
    }
    /* Between requests the client has no partitions, so it fetches nothing in advance. */
    for (double seconds; next_request(&seconds);) {
        double start = meter_now_s();
        rd_kafka_assign(client, list);
        uint64_t records = read_until(queue, ends, start + seconds);
        double elapsed = meter_now_s() - start;
        rd_kafka_assign(client, NULL);
        printf("{\"messages\": %ju, \"seconds\": %f}\n", (uintmax_t)records, elapsed);
    }
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_queue_destroy(queue);
    rd_kafka_consumer_close(client);
    rd_kafka_destroy(client);
}

int main(int argc, char **argv)
{
    struct meter m = {.bootstrap = getenv("KAFKA_BOOTSTRAP")};
    char topic[TOPIC_SIZE];
    if (m.bootstrap == NULL || argc < 2 || argc != (strcmp(argv[1], "produce") == 0 ? 2 : 3))
        meter_die("usage", "KAFKA_BOOTSTRAP=HOST:PORT bench_kafka_load produce | rate PER_S | consume COUNT");
    meter_create_topic(&m, topic, PARTITIONS);
    if (argc == 2)
        produce(&m, topic);
    else if (strcmp(argv[1], "rate") == 0)
        produce_at_rate(&m, topic, atof(argv[2]));
    else
        consume(&m, topic, strtoull(argv[2], NULL, 10));
    meter_delete_topic(&m, topic);
    free(m.latencies_ms);
    return 0;
}
