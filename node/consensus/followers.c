/* Building and searching the array of followers. */
#include "node/consensus/followers.h"
#include "node/base/node_set.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static int compare_followers(const void *left, const void *right)
{
    uint32_t a = ((const struct follower *)left)->node_id, b = ((const struct follower *)right)->node_id;
    return (a > b) - (a < b);
}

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
    if (rebuilt.count > NODE_SET_MAX)
        qsort(rebuilt.array + NODE_SET_MAX, rebuilt.count - NODE_SET_MAX, sizeof *rebuilt.array,
              compare_followers);
    followers_close(followers);
    *followers = rebuilt;
}

void followers_close(struct followers *followers)
{
    free(followers->array);
}

/* A linear search is the fastest for the few replicas of a partition. Only the metadata log has more. */
struct follower *followers_find(const struct followers *followers, uint32_t node_id)
{
    for (unsigned i = 0; i < followers->count && i < NODE_SET_MAX; i++)
        if (followers->array[i].node_id == node_id)
            return &followers->array[i];
    if (followers->count <= NODE_SET_MAX)
        return NULL;
    return bsearch(&(struct follower){.node_id = node_id}, followers->array + NODE_SET_MAX,
                   followers->count - NODE_SET_MAX, sizeof *followers->array, compare_followers);
}
