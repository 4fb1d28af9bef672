/* A small, ordered set of node ids, such as the replicas of a partition. It is passed by value, and a zeroed
 * struct is the empty set. */
#ifndef BASE_NODE_SET_H
#define BASE_NODE_SET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    NODE_SET_MAX = 8, /* The largest replication factor, plus one replica that is being added. */
    NODE_SET_TEXT_SIZE = NODE_SET_MAX * sizeof "4294967295,",
};

struct node_set {
    uint32_t ids[NODE_SET_MAX];
    unsigned count;
};

/* Fills `set` from an untrusted list. Returns false if the list is too long, or has a 0 or a duplicate. */
bool node_set_parse(struct node_set *set, const uint32_t *ids, size_t count);
bool node_set_has(const struct node_set *set, uint32_t id);
/* Appends the id unless the set has it. The set must have space for it. */
void node_set_add(struct node_set *set, uint32_t id);
/* Removes the id if the set has it, and keeps the order of the others. */
void node_set_remove(struct node_set *set, uint32_t id);
/* Returns the ids of `a` that are not in `b`. */
struct node_set node_set_minus(const struct node_set *a, const struct node_set *b);
/* Returns true if both sets have the same ids, in any order. */
bool node_set_equal(const struct node_set *a, const struct node_set *b);
/* Returns the first member that is on the host of node `id` (node_id.h), or 0. */
uint32_t node_set_on_host(const struct node_set *set, uint32_t id);
/* Returns the ids of the members' hosts, in the same order. */
struct node_set node_set_hosts(const struct node_set *set);
unsigned node_set_host_count(const struct node_set *set);
/* Returns true if `part`, a subset of `voters`, can elect and commit. An election needs a majority of the
 * voters, and a commit also one of their hosts. */
bool node_set_is_majority(const struct node_set *part, const struct node_set *voters);
/* Writes the set as "1,4,2" to `text`, and returns that. */
const char *node_set_format(const struct node_set *set, char text[NODE_SET_TEXT_SIZE]);

#endif
