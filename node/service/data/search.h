/* Searches the committed records of a partition, forward or backward, in steps of limited work.
 *
 * A *position* lies between two offsets: a forward search continues at it, and a backward search just before
 * it. A step makes one fetch, and examines the records on a worker thread. A log can be read only forward, so
 * a backward step reads a *window* of offsets that ends at the position, and keeps the last matches. If the
 * window does not fit into the fetch, the step only makes it smaller.
 *
 * The errors are those of fetch.h, ERR_INVALID_SELECTOR, and
 * ERR_TOO_LARGE for a batch above SEARCH_BATCH_BYTES_MAX. */
#ifndef SERVICE_DATA_SEARCH_H
#define SERVICE_DATA_SEARCH_H

#include "node/env/async.h"
#include "node/selector/content.h"
#include "node/service/partition_call.h"
#include "proto/batch.h"

enum {
    SEARCH_BATCH_BYTES_MAX = 16 * 1024 * 1024, /* After decompression. */
    SEARCH_UNSTARTED = -1,
};

struct search_step {
    /* A canceled request no longer uses its session. */
    ASYNC_HEADER;

    /* Set by the caller. */
    struct partition_id id;
    bool is_backward;
    const char *key;    /* NULL matches all keys. */
    const char *filter; /* A selector; may be empty. */
    const char *text;   /* NULL, or the argument of record_search_create. */
    /* If not negative, a search that is unstarted begins at this time, inclusive, instead of at an end. */
    int64_t start_ms;
    size_t max_records; /* With 0, the step reads little, and stops before the first match. */
    /* Receives the matches in the order of the search, just before a successful callback. */
    void (*each)(struct search_step *step, const struct record *record);

    /* Set by the caller, and updated for the next step. */
    int64_t position; /* Or SEARCH_UNSTARTED. It is limited to the partition's range. */
    int64_t window;   /* 0 for the first step. */

    /* Results. */
    bool is_complete;
    uint64_t scanned;                /* The number of records that the position has passed. */
    char warning[CONTENT_TEXT_SIZE]; /* See record_search_warning. */
    /* The timestamp of a record next to the new position, if the step has seen one. */
    bool has_timestamp;
    int64_t timestamp_ms;

    /* Private. */
    struct search_op *op;
    void (*cb)(struct search_step *step, int status);
};

/* Returns 0, or ERR_INVALID_SELECTOR and a message that also explains how to search for text. */
int search_check_filter(const char *filter, struct error *error);
/* Performs one step on the local leader. Needs the right to read the topic, and charges the fetch quota. */
void service_search(const struct session *session, struct search_step *step,
                    void (*cb)(struct search_step *step, int status));

#endif
