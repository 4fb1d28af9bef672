/* Buffer management and frame extraction for pooled and dedicated readers. */
#include "node/net/frame_reader.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <string.h>

enum {
    POOL_CHUNK_SIZE = 256 * 1024,
    POOLED_MIN_SIZE = 16 * 1024,
    DEDICATED_CHUNK_SIZE = 128 * 1024,
    DEDICATED_MIN_READ = 2048,
    /* A pooled reader copies a slice if its buffer is more than this many times larger. */
    PIN_FACTOR = 2,
    GROWTH_FACTOR = 4,
    /* After a frame of this size, the next read is limited to PEEK_SIZE. Another large frame usually follows,
     * and the bytes of that read must be copied into its buffer. */
    LARGE_FRAME_SIZE = 64 * 1024,
    PEEK_SIZE = 4096,
};

/* ---- the pool ---- */

void read_pool_init(struct read_pool *pool)
{
    *pool = (struct read_pool){0};
}

void read_pool_close(struct read_pool *pool)
{
    buf_unref(pool->chunk);
    pool->chunk = NULL;
}

/* Returns a chunk that no slice references. */
static struct buf *read_pool_chunk(struct read_pool *pool)
{
    if (pool->chunk == NULL || pool->chunk->references > 1) {
        buf_unref(pool->chunk);
        pool->chunk = buf_create(POOL_CHUNK_SIZE);
    }
    return pool->chunk;
}

/* ---- the window ---- */

void frame_reader_init(struct frame_reader *r, struct read_pool *pool, frame_end_fn find_end,
                       size_t max_frame_size)
{
    *r = (struct frame_reader){.find_end = find_end,
                               .max_frame_size = max_frame_size,
                               .max_header_size = max_frame_size,
                               .pool = pool};
}

static size_t unparsed(const struct frame_reader *r)
{
    return (size_t)(r->end - r->at);
}

static size_t free_space(const struct frame_reader *r)
{
    return (size_t)(r->source->data + r->source->capacity - r->end);
}

size_t frame_reader_held(const struct frame_reader *r)
{
    return r->own != NULL ? r->own->capacity : 0;
}

static void set_own(struct frame_reader *r, struct buf *own)
{
    size_t held_before = frame_reader_held(r);
    buf_unref(r->own);
    r->own = r->source = own;
    if (r->pool != NULL)
        r->pool->held_bytes = r->pool->held_bytes - held_before + frame_reader_held(r);
}

void frame_reader_close(struct frame_reader *r)
{
    set_own(r, NULL);
    r->at = r->end = NULL;
    r->next_size = r->scanned = 0;
}

void frame_reader_set_framing(struct frame_reader *r, frame_end_fn find_end)
{
    r->find_end = find_end;
    r->next_size = r->scanned = 0;
}

/* Moves the window to the start of a new buffer. */
static void move_window(struct frame_reader *r, size_t capacity)
{
    size_t size = unparsed(r);
    ASSERT(capacity >= size);
    struct buf *own = buf_create(capacity);
    if (size > 0)
        memcpy(own->data, r->at, size);
    set_own(r, own);
    r->at = own->data;
    r->end = own->data + size;
}

void frame_reader_space(struct frame_reader *r, unsigned char **into, size_t *size)
{
    bool should_peek = r->own == NULL && r->last_size > LARGE_FRAME_SIZE;
    if (r->own == NULL && r->pool != NULL) {
        r->source = read_pool_chunk(r->pool);
        r->at = r->end = r->source->data;
    } else if (r->own == NULL) {
        move_window(r, should_peek ? PEEK_SIZE : DEDICATED_CHUNK_SIZE);
    }
    *into = r->end;
    *size = should_peek ? PEEK_SIZE : free_space(r);
    ASSERT(*size > 0);
}

void frame_reader_filled(struct frame_reader *r, size_t size)
{
    ASSERT(size <= free_space(r));
    r->end += size;
}

/* ---- frames ---- */

/* Sets `next_size` if enough bytes have arrived. Returns 0 or an error. The error is not remembered, because
 * the owner may raise the size limits before it asks for the frame. */
