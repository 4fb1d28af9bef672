#include "node/storage/trace/trace_filter.h"

#include "node/env/decode_pool.h"
#include "proto/error.h"
#include "proto/trace_id.h"
#include "proto/util/minmax.h"
#include <string.h>

enum {
    /* These two give one false positive in 24,000 filters. */
    FILTER_BYTES_PER_ID = 3,
    FILTER_PROBES = 8,
    /* A chunk in a bucket is never rewritten, and has no field for the version of proto/trace_id.h's rules.
     * The size of its filter, modulo FILTER_BYTES_PER_ID, gives it instead. Version 1 lacks b3's ids. */
    FILTER_VERSION = 2,
    FILTER_BYTES_MIN = 21 * FILTER_BYTES_PER_ID + FILTER_VERSION,
    FILTER_IDS_MAX = (TRACE_FILTER_BYTES_MAX - FILTER_BYTES_MIN) / FILTER_BYTES_PER_ID,
};

/* Returns the next bit of an id. `state` starts as its hash. The generator is Knuth's for MMIX. */
static size_t next_bit(uint64_t *state, size_t filter_bytes)
{
    *state = *state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (size_t)((*state >> 32) * filter_bytes * 8 >> 32);
}

static void filter_add(unsigned char *filter, size_t size, uint64_t hash)
{
    for (unsigned i = 0; i < FILTER_PROBES; i++) {
        size_t bit = next_bit(&hash, size);
        filter[bit / 8] |= (unsigned char)(1u << bit % 8);
    }
}

bool trace_filter_may_have(const unsigned char *filter, size_t size, uint64_t hash)
{
    if (size % FILTER_BYTES_PER_ID != FILTER_VERSION)
        return size > 0;
    for (unsigned i = 0; i < FILTER_PROBES; i++) {
        size_t bit = next_bit(&hash, size);
        if ((filter[bit / 8] >> bit % 8 & 1) == 0)
            return false;
    }
    return true;
}

ssize_t trace_hash_batch(struct bytes *hashes, struct batch_reader *reader, struct decode_job *job,
                         const unsigned char *batch, const struct batch_header *header)
{
    struct record record;
    struct trace_id id;
    int status = batch_reader_reset(reader, batch, header->size, decode_job_limit(job, BATCH_MAX_SIZE));
    if (decode_job_exceeded(job, status))
        return status;
    while (status == 0 && batch_reader_next(reader, &record) == 1)
        for (size_t i = 0; i < record.header_count; i++)
            if (trace_id_of_header(&record.headers[i], &id))
                bytes_put_u32(hashes, trace_id_hash(&id));
    return status == ERR_OUT_OF_MEMORY ? status : (ssize_t)(header->size + reader->uncompressed.size);
}

size_t trace_filter_size(const struct bytes *hashes)
{
    return FILTER_BYTES_MIN + min_size(hashes->size / 4, FILTER_IDS_MAX) * FILTER_BYTES_PER_ID;
}

void trace_filter_encode(const struct bytes *hashes, size_t size, struct bytes *out)
{
    unsigned char *filter = memset(bytes_extend(out, size), 0, size);
    for (size_t at = 0; at < hashes->size; at += 4)
        filter_add(filter, size, load_be32(hashes->data + at));
}
