/* Frees the files of a log that is not open, because opening it needs space itself: the WAL's records must be
 * copied, indexes written and holes filled (decision 4).
 *
 * If another replica has deleted every entry of the log, all segments are removed, and the journal marks the
 * replica as corrupt first. Otherwise only deleted segments that the snapshot covers are removed. */
#ifndef STORAGE_LOG_LOG_UNOPENED_H
#define STORAGE_LOG_LOG_UNOPENED_H

#include "node/storage/log/log.h"

/* The start of the leader's log. All entries before it are committed. */
struct deleted_prefix {
    uint64_t end_index;
    uint64_t last_term; /* 0 if unknown. */
};

/* Calls `cb` exactly once, and never from inside this call. `options` is copied and needs a journal. Its
 * strings must stay valid, and the log closed, until then. An error only leaves more files in place. */
void log_free_unopened(const struct log_options *options, struct deleted_prefix deleted,
                       void (*cb)(void *data), void *data);

#endif
