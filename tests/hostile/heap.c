/* Wraps glibc's allocator. The last usable byte of each block records whether the block counts. */
#include "tests/hostile/heap.h"
#include <errno.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>

enum { SIZE_CLASSES = 64, PRINTED_BYTES = 4 * MIB };

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *block, size_t size);
void *__libc_memalign(size_t alignment, size_t size);
void __libc_free(void *block);

/* Global, because malloc takes no context argument. */
static struct {
    size_t bytes, peak_bytes, limit_bytes;
    uint64_t allocations;
    const struct sim_host *host;
    void (*exceeded)(void);
    struct size_class {
        size_t blocks, bytes;
    } classes[SIZE_CLASSES];
} heap = {.limit_bytes = SIZE_MAX};

static void count(size_t size, ssize_t blocks)
{
    struct size_class *c = &heap.classes[__builtin_clzl(size)];
    heap.allocations += blocks > 0;
    c->blocks += (size_t)blocks;
    c->bytes += (size_t)blocks * size;
    heap.bytes += (size_t)blocks * (size + sizeof(size_t));
    if (heap.bytes > heap.peak_bytes)
        heap.peak_bytes = heap.bytes;
    if (heap.bytes > heap.limit_bytes) {
        heap.limit_bytes = SIZE_MAX;
        heap.exceeded();
    }
}

static void *track(unsigned char *block)
{
    size_t size = malloc_usable_size(block);
    bool counts = heap.host != NULL ? sim_heap_owner == heap.host : sim_heap_owner != NULL;
    if (block != NULL && (block[size - 1] = counts))
        count(size, 1);
    return block;
}

static void *untrack(unsigned char *block)
{
    size_t size = malloc_usable_size(block);
    if (block != NULL && block[size - 1])
        count(size, -1);
    return block;
}

void *malloc(size_t size)
{
    return track(__libc_malloc(size + 1));
}

void *calloc(size_t items, size_t size)
{
    return track(__libc_calloc(1, items * size + 1));
}

void *realloc(void *block, size_t size)
{
    return track(__libc_realloc(untrack(block), size + 1));
}

void *aligned_alloc(size_t alignment, size_t size)
{
    return track(__libc_memalign(alignment, size + 1));
}

int posix_memalign(void **block, size_t alignment, size_t size)
{
    *block = aligned_alloc(alignment, size);
    return *block != NULL ? 0 : ENOMEM;
}

void free(void *block)
{
    __libc_free(untrack(block));
}

void heap_select(const struct sim_host *host)
{
    heap.host = host;
}

uint64_t heap_allocations(void)
{
    return heap.allocations;
}

size_t heap_bytes(void)
{
    return heap.bytes;
}

size_t heap_peak_bytes(void)
{
    return heap.peak_bytes;
}

void heap_watch(size_t limit_bytes, void (*exceeded)(void))
{
    /* Page faults would take most of the time. */
    mallopt(M_MMAP_MAX, 0);
    mallopt(M_TRIM_THRESHOLD, INT32_MAX);
    heap.peak_bytes = heap.bytes;
    heap.limit_bytes = limit_bytes;
    heap.exceeded = exceeded;
}

void heap_print(void)
{
    for (const struct size_class *c = heap.classes; c < heap.classes + SIZE_CLASSES; c++)
        if (c->bytes >= PRINTED_BYTES)
            printf("    %4zu MiB in %zu blocks of about %zu bytes\n", c->bytes / MIB, c->blocks,
                   c->bytes / c->blocks);
}
