#include "node/selector/attributes.h"
#include "proto/queue/message.h"
#include <string.h>

enum { TYPES_MAX = 10 }; /* A message of SQS or SNS has no more attributes. */

static bool describes(const struct record_header *type, const struct record_header *h)
{
    return type->value_size > h->key_size + 1 && type->value[h->key_size] == ' ' &&
           memcmp(type->value, h->key, h->key_size) == 0;
}

void record_each_attribute(const struct record *record,
                           void (*each)(void *data, const struct typed_attribute *a), void *data)
{
    const struct record_header *types[TYPES_MAX], *id = message_header(record, HEADER_MESSAGE_ID);
    size_t type_count = 0;
    for (size_t i = 0; i < record->header_count && type_count < TYPES_MAX; i++)
        if (message_header_has_name(&record->headers[i], HEADER_DATA_TYPE))
            types[type_count++] = &record->headers[i];
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (h == id || h->key_size == 0 || h->value_size == 0 || message_header_is_reserved(h))
            continue;
        struct typed_attribute a = {h, "String", strlen("String")};
        for (size_t k = 0; k < type_count; k++)
            if (describes(types[k], h))
                a = (struct typed_attribute){h, (const char *)types[k]->value + h->key_size + 1,
                                             types[k]->value_size - h->key_size - 1};
        each(data, &a);
    }
}

bool attribute_has_type(const struct typed_attribute *a, const char *base)
{
    size_t size = strlen(base);
    return a->type_size >= size && memcmp(a->type, base, size) == 0 &&
           (a->type_size == size || a->type[size] == '.');
}
