/* An empty founder derives its cluster id from `peers`, which may have changed since the cluster was founded.
 * Its peers then send the right id (node/rpc/claims.h). The node stops its modules, binds its directory to
 * that id, and starts them again. */
#ifndef APP_ADOPTION_H
#define APP_ADOPTION_H

#include "node/app/node_internal.h"

/* Returns true for core 0 of a founder whose open directory has never been part of a cluster. */
bool node_is_empty_founder(const struct node *n);
/* Begins the restart. Returns false, and changes nothing, if the node is not empty or the id is invalid. */
bool adoption_begin(struct node *n, const char *cluster_id);
/* Binds the open directory, whose journal must be closed, to the adopted id. Blocks. Returns 0 or an I/O
 * error. The caller must reopen the directory. */
int adoption_complete(struct node *n);

#endif
