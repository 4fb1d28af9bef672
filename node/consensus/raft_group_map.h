/* A hash table that maps Raft group ids to Raft groups. Every received message needs a lookup, so the table
 * is a single array with linear probing, and a lookup does not touch any `struct raft_group`.
 *
 * Invariants: the array is at most half full, and there are no tombstones. A zeroed struct is an empty
 * map. */
#ifndef CONSENSUS_RAFT_GROUP_MAP_H
#define CONSENSUS_RAFT_GROUP_MAP_H

#include <stddef.h>
#include <stdint.h>

struct raft_group;

struct raft_group_map_slot {
    uint64_t id;
    struct raft_group *group; /* NULL if the slot is free. */
};

struct raft_group_map {
    struct raft_group_map_slot *slots; /* private */
    size_t capacity;                   /* Either 0 or a power of two. */
    size_t count;
};

void raft_group_map_close(struct raft_group_map *t);
/* Adds a group. The map must not contain `id` yet. */
void raft_group_map_add(struct raft_group_map *t, uint64_t id, struct raft_group *group);
/* Removes a group. The map must contain `id`. */
void raft_group_map_remove(struct raft_group_map *t, uint64_t id);
/* Returns NULL for an unknown id. */
struct raft_group *raft_group_map_find(const struct raft_group_map *t, uint64_t id);

#endif
