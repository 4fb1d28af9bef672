/* A B+ tree (Comer, "The Ubiquitous B-Tree", 1979) on the pages of a pager. Keys are ordered by memcmp. A key
 * and its value take at most a third of a page.
 *
 * A search remembers its path, so the next one for a nearby key costs little. A leaf is never empty. */
#ifndef QUEUE_STREAM_TREE_H
#define QUEUE_STREAM_TREE_H

#include "node/queue/stream/pager.h"

enum { TREE_DEPTH_MAX = 24 };
/* LOOKUP_PENDING means that the step must be repeated (pager.h). */
enum lookup { LOOKUP_PENDING = -1, LOOKUP_NONE, LOOKUP_FOUND };

struct btree {
    struct pager *pager;
    uint32_t root; /* NO_PAGE if the tree is empty. */

    unsigned depth; /* The remaining fields are private. This is the length of `path`, or 0. */
    bool is_first_leaf, is_last_leaf;
    struct {
        uint32_t page, index;
    } path[TREE_DEPTH_MAX];
};

struct tree_key {
    const void *data;
    size_t size;
};

/* An entry. It is valid until the step ends, or inserts into or deletes from the same tree. */
struct cell {
    struct cached_page *frame;
    struct tree_key key;
    const unsigned char *value;
    size_t position; /* Private. */
};

enum lookup btree_find(struct btree *t, struct tree_key key, struct cell *cell);
enum lookup btree_find_from(struct btree *t, struct tree_key key,
                            struct cell *cell); /* The first at or after it. */
enum lookup btree_find_before(struct btree *t, struct tree_key key,
                              struct cell *cell); /* The last before it. */
/* Returns the value for a change in place. The cell's other pointers become invalid. */
unsigned char *cell_change(const struct cell *cell);

/* Both must follow a btree_find for the key in the same step, with no insertion or deletion in between. The
 * key and the value must not point into a page. */
void btree_insert(struct btree *t, struct tree_key key, const void *value, size_t value_size);
void btree_delete(struct btree *t, struct tree_key key);

#endif
