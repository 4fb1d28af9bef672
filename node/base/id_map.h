/* A hash table that maps ids to objects, for lookups that every message or batch needs. It is a single array
 * with linear probing, so a lookup touches no object. uthash follows a chain through the objects instead, and
 * each of them is a cache miss when there are thousands. The hash function is predictable, so clients must
 * not choose the ids; see hash.h for such keys.
 *
 * Invariants: the array is at most half full, and there are no tombstones. A zeroed struct is an empty
 * map. */
#ifndef BASE_ID_MAP_H
#define BASE_ID_MAP_H

#include <stddef.h>
#include <stdint.h>

struct id_map_slot {
    uint64_t id;
    void *value; /* NULL if the slot is free. */
};

struct id_map {
    struct id_map_slot *slots; /* private */
    size_t capacity;           /* Either 0 or a power of two. */
    size_t count;
};

void id_map_close(struct id_map *t);
/* Adds a value, which must not be NULL. The map must not contain `id` yet. */
void id_map_add(struct id_map *t, uint64_t id, void *value);
/* Removes a value. The map must contain `id`. */
void id_map_remove(struct id_map *t, uint64_t id);
/* Returns NULL for an unknown id. */
void *id_map_find(const struct id_map *t, uint64_t id);
/* Adds or replaces the value of `id`. NULL removes it, if it exists. */
void id_map_set(struct id_map *t, uint64_t id, void *value);
/* Returns the next value in no particular order, or NULL at the end. `cursor` starts at 0. */
void *id_map_next(const struct id_map *t, size_t *cursor);

#endif
