/* Fuzzes the pure parts of AMQP. Each input is tried as a method, as a content header, and as the headers of
 * a record that a client of another protocol wrote. */
#include "node/base/assert.h"
#include "proto/amqp/arguments.h"
#include "proto/amqp/message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { HEADERS_MAX = 64, LARGE_FRAME = 16 * 1024 * 1024 };

static struct amqp_text payload_of(const struct bytes *out)
{
    struct amqp_frame frame;
    ASSERT(amqp_frame_size(out->data, out->size) == (int64_t)out->size);
    ASSERT(amqp_frame_decode(out->data, out->size, &frame));
    return frame.payload;
}

static void try_method(struct amqp_text payload)
{
    struct amqp_method m, again;
    struct amqp_queue_plan queue = {0};
    struct amqp_exchange_plan exchange = {0};
    struct amqp_argument_error error;
    struct bytes out = {0};
    if (amqp_method_decode(payload, &m) != 0)
        return;
    amqp_method_encode(&out, 1, &m);
    ASSERT(payload_of(&out).size == payload.size && amqp_method_decode(payload_of(&out), &again) == 0);
    (void)amqp_plan_queue(&queue, &m, &error);
    (void)amqp_plan_exchange(&exchange, &m, &error);
    amqp_queue_plan_close(&queue);
    bytes_close(&exchange.declaration);
    bytes_close(&out);
}

/* Any record must become a valid frame. `content` points into `out`. */
static void export(const struct record *record, uint32_t frame_max, struct bytes *out,
                   struct amqp_content *content)
{
    struct bytes scratch = {0};
    bytes_clear(out);
    amqp_export_header(out, record, &(struct amqp_export_options){.frame_max = frame_max}, &scratch);
    ASSERT(out->size <= frame_max && amqp_content_decode(payload_of(out), content));
    bytes_close(&scratch);
}

/* The first conversion may drop or normalize headers, but no property. A second one must change nothing.
 * A reserved header is an exception, because it can become a property or other headers. */
static void try_content(struct amqp_text payload)
{
    struct amqp_content content, first, second;
    struct amqp_import import;
    struct bytes first_frame = {0}, second_frame = {0};
    amqp_import_init(&import);
    if (amqp_content_decode(payload, &content) &&
        amqp_import_message(&import, &content, (struct amqp_text){0}, NULL) == 0) {
        export(&import.record, LARGE_FRAME, &first_frame, &first);
        bool is_plain = memmem(payload.data, payload.size, HEADER_RESERVED_PREFIX,
                               strlen(HEADER_RESERVED_PREFIX)) == NULL;
        for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++)
            if (is_plain || content.properties[p].data != NULL)
                ASSERT((first.properties[p].data == NULL) == (content.properties[p].data == NULL) &&
                       (p == AMQP_HEADERS || amqp_text_equals(first.properties[p], content.properties[p])));
        if (amqp_import_message(&import, &first, (struct amqp_text){0}, NULL) == 0 && is_plain) {
            export(&import.record, LARGE_FRAME, &second_frame, &second);
            ASSERT(amqp_text_equals(payload_of(&first_frame), payload_of(&second_frame)));
        }
    }
    amqp_import_close(&import);
    bytes_close(&first_frame);
    bytes_close(&second_frame);
}

/* The input alternates between names and values, each after its length. The length 255 makes a long one. */
static void try_record(struct amqp_text input)
{
    static const char filler[AMQP_FRAME_MIN_SIZE / 2];
    struct record_header headers[HEADERS_MAX];
    struct record record = {.headers = headers};
    struct reader r = amqp_iterate(input);
    struct amqp_content content;
    struct bytes out = {0};
    while (reader_left(&r) > 0 && record.header_count < HEADERS_MAX) {
        struct amqp_text parts[2];
        for (size_t i = 0; i < 2; i++) {
            size_t size = reader_u8(&r);
            parts[i] = size < 255 ? amqp_read_text(&r, size) : (struct amqp_text){filler, sizeof(filler)};
        }
        headers[record.header_count++] = (struct record_header){
            parts[0].data, parts[0].size, (const unsigned char *)parts[1].data, parts[1].size};
    }
    export(&record, AMQP_FRAME_MIN_SIZE, &out, &content);
    bytes_close(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct amqp_text input = {(const char *)data, size};
    try_method(input);
    try_content(input);
    try_record(input);
    return 0;
}
