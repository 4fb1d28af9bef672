/* Helpers that are private to client/cli/local. */
#ifndef CLI_LOCAL_INTERNAL_H
#define CLI_LOCAL_INTERNAL_H

#include "client/cli/local/local.h"
#include <signal.h>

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
/* Writes the last line of one of the node's files. Returns false if there is none. */
bool local_last_line(const struct local_cluster *c, unsigned id, const char *file, char *out, size_t size);
/* These keep the record of a node's end. Call them before its process starts, before it is sent a signal, and
 * with the result of waitid. */
void local_clear_end(const struct local_cluster *c, unsigned id);
void local_expect_end(const struct local_cluster *c, unsigned id, int signal);
void local_record_end(const struct local_cluster *c, unsigned id, const siginfo_t *end);

#endif
