/* Encodes, sends and completes produce requests in the Kafka and native protocols. */
#include "tests/bench/raw_producer.h"
#include "proto/error.h"
#include "proto/kafka/codec.h"
#include "proto/kafka/errors.h"
#include "tests/cluster/support/raw.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
    TIMEOUT_MS = 30000,
    KAFKA_VERSION = 8, /* The newest Produce version in which the records are the last field. */
    KAFKA_LENGTH_SIZE = 4,
    RECEIVE_SIZE = 64 * 1024,
    REQUESTS_PER_SEND = 16, /* Maximum number of requests per sendmsg call. */
    ARENA_BYTES = 1024 * 1024,
};

static void die(const char *operation, const char *reason)
{
    (void)fprintf(stderr, "the producer failed: %s: %s\n", operation, reason);
    exit(1);
}

void raw_producer_open(struct raw_producer *producer, enum raw_protocol protocol, uint16_t port,
                       const struct bytes *batch)
{
    memset(producer, 0, sizeof(*producer));
    producer->protocol = protocol;
    producer->batch = *batch;
    bytes_init(&producer->input);
    arena_init(&producer->arena, ARENA_BYTES);
    producer->fd = raw_connect(port);
    if (producer->fd < 0)
        die("connect", strerror(errno));
    if (protocol == RAW_PROTOCOL_NATIVE && !raw_hello(producer->fd))
        die("connect", "no response to HELLO");
}

void raw_producer_close(struct raw_producer *producer)
{
    close(producer->fd);
    for (unsigned i = 0; i < producer->request_count; i++)
        bytes_close(&producer->requests[i].head);
    bytes_close(&producer->input);
    arena_close(&producer->arena);
}

/* ---- requests ---- */

static void encode_native(const struct raw_producer *producer, struct raw_request *prepared,
                          const uint8_t topic_id[16])
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = (ProtobufCBinaryData){16, (uint8_t *)(uintptr_t)topic_id};
    request.partition = prepared->partition;
    request.acks = -1;
    request.timeout_ms = TIMEOUT_MS;
    size_t size = protobuf_c_message_get_packed_size(&request.base);
    unsigned char *at = bytes_extend(&prepared->head, FRAME_HEAD_SIZE + size);
    frame_head_encode(at, FRAME_PRODUCE, 0, prepared->partition, size, producer->batch.size);
    protobuf_c_message_pack(&request.base, at + FRAME_HEAD_SIZE);
}

static void ignore_gap(void *data, size_t position, struct kafka_bytes records)
{
    (void)data;
    (void)position;
    (void)records;
}

static void encode_kafka(const struct raw_producer *producer, struct raw_request *prepared, const char *topic)
{
    struct kafka_request_header header = {KAFKA_API_PRODUCE, KAFKA_VERSION, (int32_t)prepared->partition,
                                          kafka_string_of("bench-protocols")};
    struct kafka_produce_request_partition partition = {
        .index = (int32_t)prepared->partition,
        .records = {producer->batch.data, (int32_t)producer->batch.size}};
    struct kafka_produce_request_topic wanted = {
        .name = kafka_string_of(topic), .partition_data.items = &partition, .partition_data.count = 1};
    struct kafka_produce_request request = kafka_produce_request_default;
    request.acks = -1;
    request.timeout_ms = TIMEOUT_MS;
    request.topic_data.items = &wanted;
    request.topic_data.count = 1;
    bytes_put_u32(&prepared->head, 0);
    kafka_request_header_encode(&header, &prepared->head);
    if (kafka_encode_with_gaps(KAFKA_REQUEST, KAFKA_API_PRODUCE, KAFKA_VERSION, &request, &prepared->head,
                               ignore_gap, NULL) != 0)
        die("produce", "the request cannot be encoded");
    store_be32(prepared->head.data,
               (uint32_t)(prepared->head.size - KAFKA_LENGTH_SIZE + producer->batch.size));
}

void raw_producer_add_partition(struct raw_producer *producer, const char *topic, const uint8_t topic_id[16],
                                uint32_t partition)
{
    if (producer->request_count == RAW_PRODUCER_PARTITIONS_MAX)
        die("produce", "too many partitions");
    struct raw_request *prepared = &producer->requests[producer->request_count++];
    prepared->partition = partition;
    bytes_init(&prepared->head);
    if (producer->protocol == RAW_PROTOCOL_KAFKA)
        encode_kafka(producer, prepared, topic);
    else
        encode_native(producer, prepared, topic_id);
}

/* ---- sending ---- */

void raw_producer_enqueue(struct raw_producer *producer, struct raw_request *prepared)
{
    if (producer->queued == RAW_PRODUCER_QUEUE)
        die("produce", "too many queued requests");
    producer->queue[(producer->first + producer->queued++) % RAW_PRODUCER_QUEUE] = prepared;
}

bool raw_producer_has_output(const struct raw_producer *producer)
{
    return producer->queued > 0;
}

static size_t request_size(const struct raw_producer *producer, const struct raw_request *prepared)
{
    return prepared->head.size + producer->batch.size;
}

/* Fills `chunks` with the unsent part of the first request and the requests after it. Returns the number of
 * chunks. */
