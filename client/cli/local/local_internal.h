/* Helpers that are private to client/cli/local. */
#ifndef CLI_LOCAL_INTERNAL_H
#define CLI_LOCAL_INTERNAL_H

#include "client/cli/local/local.h"

/* Formats an error message into c->error. Always returns false. */
bool local_fail(struct local_cluster *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns the node with this id. If there is none, sets c->error and returns NULL. */
struct local_node *local_find_node(struct local_cluster *c, unsigned id);

#endif
