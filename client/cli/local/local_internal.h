/* Helpers that are private to client/cli/local. */
#ifndef CLI_LOCAL_INTERNAL_H
#define CLI_LOCAL_INTERNAL_H

#include "client/cli/local/local.h"

/* Formats an error message into c->error. Always returns false. */
bool local_fail(struct local_cluster *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns the node with this id. If there is none, sets c->error and returns NULL. */
struct local_node *local_find_node(struct local_cluster *c, unsigned id);
bool local_save(struct local_cluster *c);
/* Writes the peer ports through which the node can join, as the value of the setting `join`. */
enum { LOCAL_CONTACTS_SIZE = LOCAL_FOUNDERS_MAX * 24 };
void local_contacts(const struct local_cluster *c, unsigned id, char out[LOCAL_CONTACTS_SIZE]);
/* Returns a new client, or NULL after a failure. */
struct flotilla_client *local_connect_as_admin(struct local_cluster *c);

#endif
