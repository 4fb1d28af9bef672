/* Reads extents of one data object with a single request, and verifies and converts them on a worker. All
 * functions and callbacks run on the event loop. */
#ifndef ARCHIVE_CATALOG_FETCH_H
#define ARCHIVE_CATALOG_FETCH_H

#include "node/archive/catalog/catalog.h"

/* What a user of this module keeps in flight. One fetch alone may be larger. */
enum { FETCHES_MAX = 16, FETCHES_MAX_BYTES = 48 << 20 };

/* The results are copies, so that a small one does not keep the whole object in memory. */
struct fetched_extent {
    Flotilla__Archive__Extent extent;
    const void *data;
    struct slice snapshot;     /* Result: a packed SnapshotRecord, if the extent is one. */
    struct log_entry *entries; /* Result otherwise. */
    unsigned entry_count;
};

struct fetch {
    void *data;
    struct list node;       /* For the caller. */
    uint64_t position, end; /* The range to read. It covers the extents, and the caller may widen it. */
    struct fetched_extent *extents; /* read-only from here */
    size_t count;
    bool is_done;
    bool is_invalid;    /* The object could be read, but has the wrong content. */
    struct error error; /* None, or one of bucket.h, which names the object. */
    struct env *env;    /* private from here */
    struct bucket_req req;
    struct env_work job;
    bool is_working;
    void (*cb)(struct fetch *f);
};

struct fetch *fetch_create(struct env *env, void *data);
/* Copies the extent, which must be in the same object as the earlier ones. */
void fetch_add(struct fetch *f, const Flotilla__Archive__Extent *extent, const void *data);
/* Starts a fetch with at least one extent. `cb` never runs from inside this call. */
void fetch_start(struct fetch *f, struct bucket *b, void (*cb)(struct fetch *f));
/* Removes the fetch from its list, prevents the callback, and frees the results. */
void fetch_destroy(struct fetch *f);

/* Returns true if the status of a read blames the object, and not the store or the way to it. */
bool fetch_status_is_damage(int status);

#endif
