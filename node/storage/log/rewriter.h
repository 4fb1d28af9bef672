/* The worker's side of a rewrite (log_rewrite.h): copies a run of neighbouring segments through the filter
 * into one new segment, a chunk at a time.
 *
 * Nothing is written until the output first differs from the input, so a segment that does not change is only
 * read. If it does change, the identical prefix is copied last. */
#ifndef STORAGE_LOG_REWRITER_H
#define STORAGE_LOG_REWRITER_H

#include "node/storage/log/log_rewrite.h"
#include "node/storage/segment/segment.h"
#include "node/storage/segment/walker.h"

enum { REWRITER_CHUNK_BYTES = 1024 * 1024 };

enum rewriter_state {
    REWRITER_FILTERING,
    REWRITER_SOURCE_DONE, /* The caller must call rewriter_add or rewriter_finish. */
    REWRITER_FINISHING,
    REWRITER_PREPARED, /* The new segment is durable and ready for swap_run. */
};

struct rewriter {
    enum rewriter_state state; /* read-only, like the next fields */
    struct segment *output;  /* Holds one reference. */
    bool is_changed;         /* True if the output differs from the first source. */
    struct segment *source;  /* The segment that is being read. Holds one reference. */
    struct walker walker;
    /* Results of the last step. */
    int status;
    bool read_failed;  /* True if the status comes from the source, at walker.at. */
    bool needs_memory; /* The filter returned LOG_TOO_LARGE. The next step adds to these results. */
    uint64_t read_bytes;
    uint64_t written_bytes;

    const struct log_rewrite_req *req; /* private from here */
    const char *directory;
    size_t max_batch_bytes;
    struct segment *first; /* Holds one reference. */
    uint64_t prefix_bytes; /* Size of the prefix that the output shares with the first source. */
    uint64_t source_end;
    struct env_file *source_file;
    struct env_file *output_file;
    struct batch_gap gap; /* The removed entries that are not in the output yet; empty if index is 0. */
    struct bytes scratch;
    struct bytes buffer; /* Output that belongs at buffer_position. */
    uint64_t buffer_position;
    uint64_t unsynced_bytes;
};

/* Begins a run with the sealed segment `first`. `req` and `directory` must outlive the rewriter. */
void rewriter_init(struct rewriter *c, const struct log_rewrite_req *req, const char *directory,
                   size_t max_batch_bytes, struct segment *first);
/* Frees the memory. The files must be closed, by the last step or by rewriter_discard. */
void rewriter_close(struct rewriter *c);
/* Continues the run with the next segment of the log. */
void rewriter_add(struct rewriter *c, struct segment *next);
/* Ends a run whose output has changed. The following steps lead to REWRITER_PREPARED. */
void rewriter_finish(struct rewriter *c);

/* Processes about one chunk, and stores the results in `c`. [worker] */
void rewriter_step(struct rewriter *c);
/* Closes the files and deletes the output. [worker] */
void rewriter_discard(struct rewriter *c);

#endif
