/* The torture test's driver for librdkafka. tests/torture/kafka_verifier.h defines its arguments, input and
 * output. Each event is one call of printf, so lines from different threads do not mix. */
#include "tests/torture/drivers/common.h"

#include <endian.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { POLL_MS = 100, COMMIT_INTERVAL_MS = 100 };

static void delivery_cb(rd_kafka_t *producer, const rd_kafka_message_t *message, void *data)
{
    (void)producer;
    (void)data;
    uintptr_t number = (uintptr_t)message->_private;
    if (message->err != RD_KAFKA_RESP_ERR_NO_ERROR) {
        printf("error delivery of record %" PRIuPTR ": %s\n", number, rd_kafka_err2str(message->err));
    } else {
        printf("ack %" PRId32 " %" PRId64 " %" PRIuPTR "\n", message->partition, message->offset, number);
    }
}

/* ---- consumer ---- */

static int64_t record_number(const rd_kafka_message_t *message)
{
    rd_kafka_headers_t *headers;
    const void *value;
    size_t size;
    uint64_t big_endian;
    if (rd_kafka_message_headers(message, &headers) != RD_KAFKA_RESP_ERR_NO_ERROR ||
        rd_kafka_header_get_last(headers, "n", &value, &size) != RD_KAFKA_RESP_ERR_NO_ERROR ||
        size != sizeof(big_endian)) {
        return -1;
    }
    memcpy(&big_endian, value, size);
    return (int64_t)be64toh(big_endian);
}

static void report_record(const rd_kafka_message_t *message)
{
    if (message->err != RD_KAFKA_RESP_ERR_NO_ERROR &&
        is_fatal(message->err, rd_kafka_message_errstr(message))) {
        die("consumer", rd_kafka_message_errstr(message));
    }
    if (message->err != RD_KAFKA_RESP_ERR_NO_ERROR) {
        fprintf(stderr, "consumer: %s\n", rd_kafka_message_errstr(message));
        return;
    }
    printf("record %" PRId32 " %" PRId64 " %" PRId64 " %.*s %.*s\n", message->partition, message->offset,
           record_number(message), (int)message->key_len, (const char *)message->key, (int)message->len,
           (const char *)message->payload);
}

/* A failed commit is not repeated: the next one covers its records. */
static void commit_cb(rd_kafka_t *consumer, rd_kafka_resp_err_t error,
                      rd_kafka_topic_partition_list_t *offsets, void *data)
{
    (void)consumer;
    (void)data;
    if (error == RD_KAFKA_RESP_ERR__NO_OFFSET) {
        return;
    }
    if (is_fatal(error, rd_kafka_err2str(error))) {
        die("commit", rd_kafka_err2str(error));
    }
    if (error != RD_KAFKA_RESP_ERR_NO_ERROR) {
        fprintf(stderr, "commit: %s\n", rd_kafka_err2str(error));
        return;
    }
    for (int i = 0; i < offsets->cnt; i++) {
        const rd_kafka_topic_partition_t *entry = &offsets->elems[i];
        if (entry->err == RD_KAFKA_RESP_ERR_NO_ERROR && entry->offset >= 0) {
            printf("commit %" PRId32 " %" PRId64 "\n", entry->partition, entry->offset);
        }
    }
}

static int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Commits synchronously: the client could retry two pending commits in the wrong order. */
static void *consumer_main(void *consumer)
{
    for (;;) {
        for (int64_t end_ms = now_ms() + COMMIT_INTERVAL_MS; now_ms() < end_ms;) {
            rd_kafka_message_t *message = rd_kafka_consumer_poll(consumer, POLL_MS);
            if (message != NULL) {
                report_record(message);
                rd_kafka_message_destroy(message);
            }
        }
        fflush(stdout);
        rd_kafka_commit_queue(consumer, NULL, NULL, commit_cb, NULL);
        fflush(stdout);
    }
    return NULL;
}

static rd_kafka_t *create_consumer(const struct target *target, const char *topic, const char *group)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    configure(conf, "group.id", group);
    configure(conf, "enable.auto.commit", "false");
    configure(conf, "auto.offset.reset", "earliest");
    configure(conf, "check.crcs", "true");
    rd_kafka_t *consumer = create_client(RD_KAFKA_CONSUMER, conf, target);
    rd_kafka_poll_set_consumer(consumer);

    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, topic, RD_KAFKA_PARTITION_UA);
    rd_kafka_resp_err_t error = rd_kafka_subscribe(consumer, topics);
    rd_kafka_topic_partition_list_destroy(topics);
    if (error != RD_KAFKA_RESP_ERR_NO_ERROR) {
        die("cannot subscribe", rd_kafka_err2str(error));
    }
    return consumer;
}

/* ---- producer ---- */

static rd_kafka_t *create_producer(const struct target *target)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    configure(conf, "enable.idempotence", "true");
    configure(conf, "queue.buffering.max.messages", "1000000");
    rd_kafka_conf_set_dr_msg_cb(conf, delivery_cb);
    return create_client(RD_KAFKA_PRODUCER, conf, target);
}

static void *delivery_main(void *producer)
{
    for (;;) {
        rd_kafka_poll(producer, POLL_MS);
        fflush(stdout);
    }
    return NULL;
}

static void produce(rd_kafka_t *producer, const char *topic, char *line)
{
    char *value = line;
    uint64_t number = strtoull(strsep(&value, " "), NULL, 10), big_endian = htobe64(number);
    char *key = strsep(&value, " ");
    if (value == NULL) {
        die("malformed input", line);
    }
    rd_kafka_resp_err_t error =
        rd_kafka_producev(producer, RD_KAFKA_V_TOPIC(topic), RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY),
                          RD_KAFKA_V_KEY(key, strlen(key)), RD_KAFKA_V_VALUE(value, strcspn(value, "\n")),
                          RD_KAFKA_V_HEADER("n", &big_endian, sizeof(big_endian)),
                          RD_KAFKA_V_OPAQUE((void *)(uintptr_t)number), RD_KAFKA_V_END);
    if (error != RD_KAFKA_RESP_ERR_NO_ERROR) {
        die("cannot produce", rd_kafka_err2str(error));
    }
}

int main(int argc, char **argv)
{
    if (argc != 4 && argc != 7) {
        fprintf(stderr, "usage: torture_librdkafka BOOTSTRAP TOPIC GROUP [CA_FILE USER PASSWORD_FILE]\n");
        return 2;
    }
    struct target target = parse_target(argv[1], argv + 4);
    rd_kafka_t *producer = create_producer(&target);
    rd_kafka_t *consumer = create_consumer(&target, argv[2], argv[3]);
    pthread_t delivery_thread, consumer_thread;
    if (pthread_create(&delivery_thread, NULL, delivery_main, producer) != 0 ||
        pthread_create(&consumer_thread, NULL, consumer_main, consumer) != 0) {
        die("cannot start", "no threads");
    }
    char line[LINE_SIZE];
    while (fgets(line, sizeof(line), stdin) != NULL) {
        produce(producer, argv[2], line);
    }
    _exit(0); /* Skip the cleanup, because the other threads still use the clients. */
}
