/* Visits the objects of a remote log, for the sweep, for verification and for copies. It reads the pages
 * directly from buckets, and not through the cache. All functions and callbacks run on the event loop. */
#ifndef REMOTE_WALK_H
#define REMOTE_WALK_H

#include "node/remote/remote_log.h"

enum { REMOTE_SOURCES_MAX = 5 };

/* The archives that may have an object, in the order in which they are tried. */
struct remote_buckets {
    struct bucket *items[REMOTE_SOURCES_MAX];
    size_t count;
};

/* The caller owns the walk, which starts out zeroed. */
struct remote_walk {
    void *data;
    struct remote_part part; /* Result: a page or a chunk. Its object has `position + size` bytes. */
    bool is_done;            /* Result: no object is left, and `part` is not set. */
    struct error error;
    struct remote_walk_state *state; /* private */
};

/* Copies the log. The buckets must outlive the walk. */
void remote_walk_start(struct remote_walk *w, struct env *env, struct remote_buckets buckets,
                       uint64_t raft_group_id, const struct remote_log *log);
/* Advances to the next object that has not been trimmed, in offset order, with a page before its children.
 * `cb` runs once unless the walk is closed, and never from inside this call. It receives 0 or an error of
 * bucket.h. After an error, `part` is the page that could not be read, and the next call skips its children.
 */
void remote_walk_next(struct remote_walk *w, void (*cb)(struct remote_walk *w, int status));
/* May be called at any time, also inside the callback. The walk may then be started again. */
void remote_walk_close(struct remote_walk *w);

/* Verifies a whole object: its Listing, and each block of a chunk. Returns 0 or ERR_CORRUPT. May run on any
 * thread. */
int remote_object_verify(const struct remote_part *part, const void *data, size_t size);

#endif
