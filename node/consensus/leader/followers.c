/* Building and searching the array of followers. */
#include "node/consensus/leader/followers.h"
#include "proto/util/memory.h"
#include <stdlib.h>

void followers_rebuild(struct followers *followers, const uint32_t *replicas, unsigned count,
                       unsigned voter_count, uint32_t self)
{
    struct followers rebuilt = {.array = memory_alloc(count * sizeof *rebuilt.array)};
    for (unsigned i = 0; i < count; i++) {
        const struct follower *old = followers_find(followers, replicas[i]);
        if (replicas[i] == self)
            continue;
        struct follower *f = &rebuilt.array[rebuilt.count++];
        *f = old ? *old : (struct follower){.node_id = replicas[i]};
        f->is_voter = i < voter_count;
    }
    followers_close(followers);
    *followers = rebuilt;
}

void followers_close(struct followers *followers)
{
    free(followers->array);
}

/* A linear search is the fastest for the few replicas of a Raft group. */
struct follower *followers_find(const struct followers *followers, uint32_t node_id)
{
    FOLLOWERS_FOREACH (f, followers)
        if (f->node_id == node_id)
            return f;
    return NULL;
}
