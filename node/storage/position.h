/* A log position: the byte position of a batch, and the index, offset and term that it must have. Stepping
 * from a known position validates the fields that a batch's CRC does not cover: the base offset must be
 * contiguous, and the leader epoch must equal the current term. */
#ifndef STORAGE_POSITION_H
#define STORAGE_POSITION_H

#include "proto/batch.h"

struct log_position {
    uint64_t position; /* Byte position of the next batch in its segment. */
    uint64_t index;    /* Raft index of the next batch. */
    int64_t offset;    /* Base offset that the next data batch must have. */
    uint64_t term;     /* Term of the previous entry. If 0 (unknown), the next batch's term is accepted. */
    /* Greatest timestamp of the earlier records in the segment; -1 if there are none. */
    int64_t max_timestamp_ms;
    /* Hash of the CRCs of the earlier batches in the segment, in order. Two positions thereby identify the
     * batches between them. */
    uint64_t digest;
};

enum { LOG_POSITION_NEED_MORE = 0, LOG_POSITION_ADVANCED = 1 };

/* Validates the batch at `data`. If `check_crc` is false, only the header of a data batch needs to be
 * available. Returns:
 * - LOG_POSITION_ADVANCED if the batch continues the log. `at` is moved past it, and past all
 *   entries that it stands for if it is a gap.
 * - LOG_POSITION_NEED_MORE if header->size bytes are needed to decide.
 * - ERR_CORRUPT if the batch is invalid or does not continue the log. */
int log_position_advance(struct log_position *at, const unsigned char *data, size_t available,
                         size_t max_batch_bytes, bool check_crc, struct batch_header *header);

#endif
