#include "node/base/id_lists.h"
#include "proto/util/memory.h"
#include <stdlib.h>

void id_lists_push(struct id_lists *lists, uint64_t id, struct list *node)
{
    struct list *head = id_map_find(&lists->heads, id);
    if (head == NULL) {
        head = memory_alloc(sizeof *head);
        list_init(head);
        id_map_add(&lists->heads, id, head);
    }
    list_push(head, node);
}

void id_lists_remove(struct id_lists *lists, uint64_t id, struct list *node)
{
    struct list *head = id_map_find(&lists->heads, id);
    list_remove(node);
    if (!list_empty(head))
        return;
    free(head);
    id_map_remove(&lists->heads, id);
    if (lists->heads.count == 0)
        id_map_close(&lists->heads);
}

const struct list *id_lists_find(struct id_lists *lists, uint64_t id)
{
    const struct list *head = id_map_find(&lists->heads, id);
    list_init(&lists->empty);
    return head != NULL ? head : &lists->empty;
}
