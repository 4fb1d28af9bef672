/* Reads a segment's index file: a header, and records of one size in the order of their positions (decision
 * 8). All functions block. [worker]
 *
 * Invariant: each valid record describes synced bytes of the segment. A record is therefore appended after
 * the segment's sync, and removed durably before its truncation. Any record may be lost, which costs a longer
 * scan, so readers skip invalid ones. */
#ifndef STORAGE_SEGMENT_INDEX_FILE_H
#define STORAGE_SEGMENT_INDEX_FILE_H

#include "node/storage/format.h"
#include "node/storage/segment/aborts.h"
#include "node/storage/segment/index.h"

struct index_file {
    struct env_file *file;
    uint64_t size;
    struct segment_header header;
};

/* Opens the file and reads its header. Returns 0, ERR_CORRUPT or an I/O error. After 0, the caller closes
 * `file`. */
int index_file_open(struct index_file *f, struct env *env, const char *path);
/* Calls `each` for the valid records from number `first` on, until it returns false. `end` is the file
 * position after the record. Returns 0 or an I/O error. */
int index_file_each(const struct index_file *f, uint64_t first,
                    bool (*each)(void *data, const struct index_record *record, uint64_t end), void *data);
/* Finds the newest checkpoint, and adds its aborted transactions to the empty list `aborts`. Returns the file
 * position after it, or 0 if there is none or an abort is missing. */
uint64_t index_file_checkpoint(const struct index_file *f, struct index_record *checkpoint,
                               struct segment_aborts *aborts);
/* Narrows `span` by a binary search among the records below the byte position `limit`. */
void index_file_narrow(const struct index_file *f, struct index_key key, uint64_t limit,
                       struct index_span *span);

#endif
