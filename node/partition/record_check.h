/* A rule of a higher layer that every record of a produced batch must satisfy.
 *
 * The partition applies the rule during the pass that validates the batch, so it decompresses nothing twice.
 * A check may ask for further passes. The partition's later batches wait meanwhile.
 *
 *   begin --> visit each record --> end --> 0 or an error
 *     ^                              |
 *     +---------- resume <-----------+ RECORD_CHECK_PENDING
 *
 * `end` follows only a complete pass. An incomplete pass begins again, or its batch fails for another reason.
 * The visitor may run on a worker thread; the other functions run on the event loop. */
#ifndef PARTITION_RECORD_CHECK_H
#define PARTITION_RECORD_CHECK_H

#include "proto/record.h"

enum { RECORD_CHECK_PENDING = 1 };

struct record_check {
    /* Prepares a pass. Returns false, only if `on_worker` is false, if the pass needs a worker thread. */
    bool (*begin)(struct record_check *check, bool on_worker);
    size_t memory_bytes; /* Set by `begin`: what the pass may allocate regardless of the records. */
    size_t held_bytes;   /* Set before the visits: the memory that the decompressed records take. */
    struct record_visitor visitor;
    int (*end)(struct record_check *check);

    /* Set by the caller of `end`. After RECORD_CHECK_PENDING, the check calls `resume` exactly once, within a
     * few seconds, and never from inside `end`. */
    void (*resume)(void *data);
    void *resume_data;
};

/* A higher layer's rule for the reserved headers of a client's batch. */
struct header_check {
    /* Works like records_filter. It runs in each pass over a batch with such a header, on any thread. */
    bool (*filter)(struct header_check *check, const void *records, size_t size, int64_t base_timestamp_ms,
                   struct bytes *out);
    /* Runs on the event loop after each complete pass. Returns 0 or an error. */
    int (*authorize)(struct header_check *check, struct error *error);
};

enum { RECORD_ERRORS_MAX = 64 }; /* Limit on the errors that are reported for one batch. */

/* Explains why a check has rejected a record. */
struct record_error {
    uint32_t index; /* The record's position in its batch. */
    int status;
    char *message;
};

#endif
