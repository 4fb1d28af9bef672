/* Examines the data after the last valid batch, to distinguish a torn tail from corruption. */
#include "node/storage/recovery/recovery.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum { TAIL_CHUNK = 1024 * 1024, SEARCH_BUDGET_BYTES = 64 * 1024 * 1024 };

/* ---- finding the last nonzero byte ---- */

static size_t last_nonzero(const unsigned char *data, size_t size)
{
    uint64_t word;

    /* Most bytes are zero, so skip them a word at a time. */
    for (; size >= sizeof(word); size -= sizeof(word)) {
        memcpy(&word, data + size - sizeof(word), sizeof(word));
        if (word != 0)
            break;
    }
    while (size > 0 && data[size - 1] == 0)
        size--;
    return size;
}

static int tail_find_garbage(struct env_file *file, uint64_t from, uint64_t size, struct recovery_tail *tail)
{
    enum { CHUNK = 64 * 1024 };
    unsigned char *chunk = memory_alloc(CHUNK);
    int status = 0;

    for (uint64_t at = from; at < size;) {
        ssize_t n = hole_read(file, chunk, CHUNK - at % CHUNK, at);
        if (n <= 0) {
            status = (int)n;
            break;
        }
        size_t used = last_nonzero(chunk, (size_t)n);
        if (used > 0)
            tail->garbage = at + used - from;
        at += (uint64_t)n;
        if (used == 0 && at < size) {
            /* Preallocated space counts as data while the kernel's read-ahead has it cached. */
            env_file_drop_cache(file, at, ENV_TO_THE_END);
            at = env_file_next_data(file, at);
        }
    }
    free(chunk);
    return status;
}

/* ---- searching for a valid batch ---- */

/* Returns true if `p` could start a batch that follows `at`. The magic byte is checked first, because it
 * rejects most positions cheaply. */
static bool plausible_batch(const unsigned char *p, size_t left, size_t max_batch_bytes,
                            const struct log_position *at, struct batch_header *header)
{
    return p[16] == 2 && batch_header_decode(p, left, max_batch_bytes, header) == 0 &&
           header->base_offset >= at->offset && header->leader_epoch >= (int32_t)at->term &&
           header->record_count >= 0 && header->record_count - 1 <= header->last_offset_delta;
}

struct tail_search {
    struct env_file *file;
    const struct log_position *at;
    size_t max_batch_bytes;
    unsigned char *batch; /* Buffer for the largest candidate so far. */
    size_t batch_capacity;
    uint64_t budget_bytes; /* Remaining number of bytes that may be read to check candidates. */
};

static int tail_check_candidate(struct tail_search *s, uint64_t position, const struct batch_header *header,
                                bool *valid)
{
    uint64_t file_size;

    *valid = false;
    /* Ordinary bytes often look like the header of a huge batch, which would use up the budget. */
    if (env_file_size(s->file, &file_size) == 0 && position + header->size > file_size)
        return 0;
    if (header->size > s->budget_bytes)
        return ERR_TOO_LARGE;
    s->budget_bytes -= header->size;
    if (header->size > s->batch_capacity) {
        s->batch = memory_realloc(s->batch, header->size);
        s->batch_capacity = header->size;
    }
    ssize_t n = hole_read(s->file, s->batch, header->size, position);
    *valid = n == (ssize_t)header->size && batch_crc_ok(s->batch, header);
    return n < 0 ? (int)n : 0;
}

static int tail_search_chunk(struct tail_search *s, const unsigned char *chunk, size_t size,
                             uint64_t position, struct recovery_tail *tail)
{
    struct batch_header header;
    int status = 0;

    for (size_t i = 0; i + BATCH_HEADER_SIZE <= size && status == 0 && !tail->has_distant_batch; i++) {
        if (!plausible_batch(chunk + i, size - i, s->max_batch_bytes, s->at, &header))
            continue;
        status = tail_check_candidate(s, position + i, &header, &tail->has_distant_batch);
        tail->valid_position = position + i;
    }
    return status;
}

static int tail_find_batch(struct tail_search *s, uint64_t from, uint64_t end, struct recovery_tail *tail)
{
    unsigned char *chunk = memory_alloc(TAIL_CHUNK);
    int status = 0;

    while (from + BATCH_HEADER_SIZE <= end && status == 0 && !tail->has_distant_batch) {
        ssize_t n = hole_read(s->file, chunk, (size_t)min_u64(TAIL_CHUNK, end - from), from);
        if (n < BATCH_HEADER_SIZE) {
            status = n < 0 ? (int)n : 0;
            break;
        }
        status = tail_search_chunk(s, chunk, (size_t)n, from, tail);
        from += (uint64_t)n - BATCH_HEADER_SIZE + 1;
    }
    free(chunk);
    return status;
}

