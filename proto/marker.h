/* Encodes and decodes transaction markers (KIP-98). A marker ends a producer's transaction in one partition.
 * It is a batch with the transactional and control attributes, the producer's id and epoch, sequence -1 and
 * one record. Unlike Flotilla's own control batches, it takes an offset and is served to Kafka clients.
 *
 *    key      i16 version 0, i16 type: 0 abort, 1 commit
 *    value    i16 version 0, i32 coordinator epoch
 *    header   "flotilla": i64 first_offset, i64 decision
 *
 * Clients ignore the header. Its first offset lets any replica derive the aborted transactions from its log
 * alone, including a replica that has copied the log instead of applying it. */
#ifndef PROTO_MARKER_H
#define PROTO_MARKER_H

#include "proto/batch.h"

struct marker {
    int64_t producer_id;
    int16_t producer_epoch;
    bool commits;
    int32_t coordinator_epoch; /* The Raft term of the coordinator's partition, or -1. */
    /* Offset of the transaction's first batch in this partition, or -1 if it wrote nothing here. */
    int64_t first_offset;
    /* Identifies the transaction: the offset of its decision in the coordinator's log, which grows with each
     * transaction of the producer. It is -1 in an abort that an operator has forced. */
    int64_t decision;
    int64_t timestamp_ms;
};

/* Appends the marker's batch to `out`, with base offset 0 and the CRC set. */
void marker_encode(struct bytes *out, const struct marker *marker);
/* Decodes a complete batch whose CRC has been checked. Returns 0, or ERR_CORRUPT if it is not a marker. */
int marker_decode(const void *data, size_t size, struct marker *marker);

#endif
