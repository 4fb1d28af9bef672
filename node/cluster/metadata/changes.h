/* Lists the latest changes of the metadata, so that a module that mirrors it visits only what has changed.
 * Callbacks would instead show a half-applied command, and could not be deferred.
 *
 * Each reader has its own cursor. The list is local to the node, and names only ids: a reader
 * looks up the present state, and may get an id repeatedly. For topics, see metadata_each_changed_topic. */
#ifndef CLUSTER_METADATA_CHANGES_H
#define CLUSTER_METADATA_CHANGES_H

#include <stdbool.h>
#include <stdint.h>

struct metadata;

enum { CHANGES_KEPT = 8192 };

/* Either callback may be NULL. Neither may change the metadata. */
struct change_visitor {
    /* The queue was created or deleted, or its record, effective settings or partitions have changed. */
    void (*queue)(void *data, uint64_t queue_id);
    void (*group_deleted)(void *data, uint64_t raft_group_id);
};

/* Visits the changes since `*cursor` in their order, and advances it. Returns false, and visits nothing, if
 * the caller must compare all of its state instead: for a cursor of 0, after a snapshot, and after more than
 * CHANGES_KEPT changes. */
bool metadata_read_changes(const struct metadata *m, uint64_t *cursor, struct change_visitor visitor,
                           void *data);

#endif
