/* Maps each key to the offset of its latest record. The map stores a 128-bit SipHash of the key instead of
 * the key, so an entry has 24 bytes. The hash has a random secret, so a client cannot construct two keys that
 * collide. The table uses linear probing, and doubles as it fills.
 *
 * A map belongs to one thread at a time, which may be a worker. */
#ifndef PARTITION_CLEANER_KEY_MAP_H
#define PARTITION_CLEANER_KEY_MAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { KEY_MAP_SECRET_SIZE = 16 };

struct key_map {
    size_t count;                /* Read-only: number of keys. */
    struct key_map_entry *slots; /* private from here */
    size_t capacity;
    size_t capacity_max;
    unsigned char secret[KEY_MAP_SECRET_SIZE];
};

/* The map never uses more than `limit_bytes`, even while it grows, but always has space for one key. */
void key_map_init(struct key_map *m, size_t limit_bytes, const unsigned char secret[KEY_MAP_SECRET_SIZE]);
void key_map_close(struct key_map *m);
/* Sets the key's offset, which must not be negative. Returns false if the key is new and the map is full. */
bool key_map_put(struct key_map *m, const void *key, size_t key_size, int64_t offset);
/* Returns the key's offset, or -1. */
int64_t key_map_get(const struct key_map *m, const void *key, size_t key_size);
size_t key_map_bytes(const struct key_map *m);

#endif
