/* Implements the reader with librdkafka's consumer for single partitions; see reader.h. */
#include "client/cli/migrate/kafka/reader.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct read_topic {
    rd_kafka_topic_t *handle;
    void **data; /* Of each partition; NULL unless it is being read. */
    size_t count;
};

struct kafka_reader {
    struct kafka_connection connection;
    struct read_topic *topics;
    size_t topic_count;
    json_t *indexes;   /* Maps a name to its position in `topics`. */
    size_t last_topic; /* That of the previous record, which is usually that of the next. */
    rd_kafka_message_t *message;
    struct record_header *headers;
    size_t header_capacity;
};

static bool connect_for_samples(struct kafka_reader *r, const struct migration *m, struct kafka_error *e)
{
    struct migration sampling = *m;
    struct cli_list *properties = &sampling.kafka.properties;
    properties->items = memory_alloc((properties->count + 1) * sizeof(*properties->items));
    for (size_t i = 0; i < properties->count; i++)
        properties->items[i] = m->kafka.properties.items[i];
    properties->items[properties->count++] = "max.partition.fetch.bytes=65536";
    const bool ok = kafka_connect(&r->connection, &sampling, true, e);
    free(properties->items);
    explicit_bzero(&sampling, sizeof(sampling)); /* It holds passwords. */
    return ok;
}

struct kafka_reader *kafka_reader_create(const struct migration *m, bool takes_samples, struct kafka_error *e)
{
    struct kafka_reader *r = memory_zalloc(sizeof(*r));
    r->indexes = json_object();
    if (takes_samples ? connect_for_samples(r, m, e) : kafka_connect(&r->connection, m, true, e))
        return r;
    kafka_reader_destroy(r);
    return NULL;
}

static void release_message(struct kafka_reader *r)
{
    if (r->message != NULL)
        rd_kafka_message_destroy(r->message);
    r->message = NULL;
}

static void stop(struct read_topic *t, size_t partition)
{
    if (partition < t->count && t->data[partition] != NULL) {
        rd_kafka_consume_stop(t->handle, (int32_t)partition);
        t->data[partition] = NULL;
    }
}

void kafka_reader_destroy(struct kafka_reader *r)
{
    if (r == NULL)
        return;
    release_message(r);
    for (size_t i = 0; i < r->topic_count; i++) {
        for (size_t partition = 0; partition < r->topics[i].count; partition++)
            stop(&r->topics[i], partition);
        rd_kafka_topic_destroy(r->topics[i].handle);
        free(r->topics[i].data);
    }
    kafka_disconnect(&r->connection);
    json_decref(r->indexes);
    free(r->topics);
    free(r->headers);
    free(r);
}

static size_t topic_index(struct kafka_reader *r, const char *name)
{
    const json_t *index = json_object_get(r->indexes, name);
    if (index != NULL)
        return (size_t)json_integer_value(index);
    json_object_set_new(r->indexes, name, json_integer((json_int_t)r->topic_count));
    r->topics = memory_realloc(r->topics, (r->topic_count + 1) * sizeof(*r->topics));
    r->topics[r->topic_count] =
        (struct read_topic){.handle = memory_checked(rd_kafka_topic_new(r->connection.handle, name, NULL))};
    return r->topic_count++;
}

void kafka_reader_start(struct kafka_reader *r, const char *topic, uint32_t partition, int64_t offset,
                        void *data)
{
    size_t index = topic_index(r, topic);
    struct read_topic *t = &r->topics[index];
    if (partition >= t->count)
        t->data = memory_realloc(t->data, (partition + 1) * sizeof(*t->data));
    while (partition >= t->count)
        t->data[t->count++] = NULL;
    t->data[partition] = data;
    rd_kafka_consume_start_queue(t->handle, (int32_t)partition, offset, r->connection.queue);
}

void kafka_reader_stop(struct kafka_reader *r, const char *topic, uint32_t partition)
{
    size_t index = topic_index(r, topic);
    stop(&r->topics[index], partition);
}

/* Returns true if librdkafka recovers from the error by itself. After others, such as a wrong checksum, it
 * skips records, which would look like a gap. */