static int measure(struct frame_reader *r)
{
    size_t available = unparsed(r);
    if (r->next_size == 0 && available > r->scanned) {
        ssize_t size = r->find_end(r, r->at, available, r->scanned);
        if (size < 0)
            return (int)size;
        r->next_size = (size_t)size;
        r->scanned = available;
    }
    size_t least_size = r->next_size != 0 ? r->next_size : available + 1;
    return least_size > r->max_frame_size ? ERR_TOO_LARGE : 0;
}

static bool is_complete(const struct frame_reader *r)
{
    return r->next_size != 0 && r->next_size <= unparsed(r);
}

bool frame_reader_has_frame(struct frame_reader *r)
{
    return measure(r) == 0 && is_complete(r);
}

const unsigned char *frame_reader_peek(struct frame_reader *r)
{
    return frame_reader_has_frame(r) ? r->at : NULL;
}

int frame_reader_next(struct frame_reader *r, unsigned char **frame, size_t *size)
{
    int rv = measure(r);
    if (rv != 0 || !is_complete(r))
        return rv;
    *frame = r->at;
    *size = r->last_size = r->next_size;
    r->at += r->next_size;
    r->next_size = r->scanned = 0;
    return 1;
}

struct slice frame_reader_take(struct frame_reader *r, unsigned char *data, size_t size)
{
    if (r->pool == NULL || size >= r->source->capacity / PIN_FACTOR)
        return slice_of(r->source, data, size);
    return size > 0 ? slice_copy(data, size) : slice_none();
}

const void *frame_reader_first(const struct frame_reader *r)
{
    return r->last_size == 0 && unparsed(r) >= FRAME_SNIFF_SIZE ? r->at : NULL;
}

/* ---- buffers for the unparsed bytes ---- */

/* Returns the size that the next frame needs. While its end is unknown, the result grows geometrically, which
 * keeps the copying linear. An invalid frame needs no space. */
static size_t expected_size(struct frame_reader *r)
{
    if (measure(r) != 0)
        return 0;
    return r->next_size != 0 ? r->next_size : min_size(unparsed(r) * GROWTH_FACTOR, r->max_frame_size);
}

/* Returns the capacity of the buffer to which a pooled reader must move its window, or 0 if it can stay. */
static size_t pooled_capacity(struct frame_reader *r)
{
    size_t size = unparsed(r);
    if (size == 0 || (r->own != NULL && free_space(r) > 0))
        return 0;
    size_t justified = max_size(size * GROWTH_FACTOR, READ_FIRST_GROWTH);
    size_t wanted = expected_size(r);
    /* Both buffers exist during a move, so the one before the last must not be nearly as large. */
    if (wanted > justified)
        wanted = min_size(justified, max_size(wanted / GROWTH_FACTOR + 1, READ_FIRST_GROWTH));
    return max_size(wanted, max_size(size + 1, POOLED_MIN_SIZE));
}

static void settle_pooled(struct frame_reader *r)
{
    size_t capacity = pooled_capacity(r);
    if (unparsed(r) == 0)
        frame_reader_close(r);
    else if (capacity > 0)
        move_window(r, capacity);
}

size_t frame_reader_growth(struct frame_reader *r)
{
    ASSERT(r->pool != NULL);
    return measure(r) == 0 && !is_complete(r) ? pooled_capacity(r) : 0;
}

void frame_reader_park(struct frame_reader *r)
{
    if (r->own == NULL)
        move_window(r, unparsed(r));
}

static void settle_dedicated(struct frame_reader *r)
{
    size_t size = unparsed(r);
    if (size == 0) {
        /* Start over in the bytes that the CPU's cache still has, unless a slice needs them. */
        if (r->own != NULL && r->own->references == 1 && r->own->capacity == DEDICATED_CHUNK_SIZE)
            r->at = r->end = r->own->data;
        else if (r->own != NULL && free_space(r) < DEDICATED_MIN_READ)
            frame_reader_close(r);
        return;
    }
    size_t wanted = max_size(expected_size(r), size + 1);
    bool is_known = r->next_size != 0;
    if (is_known ? wanted > size + free_space(r) : free_space(r) == 0)
        move_window(r, wanted > DEDICATED_CHUNK_SIZE / 2 ? wanted : DEDICATED_CHUNK_SIZE);
}

void frame_reader_settle(struct frame_reader *r)
{
    if (r->pool != NULL)
        settle_pooled(r);
    else
        settle_dedicated(r);
}
