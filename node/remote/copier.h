/* Makes the node's bucket hold every object of one remote log, encrypted with the current key. That adopts
 * the objects of another archive, duplicates those of another Raft group, and replaces an old key.
 *
 * A copier works on one object at a time, which limits both its memory and its share of the network. It skips
 * the objects that need nothing, so an interrupted copy is resumed by repeating it. It only reads the
 * sources. All functions and callbacks run on the event loop. */
#ifndef REMOTE_COPIER_H
#define REMOTE_COPIER_H

#include "node/remote/store.h"
#include "node/remote/walk.h"

/* The caller owns the copier, which starts out zeroed, and sets the first group of fields. What they point to
 * must outlive the copy. */
struct remote_copier {
    void *data;
    struct env *env;
    struct remote_store *store;
    struct bucket *target;         /* The store's own bucket. */
    struct remote_buckets sources; /* It includes the target if that can have the only copy of a page. */
    uint64_t source_group, target_group;
    /* The target's objects up to this offset need no verification, so only their key is checked. The copier
     * advances it, for a later attempt. */
    int64_t checked_offset;

    /* Read-only. */
    uint64_t done_bytes;   /* The progress, in the unit of remote_log_bytes. */
    unsigned lost_objects; /* Those that no archive has intact. */
    struct error error;    /* Names the current obstacle, or else the first lost object. */

    struct remote_copy *copy; /* Private; NULL while the copier is idle. */
};

/* Copies the log. `cb` runs once unless the copier is stopped, and never from inside this call. It receives
 * 0; ERR_CORRUPT if everything but the lost objects has been copied; or the error that has interrupted the
 * copy, which is ERR_UNREACHABLE if it can end by itself. */
void remote_copier_start(struct remote_copier *c, const struct remote_log *log,
                         void (*cb)(struct remote_copier *c, int status));
/* Ends the copy with ERR_CANCELED after the current object. Readers do not know the spare of an object
 * that is being replaced, so the copier repeats that write until it has been verified, however long that
 * takes. The callback still runs. */
void remote_copier_cancel(struct remote_copier *c);
/* Makes the copier idle immediately, without a callback. Has no effect on an idle copier. */
void remote_copier_stop(struct remote_copier *c);

#endif
