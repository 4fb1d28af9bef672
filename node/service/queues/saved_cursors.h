/* Stores the position of a consumer that has no queue, so that its next connection finds it on any node.
 * The frontend chooses the key and interprets the record. Each call completes `op` exactly once. */
#ifndef SERVICE_QUEUES_SAVED_CURSORS_H
#define SERVICE_QUEUES_SAVED_CURSORS_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/metadata/queues/saved_cursors.h"
#include "node/session/session.h"

/* Works like metadata_saved_cursor on this node's view. */
const Flotilla__SavedCursor *view_saved_cursor(const struct service *s, const Flotilla__SavedCursor *key);
/* Likewise for metadata_saved_cursor_from. */
const Flotilla__SavedCursor *view_saved_cursor_from(const struct service *s, const Flotilla__SavedCursor *key,
                                                    size_t skip);
/* Waits until the view has every saved cursor that was stored before this call. */
void saved_cursors_catch_up(const struct service *s, struct cluster_op *op,
                            void (*cb)(struct cluster_op *op));
/* Sets the record's expiry, and stores it. A `lifetime_ms` of 0 deletes it. Fails like saved_cursors_apply.
 */
void saved_cursors_store(const struct session *session, struct cluster_op *op, Flotilla__SavedCursor *record,
                         uint64_t expected_version, int64_t lifetime_ms, void (*cb)(struct cluster_op *op));

#endif
