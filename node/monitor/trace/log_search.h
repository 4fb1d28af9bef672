/* Finds the records with a trace id in one log that this node leads, up to its high watermark at the start.
 *
 *      extend the index --> look up a segment --> read a range --> match its records, on a worker
 *                                  ^                   ^--------------------/ |
 *                                  \------------------------------------------/
 *
 * In the bucket, each chunk's filter takes the place of the index. The bucket is searched last, so its
 * failure hides no local record. A transient queue has no index, and is read completely. */
#ifndef MONITOR_TRACE_LOG_SEARCH_H
#define MONITOR_TRACE_LOG_SEARCH_H

#include "node/monitor/trace/tracer.h"
#include "proto/trace_id.h"

struct log_search;

struct log_search_callbacks {
    /* Receives the records on the disk, and then those in the bucket, each in offset order. Returns false to
     * end the search. */
    bool (*found)(void *data, const struct batch_header *batch, bool is_aborted, const struct record *record);
    /* Receives 0, ERR_NOT_LEADER or the error of a read. The search is already freed. */
    void (*done)(void *data, int status);
};

/* Returns 0 and sets `*search`, which is NULL if the log is empty, or returns ERR_NOT_LEADER. No callback
 * runs from inside this call. */
int log_search_start(struct service *s, struct tracer *tracer, uint32_t owner, uint64_t log_id,
                     const struct trace_id *id, const struct log_search_callbacks *callbacks, void *data,
                     struct log_search **search);
/* Prevents further callbacks and uses of the service. It must not be called from `found`. */
void log_search_stop(struct log_search *search);

#endif
