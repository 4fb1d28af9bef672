/* Group id -> group, for every message that comes in: one array with open addressing, so that looking one up
 * touches no group but the one that is found. */
#ifndef CONSENSUS_RAFT_GROUP_MAP_H
#define CONSENSUS_RAFT_GROUP_MAP_H

#include <stddef.h>
#include <stdint.h>

struct raft_group;

struct raft_group_map_slot {
    uint64_t id;
    struct raft_group *group; /* NULL: free */
};

struct raft_group_map {
    struct raft_group_map_slot *slots; /* private */
    size_t capacity;                   /* 0, or a power of two */
    size_t count;
};

void raft_group_map_close(struct raft_group_map *t);
/* The id must not be there. */
void raft_group_map_add(struct raft_group_map *t, uint64_t id, struct raft_group *group);
/* The id must be there. */
void raft_group_map_remove(struct raft_group_map *t, uint64_t id);
struct raft_group *raft_group_map_find(const struct raft_group_map *t, uint64_t id); /* or NULL */

#endif
