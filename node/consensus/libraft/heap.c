/* libraft's allocation hooks, and the blocks that hold references to record batches. */
#include "node/consensus/libraft/heap.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <pthread.h>
#include <raft.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

enum heap_kind { HEAP_PLAIN = 0x504c4149, HEAP_ENTRY = 0x454e5452, HEAP_BATCH = 0x42415443, HEAP_FREED = 0 };

/* The prefix is 16 bytes long, so the block after it keeps malloc's alignment. */
struct heap_prefix {
    uint32_t kind;
    uint32_t count; /* Number of entries in a HEAP_BATCH. */
    size_t size;
};

/* Each event loop frees its own blocks. A common counter would be a cache line that all of them write. */
static _Thread_local size_t live_blocks;

static struct heap_prefix *prefix_of(const void *block)
{
    struct heap_prefix *prefix = (struct heap_prefix *)block - 1;
    ASSERT(prefix->kind == HEAP_PLAIN || prefix->kind == HEAP_ENTRY || prefix->kind == HEAP_BATCH);
    return prefix;
}

static void *block_create(enum heap_kind kind, uint32_t count, size_t size)
{
    struct heap_prefix *prefix = memory_alloc(sizeof *prefix + size);
    prefix->kind = kind;
    prefix->count = count;
    prefix->size = size;
    live_blocks++;
    return prefix + 1;
}

/* libraft never initializes the 8-byte payload of a barrier entry. hook_malloc zeroes it, so that old heap
 * contents do not leak to disks and peers. */
enum { BARRIER_BYTES = 8 };

static void *hook_malloc(void *data, size_t size)
{
    (void)data;
    void *block = block_create(HEAP_PLAIN, 0, size);
    return memset(block, 0, size < BARRIER_BYTES ? size : BARRIER_BYTES);
}

static void *hook_calloc(void *data, size_t n, size_t size)
{
    (void)data;
    size_t total;
    ASSERT(!__builtin_mul_overflow(n, size, &total));
    return memset(block_create(HEAP_PLAIN, 0, total), 0, total);
}

static void hook_free(void *data, void *block)
{
    (void)data;
    if (!block)
        return;
    struct heap_prefix *prefix = prefix_of(block);
    if (prefix->kind == HEAP_ENTRY)
        slice_unref(block);
    for (uint32_t i = 0; prefix->kind == HEAP_BATCH && i < prefix->count; i++)
        slice_unref(&((struct log_entry *)block)[i].bytes);
    prefix->kind = HEAP_FREED;
    live_blocks--;
    free(prefix);
}

static void *hook_realloc(void *data, void *block, size_t size)
{
    if (!block)
        return hook_malloc(data, size);
    struct heap_prefix *prefix = prefix_of(block);
    ASSERT(prefix->kind == HEAP_PLAIN);
    prefix = memory_realloc(prefix, sizeof *prefix + size);
    prefix->size = size;
    return prefix + 1;
}

static void *hook_aligned_alloc(void *data, size_t alignment, size_t size)
{
    (void)data;
    void *block = aligned_alloc(alignment, size);
    ASSERT(block);
    return block;
}

static void hook_aligned_free(void *data, size_t alignment, void *block)
{
    (void)data;
    (void)alignment;
    free(block);
}

static void set_hooks(void)
{
    static struct raft_heap hooks = {
        .malloc = hook_malloc,
        .free = hook_free,
        .calloc = hook_calloc,
        .realloc = hook_realloc,
        .aligned_alloc = hook_aligned_alloc,
        .aligned_free = hook_aligned_free,
    };
    raft_heap_set(&hooks);
}

void heap_install(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT; /* Other loops already use libraft's pointer. */
    pthread_once(&once, set_hooks);
}

struct slice *heap_entry_create(struct slice bytes)
{
    struct slice *payload = block_create(HEAP_ENTRY, 0, sizeof *payload);
    *payload = bytes;
    return payload;
}

struct log_entry *heap_batch_create(unsigned n)
{
    size_t size = n * sizeof(struct log_entry);
    return memset(block_create(HEAP_BATCH, n, size), 0, size);
}

void heap_batch_destroy(struct log_entry *entries)
{
    hook_free(NULL, entries);
}

void heap_entry_adopt(struct slice *copy)
{
    struct heap_prefix *prefix = prefix_of(copy);
    if (prefix->kind == HEAP_ENTRY)
        return;
    ASSERT(prefix->kind == HEAP_PLAIN && prefix->size == sizeof *copy);
    prefix->kind = HEAP_ENTRY;
    *copy = slice_ref(*copy);
}

size_t heap_live_blocks(void)
{
    return live_blocks;
}
