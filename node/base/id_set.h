/* A growing set of 32-bit ids in a sorted array, such as the retired nodes of a cluster. A search takes
 * logarithmic time. A zeroed struct is the empty set. */
#ifndef BASE_ID_SET_H
#define BASE_ID_SET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The fields are read-only. */
struct id_set {
    uint32_t *ids; /* In ascending order. */
    size_t count;
};

bool id_set_has(const struct id_set *set, uint32_t id);
/* Does nothing if the set has the id. */
void id_set_add(struct id_set *set, uint32_t id);
/* Frees the ids, and leaves the set empty. */
void id_set_close(struct id_set *set);

#endif
