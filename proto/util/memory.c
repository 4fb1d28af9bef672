/* Implements the allocation functions that abort on failure. */
#include "proto/util/memory.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>

void *memory_checked(void *p)
{
    if (p != NULL)
        return p;
    errno = ENOMEM; /* A handler of SIGABRT reports the cause by this. */
    abort();
}

/* Rounds 0 up to 1, because malloc(0) may return NULL, which would be mistaken for a failure. */
static size_t at_least_one(size_t size)
{
    return size == 0 ? 1 : size;
}

void *memory_alloc(size_t size)
{
    return memory_checked(malloc(at_least_one(size)));
}

void *memory_zalloc(size_t size)
{
    return memory_checked(calloc(1, at_least_one(size)));
}

void *memory_realloc(void *p, size_t size)
{
    return memory_checked(realloc(p, at_least_one(size)));
}

char *memory_strdup(const char *text)
{
    return memory_checked(strdup(text));
}

void *memory_dup(const void *data, size_t size)
{
    void *copy = memory_alloc(size);
    if (size > 0)
        memcpy(copy, data, size);
    return copy;
}
