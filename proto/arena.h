/* A bump allocator for memory that lives as long as one request, such as the messages that protobuf-c unpacks
 * and the response being built. An arena is a list of blocks that are all freed together. Their total size
 * has a limit, because a small message can unpack to a large tree: an empty sub-message takes two bytes on
 * the wire and a hundred in memory.
 *
 *      struct arena arena;
 *      arena_init(&arena, 1024 * 1024);
 *      request = flotilla__produce_request__unpack(arena_allocator(&arena), size, data);
 *      ...                     NULL if malformed or too large; never call free_unpacked on it
 *      arena_reset(&arena);    ready for the next request; one block is kept
 *      arena_close(&arena);
 *
 * An arena is not thread-safe, and must not be moved while a pointer to its allocator is in use. */
#ifndef PROTO_ARENA_H
#define PROTO_ARENA_H

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>
#include <stddef.h>

struct arena_block;

struct arena {
    struct arena_block *blocks;   /* Private: list of blocks, newest first. */
    unsigned char *at;            /* Private: start of the free space in the newest block. */
    unsigned char *end;           /* Private: end of the newest block. */
    size_t allocated_bytes;       /* Read-only: total size of all blocks. */
    size_t limit_bytes;           /* Read-only: limit on allocated_bytes. */
    bool ran_out;                 /* Read-only: true if an allocation has failed since the last reset. */
    ProtobufCAllocator allocator; /* Private. */
};

/* Initializes an empty arena whose blocks may total at most `limit_bytes`. */
void arena_init(struct arena *a, size_t limit_bytes);
/* Changes the limit for later allocations. Must not be below `allocated_bytes`. */
void arena_set_limit(struct arena *a, size_t limit_bytes);
/* Frees all blocks. */
void arena_close(struct arena *a);
/* Invalidates all allocations. Keeps one block, so a steady flow of small requests never calls malloc. */
void arena_reset(struct arena *a);
/* Returns uninitialized memory that is aligned for any type and valid until reset or close. Returns NULL if
 * the limit is reached or malloc fails. `size` may be 0. */
void *arena_alloc(struct arena *a, size_t size);
/* Returns a zero-terminated copy of `text`, or NULL if the allocation fails. */
char *arena_strndup(struct arena *a, const char *text, size_t size);
/* Returns an allocator for protobuf-c's unpack functions. Its free function does nothing, and it is valid as
 * long as the arena. */
ProtobufCAllocator *arena_allocator(struct arena *a);

#endif
