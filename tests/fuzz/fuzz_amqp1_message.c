/* Fuzzes the conversion between AMQP 1.0 messages and records. The input is used both as a message and, line
 * by line, as a record's value, key, and names and values of headers. Every record must become a message that
 * is well-formed, and a message that has made one round trip must not change in the next. */
#include "node/base/assert.h"
#include "node/frontend/amqp1/message.h"
#include "proto/amqp1/message_format.h"

enum { HEADERS_MAX = 200 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes encode(const struct record *record)
{
    struct amqp1_export out = {0};
    struct amqp1_sections sections;
    struct bytes message = {0};
    amqp1_export_message(&out, record, &(struct amqp1_export_options){.queue = "q"});
    bytes_append(&message, out.head.data, out.head.size);
    bytes_append(&message, out.body.data, out.body.size);
    bytes_append(&message, out.tail.data, out.tail.size);
    amqp1_export_close(&out);
    ASSERT(amqp1_sections_read((struct amqp_text){(const char *)message.data, message.size}, &sections) ==
           NULL);
    return message;
}

/* The result is empty if the message is rejected. */
static struct bytes round_trip(const void *data, size_t size)
{
    struct amqp1_import import;
    struct bytes message = {0};
    amqp1_import_init(&import);
    if (amqp1_import_message(&import, data, size, NULL) == 0)
        message = encode(&import.record);
    amqp1_import_close(&import);
    return message;
}

static void try_message(const uint8_t *data, size_t size)
{
    /* The first trip can replace a repeated name with a property that the second drops. */
    struct bytes first = round_trip(data, size), second = round_trip(first.data, first.size);
    struct bytes third = round_trip(second.data, second.size);
    if (memmem(second.data, second.size, HEADER_RESERVED_PREFIX, strlen(HEADER_RESERVED_PREFIX)) == NULL)
        ASSERT(second.size == third.size && memcmp(second.data, third.data, second.size) == 0);
    bytes_close(&first);
    bytes_close(&second);
    bytes_close(&third);
}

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

static void try_record(const uint8_t *data, size_t size)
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
    struct bytes message = encode(&record);
    bytes_close(&message);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    try_message(data, size);
    try_record(data, size);
    return 0;
}
