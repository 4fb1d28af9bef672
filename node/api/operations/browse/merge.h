/* A k-way merge of logs by timestamp, in pages (docs/decisions/0062-http-clients-keep-the-state.md).
 *
 * Each log is a *source*, whose *rank* is the time of its next match. The caller performs *steps* that read
 * the sources with the lowest ranks. The merge then takes matches until the lowest rank belongs to a source
 * that has none left. Ranks decide only the order. The positions alone ensure that each match appears once,
 * whatever timestamps the producers have set. All memory belongs to the call. */
#ifndef API_OPERATIONS_BROWSE_MERGE_H
#define API_OPERATIONS_BROWSE_MERGE_H

#include "node/api/call.h"

#define MERGE_RANK_UNKNOWN INT64_MIN

struct merge_source {
    /* Set by the caller after each step. A cursor keeps all sources that are not complete. */
    enum { SOURCE_COMPLETE, SOURCE_OPEN, SOURCE_SKIPPED } state;
    int64_t position; /* The next offset, or going backward the one after it. -1 before the first step. */
    int64_t window;   /* The number of offsets that a backward step reads. */
    int64_t start_offset, end_offset; /* Kept only with `has_ranges`. */

    /* Read-only. */
    json_t *matches; /* Those of the last step, or NULL. */
    size_t taken;
    const json_t *next; /* The first match that is not taken, or NULL. */
    int64_t step_rank;  /* The rank at which the last step ended. */
    int64_t rank;       /* The rank of `next`, or else `step_rank`. */
};

struct merge {
    /* Set by the caller before merge_init. */
    struct api_call *call;
    bool is_backward, has_ranges;
    uint32_t tag; /* Ties a cursor to the topic or queue. */
    uint32_t source_count;
    size_t wanted; /* The matches that the page still lacks. */

    /* Read-only. */
    struct merge_source *sources;
    struct merge_source **active; /* Those that are open or have a match, by rank. Set by merge_sort. */
    size_t active_count;
    json_t *page; /* The matches that were taken. */
};

/* Allocates the sources, which start as complete. */
void merge_init(struct merge *m);
void merge_open_source(struct merge *m, uint32_t index, int64_t position);
/* Opens the sources that a cursor names. Returns false if it is malformed, or has another tag or order. */
bool merge_decode_cursor(struct merge *m, const char *cursor);
/* Returns a new string that is safe in URLs, or NULL if no source is active. Needs a current merge_sort. */
json_t *merge_encode_cursor(const struct merge *m);

/* Gives a source without `next` the result of a step. `matches` is an array of objects with "offset" and
 * "timestamp_ms", in the merge's direction; the merge adds a reference. `last` is NULL, or has the
 * "timestamp_ms" at which the step ended. */
void merge_add_matches(struct merge *m, struct merge_source *source, json_t *matches, const json_t *last);
/* Moves matches to `page`, until it is full or the source with the lowest rank needs a step. */
void merge_take(struct merge *m);
void merge_sort(struct merge *m);

#endif
