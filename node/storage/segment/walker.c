/* Implements the buffered scan over a segment's batches. */
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { WALKER_FIRST_CHUNK = 2048, WALKER_CHUNK = 128 * 1024, WALKER_CRC_CHUNK = 1024 * 1024 };

void walker_init(struct walker *w, struct env_file *file, const struct log_position *from, uint64_t end,
                 size_t max_batch_bytes, bool check_crc)
{
    *w = (struct walker){
        .at = *from, .file = file, .end = end, .max_batch_bytes = max_batch_bytes, .check_crc = check_crc};
}

void walker_close(struct walker *w)
{
    free(w->chunk);
    w->chunk = NULL;
}

/* Most searches for a header, and most scans after a crash, end after a few batches, so their reads grow only
 * with the distance. */
static size_t walker_chunk_size(const struct walker *w, size_t need)
{
    size_t size = w->check_crc ? min_size(WALKER_FIRST_CHUNK + w->read_bytes, WALKER_CRC_CHUNK)
                               : min_size(WALKER_FIRST_CHUNK + w->read_bytes / 4, WALKER_CHUNK);
    uint64_t left = w->end - w->at.position;

    if (size < need)
        size = need;
    return size < left ? size : (size_t)left;
}

/* Refills the chunk with at least `need` bytes from w->at on, or with all bytes up to the end. */
static int walker_fill(struct walker *w, size_t need)
{
    size_t size = walker_chunk_size(w, need);

    if (size > w->capacity) {
        free(w->chunk);
        w->chunk = memory_alloc(size);
        w->capacity = size;
    }
    ssize_t n = env_file_read(w->file, w->chunk, size, w->at.position);
    /* An unreadable sector further on must not fail this batch. */
    if (n == ERR_IO && need < size)
        n = env_file_read(w->file, w->chunk, need, w->at.position);
    w->chunk_position = w->at.position;
    w->size = n > 0 ? (size_t)n : 0;
    w->read_bytes += w->size;
    return n < 0 ? (int)n : 0;
}

static const unsigned char *walker_view(const struct walker *w, size_t *available)
{
    uint64_t chunk_end = w->chunk_position + w->size;

    if (w->at.position < w->chunk_position || w->at.position >= chunk_end) {
        *available = 0;
        return w->chunk;
    }
    *available = (size_t)(chunk_end - w->at.position);
    return w->chunk + (w->at.position - w->chunk_position);
}

int walker_next(struct walker *w, struct batch_header *header, const unsigned char **bytes)
{
    bool filled = false;

    if (w->at.position >= w->end)
        return 0;
    for (;;) {
        size_t available;
        const unsigned char *view = walker_view(w, &available);
        int result = log_position_advance(&w->at, view, available, w->max_batch_bytes, w->check_crc, header);
        if (result == LOG_POSITION_ADVANCED && bytes != NULL)
            *bytes = view;
        if (result != LOG_POSITION_NEED_MORE)
            return result;
        if (filled && available < header->size && w->at.position + available >= w->end)
            return ERR_CORRUPT; /* The batch extends past the end of the data. */
        int status = walker_fill(w, header->size);
        if (status != 0)
            return status;
        if (filled && w->size <= available)
            return ERR_CORRUPT; /* The file is shorter than expected. */
        filled = true;
    }
}

static int walker_seek(struct walker *w, bool (*passed)(const struct log_position *at, int64_t target),
                       int64_t target)
{
    struct batch_header header;

    for (;;) {
        struct log_position before = w->at;
        int result = walker_next(w, &header, NULL);
        if (result != 1)
            return result;
        if (passed(&w->at, target)) {
            w->at = before;
            return 1;
        }
    }
}

static bool position_passed_index(const struct log_position *at, int64_t target)
{
    return at->index > (uint64_t)target;
}

static bool position_passed_offset(const struct log_position *at, int64_t target)
{
    return at->offset > target;
}

int walker_seek_index(struct walker *w, uint64_t index)
{
    return walker_seek(w, position_passed_index, (int64_t)index);
}

int walker_seek_offset(struct walker *w, int64_t offset)
{
    return walker_seek(w, position_passed_offset, offset);
}