bool recovery_tail_search(struct env_file *file, const struct log_position *at, uint64_t from, uint64_t end,
                          size_t max_batch_bytes, uint64_t *position)
{
    struct tail_search search = {
        .file = file, .at = at, .max_batch_bytes = max_batch_bytes, .budget_bytes = SEARCH_BUDGET_BYTES};
    struct recovery_tail tail = {0};

    int status = tail_find_batch(&search, from, end, &tail);
    free(search.batch);
    *position = tail.valid_position;
    return status == 0 && tail.has_distant_batch;
}

int recovery_tail_inspect(struct env_file *file, const struct log_position *at, size_t max_batch_bytes,
                          struct recovery_tail *tail)
{
    struct tail_search search = {
        .file = file, .at = at, .max_batch_bytes = max_batch_bytes, .budget_bytes = UINT64_MAX};
    uint64_t reach = max_batch_bytes > FORMAT_FLUSH_MAX_BYTES ? max_batch_bytes : FORMAT_FLUSH_MAX_BYTES;
    uint64_t size;

    *tail = (struct recovery_tail){0};
    int status = env_file_size(file, &size);
    if (status == 0)
        status = tail_find_garbage(file, at->position, size, tail);
    if (status == 0 && tail->garbage > reach)
        status = tail_find_batch(&search, at->position + reach, at->position + tail->garbage, tail);
    free(search.batch);
    return status;
}

/* ---- counting the entries of an invalid tail ---- */

/* Returns true if the size in the header at `position` is certain. A corrupt one could hide further batches.
 * Those would be valid, so the next valid batch must be the one that it points at. */
static bool size_is_certain(struct tail_search *s, uint64_t position, const struct batch_header *header,
                            uint64_t end)
{
    struct recovery_tail next = {0};
    bool valid;

    if (tail_check_candidate(s, position, header, &valid) != 0)
        return false;
    if (valid)
        return true;
    if (tail_find_batch(s, position + 1, end, &next) != 0)
        return false;
    return next.has_distant_batch ? next.valid_position == position + header->size
                                  : position + header->size >= end;
}

/* Follows the chain of sizes while it is certain, and assumes the smallest entries for the rest. */
uint64_t recovery_tail_last_index(struct env_file *file, const struct log_position *at, uint64_t garbage,
                                  size_t max_batch_bytes)
{
    struct tail_search search = {
        .file = file, .at = at, .max_batch_bytes = max_batch_bytes, .budget_bytes = SEARCH_BUDGET_BYTES};
    uint64_t position = at->position, end = position + garbage, index = at->index - 1;
    unsigned char bytes[BATCH_HEADER_SIZE];
    struct batch_header header;

    while (position < end && env_file_read(file, bytes, sizeof(bytes), position) == (ssize_t)sizeof(bytes) &&
           batch_header_decode(bytes, sizeof(bytes), max_batch_bytes, &header) == 0 &&
           size_is_certain(&search, position, &header, end)) {
        position += header.size;
        index++;
    }
    free(search.batch);
    return position < end ? index + (end - position + BATCH_HEADER_SIZE - 1) / BATCH_HEADER_SIZE : index;
}

/* ---- detecting a spliced batch ---- */

enum { SECTOR_SIZE = 512, BYTES_OUTSIDE_CRC = 21 };

/* A batch's CRC does not cover its base offset. If a misdirected write begins between the two and carries a
 * batch of the same size, the result is a valid batch with the wrong records. The only evidence is the next
 * batch of that write, which has the wrong base offset. */
int recovery_tail_check_splice(struct env_file *file, const struct log_position *last,
                               const struct log_position *at, size_t max_batch_bytes, bool *spliced)
{
    unsigned char bytes[BATCH_HEADER_SIZE];
    struct batch_header next;

    *spliced = false;
    if (SECTOR_SIZE - last->position % SECTOR_SIZE >= BYTES_OUTSIDE_CRC)
        return 0;
    ssize_t n = hole_read(file, bytes, sizeof(bytes), at->position);
    if (n < 0)
        return (int)n;
    *spliced =
        batch_header_decode(bytes, (size_t)n, max_batch_bytes, &next) == 0 && next.base_offset != at->offset;
    return 0;
}
