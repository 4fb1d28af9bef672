/* A bookmark carries a consumer's seek to its next connections, on any node (decision 160). The table limits
 * their number, and node/frontend/pulsar/subscriptions/bookmark.c interprets them. A bookmark stays until it
 * is deleted, or until it has expired and a new one needs its space. */
#ifndef CLUSTER_METADATA_QUEUES_BOOKMARKS_H
#define CLUSTER_METADATA_QUEUES_BOOKMARKS_H

#include "proto/schema/metadata.pb-c.h"
#include <stdbool.h>

struct metadata;
struct sorted_set;

/* Applying a command checks these limits, so a different value changes the format. */
enum { BOOKMARKS_MAX = 32768, USER_BOOKMARKS_MAX = 2048 };

/* Returns the bookmark with the user and the consumer of `key`, or NULL. It is valid until the next command.
 */
const Flotilla__Bookmark *metadata_bookmark(const struct metadata *m, const Flotilla__Bookmark *key);

/* Returns 0, ERR_CONFLICT if the bookmark lacks the expected version, or ERR_TOO_LARGE at a limit. */
int bookmarks_apply(struct sorted_set *table, const Flotilla__PutBookmark *change);
/* Adds a copy, regardless of the limits. Returns false if the table has that key. */
bool bookmarks_add(struct sorted_set *table, const Flotilla__Bookmark *bookmark);

#endif
