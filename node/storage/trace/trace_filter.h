/* A Bloom filter (Bloom, 1970) of trace ids, as the trace index of a segment and the chunks of a remote log
 * store it (docs/reference/disk-format.md#trace-index-trace). The functions may run on any thread. */
#ifndef STORAGE_TRACE_TRACE_FILTER_H
#define STORAGE_TRACE_TRACE_FILTER_H

#include "proto/batch.h"
#include "proto/bytes.h"
#include <sys/types.h>

enum { TRACE_FILTER_BYTES_MAX = 1024 * 1024 };

struct decode_job;

/* Appends the 4-byte hashes of a batch's trace ids to `hashes`. `reader` is zeroed or has been used before.
 * Returns the number of bytes that were examined, ERR_OUT_OF_MEMORY, or ERR_TOO_LARGE at the job's limit.
 * Malformed records are left out, because a search cannot read them either. */
ssize_t trace_hash_batch(struct bytes *hashes, struct batch_reader *reader, struct decode_job *job,
                         const unsigned char *batch, const struct batch_header *header);
/* Returns the size of the filter for the hashes, which is never 0. */
size_t trace_filter_size(const struct bytes *hashes);
/* Appends a filter to `out`. `size` is 0 or the result of trace_filter_size. */
void trace_filter_encode(const struct bytes *hashes, size_t size, struct bytes *out);
/* Returns false if the id with this trace_id_hash is certainly absent, as it is from an empty filter. A
 * filter of an earlier version excludes nothing. */
bool trace_filter_may_have(const unsigned char *filter, size_t size, uint64_t hash);

#endif
