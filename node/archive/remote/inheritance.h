/* The archives in which a restored cluster still has remote objects (docs/internals/remote-storage.md). */
#ifndef ARCHIVE_REMOTE_INHERITANCE_H
#define ARCHIVE_REMOTE_INHERITANCE_H

#include "node/archive/remote/location.h"
#include "node/remote/walk.h"

enum { INHERITED_URLS_MAX = REMOTE_SOURCES_MAX - 1 };

/* Sets `packed` to the Location with which a cluster starts after it has restored `archived` from `url`, or
 * to none if it needs none. `restarted_ms` is that of the new struct archive_meta. The result is
 * deterministic. Returns 0 or ERR_TOO_LARGE. */
int inheritance_pack(const struct archive_meta *archived, const char *url, int64_t restarted_ms,
                     struct slice *packed, struct error *error);

/* Fills the empty list with `first`, which was opened with `options`, and opens the Location's other archives
 * after it. After a failure, the list is empty. */
int inheritance_open(struct remote_buckets *list, struct bucket *first, struct bucket_options options,
                     const Flotilla__Remote__Location *l, struct error *error);
/* Closes all but the first bucket, and empties the list. */
void inheritance_close(struct remote_buckets *list);

#endif
