/* A saved cursor carries a consumer's seek to its next connections, on any node (decision 48). The table
 * limits their number, and node/frontend/pulsar/subscriptions/saved_cursor.c interprets them. A saved cursor
 * stays until it is deleted, or until it has expired and a new one needs its space. */
#ifndef CLUSTER_METADATA_QUEUES_SAVED_CURSORS_H
#define CLUSTER_METADATA_QUEUES_SAVED_CURSORS_H

#include "proto/schema/metadata.pb-c.h"
#include <stdbool.h>

struct metadata;
struct sorted_set;

/* Returns the saved cursor with the user and the consumer of `key`, or NULL. It is valid until the next
 * command.
 */
const Flotilla__SavedCursor *metadata_saved_cursor(const struct metadata *m,
                                                   const Flotilla__SavedCursor *key);
/* Likewise for the one that is `skip` places after the first whose key is not below `key`. */
const Flotilla__SavedCursor *metadata_saved_cursor_from(const struct metadata *m,
                                                        const Flotilla__SavedCursor *key, size_t skip);

/* Returns 0, ERR_CONFLICT if the saved cursor lacks the expected version, or ERR_TOO_LARGE at a limit. */
int saved_cursors_apply(struct metadata *m, const Flotilla__PutSavedCursor *change);
/* Adds a copy, regardless of the limits. Returns false if the table has that key. */
bool saved_cursors_add(struct sorted_set *table, const Flotilla__SavedCursor *saved_cursor);

#endif
