/* An intrusive list for each id, such as the consumers of each queue. A zeroed struct is empty, and an empty
 * one holds no memory. Clients must not choose the ids (id_map.h). */
#ifndef BASE_ID_LISTS_H
#define BASE_ID_LISTS_H

#include "node/base/id_map.h"
#include "node/base/list.h"

struct id_lists {
    struct id_map heads;
    struct list empty;
};

void id_lists_push(struct id_lists *lists, uint64_t id, struct list *node);
/* `node` must be in the list of `id`. */
void id_lists_remove(struct id_lists *lists, uint64_t id, struct list *node);
/* Returns a list, possibly an empty one, that is valid until the next removal. */
const struct list *id_lists_find(struct id_lists *lists, uint64_t id);

#endif
