/* A cursor reads the committed batches of one partition in order, and reports when more become available. It
 * is the basis of protocols that push records. Flow control is left to the frontend, which decides when to
 * read and how much.
 *
 *   cursor_open --> opened --> (readable --> cursor_read --> read)* --> failed
 *
 * Invariants: at most one read is in flight. A cursor belongs to one leadership of this node and fails when
 * that ends, or when its session loses the right to read the topic. No callback fires from inside a cursor
 * function, or after cursor_close. */
#ifndef SERVICE_DATA_CURSOR_H
#define SERVICE_DATA_CURSOR_H

#include "node/base/buf.h"
#include "node/partition/skips.h"
#include "node/partition/transactions/isolation.h"
#include "node/service/partition_call.h"

struct cursor;

struct cursor_position {
    int64_t next_offset;
    /* The high watermark or, with read_committed, the last stable offset at the time of the last read. */
    int64_t readable_end;
    int64_t log_start_offset;
    const struct offset_set *skips; /* Valid only while `opened` reports 0 or ERR_OFFSET_OUT_OF_RANGE. */
    struct route route;
};

struct cursor_records {
    /* Complete batches, back to back. The callback takes ownership of the references, but not of the
     * array. There are none if the cursor has passed only hidden batches, or has begun to wait for the
     * bucket. */
    struct slice *chunks;
    unsigned chunk_count;
    size_t size_bytes;
    uint32_t throttle_ms; /* Time for which the fetch quota forbids another read on this connection. */
};

/* Every callback may close the cursor. After an error, cursor_close is the only valid call. */
struct cursor_callbacks {
    /* Called when opening completes. `status` is 0, an error from partition_call.h, or
     * ERR_OFFSET_OUT_OF_RANGE for an offset below the log start offset. */
    void (*opened)(void *data, int status);
    /* Called when the readable end has advanced, or the bucket has responded. */
    void (*readable)(void *data);
    void (*read)(void *data, const struct cursor_records *records);
    /* Called when a read has failed, this node no longer leads the partition, or the right was revoked. */
    void (*failed)(void *data, int status);
    /* Returns how many of `wanted_bytes` fit into memory now. Called when a read from disk starts, which may
     * be long after cursor_read. */
    size_t (*limit_read)(void *data, size_t wanted_bytes);
};

/* Opens a cursor at `offset`. Its reads are filtered (struct isolation). `session` and `callbacks` must
 * remain valid until cursor_close, which must also be called after an error. */
struct cursor *cursor_open(const struct session *session, struct partition_id id, int64_t offset,
                           bool read_committed, const struct cursor_callbacks *callbacks, void *data);
void cursor_close(struct cursor *cursor);

const struct cursor_position *cursor_position(const struct cursor *cursor);
/* Returns true if the cursor is open, no read is in flight, and a read would return records or an error. */
bool cursor_is_readable(const struct cursor *cursor);
/* Reads up to `max_bytes`, but at least one batch, and charges them to the fetch quota. Requires
 * cursor_is_readable. */
void cursor_read(struct cursor *cursor, size_t max_bytes);

#endif
