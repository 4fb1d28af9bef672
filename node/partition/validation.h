/* Turns a batch from a client into the batch to store. Nothing is taken from the header that the records can
 * contradict (docs/decisions/0027):
 *
 * - the records are decompressed and parsed, and each timestamp is checked against the topic's limits;
 * - the header's maximum timestamp is set from the records, and attributes other than the codec are cleared;
 * - the records are compressed again if the topic's compression.type differs from the batch's codec, or if
 *   the batch uses a framing that some consumers cannot read.
 *
 * An uncompressed batch with a correct header costs its CRC and one pass over the records, and is not copied.
 * Uses no shared state, so it may run on a worker thread. */
#ifndef PARTITION_VALIDATION_H
#define PARTITION_VALIDATION_H

#include "node/base/buf.h"
#include "node/cluster/metadata/topic_config.h"
#include "proto/batch.h"

struct validation_options {
    struct topic_config config;
    int64_t now_ms;
    bool clock_trusted; /* false: the timestamp limits are not checked */
    /* 0: no limit. Otherwise gives up instead of decompressing more than this, or compressing anything. */
    size_t effort_bytes;
};

enum { VALIDATION_GAVE_UP = 1 };

struct validation {
    struct batch_header header; /* of the batch to store, except for its CRC */
    struct slice recompressed;  /* the batch to store, owned by the caller; empty: store the original */
    bool header_repaired;
    bool has_timestamps;       /* at least one record has one */
    size_t decompressed_bytes; /* also set on failure */
    char reason[160];          /* of an error */
};

/* Validates `batch`, and may rewrite its header in place. Fills `v`. Returns 0, VALIDATION_GAVE_UP with the
 * batch unchanged, or
 *   ERR_CORRUPT            the length or the CRC is wrong
 *   ERR_INVALID_ARGUMENT   the batch is intact, but its header, compressed stream or records are invalid
 *   ERR_UNSUPPORTED        it is transactional
 *   ERR_TOO_LARGE          it exceeds max.message.bytes as sent or as stored, or BATCH_MAX_SIZE uncompressed
 *   ERR_INVALID_TIMESTAMP  a record is outside message.timestamp.{before,after}.max.ms
 *   ERR_OUT_OF_MEMORY      a codec could not allocate its state */
int validation_run(struct validation *v, const struct slice *batch, const struct validation_options *options);

#endif
