/* Reference-counted buffers and slices of them. They let the bytes read from a socket go to the segment file,
 * to the followers and to waiting fetches without a copy.
 *
 * Reference counts are not atomic and may only be changed on the event loop. A worker thread may read or fill
 * the bytes of a slice while the loop holds a reference on its behalf. */
#ifndef BASE_BUF_H
#define BASE_BUF_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct buf {
    size_t capacity;     /* read-only */
    uint32_t references; /* private */
    unsigned char data[];
};

/* Returns a buffer with one reference, which the caller owns. Aborts if memory is exhausted. */
struct buf *buf_create(size_t capacity);
struct buf *buf_ref(struct buf *b);
void buf_unref(struct buf *b); /* Accepts NULL. */
/* Returns true if the caller's reference is the only one, so that it may change the bytes. */
static inline bool buf_is_exclusive(const struct buf *b)
{
    return b != NULL && b->references == 1;
}

/* A view that holds one reference on `owner`. `owner` may be NULL for static bytes, which need no reference.
 */
struct slice {
    struct buf *owner;
    unsigned char *data;
    size_t size;
};

static inline struct slice slice_none(void)
{
    return (struct slice){NULL, NULL, 0};
}
/* Returns a slice of [data, data + size) within `b` that holds a new reference. */
struct slice slice_of(struct buf *b, unsigned char *data, size_t size);
/* Returns a copy of the slice that holds a new reference. */
struct slice slice_ref(struct slice s);
struct slice slice_sub(struct slice s, size_t from, size_t size);
/* Like slice_sub, for bytes that may stay in a cache for long. Copies them if a reference would keep a much
 * larger buffer alive, because the cache counts only the slice's size. */
struct slice slice_retain(struct slice s, size_t from, size_t size);
/* Copies the bytes into a new buffer and returns a slice that holds its only reference. */
struct slice slice_copy(const void *data, size_t size);
/* Drops the reference and empties the slice. */
void slice_unref(struct slice *s);

#endif
