/* Downloads the snapshots and entries of many Raft groups, and delivers each group's in order. Groups share
 * objects, so it reads object by object and ahead of its consumer, with a limit on the bytes in memory. All
 * functions and callbacks run on the event loop. */
#ifndef ARCHIVE_CATALOG_READER_H
#define ARCHIVE_CATALOG_READER_H

#include "node/archive/catalog/catalog.h"

struct archive_reader;

struct reader_source {
    const struct catalog_group *group;
    bool wants_snapshot; /* If the group has one, it is delivered before the entries. */
    uint64_t from_index; /* Extents that end below this index are omitted. UINT64_MAX omits all. */
    void *data;
};

/* No callback runs from inside a function of this header. Each may pause or destroy the reader. */
struct reader_callbacks {
    /* Receives a packed SnapshotRecord. Use slice_ref to keep it. */
    void (*snapshot)(const struct reader_source *source, struct slice record);
    /* Receives all entries of one extent, verified. Use slice_ref to keep their bytes. */
    void (*entries)(const struct reader_source *source, const Flotilla__Archive__Extent *extent,
                    const struct log_entry *entries, unsigned count);
    /* Is called last. `error` is NULL, or one of bucket.h. `object` is then the extent that could not be
     * read. */
    void (*done)(void *data, const Flotilla__Archive__Extent *object, const struct error *error);
};

/* Copies `sources`. Their groups must stay unchanged until the reader is destroyed. */
struct archive_reader *archive_reader_create(struct env *env, struct bucket *b,
                                             const struct reader_source *sources, size_t count,
                                             const struct reader_callbacks *callbacks, void *data);
/* Stops what is left. Accepts NULL. */
void archive_reader_destroy(struct archive_reader *r);
/* Makes the reader continue after damage. It passes each source that needs damaged bytes to `damaged`, which
 * must not destroy the reader, and delivers nothing more of that source. */
void archive_reader_skip_damage(struct archive_reader *r,
                                void (*damaged)(const struct reader_source *source));
/* While the reader is paused, it delivers nothing. */
void archive_reader_pause(struct archive_reader *r, bool is_paused);

struct metadata;
struct archived_metadata_req {
    void *data;
    struct metadata *metadata; /* Result. The callback takes it over. */
    uint64_t bad_cut;          /* After a failure, the number in the name of the object that caused it. */
    struct error error;
    struct archived_metadata *load; /* private */
};
/* Computes the cluster metadata as of the catalog's cut. The catalog must stay unchanged until `cb`, which
 * receives 0, an error of bucket.h, or ERR_UNSUPPORTED_VERSION. */
void archived_metadata_load(struct archived_metadata_req *req, struct env *env, struct bucket *b,
                            const struct catalog *catalog,
                            void (*cb)(struct archived_metadata_req *req, int status));
/* Prevents the callback. Has no effect on a zeroed or completed request. */
void archived_metadata_stop(struct archived_metadata_req *req);

#endif
