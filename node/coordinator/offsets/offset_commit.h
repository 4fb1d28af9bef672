/* One committed offset (offsets.h), and the limits of a commit. Frontends may include this header. */
#ifndef COORDINATOR_OFFSETS_OFFSET_COMMIT_H
#define COORDINATOR_OFFSETS_OFFSET_COMMIT_H

#include "node/cluster/metadata/metadata.h"
#include "proto/group_limits.h"

enum {
    OFFSETS_GROUP_MAX = GROUP_NAME_MAX,
    OFFSETS_METADATA_MAX = 4096, /* Maximum metadata length in characters; see offsets_metadata_fits. */
    OFFSETS_METADATA_MAX_BYTES = 3 * OFFSETS_METADATA_MAX,
    OFFSETS_COMMIT_MAX = 10000, /* Maximum number of offsets in one commit. */
};

struct offset_commit {
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint32_t partition;
    int64_t offset; /* Next offset to read. Consumers treat a negative value as no committed offset. */
    int32_t leader_epoch;
    const char *metadata;   /* Arbitrary bytes, not zero-terminated; may be NULL if metadata_size is 0. */
    size_t metadata_size;   /* Size in bytes. */
    int64_t commit_time_ms; /* Set only in query results. */
    int64_t missed;         /* Likewise: the records that the group has missed (missed.h). */
    uint64_t retention_ms;  /* Keeps the offset for at least this long, also beyond offsets-retention. */
};

/* Returns true if the metadata is short enough to be committed. The length is counted as Kafka counts it, in
 * UTF-16 code units. Bytes that are not valid UTF-8 are accepted, up to OFFSETS_METADATA_MAX_BYTES. */
bool offsets_metadata_fits(const char *metadata, size_t size);

#endif
