/* Fuzzes the conversion between records and SQS messages. The input's lines are a record's value, its key,
 * and the names and values of its headers. Every record must become a message that a client can forward with
 * the same body and digests. */
#include "node/base/assert.h"
#include "node/frontend/sqs/messages/message.h"

enum { HEADERS_MAX = 200 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns NULL at the end of the input. */
static const unsigned char *next_line(struct reader *r, size_t *size)
{
    *size = reader_left(r);
    if (*size == 0)
        return NULL;
    const unsigned char *end = memchr(r->at, '\n', *size);
    if (end != NULL)
        *size = (size_t)(end - r->at);
    return reader_bytes(r, *size + (end != NULL));
}

static void forward(json_t *message, const struct record *record)
{
    json_t *attributes = json_object_get(message, "MessageAttributes");
    if (json_object_size(attributes) > SQS_ATTRIBUTES_MAX)
        return;
    json_t *entry = json_pack("{sOsO*sO}", "MessageBody", json_object_get(message, "Body"),
                              "MessageAttributes", attributes, "MessageGroupId",
                              json_object_get(json_object_get(message, "Attributes"), "MessageGroupId"));
    struct sqs_message m;
    struct sqs_error error;
    ASSERT(sqs_message_decode(&m, entry, "id", &(struct sqs_send_options){NULL, "user", true, true}, &error));
    ASSERT(m.record.value_size == record->value_size);
    ASSERT(record->value_size == 0 || memcmp(m.record.value, record->value, record->value_size) == 0);
    ASSERT(json_equal(json_object_get(m.result, "MD5OfMessageBody"), json_object_get(message, "MD5OfBody")));
    ASSERT(attributes == NULL || json_equal(json_object_get(m.result, "MD5OfMessageAttributes"),
                                            json_object_get(message, "MD5OfMessageAttributes")));
    sqs_message_close(&m);
    json_decref(entry);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct record_header headers[HEADERS_MAX];
    struct record record = {.headers = headers};
    struct reader r;
    reader_init(&r, data, size);
    record.value = next_line(&r, &record.value_size);
    record.key = next_line(&r, &record.key_size);
    while (reader_left(&r) > 0 && record.header_count < HEADERS_MAX) {
        struct record_header *h = &headers[record.header_count++];
        h->key = (const char *)next_line(&r, &h->key_size);
        h->value = next_line(&r, &h->value_size);
    }
    struct sqs_receive_options options = {.is_fifo = true, .attribute_names = json_pack("[s]", "All")};
    json_t *message = sqs_message_encode(&(struct delivery){.record = record}, &options);
    ASSERT(json_dumpb(message, NULL, 0, 0) > 0); /* Fails for invalid UTF-8. */
    forward(message, &record);
    json_decref(message);
    json_decref(options.attribute_names);
    return 0;
}
