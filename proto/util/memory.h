/* Allocation functions that abort when memory is exhausted. Callers must limit any size that a peer controls
 * before they allocate. Release the results with free(). */
#ifndef PROTO_UTIL_MEMORY_H
#define PROTO_UTIL_MEMORY_H

#include <stddef.h>

void *memory_alloc(size_t size);  /* The memory is uninitialized. */
void *memory_zalloc(size_t size); /* The memory is zeroed. */
void *memory_realloc(void *p, size_t size);
char *memory_strdup(const char *text);
void *memory_dup(const void *data, size_t size);
/* Returns the result of another allocator, and aborts if it is NULL. */
void *memory_checked(void *p);

#define container_of(pointer, type, member) ((type *)((char *)(pointer)-offsetof(type, member)))

#endif
