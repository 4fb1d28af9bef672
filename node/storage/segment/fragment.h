/* A fragment is a run of records inside an uncompressed batch, which can be read without the rest of the
 * batch. Its description is derived from verified bytes, and has a checksum of its own. A description that is
 * wrong or outdated therefore costs only the read of the complete batch. */
#ifndef STORAGE_SEGMENT_FRAGMENT_H
#define STORAGE_SEGMENT_FRAGMENT_H

#include "node/base/buf.h"
#include "node/storage/position.h"

struct env_file;
struct record_run;

struct log_fragment {
    int64_t offset;
    uint32_t count;    /* Of the records. 0 means that there is no fragment. */
    uint32_t position; /* In bytes, from the end of the batch's header. */
    uint32_t size;
    uint32_t crc; /* It also covers the offset, and the fields of the header that give the timestamps. */
};

/* Describes `run`, which has `size` bytes at `position` of the batch's `records`. */
struct log_fragment log_fragment_of(const struct record_run *run, const unsigned char *records,
                                    size_t position, size_t size);
/* Reads the fragment from the batch at `position` of the file. Returns a new buffer with a batch of only
 * these records and no producer, or NULL after any mismatch or error. [worker] */
struct buf *log_fragment_read(const struct log_fragment *f, struct env_file *file, uint64_t position);

#endif
