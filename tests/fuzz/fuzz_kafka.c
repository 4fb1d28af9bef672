/* Fuzzes the Kafka codec. It decodes the input as a request header, followed by a request or a response body.
 * Every decoded message must encode, and a second round trip must give the same bytes. The input is also
 * parsed as a subscription and as an assignment of the consumer protocol. */
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/kafka/codec.h"
#include "proto/kafka/consumer_protocol.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ARENA_LIMIT = 1024 * 1024 };

/* Encodes a decoded message, which must succeed. Returns true on success. */
static bool encode(enum kafka_direction direction, int16_t key, int16_t version, const void *message,
                   struct bytes *out)
{
    int rc = kafka_encode(direction, key, version, message, out);
    ASSERT(rc == 0);
    return rc == 0;
}

static void check_body(enum kafka_direction direction, int16_t key, int16_t version, const uint8_t *data,
                       size_t size)
{
    struct arena arena;
    struct bytes first, second;

    arena_init(&arena, ARENA_LIMIT);
    bytes_init(&first);
    bytes_init(&second);
    bytes_reserve(&first, size + 1); /* Even an empty message needs a non-null buffer. */
    void *message = arena_alloc(&arena, kafka_message_size(direction, key));
    int rc = kafka_decode(direction, key, version, data, size, &arena, message);
    ASSERT(rc == 0 || rc == ERR_PROTOCOL || rc == ERR_TOO_LARGE);
    ASSERT(arena.allocated_bytes <= ARENA_LIMIT);
    if (rc == 0 && encode(direction, key, version, message, &first)) {
        /* Unknown tags and trailing bytes are dropped, and nothing is added. */
        ASSERT(first.size <= size);
        arena_reset(&arena);
        message = arena_alloc(&arena, kafka_message_size(direction, key));
        ASSERT(kafka_decode(direction, key, version, first.data, first.size, &arena, message) == 0);
        encode(direction, key, version, message, &second);
        ASSERT(first.size == second.size);
        ASSERT(first.size == 0 || memcmp(first.data, second.data, first.size) == 0);
    }
    bytes_close(&second);
    bytes_close(&first);
    arena_close(&arena);
}

/* Checks that the parsed topic lies within the input, which ends at `data`. Returns true to continue
 * parsing. */
static bool check_topic(void *data, const struct consumer_topic *topic)
{
    const char *end = data;
    ASSERT(topic->name.size >= 0 && topic->name.size <= end - topic->name.data);
    if (topic->partition_count > 0)
        ASSERT(topic->partition_count <= (size_t)(end - (const char *)topic->partitions) / sizeof(uint32_t));
    return true;
}

static void check_consumer_protocol(const uint8_t *data, size_t size)
{
    void *end = (void *)((uintptr_t)data + size);
    (void)consumer_subscription_read(data, size, check_topic, end);
    (void)consumer_assignment_read(data, size, check_topic, end);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct kafka_request_header header;
    size_t header_size;
    int rc = kafka_request_header_decode(data, size, &header, &header_size);

    ASSERT(rc == 0 || rc == ERR_PROTOCOL);
    check_consumer_protocol(data, size);
    if (rc != 0 || header_size == 0)
        return 0;
    ASSERT(header_size <= size);
    check_body(KAFKA_REQUEST, header.api_key, header.api_version, data + header_size, size - header_size);
    check_body(KAFKA_RESPONSE, header.api_key, header.api_version, data + header_size, size - header_size);
    return 0;
}
