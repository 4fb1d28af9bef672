/* Fuzzes the conversions between NATS messages and records. The input serves as a block of headers, and as a
 * record whose key, subject, header names and header values are separated by '|'. The parsers of consumers
 * and of subject transforms get it too. */
#include "node/base/assert.h"
#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/streams/message.h"
#include "node/frontend/nats/jetstream/streams/transform.h"
#include "proto/queue/stream_record.h"
#include "proto/subject_literal.h"
#include "proto/util/memory.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { HEADERS_MAX = 32 };

/* The message must have no status, and no more headers than the record, its key and the count of omissions.
 */
static void check_export(const struct record *record)
{
    struct bytes text = {0};
    struct subject_message message = js_message_from_record(record, "S", &text);
    ASSERT(subject_literal_is_valid(message.subject) &&
           message.size - message.headers_size == record->value_size);
    size_t lines = 0;
    for (size_t i = 0; i < message.headers_size; i++)
        lines += message.data[i] == '\n';
    ASSERT(lines <= record->header_count + (record->key != NULL) + 2);
    ASSERT(message.headers_size == 0 || memcmp(message.data, JS_VERSION_LINE, strlen(JS_VERSION_LINE)) == 0);
    bytes_close(&text);
}

static void check_as_headers(const uint8_t *data, size_t size)
{
    const struct subject_message sent = {.subject = "s", .data = data, .headers_size = size, .size = size};
    struct bytes headers = {0}, text = {0};
    struct js_incoming incoming;
    struct js_error error;
    if (js_message_to_record(&sent, "S", &headers, &incoming, &error))
        check_export(&incoming.record);
    js_message_extend_headers(&sent, "A: 1\r\n", &text);
    ASSERT(memmem(text.data, text.size, "\r\n\r\n", 4) == text.data + text.size - 4);
    bytes_close(&text);
    bytes_close(&headers);
}

static void check_as_transform(const uint8_t *data, size_t size)
{
    char *text = memcpy(memory_zalloc(size + 1), data, size), buffer[SUBJECT_MAX + 1];
    const char *subject = js_transform_apply(text, "a.b.c", buffer);
    ASSERT(subject != NULL ? subject_is_valid(subject) : !js_transform_is_valid(text));
    free(text);
}

static const uint8_t *next_part(struct reader *r, size_t *size)
{
    const uint8_t *end = memchr(r->at, '|', reader_left(r));
    *size = end != NULL ? (size_t)(end - r->at) : reader_left(r);
    return reader_bytes(r, *size + (end != NULL));
}

static void check_as_record(const uint8_t *data, size_t size)
{
    struct record_header headers[HEADERS_MAX] = {
        {.key = HEADER_ROUTING_KEY, .key_size = strlen(HEADER_ROUTING_KEY)}};
    struct record record = {.headers = headers, .header_count = 1};
    struct reader r;
    reader_init(&r, data, size);
    record.key = next_part(&r, &record.key_size);
    headers[0].value = next_part(&r, &headers[0].value_size);
    while (reader_left(&r) > 0 && record.header_count < HEADERS_MAX) {
        struct record_header *h = &headers[record.header_count++];
        h->key = (const char *)next_part(&r, &h->key_size);
        h->value = next_part(&r, &h->value_size);
    }
    check_export(&record);
}

/* Any accepted configuration must become valid settings of a consumer's queue. */
static void check_as_consumer_config(json_t *config)
{
    struct js_consumer_settings settings = {0};
    struct queue_settings parsed;
    struct js_error error;
    if (js_consumer_config_check(config, &(struct js_consumer_rules){0}, &error)) {
        js_consumer_settings_for_creation(&settings, config, "S", (struct js_consumer_start){0});
        ASSERT(queue_settings_parse(&parsed, settings.items, settings.count, NULL) == 0 &&
               rules_conflict(settings.management.rules, &parsed) == NULL);
    }
    js_consumer_settings_close(&settings);
}

static void check_consumer_parsers(const uint8_t *data, size_t size)
{
    char *text = memcpy(memory_zalloc(size + 1), data, size);
    struct js_error error;
    struct js_pull_request pull;
    struct js_ack ack;
    struct js_ack_subject subject;
    if (js_ack_parse(data, size, &ack))
        ASSERT(ack.delay_ms >= LEASE_FROM_SETTINGS && ack.argument_size < size);
    if (js_pull_request_parse(data, size, &pull, &error))
        ASSERT(pull.batch > 0 && pull.max_bytes >= 0 && pull.heartbeat_ns <= pull.expires_ns);
    if (js_ack_subject_parse(text, &subject))
        ASSERT(subject.ref.message.offset >= 0 && subject.ref.message.delivery > 0);
    json_t *config = json_loads(text, 0, NULL);
    check_as_consumer_config(config);
    json_decref(config);
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    check_as_headers(data, size);
    check_as_transform(data, size);
    check_as_record(data, size);
    check_consumer_parsers(data, size);
    return 0;
}
