/* The offsets that open transactions have committed (KIP-447). They take effect when the transaction's commit
 * marker is applied. Keys and values are the encoded GroupKey and OffsetValue of their records.
 *
 * Of two writes to a key, the later one in the log wins, whichever takes effect first. A write that takes
 * effect therefore removes all earlier pending writes to its key. */
#ifndef COORDINATOR_OFFSETS_PENDING_OFFSETS_H
#define COORDINATOR_OFFSETS_PENDING_OFFSETS_H

#include "proto/bytes.h"
#include "proto/schema/group.pb-c.h"
#include <stdbool.h>

/* Starts out zeroed. */
struct pending_offsets {
    size_t bytes;             /* Read-only: the maximum size of the entries in a snapshot. */
    struct pending_key *keys; /* This field and the following one are private. */
    struct pending_producer *producers;
};

typedef void (*pending_offset_cb)(void *data, ProtobufCBinaryData key, ProtobufCBinaryData value);

void pending_offsets_clear(struct pending_offsets *p);
/* Copies a transaction's write, which replaces an earlier one of that producer to the key. */
void pending_offsets_add(struct pending_offsets *p, int64_t producer_id, ProtobufCBinaryData key,
                         ProtobufCBinaryData value);
/* Removes the pending writes to a key that has been written outside a transaction. */
void pending_offsets_supersede(struct pending_offsets *p, ProtobufCBinaryData key);
/* Ends the producer's transaction. A commit passes each of its writes to `apply`; an abort passes NULL. */
void pending_offsets_end(struct pending_offsets *p, int64_t producer_id, pending_offset_cb apply, void *data);

size_t pending_offsets_bytes_of(const struct pending_offsets *p, int64_t producer_id);
bool pending_offsets_has(const struct pending_offsets *p, ProtobufCBinaryData key);
/* Calls `each` once for every key, with its latest value. The callback must not change the table. */
void pending_offsets_each(const struct pending_offsets *p, pending_offset_cb each, void *data);

/* Appends the encoded `pending` field of an OffsetTable to `out`. Adding its elements in order restores the
 * table. */
void pending_offsets_pack(const struct pending_offsets *p, struct bytes *out);

#endif
