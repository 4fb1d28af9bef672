/* Translates the records of __consumer_offsets into Kafka's format, which lag monitors decode. The log keeps
 * the format of group.proto. Every record keeps its offset, its timestamp and its transaction.
 *
 *    an offset or its tombstone           OffsetCommitKey 1, OffsetCommitValue 3
 *    a classic group or its tombstone     GroupMetadataKey 2, GroupMetadataValue 3
 *    anything else                        a tombstone for the obsolete ConsumerGroupPartitionMetadataKey 4
 *
 * The last kind, which Kafka also writes and readers skip, stands in for records without an equivalent.
 * Leaving them out would stall the monitors that wait for the record before the high watermark. */
#ifndef COORDINATOR_KAFKA_FORMAT_H
#define COORDINATOR_KAFKA_FORMAT_H

#include "node/partition/partition.h"

struct kafka_format {
    struct partition
        *partition; /* A replica with a coordinator's state machine, which has applied the batch. */
    /* True if this node may lack the newest topics. Otherwise an unknown topic has been deleted. */
    bool may_lack_topics;
};

/* Appends the translation of a stored data batch or marker to `out`. Returns 0, ERR_CORRUPT, or
 * ERR_LEADER_NOT_AVAILABLE if it needs a topic that this node may lack. After an error, `out` is unchanged.
 */
int kafka_format_translate(const struct kafka_format *format, const unsigned char *batch,
                           const struct batch_header *header, struct bytes *out);

#endif