static bool is_transient(rd_kafka_resp_err_t code)
{
    switch (code) {
    case RD_KAFKA_RESP_ERR__UNKNOWN_PARTITION:
    case RD_KAFKA_RESP_ERR__UNKNOWN_TOPIC:
    case RD_KAFKA_RESP_ERR__TRANSPORT:
    case RD_KAFKA_RESP_ERR__TIMED_OUT:
    case RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART:
    case RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE:
    case RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION:
    case RD_KAFKA_RESP_ERR_REQUEST_TIMED_OUT:
        return true;
    default:
        return false;
    }
}

/* Returns false if a name continues after a zero byte. librdkafka returns names without their size, but its
 * search by name does compare the size, and so misses such a header. */
static bool has_complete_names(const rd_kafka_headers_t *headers, const struct record *record)
{
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        const void *value;
        size_t namesakes = 0, size;
        if ((const void *)h->value == h->key + h->key_size + 1) /* No room is left for more of the name. */
            continue;
        for (size_t j = 0; j < record->header_count; j++)
            namesakes += strcmp(record->headers[j].key, h->key) == 0;
        if (rd_kafka_header_get(headers, namesakes - 1, h->key, &value, &size) != 0)
            return false;
    }
    return true;
}

/* This function and the next return NULL, or the reason for a failure. */
static const char *decode_headers(struct kafka_reader *r, struct record *record)
{
    rd_kafka_headers_t *headers;
    rd_kafka_resp_err_t code = rd_kafka_message_headers(r->message, &headers);
    if (code != 0)
        return code == RD_KAFKA_RESP_ERR__NOENT ? NULL : rd_kafka_err2str(code);
    record->header_count = rd_kafka_header_cnt(headers);
    if (record->header_count > r->header_capacity) {
        r->header_capacity = 2 * record->header_count;
        r->headers = memory_realloc(r->headers, r->header_capacity * sizeof(*r->headers));
    }
    for (size_t i = 0; i < record->header_count; i++) {
        struct record_header *h = &r->headers[i];
        const void *value;
        rd_kafka_header_get_all(headers, i, &h->key, &value, &h->value_size);
        h->key_size = strlen(h->key);
        h->value = value;
    }
    record->headers = r->headers;
    return has_complete_names(headers, record)
               ? NULL
               : "a header's name contains a zero byte, at which librdkafka cuts it; once the record has "
                 "been consumed, remove it with kafka-delete-records";
}

static const char *decode(struct kafka_reader *r, struct kafka_read *read)
{
    const rd_kafka_message_t *m = r->message;
    rd_kafka_timestamp_type_t type;
    read->record.offset = m->offset;
    read->is_end = m->err == RD_KAFKA_RESP_ERR__PARTITION_EOF;
    if (m->err != 0)
        return read->is_end ? NULL : rd_kafka_message_errstr(m);
    read->broker = rd_kafka_message_broker_id(m);
    read->record.timestamp_ms = rd_kafka_message_timestamp(m, &type);
    if (type == RD_KAFKA_TIMESTAMP_NOT_AVAILABLE)
        read->record.timestamp_ms = BATCH_NO_TIMESTAMP;
    read->is_append_time = type == RD_KAFKA_TIMESTAMP_LOG_APPEND_TIME;
    read->record.key = m->key;
    read->record.key_size = m->key_len;
    read->record.value = m->payload;
    read->record.value_size = m->len;
    return decode_headers(r, &read->record);
}

int kafka_reader_poll(struct kafka_reader *r, int timeout_ms, struct kafka_read *read, struct kafka_error *e)
{
    release_message(r);
    const rd_kafka_message_t *m = r->message = rd_kafka_consume_queue(r->connection.queue, timeout_ms);
    if (m == NULL || is_transient(m->err))
        return 0;
    *read = (struct kafka_read){.broker = -1};
    const char *problem = decode(r, read);
    if (problem != NULL || m->rkt == NULL) {
        kafka_give_up(e, "cannot read %s/%d on Kafka at offset %lld: %s",
                      m->rkt != NULL ? rd_kafka_topic_name(m->rkt) : "a topic", (int)m->partition,
                      (long long)m->offset, problem != NULL ? problem : rd_kafka_message_errstr(m));
        return -1;
    }
    if (r->topics[r->last_topic].handle != m->rkt)
        r->last_topic = topic_index(r, rd_kafka_topic_name(m->rkt));
    const struct read_topic *t = &r->topics[r->last_topic];
    read->data = (size_t)m->partition < t->count ? t->data[m->partition] : NULL;
    return read->data != NULL;
}
