/* A set of pointers in a sorted array. Unlike a hash table, it has an order that depends only on its
 * contents, which replicated state needs, and it supports range searches. A search takes logarithmic time;
 * inserting or removing an item moves the pointers behind it.
 *
 * A zeroed struct is an empty set. The set does not own its items. */
#ifndef BASE_SORTED_SET_H
#define BASE_SORTED_SET_H

#include <stddef.h>

/* The fields are read-only. */
struct sorted_set {
    void **items;
    size_t count, capacity;
};

/* Returns a negative number, 0 or a positive number if `key` sorts before, with or after `item`. */
typedef int (*sorted_set_compare)(const void *key, const void *item);

/* Returns the index of the first item that does not sort before `key`, or `count` if there is none. */
size_t sorted_set_position(const struct sorted_set *set, const void *key, sorted_set_compare compare);
/* Returns the first item that equals `key`, or NULL. */
void *sorted_set_find(const struct sorted_set *set, const void *key, sorted_set_compare compare);
/* Inserts `item`, whose key must not be in the set. */
void sorted_set_insert(struct sorted_set *set, const void *key, sorted_set_compare compare, void *item);
/* Removes and returns the item that equals `key`. Returns NULL if there is none. */
void *sorted_set_remove(struct sorted_set *set, const void *key, sorted_set_compare compare);
/* Removes all items and keeps the memory. */
void sorted_set_reset(struct sorted_set *set);
/* Passes each item to `destroy`, unless that is NULL, and leaves the set empty. */
void sorted_set_clear(struct sorted_set *set, void (*destroy)(void *item));

#endif
