/* Validates a client's batch and converts it into the batch to store. Header fields are not trusted if they
 * can be derived from the records (decision 29):
 *
 * - The records are decompressed and parsed, and each timestamp is checked against the topic's limits.
 * - The header's maximum timestamp is set from the records, and all attributes except the codec and the
 *   transactional bit are cleared.
 * - Reserved headers that the client may not set are removed, and the batch is then encoded again.
 * - The records are recompressed if the topic's compression.type differs from the batch's codec, or if the
 *   batch uses a framing that some consumers cannot read.
 *
 * An uncompressed batch with a correct header costs one CRC and one pass over the records, and is not copied.
 * Validation uses no shared state, so it may run on a worker thread. */
#ifndef PARTITION_VALIDATION_H
#define PARTITION_VALIDATION_H

#include "node/base/buf.h"
#include "node/cluster/metadata/topic_config.h"
#include "node/partition/record_check.h"
#include "proto/record.h"

struct validation_options {
    struct topic_config config;
    int64_t now_ms;
    bool clock_trusted; /* If this is false, the timestamp limits are not checked. */
    /* If this is nonzero, validation returns VALIDATION_GAVE_UP instead of decompressing more than this many
     * bytes or compressing anything. */
    size_t effort_bytes;
    /* If this is nonzero, validation returns VALIDATION_GAVE_UP if the decompressed records, or a key or
     * value that the visitor parses, could need more memory. */
    size_t memory_bytes;
    /* If this is nonzero, a client's batch is rejected if its records and their recompressed form could need
     * more memory. A batch of one record of the maximum size always fits. */
    size_t memory_bytes_max;
    bool is_from_client;               /* See struct produce_req. */
    bool names_records;                /* Asks for `record_errors`. */
    bool is_copy;                      /* A copy may be sparse, and keeps its log append time. */
    struct record_visitor *visitor;    /* May be NULL. */
    struct header_check *header_check; /* May be NULL. */
    size_t *held_bytes; /* Unless NULL, receives the size of the decompressed records before their visit. */
};

enum { VALIDATION_GAVE_UP = 1, VALIDATION_RECORD_ERRORS_MAX = 1024 };

/* Returns the settings by which a copy is validated. The source has accepted its records, possibly compressed
 * or under earlier settings. */
struct topic_config validation_config_of_clone(const struct topic_config *config);

struct validation {
    struct batch_header header; /* The header of the batch to store. Its CRC field may be stale. */
    /* The recompressed batch, which the caller must release. If it is empty, the original batch is stored. */
    struct slice recompressed;
    bool header_repaired;
    bool has_timestamps;       /* At least one record has a timestamp. */
    bool only_deletes;         /* The topic is compacted, and all records are tombstones. */
    size_t decompressed_bytes; /* Size of the decompressed records; also set on failure. */
    /* The first records that lack a key or have an invalid timestamp, or NULL. The caller frees the array,
     * but not its messages. */
    struct record_error *record_errors;
    size_t record_error_count;
};

/* Validates `batch`, and may rewrite its header in place. Fills `v`. Returns 0, VALIDATION_GAVE_UP with the
 * batch unchanged, or
 *   ERR_CORRUPT            the length or the CRC is wrong
 *   ERR_INVALID_ARGUMENT   the batch is intact, but its header, compressed stream or records are invalid,
 *                          or the topic is compacted and a record has no key
 *   ERR_TOO_LARGE          it exceeds max.message.bytes as sent or as stored, or BATCH_MAX_SIZE uncompressed,
 *                          or a client's record has too many headers or bytes
 *   ERR_INVALID_TIMESTAMP  a record is outside message.timestamp.{before,after}.max.ms
 *   ERR_OUT_OF_MEMORY      a codec could not allocate its state */
int validation_run(struct validation *v, const struct slice *batch, const struct validation_options *options,
                   struct error *error);

#endif
