/* The encoded audit events that wait for one destination, and the count of those that it will never get.
 *
 * A queue has a FIFO lane for the main log and one for the overflow log. Each passes one batch at a time to
 * the writer, and repeats a failed batch unchanged, so the writer can recognize it. The overflow lane pauses
 * while the main lane fails, because both may compete for the destination.
 *
 * Invariant: a queued line is never dropped. The limit audit_buffer_bytes rejects new ones instead.
 * All functions run on the event loop. */
#ifndef SECURITY_AUDIT_QUEUE_H
#define SECURITY_AUDIT_QUEUE_H

#include "node/base/logger.h"
#include "node/security/audit_shares.h"

/* audit_queue_save stores the values of these two enums, and of enum audit_destination. */
enum audit_lane { AUDIT_MAIN = 0, AUDIT_OVERFLOW = 1, AUDIT_LANES };
enum audit_level {
    AUDIT_ROUTINE = 0,
    AUDIT_CHANGED = 1, /* A successful change. */
    AUDIT_WARNING = 2, /* A failure, a denial or a report of dropped events. */
};

/* A batch ends with the line that reaches one of these. */
enum { AUDIT_BATCH_LINES = 256, AUDIT_BATCH_BYTES = 48 * 1024 };

struct audit_line {
    struct slice text; /* A JSON object in ASCII, without a line feed. */
    int64_t time_ms;
    enum audit_level level;
};

/* Does not change between the call of the writer and audit_batch_end, so a worker may read it. */
struct audit_batch {
    enum audit_lane lane;
    size_t count; /* At least 1. */
    const struct audit_line *lines[AUDIT_BATCH_LINES];
};

struct audit_writer {
    /* Starts to write the batch, and calls audit_batch_end exactly once, possibly before it returns. */
    void (*write)(void *data, struct audit_batch *batch);
    void *data;
    uint64_t patience_ms; /* Failures count as errors once the lane has made no progress for this long. */
};

/* Reports that the destination has the first `written` lines. `status` is 0 if those are all. ERR_NOT_PRIMARY
 * never counts as an error, because a standby is expected to wait. */
void audit_batch_end(struct audit_batch *batch, size_t written, int status);

struct audit_queue *audit_queue_create(struct env *env, struct logger *logger, struct metrics *metrics,
                                       enum audit_destination destination);
/* No batch may be in flight. */
void audit_queue_destroy(struct audit_queue *q);
/* Starts or, with a zeroed struct, stops the writing. A batch that is in flight must still be ended. */
void audit_queue_set_writer(struct audit_queue *q, struct audit_writer writer);
/* Writes without further delay, and calls `drained` once each lane is empty, has failed again, or has ended a
 * batch after `timeout_ms`; possibly before it returns. */
void audit_queue_drain(struct audit_queue *q, uint64_t timeout_ms, void (*drained)(void *data), void *data);

/* ---- events ---- */

/* Charges `size` bytes to the origin's share. Returns the source for audit_queue_push, which must follow, or
 * NULL if the share is used up. */
struct audit_source *audit_queue_reserve(struct audit_queue *q, const struct audit_origin *origin,
                                         uint64_t size);
/* Queues a reference to the line. `source` is NULL, and `size` 0, for an event of the node itself. */
void audit_queue_push(struct audit_queue *q, enum audit_lane lane, const struct audit_line *line,
                      struct audit_source *source, uint64_t size);
/* Counts events that the destination will not get. */
void audit_queue_drop(struct audit_queue *q, const struct audit_origin *origin, uint64_t count,
                      int64_t wall_ms);

/* Encodes the report of a source's dropped events, and chooses its lane. The caller owns the result. */
typedef struct audit_line audit_summarize_fn(void *data, const struct audit_source *source,
                                             enum audit_lane *lane);
/* Queues the reports that are due, or with `is_final` all of them. A source has at most one report in the
 * queue until then, so they cannot pile up. Returns true if unreported drops remain. */
bool audit_queue_summarize(struct audit_queue *q, bool is_final, audit_summarize_fn *summarize, void *data);

/* ---- across a restart (docs/reference/disk-format.md) ---- */

/* Appends the queued lines to `out`, and returns their number. */
size_t audit_queue_save(const struct audit_queue *q, struct bytes *out);
/* Queues this destination's lines of `saved`, up to the limit. Returns the number of those that exceed it or
 * are corrupt. Call it before the first push. */
uint64_t audit_queue_restore(struct audit_queue *q, const struct bytes *saved, int64_t wall_ms);

#endif
