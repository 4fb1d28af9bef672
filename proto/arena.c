/* Implements the arena allocator and its protobuf-c adapter.
 *
 * AddressSanitizer knows only the blocks, so under it all bytes outside the allocations are poisoned, and a
 * gap follows each allocation. The gaps of a block lie in extra memory that does not count against the limit,
 * so an arena accepts the same requests in every build. */
#include "proto/arena.h"
#include "proto/util/sanitizer.h"
#include <stdalign.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

enum { ALIGNMENT = alignof(max_align_t), BLOCK_SIZE = 8 * 1024 };

#if HAS_ADDRESS_SANITIZER
#include <sanitizer/asan_interface.h>
enum { SPREAD = 2 }; /* An allocation at offset N of a block is stored at offset N * SPREAD. */
#else
#define ASAN_POISON_MEMORY_REGION(address, size)   ((void)(address), (void)(size))
#define ASAN_UNPOISON_MEMORY_REGION(address, size) ((void)(address), (void)(size))
enum { SPREAD = 1 };
#endif

struct arena_block {
    alignas(max_align_t) struct arena_block *next;
    size_t size; /* Size of the block, including this header. */
};

static unsigned char *block_data(struct arena_block *block)
{
    return (unsigned char *)(block + 1);
}

static unsigned char *block_end(struct arena_block *block)
{
    return (unsigned char *)block + block->size;
}

/* Returns the size of a block's memory. A block of one large allocation needs no gap. */
static size_t stored_size(size_t block_size)
{
    return block_size <= BLOCK_SIZE ? block_size * SPREAD : block_size;
}

/* Makes the entire block the arena's free space. */
static void use_block(struct arena *a, struct arena_block *block)
{
    a->at = block_data(block);
    a->end = block_end(block);
    ASAN_POISON_MEMORY_REGION(a->at, stored_size(block->size) - sizeof(*block));
}

void arena_init(struct arena *a, size_t limit_bytes)
{
    *a = (struct arena){.limit_bytes = limit_bytes};
}

static void blocks_free(struct arena_block *block)
{
    while (block != NULL) {
        struct arena_block *next = block->next;
        free(block);
        block = next;
    }
}

void arena_set_limit(struct arena *a, size_t limit_bytes)
{
    a->limit_bytes = limit_bytes;
}

void arena_close(struct arena *a)
{
    blocks_free(a->blocks);
    arena_init(a, a->limit_bytes);
}

void arena_reset(struct arena *a)
{
    struct arena_block *kept = a->blocks;

    /* Do not keep an oversized block from one large request for the lifetime of the connection. */
    if (kept == NULL || kept->size > BLOCK_SIZE) {
        arena_close(a);
        return;
    }
    blocks_free(kept->next);
    kept->next = NULL;
    a->ran_out = false;
    a->allocated_bytes = kept->size;
    use_block(a, kept);
}

/* Adds a block with at least `size` usable bytes. Returns false if the limit is reached or malloc fails. */
static bool arena_add_block(struct arena *a, size_t size)
{
    size_t left = a->limit_bytes - a->allocated_bytes;
    if (left < sizeof(struct arena_block) || size > left - sizeof(struct arena_block))
        return false;

    size_t needed = sizeof(struct arena_block) + size;
    size_t block_size = needed > BLOCK_SIZE || left < BLOCK_SIZE ? needed : BLOCK_SIZE;
    struct arena_block *block = malloc(stored_size(block_size));
    if (block == NULL)
        return false;

    block->next = a->blocks;
    block->size = block_size;
    a->blocks = block;
    a->allocated_bytes += block_size;
    use_block(a, block);
    return true;
}

static void *arena_fail(struct arena *a)
{
    a->ran_out = true;
    return NULL;
}

void *arena_alloc(struct arena *a, size_t size)
{
    if (size > SIZE_MAX - ALIGNMENT)
        return arena_fail(a);
    size_t aligned_size = (size + ALIGNMENT - 1) & ~(size_t)(ALIGNMENT - 1);
    if (a->at == NULL || aligned_size > (size_t)(a->end - a->at))
        if (!arena_add_block(a, aligned_size))
            return arena_fail(a);
    unsigned char *p = a->at;
    if (SPREAD > 1 && a->blocks->size <= BLOCK_SIZE)
        p += (p - block_data(a->blocks)) * (SPREAD - 1);
    a->at += aligned_size;
    ASAN_UNPOISON_MEMORY_REGION(p, size);
    return p;
}

char *arena_strndup(struct arena *a, const char *text, size_t size)
{
    char *copy = size < SIZE_MAX ? arena_alloc(a, size + 1) : arena_fail(a);
    if (copy == NULL)
        return NULL;
    if (size > 0) /* An empty text may be NULL. */
        memcpy(copy, text, size);
    copy[size] = '\0';
    return copy;
}

static void *allocator_alloc(void *data, size_t size)
{
    return arena_alloc(data, size);
}

static void allocator_free(void *data, void *pointer)
{
    (void)data;
    (void)pointer;
}

ProtobufCAllocator *arena_allocator(struct arena *a)
{
    a->allocator = (ProtobufCAllocator){allocator_alloc, allocator_free, a};
    return &a->allocator;
}
