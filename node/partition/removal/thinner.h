/* Reads the records of a batch, and builds a copy of the batch that has only some of them. The copy keeps the
 * base offset, the last offset delta, the leader epoch, the producer's fields and the codec. Its records are
 * copied byte for byte, so their offsets and timestamps stay the same.
 *
 * A zeroed thinner is ready for use, and reuses its buffers from batch to batch. It belongs to one thread at
 * a time, which may be a worker. */
#ifndef PARTITION_REMOVAL_THINNER_H
#define PARTITION_REMOVAL_THINNER_H

#include "node/partition/removal/offset_set.h"
#include "node/storage/log/log_rewrite.h"
#include "proto/batch.h"

struct thinner {
    int32_t kept_count;         /* Read-only: number of records kept so far. */
    struct batch_header header; /* private from here */
    struct bytes uncompressed;
    struct reader unread;
    const unsigned char *current; /* Start of the record that was read last. */
    int64_t current_timestamp_ms;
    /* The kept records follow the space for a header in `uncompressed`. They overwrite the decompressed
     * records that have been read, so a large batch is in memory only once. */
    size_t kept_size;
    int64_t kept_max_timestamp_ms;
    struct codec_encoder *encoder;
};

/* Starts on a complete batch, which must stay valid until thinner_finish. Returns 0, ERR_OUT_OF_MEMORY, or
 * ERR_CORRUPT if any of its records cannot be decoded or they would not fit into an uncompressed batch. It
 * returns ERR_TOO_LARGE if it cannot tell without decompressing more than `max_bytes`. */
int thinner_start(struct thinner *t, const struct batch_header *header, const void *batch, size_t max_bytes);
/* Reads the next record, without its timestamp and headers. Returns false at the end of the batch. */
bool thinner_next(struct thinner *t, struct record *record);
/* Adds the record that was read last to the copy. Its key and value become invalid. */
void thinner_keep(struct thinner *t);
/* Appends the sealed copy to the empty `out`. `level` is as for codec_compress. The copy can be larger than
 * the original, and is uncompressed if it would otherwise exceed BATCH_MAX_SIZE. Returns 0 or
 * ERR_OUT_OF_MEMORY. */
int thinner_finish(struct thinner *t, int level, struct bytes *out);
/* Appends a sealed copy without any records to the empty `out`. */
void thinner_encode_empty(const struct batch_header *header, struct bytes *out);
/* Decides about a batch that must lose its records in `removed`, and appends the copy of LOG_REPLACE to the
 * empty `out`. A marker stays, and so does a batch that cannot be decoded, unless all its offsets are
 * removed. Returns 0, or ERR_TOO_LARGE or ERR_OUT_OF_MEMORY with LOG_KEEP. */
int thinner_remove(struct thinner *t, const struct batch_header *header, const void *batch,
                   const struct offset_set *removed, size_t max_bytes, enum log_verdict *verdict,
                   struct bytes *out);
void thinner_close(struct thinner *t);

#endif
