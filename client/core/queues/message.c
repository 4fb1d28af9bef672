/* Decodes and copies received messages; see message.h. */
#include "client/core/queues/message.h"
#include "proto/error.h"
#include <stdlib.h>

const struct flotilla_header *flotilla_message_header(const struct flotilla_message *message,
                                                      const char *name)
{
    size_t size = strlen(name);

    for (size_t i = 0; i < message->header_count; i++)
        if (message->headers[i].key_size == size && memcmp(message->headers[i].key, name, size) == 0)
            return &message->headers[i];
    return NULL;
}

bool message_refs_are_valid(const Flotilla__Queues__Refs *refs)
{
    return refs->n_partitions == refs->n_offsets && refs->n_deliveries == refs->n_offsets;
}

static bool list_is_valid(const Flotilla__Queues__Messages *list, size_t count)
{
    return list->refs != NULL && message_refs_are_valid(list->refs) && list->refs->n_offsets == count &&
           list->n_failures == count;
}

int message_reader_init(struct message_reader *r, const Flotilla__Queues__Messages *list, const void *payload,
                        size_t size)
{
    struct batch_header header;

    *r = (struct message_reader){.list = list};
    if (batch_validate(payload, size, &header, NULL) != 0 || batch_codec_of(&header) != BATCH_NONE ||
        (list != NULL && !list_is_valid(list, (size_t)header.record_count)) ||
        batch_reader_init(&r->records, payload, size, 0) != 0)
        return ERR_PROTOCOL;
    return 0;
}

static bool convert_headers(struct message_reader *r, const struct record *record)
{
    if (record->header_count > r->header_capacity) {
        free(r->headers);
        r->headers = malloc(record->header_count * sizeof(*r->headers));
        r->header_capacity = r->headers != NULL ? record->header_count : 0;
        if (r->headers == NULL)
            return false;
    }
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        r->headers[i] = (struct flotilla_header){h->key, h->key_size, h->value, h->value_size};
    }
    return true;
}

static void describe(const Flotilla__Queues__Messages *list, size_t i, struct flotilla_message *message)
{
    message->partition = list->refs->partitions[i];
    message->offset = list->refs->offsets[i];
    message->deliveries = list->refs->deliveries[i];
    message->failures = list->failures[i];
    message->state = FLOTILLA_MESSAGE_LEASED;
}

int message_reader_next(struct message_reader *r, struct flotilla_message *message)
{
    struct record record;
    int rc = batch_reader_next(&r->records, &record);

    if (rc == 0)
        return 0;
    if (rc < 0 || !convert_headers(r, &record))
        return ERR_PROTOCOL;
    *message = (struct flotilla_message){
        .body = record.value != NULL ? (const void *)record.value : "",
        .body_size = record.value_size,
        .key = record.key,
        .key_size = record.key_size,
        .headers = r->headers,
        .header_count = record.header_count,
        .timestamp_ms = record.timestamp_ms,
        .queue = "",
    };
    if (r->list != NULL)
        describe(r->list, r->index++, message);
    return 1;
}

void message_reader_close(struct message_reader *r)
{
    batch_reader_close(&r->records);
    free(r->headers);
}

size_t message_data_size(const struct flotilla_message *message)
{
    size_t size = message->body_size + message->key_size;

    for (size_t i = 0; i < message->header_count; i++)
        size += sizeof(message->headers[i]) + message->headers[i].key_size + message->headers[i].value_size;
    return size;
}

/* Copies the bytes to `*at` and advances it. Returns the copy, or NULL for NULL. */
static const void *place(char **at, const void *data, size_t size)
{
    if (data == NULL)
        return NULL;
    const void *copy = memcpy(*at, data, size);
    *at += size;
    return copy;
}

void message_relocate(struct flotilla_message *message, void *memory)
{
    struct flotilla_header *headers = memory;
    char *at = (char *)(headers + message->header_count);

    message->body = place(&at, message->body, message->body_size);
    message->key = place(&at, message->key, message->key_size);
    for (size_t i = 0; i < message->header_count; i++) {
        headers[i] = message->headers[i];
        headers[i].key = place(&at, headers[i].key, headers[i].key_size);
        headers[i].value = place(&at, headers[i].value, headers[i].value_size);
    }
    message->headers = headers;
}
