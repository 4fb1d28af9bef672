/* Iterates over the batches of a segment file from a known log position. It blocks, so it is for worker
 * threads and start-up. */
#ifndef STORAGE_SEGMENT_WALKER_H
#define STORAGE_SEGMENT_WALKER_H

#include "node/env/env.h"
#include "node/storage/position.h"

struct walker {
    /* Position of the next batch. After an error, the position of the batch that failed. */
    struct log_position at;
    struct env_file *file; /* private from here */
    uint64_t end;
    size_t max_batch_bytes;
    bool check_crc;
    unsigned char *chunk;
    size_t capacity;
    size_t size;
    size_t read_bytes;
    uint64_t chunk_position;
};

/* Starts a scan that stops at byte `end`. If `check_crc` is true, each batch is read completely and its CRC
 * is verified. Otherwise only the headers of data batches are read, and control batches are read completely
 * without that check. The caller keeps ownership of the file. */
void walker_init(struct walker *w, struct env_file *file, const struct log_position *from, uint64_t end,
                 size_t max_batch_bytes, bool check_crc);
void walker_close(struct walker *w);
/* Reads the next batch. Returns 1 on success, 0 at the end, ERR_CORRUPT if the data at w->at does not
 * continue the log, or an I/O error. If `bytes` is not NULL and the batch was read completely, it points to
 * the batch until the next call. */
int walker_next(struct walker *w, struct batch_header *header, const unsigned char **bytes);

/* Advance w->at to the start of the batch that contains `index` or `offset`. Return 1 if it was found, 0 if
 * the end was reached first, or an error. */
int walker_seek_index(struct walker *w, uint64_t index);
int walker_seek_offset(struct walker *w, int64_t offset);

#endif
