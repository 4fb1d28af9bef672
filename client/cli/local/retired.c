/* Finds the nodes that have left a local cluster. A node that was removed while it was down does not know
 * that, and the cluster may be stopped, so the source is the address books in all data directories. */
#include "client/cli/local/local_internal.h"
#include "node/env/linux/production.h"

#include "node/storage/directory/address_book.h"

void local_find_retired(struct local_cluster *c)
{
    struct env *env = env_uv_create(0);
    for (unsigned i = 0; i < c->count; i++) {
        char directory[4300];
        struct address_book book = {0};
        local_node_path(c, c->nodes[i].id, "data", directory, sizeof(directory));
        (void)address_book_read(env, directory, &book); /* After an error, the book is empty. */
        for (unsigned k = 0; k < c->count; k++) {
            c->nodes[k].is_retired |= id_set_has(&book.retired, c->nodes[k].id);
        }
        c->next_id_is_taken |=
            address_book_find(&book, c->count + 1) != NULL || id_set_has(&book.retired, c->count + 1);
        address_book_close(&book);
    }
    env_destroy(env);
}
