/* The trace index of a log, which narrows the search for a trace id (proto/trace_id.h) to a few ranges of
 * offsets. It is built from the segment files, so appends do no work for it.
 *
 * The index only excludes records. Whatever it does not cover is reported as a range to read, so its state
 * affects the speed of a search and never the result. For the same reason, its errors do not fail the log.
 *
 * All functions run on the event loop. A callback never runs from inside the submitting call, and log_close
 * waits for it. */
#ifndef STORAGE_LOG_LOG_TRACE_H
#define STORAGE_LOG_LOG_TRACE_H

#include "node/storage/trace/offset_range.h"
#include "proto/bytes.h"

struct log;

/* Returns the size of the batches that wait to be indexed, or whose index was not checked since the log was
 * opened. */
uint64_t log_trace_backlog_bytes(const struct log *log);

/* `bytes` is the size of the batches that were indexed. */
typedef void (*log_trace_extend_cb)(void *data, int status, uint64_t bytes);
/* Indexes a few more MiB of the entries up to `last_index`, which must be committed. Returns 0 if `cb` will
 * be called, ERR_IN_USE while another extension runs, ERR_NOT_FOUND if too little is left to index, or
 * another error if the log cannot be written. */
int log_trace_extend(struct log *log, uint64_t last_index, log_trace_extend_cb cb, void *data);

/* The caller zeroes the request once, keeps it in place until the callback, and finally closes `ranges`. */
struct log_trace_lookup {
    /* Result: a struct offset_range for each run of records that may have the id, in order. They may begin
     * below the requested offset. */
    struct bytes ranges;
    int64_t end_offset; /* Result: where the next lookup starts. It is above the requested offset. */
};
/* Looks up a trace_id_hash in the segment that has `offset`. Returns true if the result is set and `cb` is
 * not called. */
bool log_trace_lookup(struct log *log, struct log_trace_lookup *req, int64_t offset, uint32_t hash,
                      void (*cb)(struct log_trace_lookup *req));

#endif
