/* Finds the transactions whose marker may have been in a hole. It reads the segment files itself, because a
 * blocked log does not show what follows its hole.
 *
 * A transaction that is open before the hole has not ended in it if the producer's next marker has the same
 * first offset. If that marker has another one, or the producer continues without a transaction, it has.
 * Otherwise the log cannot tell.
 *
 * The scan also finds the timestamps of the records next to the hole. */
#ifndef PARTITION_TRANSACTIONS_MARKER_SCAN_H
#define PARTITION_TRANSACTIONS_MARKER_SCAN_H

#include "node/base/id_map.h"
#include "node/env/env.h"
#include "node/storage/position.h"

/* In the order of their claim to an offset of the hole. */
enum transaction_end { ENDED_IN_HOLE, MAYBE_ENDED, ENDED_LATER };

struct cut_transaction {
    int64_t producer_id;
    int16_t producer_epoch;
    int64_t first_offset;
    int64_t next_offset; /* The first offset of the producer's next transaction, or INT64_MAX. */
    enum transaction_end end;
    bool is_aborted; /* False if the outcome is unknown. */
};

/* It starts out zeroed. */
struct marker_scan {
    /* Set by the caller. */
    struct env *env;
    char *directory;     /* Owned. */
    uint64_t from_index; /* The scan begins with the segment of this entry, */
    int64_t from_offset; /* and ignores the transactions below this offset. */
    int64_t hole_offset; /* The first offset of the hole. */

    struct id_map transactions; /* Result: struct cut_transaction, by producer id plus 1. */
    /* Result: the timestamps of the last record before the hole and of the first after it, or 0. */
    int64_t previous_ms, next_ms;
    bool is_done;

    struct bytes segments; /* private from here */
    struct bytes patch;    /* struct batch_header of the patch's batches, until the scan reaches them. */
    int64_t patch_offsets; /* The number of offsets that they cover, up to `hole_offset`. */
    size_t segment;
    struct log_position at;
    size_t undecided;
    bool has_next_record;
};

/* Adds a transaction that is open at `from_offset`, unless its producer has one. Returns it. */
struct cut_transaction *marker_scan_add(struct marker_scan *s, int64_t producer_id, int16_t epoch,
                                        int64_t first_offset);
/* Adds the complete batches just before `hole_offset` that an unfinished patch has not written yet. */
void marker_scan_add_patch(struct marker_scan *s, const unsigned char *batches, size_t size);
/* Reads a limited number of bytes. Returns 0, or an error after which it may be repeated. [worker] */
int marker_scan_step(struct marker_scan *s);
void marker_scan_close(struct marker_scan *s); /* Leaves it zeroed. */

#endif