static int fill_chunks(const struct raw_producer *producer, struct iovec *chunks)
{
    size_t skip = producer->sent;
    int n = 0;
    for (unsigned i = 0; i < producer->queued && i < REQUESTS_PER_SEND; i++) {
        const struct bytes *parts[] = {&producer->queue[(producer->first + i) % RAW_PRODUCER_QUEUE]->head,
                                       &producer->batch};
        for (unsigned k = 0; k < 2; k++) {
            size_t from = skip < parts[k]->size ? skip : parts[k]->size;
            skip -= from;
            if (from < parts[k]->size)
                chunks[n++] = (struct iovec){parts[k]->data + from, parts[k]->size - from};
        }
    }
    return n;
}

static void consume_sent(struct raw_producer *producer, size_t size)
{
    producer->sent += size;
    while (producer->queued > 0 &&
           producer->sent >= request_size(producer, producer->queue[producer->first])) {
        producer->sent -= request_size(producer, producer->queue[producer->first]);
        producer->first = (producer->first + 1) % RAW_PRODUCER_QUEUE;
        producer->queued--;
    }
}

void raw_producer_send(struct raw_producer *producer)
{
    struct iovec chunks[2 * REQUESTS_PER_SEND];
    struct msghdr message = {.msg_iov = chunks, .msg_iovlen = (size_t)fill_chunks(producer, chunks)};
    if (message.msg_iovlen == 0)
        return;
    ssize_t n = sendmsg(producer->fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n < 0 && errno != EAGAIN)
        die("send", strerror(errno));
    if (n > 0)
        consume_sent(producer, (size_t)n);
}

/* ---- responses ---- */

static struct raw_request *find_request(struct raw_producer *producer, uint64_t correlation)
{
    for (unsigned i = 0; i < producer->request_count; i++)
        if (producer->requests[i].partition == correlation)
            return &producer->requests[i];
    die("receive", "response with an unknown correlation id");
    return NULL;
}

/* Returns the size of the first response in `data`, or 0 if it is incomplete. */
static size_t response_size(const struct raw_producer *producer, const unsigned char *data, size_t size)
{
    struct frame_head head;
    size_t total = SIZE_MAX;
    if (producer->protocol == RAW_PROTOCOL_KAFKA && size >= KAFKA_LENGTH_SIZE) {
        total = KAFKA_LENGTH_SIZE + (size_t)load_be32(data);
    } else if (producer->protocol == RAW_PROTOCOL_NATIVE && size >= FRAME_HEAD_SIZE) {
        if (frame_head_decode(data, FRAME_MAX_SIZE, &head) != 0)
            die("receive", "not a frame");
        total = frame_size(&head);
    }
    return total <= size ? total : 0;
}

static struct raw_request *read_kafka(struct raw_producer *producer, const unsigned char *data, size_t size)
{
    struct kafka_produce_response response;
    int32_t correlation;
    size_t header_size;
    data += KAFKA_LENGTH_SIZE;
    size -= KAFKA_LENGTH_SIZE;
    if (kafka_response_header_decode(KAFKA_API_PRODUCE, KAFKA_VERSION, data, size, &correlation,
                                     &header_size) != 0 ||
        kafka_decode(KAFKA_RESPONSE, KAFKA_API_PRODUCE, KAFKA_VERSION, data + header_size, size - header_size,
                     &producer->arena, &response) != 0 ||
        response.responses.count != 1 || response.responses.items[0].partition_responses.count != 1)
        die("receive", "not a produce response");
    int16_t error = response.responses.items[0].partition_responses.items[0].error_code;
    if (error != KAFKA_ERR_NONE)
        die("produce", error == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER ? "the leader has moved" : "rejected");
    return find_request(producer, (uint64_t)correlation);
}

static struct raw_request *read_native(struct raw_producer *producer, const unsigned char *data)
{
    struct frame_head head;
    if (frame_head_decode(data, FRAME_MAX_SIZE, &head) != 0)
        die("receive", "not a frame");
    Flotilla__ProduceResponse *response = flotilla__produce_response__unpack(
        arena_allocator(&producer->arena), head.header_length, data + FRAME_HEAD_SIZE);
    if (head.type != FRAME_PRODUCE || response == NULL)
        die("receive", "not a produce response");
    if (response->status != NULL && response->status->error != 0)
        die("produce", error_name(response->status->error));
    return find_request(producer, head.correlation);
}

static size_t read_responses(struct raw_producer *producer, raw_producer_acked_cb acked, void *data)
{
    size_t at = 0, size;
    while ((size = response_size(producer, producer->input.data + at, producer->input.size - at)) > 0) {
        const unsigned char *response = producer->input.data + at;
        acked(data, producer,
              producer->protocol == RAW_PROTOCOL_KAFKA ? read_kafka(producer, response, size)
                                                       : read_native(producer, response));
        arena_reset(&producer->arena);
        at += size;
    }
    return at;
}

void raw_producer_receive(struct raw_producer *producer, raw_producer_acked_cb acked, void *data)
{
    unsigned char *buffer = bytes_extend(&producer->input, RECEIVE_SIZE);
    ssize_t n = recv(producer->fd, buffer, RECEIVE_SIZE, MSG_DONTWAIT);
    producer->input.size -= RECEIVE_SIZE - (n > 0 ? (size_t)n : 0);
    if (n == 0 || (n < 0 && errno != EAGAIN))
        die("receive", n == 0 ? "the node has closed the connection" : strerror(errno));
    size_t used = read_responses(producer, acked, data);
    memmove(producer->input.data, producer->input.data + used, producer->input.size - used);
    producer->input.size -= used;
}
