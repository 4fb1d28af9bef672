/* Packs a full cut, and uploads its sections one at a time, so that neither an object nor a loop iteration
 * grows with the catalog. The sections of a cut that is never written are garbage, like any abandoned upload.
 */
#ifndef ARCHIVE_CATALOG_SECTIONS_H
#define ARCHIVE_CATALOG_SECTIONS_H

#include "node/archive/catalog/catalog.h"

struct section_writer {
    struct env *env;
    struct bucket *bucket;
    const struct catalog *catalog;     /* It must not change until the callback. */
    Flotilla__Archive__Header *header; /* Of the cut. The writer records the sections in it. */
    /* Receives 0 and a reference to the cut's content, or an error of bucket.h with `request.error`. */
    void (*cb)(struct section_writer *w, int status, struct slice content);
    struct bucket_req request; /* bucket_req_stop cancels the writer. */
    struct catalog_cursor at;  /* Private. */
};

/* The caller sets the fields up to `cb`, and zeroes the others. If the cut needs no section, `cb` runs from
 * inside this call. */
void section_writer_start(struct section_writer *w);

#endif
