/* Stores the position of a consumer that has no queue, so that its next connection finds it on any node.
 * The frontend chooses the key and interprets the record. Each call completes `op` exactly once. */
#ifndef SERVICE_QUEUES_BOOKMARKS_H
#define SERVICE_QUEUES_BOOKMARKS_H

#include "node/cluster/cluster_op.h"
#include "node/cluster/metadata/queues/bookmarks.h"
#include "node/session/session.h"

/* Works like metadata_bookmark on this node's view. */
const Flotilla__Bookmark *view_bookmark(const struct service *s, const Flotilla__Bookmark *key);
/* Waits until the view has every bookmark that was stored before this call. */
void bookmarks_catch_up(const struct service *s, struct cluster_op *op, void (*cb)(struct cluster_op *op));
/* Sets the record's expiry, and stores it. A `lifetime_ms` of 0 deletes it. Fails like bookmarks_apply. */
void bookmarks_store(const struct session *session, struct cluster_op *op, Flotilla__Bookmark *record,
                     uint64_t expected_version, int64_t lifetime_ms, void (*cb)(struct cluster_op *op));

#endif
