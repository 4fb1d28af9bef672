/* Fetches committed records and converts them to JSON, for the operations that read and follow a topic. */
#ifndef API_OPERATIONS_RECORDS_H
#define API_OPERATIONS_RECORDS_H

#include "node/api/values.h"
#include "node/env/decode_pool.h"
#include "node/selector/content.h"
#include "node/service/data/fetch.h"

/* The caller sets `partitions`, `partition_count`, `max_bytes` and `max_wait_ms` of `fetch`, and the next two
 * fields. */
struct record_fetch {
    struct fetch_call fetch;
    size_t room; /* The number of records that still fit. */
    /* Gets an array of records for each partition. The `next_offset` of a partition without an error follows
     * them. */
    void (*done)(struct api_call *call, json_t *records);
    /* If true, only the records that match the call's arguments "key", "filter" and "search" are returned.
     * The filter must be valid. */
    bool selects;
    char warning[CONTENT_TEXT_SIZE]; /* A result; see record_search_warning. */
    size_t bytes;                    /* The remaining fields are private. */
    struct fetch_limits limits;
    const char *key;
    struct record_search *search;
    uint64_t cost; /* The nanoseconds that the selection has taken. */
    struct slice *chunks;
    json_t *records;
    struct decode_job job; /* Used if a batch is compressed, or records are selected. */
};

/* Starts the fetch, which becomes the call's state. A cancellation ends its wait. */
void records_fetch(struct api_call *call, struct record_fetch *r);
/* Returns the details for a partition's error, or NULL. */
const char *records_explain(int status);

#endif
