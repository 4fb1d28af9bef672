/* The aborted transactions of a log. The list is derived from the abort markers that the log holds
 * (proto/marker.h), so it follows appends, truncation, catch-up, retention and compaction, and survives a
 * restart. A transaction that wrote nothing to this log is not listed. */
#ifndef STORAGE_LOG_LOG_ABORTS_H
#define STORAGE_LOG_LOG_ABORTS_H

#include "node/storage/format.h"

struct log;

/* Calls `each` for the transactions that begin below `to_offset` and whose marker is at or after
 * `from_offset`, in the order of their markers. */
void log_each_abort(const struct log *log, int64_t from_offset, int64_t to_offset,
                    void (*each)(void *data, const struct log_abort *abort), void *data);

#endif
