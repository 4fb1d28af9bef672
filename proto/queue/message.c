#include "proto/queue/message.h"

const struct record_header *message_header(const struct record *record, const char *name)
{
    size_t size = strlen(name);
    for (size_t i = 0; i < record->header_count; i++)
        if (record->headers[i].key_size == size && memcmp(record->headers[i].key, name, size) == 0)
            return &record->headers[i];
    return NULL;
}
