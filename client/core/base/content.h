/* Validates the pointers and sizes of a record or message that the application has filled in. */
#ifndef CLIENT_CORE_BASE_CONTENT_H
#define CLIENT_CORE_BASE_CONTENT_H

#include "client/include/flotilla.h"
#include <stdbool.h>

/* A negative number that was converted to size_t would make the sum of the sizes wrap around. */
static inline bool content_size_is_valid(const void *bytes, size_t size)
{
    return size <= (bytes != NULL ? (size_t)PTRDIFF_MAX : 0);
}

/* Returns the reason why the content is invalid, or NULL. The caller checks the limits on its size. */
static inline const char *content_check(const void *key, size_t key_size, const void *value,
                                        size_t value_size, const struct flotilla_header *headers,
                                        size_t header_count)
{
    if (!content_size_is_valid(key, key_size) || !content_size_is_valid(value, value_size) ||
        !content_size_is_valid(headers, header_count))
        return "the key, payload or headers have a negative size, or are NULL but have a size";
    for (size_t i = 0; i < header_count; i++) {
        const struct flotilla_header *h = &headers[i];
        if (h->key == NULL || !content_size_is_valid(h->key, h->key_size) ||
            !content_size_is_valid(h->value, h->value_size))
            return "a header has no name, a negative size, or a NULL value whose size is not 0";
    }
    return NULL;
}

#endif
