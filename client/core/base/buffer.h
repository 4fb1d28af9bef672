/* A reference-counted buffer holds a received frame, so its payload reaches the application without a copy.
 * The last reference frees the buffer and may be dropped on any thread. */
#ifndef CLIENT_CORE_BASE_BUFFER_H
#define CLIENT_CORE_BASE_BUFFER_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>

struct core_buffer {
    atomic_uint references;
    size_t size;
    unsigned char data[];
};

/* Returns a buffer with one reference. Returns NULL instead of aborting if memory is exhausted, because a
 * peer controls the size. */
static inline struct core_buffer *core_buffer_create(size_t size)
{
    struct core_buffer *b = malloc(sizeof(*b) + size);

    if (b != NULL) {
        atomic_init(&b->references, 1);
        b->size = size;
    }
    return b;
}

static inline struct core_buffer *core_buffer_ref(struct core_buffer *b)
{
    atomic_fetch_add_explicit(&b->references, 1, memory_order_relaxed);
    return b;
}

static inline void core_buffer_unref(struct core_buffer *b)
{
    if (b != NULL && atomic_fetch_sub_explicit(&b->references, 1, memory_order_acq_rel) == 1)
        free(b);
}

#endif
