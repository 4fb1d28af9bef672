#include "node/service/queues/result_address.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* The numbers have 48 bits, and are hexadecimal. */
#define NUMBER_MASK UINT64_C(0xffffffffffff)

void result_address_format_prefix(const struct result_address *a, char text[QUEUE_NAME_MAX + 1])
{
    snprintf(text, QUEUE_NAME_MAX + 1, RESULT_ADDRESS_PREFIX "%" PRIx64 ".%s.", a->queue_id & NUMBER_MASK,
             a->id);
}

bool result_address_format(const struct result_address *a, char text[QUEUE_NAME_MAX + 1])
{
    result_address_format_prefix(a, text);
    size_t size = strlen(text);
    char queue[32] = "";
    if (a->target_id != 0)
        snprintf(queue, sizeof(queue), "-%08" PRIx32 "%" PRIx64, a->proof, a->target_id & NUMBER_MASK);
    size += (size_t)snprintf(text + size, QUEUE_NAME_MAX + 1 - size, "%" PRIx64 "%s.%s",
                             (uint64_t)a->expires_ms & NUMBER_MASK, queue, a->callback_url);
    return size <= QUEUE_NAME_MAX;
}

bool result_address_parse(const void *bytes, size_t size, struct result_address *a)
{
    _Static_assert(REQUEST_ID_LENGTH == 32 && CALLBACK_URL_MAX == 180, "the format has these widths");
    char text[QUEUE_NAME_MAX + 1] = "";
    uint64_t expires_ms = 0;
    int end = 0;
    if (size == 0 || size > QUEUE_NAME_MAX)
        return false;
    memcpy(text, bytes, size);
    *a = (struct result_address){0};
    if (sscanf(text, RESULT_ADDRESS_PREFIX "%12" SCNx64 ".%32[0-9a-f].%12" SCNx64 "%n", &a->queue_id, a->id,
               &expires_ms, &end) < 3)
        return false;
    if (sscanf(text + end, "-%8" SCNx32 "%12" SCNx64 ".%180s", &a->proof, &a->target_id, a->callback_url) < 1)
        (void)sscanf(text + end, ".%180s", a->callback_url);
    a->expires_ms = (int64_t)expires_ms;
    /* The comparison rejects signs, spaces and a remainder. */
    return result_address_format(a, text) && strlen(text) == size && memcmp(text, bytes, size) == 0;
}

void result_strip_reply(struct record *reply, struct bytes *headers)
{
    for (size_t i = 0; i < reply->header_count; i++)
        if (!message_header_is_reserved(&reply->headers[i]))
            bytes_append(headers, &reply->headers[i], sizeof(reply->headers[i]));
    reply->headers = (const struct record_header *)headers->data;
    reply->header_count = headers->size / sizeof(struct record_header);
    reply->key = NULL;
    reply->key_size = 0;
}
