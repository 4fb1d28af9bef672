#include "client/cli/pipe/aggregator_format.h"

#include "proto/queue/message.h"

enum { VERSION = 1 };
enum { KIND_PART = 1, KIND_TICK = 2 };
#define NULL_SIZE UINT32_MAX

static void begin(struct bytes *out, uint8_t kind, int64_t time_ms)
{
    bytes_clear(out);
    bytes_put_u8(out, VERSION);
    bytes_put_u8(out, kind);
    bytes_put_u64(out, (uint64_t)time_ms);
}

static void put_text(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text) + 1);
}

static void put_blob(struct bytes *out, const void *data, size_t size)
{
    bytes_put_u32(out, data != NULL ? (uint32_t)size : NULL_SIZE);
    if (data != NULL)
        bytes_append(out, data, size);
}

static void put_header(struct bytes *out, const struct flotilla_header *header)
{
    put_blob(out, header->key_size > 0 ? header->key : "", header->key_size);
    put_blob(out, header->value, header->value_size);
}

static bool is_named(const struct flotilla_header *header, const char *name)
{
    return header->key_size == strlen(name) && memcmp(header->key, name, header->key_size) == 0;
}

void aggregator_encode_part(struct bytes *input, const struct pipe_message *message,
                            const struct pipe_part *part, int64_t now_ms)
{
    begin(input, KIND_PART, now_ms);
    put_text(input, part->group);
    put_text(input, part->id);
    bytes_put_u32(input, part->count);
    bytes_put_u64(input, (uint64_t)message->timestamp_ms);
    put_blob(input, message->key, message->key_size);
    put_blob(input, message->value, message->value_size);
    for (size_t i = 0; i < message->header_count; i++)
        put_header(input, &message->headers[i]);
}

void aggregator_encode_tick(struct bytes *input, int64_t now_ms)
{
    begin(input, KIND_TICK, now_ms);
}

void part_state_encode(struct bytes *out, const struct part_state *state)
{
    begin(out, (uint8_t)state->phase, state->since_ms);
    if (state->phase != PART_OPEN)
        return;
    bytes_put_u32(out, state->count);
    bytes_put_u32(out, state->arrival);
    put_blob(out, state->content.value, state->content.value_size);
    for (size_t i = 0; i < state->content.header_count; i++) {
        const struct flotilla_header *h = &state->content.headers[i];
        if (!is_named(h, PIPE_HEADER_PART) && !is_named(h, PIPE_HEADER_PARTS) &&
            !is_named(h, HEADER_MESSAGE_ID))
            put_header(out, h);
    }
}

void part_key_encode(struct bytes *out, const char *group, const char *id)
{
    bytes_clear(out);
    put_text(out, group);
    put_text(out, id);
}

/* Reads what `begin` wrote and returns the kind. */
static uint8_t read_beginning(struct reader *r, int64_t *time_ms)
{
    uint8_t version = reader_u8(r);
    uint8_t kind = reader_u8(r);
    *time_ms = (int64_t)reader_u64(r);
    r->failed |= version != VERSION || *time_ms < 0;
    return kind;
}

static const char *read_text(struct reader *r)
{
    size_t length = reader_left(r) > 0 ? strnlen((const char *)r->at, reader_left(r)) : 0;
    r->failed |= length == 0;
    return (const char *)reader_bytes(r, length + 1);
}

static const void *read_blob(struct reader *r, size_t *size)
{
    uint32_t stored = reader_u32(r);
    *size = stored != NULL_SIZE ? stored : 0;
    return stored != NULL_SIZE ? reader_bytes(r, stored) : NULL;
}

static void read_content(struct reader *r, struct bytes *headers, struct pipe_message *message)
{
    message->value = read_blob(r, &message->value_size);
    r->failed |= message->value_size == 0;
    bytes_clear(headers);
    while (!r->failed && reader_left(r) > 0) {
        struct flotilla_header header;
        header.key = read_blob(r, &header.key_size);
        header.value = read_blob(r, &header.value_size);
        r->failed |= header.key == NULL;
        bytes_append(headers, &header, sizeof(header));
    }
    message->headers = (const struct flotilla_header *)headers->data;
    message->header_count = headers->size / sizeof(*message->headers);
}

static bool is_fully_read(const struct reader *r)
{
    return !r->failed && reader_left(r) == 0;
}

bool aggregator_input_decode(const void *data, size_t size, struct bytes *headers,
                             struct aggregator_input *input)
{
    struct reader r;
    reader_init(&r, data, size);
    *input = (struct aggregator_input){0};
    uint8_t kind = read_beginning(&r, &input->now_ms);
    input->is_tick = kind == KIND_TICK;
    if (kind != KIND_PART)
        return input->is_tick && is_fully_read(&r);
    input->part.group = read_text(&r);
    input->part.id = read_text(&r);
    input->part.count = reader_u32(&r);
    input->message.timestamp_ms = (int64_t)reader_u64(&r);
    input->message.key = read_blob(&r, &input->message.key_size);
    read_content(&r, headers, &input->message);
    return is_fully_read(&r);
}

bool part_state_decode(const void *data, size_t size, struct bytes *headers, struct part_state *state)
{
    struct reader r;
    reader_init(&r, data, size);
    *state = (struct part_state){0};
    state->phase = read_beginning(&r, &state->since_ms);
    if (state->phase != PART_OPEN)
        return (state->phase == PART_ENDED || state->phase == PART_TIMED_OUT) && is_fully_read(&r);
    state->count = reader_u32(&r);
    state->arrival = reader_u32(&r);
    read_content(&r, headers, &state->content);
    return is_fully_read(&r);
}

bool part_key_decode(const void *data, size_t size, struct pipe_part *part)
{
    struct reader r;
    reader_init(&r, data, size);
    *part = (struct pipe_part){0};
    part->group = read_text(&r);
    part->id = read_text(&r);
    return is_fully_read(&r);
}
