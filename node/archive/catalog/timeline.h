/* Converts between the times in an archive, which are those of the cluster that wrote it, and the timestamps
 * that its clients saw (docs/decisions/0013-cluster-time.md). It needs only the archive, because the cluster
 * that reads it has a time of its own.
 *
 * A timeline may be NULL, which means that the two have never differed. A value below 1 or after the year
 * 9999 is returned as it is. */
#ifndef ARCHIVE_CATALOG_TIMELINE_H
#define ARCHIVE_CATALOG_TIMELINE_H

#include "proto/schema/archive.pb-c.h"

enum { TIMELINE_MARKS_MAX = 64 };

/* A message with its storage. It points into itself, so it must not be moved. */
struct timeline {
    Flotilla__Archive__Timeline message;
    int64_t times_ms[TIMELINE_MARKS_MAX + 1], leads_ms[TIMELINE_MARKS_MAX + 1];
};

/* Notes in `h` that the cluster time is `lead_ms` ahead of the wall time at that cut. `h` must have the
 * timeline of the previous cut, whose time is `previous_ms`. Afterwards it may point into `storage`. */
void timeline_extend(struct timeline *storage, Flotilla__Archive__Header *h, int64_t previous_ms,
                     int64_t lead_ms);

/* Returns the timestamp to show for a time in the archive. */
int64_t timeline_timestamp(const Flotilla__Archive__Timeline *t, int64_t time_ms);
/* Returns the latest time whose timestamp is at most this one. */
int64_t timeline_time(const Flotilla__Archive__Timeline *t, int64_t timestamp_ms);

#endif
