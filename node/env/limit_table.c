/* The rows of the table of limits; see limit_table.h. */
#include "node/env/limit_table.h"

#define KIB UINT64_C(1024)
#define MIB (1024 * KIB)

/* clang-format off */
/* ID, name, unit, scope, effect, value or its source, least and greatest tiny value, remedy */
#define FIXED(id, name, unit, scope, effect, value, tiny_min, tiny_max, remedy) \
    [LIMIT_##id] = {name, unit, scope, AT_LIMIT_##effect, value, {tiny_min, tiny_max}, remedy, ""}
#define CONFIGURED(id, name, unit, scope, effect, source, tiny_min, tiny_max, remedy) \
    [LIMIT_##id] = {name, unit, scope, AT_LIMIT_##effect, 0, {tiny_min, tiny_max}, remedy, source}

static const struct limit_spec table[LIMIT_IDS] = {
    /* Storage and replication. */

    /* Cluster metadata. */

    /* Producers and transactions. */

    /* Duplicate detection. */

    /* Streams. */

    /* Queues. */

    /* Delivery. */
    CONFIGURED(OPEN_RANGES, "open_ranges", "ranges of open messages", "core", DEGRADES,
               "a share of `memory-bytes`", 8, 64,
               "repair the consumers whose messages wait for a retry, or raise memory-bytes"),
    FIXED(PARTITION_RANGES, "partition_ranges", "ranges of open messages", "partition", DEGRADES, 524288,
          0, 0, "repair the consumers whose messages wait for a retry, or use more partitions"),
    FIXED(BLOCKED_MESSAGES, "blocked_messages", "messages that wait for their key", "partition of a queue",
          DEGRADES, 65536, 32, 128, "consume the key that describe names, or use more keys or partitions"),
    FIXED(SKIPPED_RANGES, "skipped_ranges", "ranges taken out of order", "partition of a queue", REJECTS,
          32768, 0, 0, "consume, redrive or purge the oldest messages"),
    FIXED(PARKED_MESSAGES, "parked_messages", "messages that wait for their key's consumer",
          "partition of a queue", WAITS, 32768, 1, 32, "speed up or cancel the slowest consumer"),

    /* Consumer groups. */

    /* Backup and remote storage. */

    /* Connections and requests. */

    /* Pools that users share. */
    FIXED(CONSUMERS, "consumers", "consumers", "core", REJECTS, 65536, 2, 16,
          "cancel unused consumers, or use another node"),
    CONFIGURED(PUBLISH_BYTES, "publish_bytes", "bytes of unconfirmed publishes", "core", WAITS,
               "a share of `memory-bytes`", 4 * KIB, 64 * KIB, "publish more slowly, or raise memory-bytes"),

    /* Protocols. */

    /* Monitoring. */
};
/* clang-format on */

const struct limit_spec *limit_spec(enum limit_id id)
{
    return &table[id];
}
