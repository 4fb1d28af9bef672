/* The compact encoding of heartbeats, small appends and their responses, which are nearly all messages
 * between nodes. Those that go to one peer in one loop iteration share a frame, instead of needing one
 * protobuf message and one frame each.
 *
 *   u8 kind, then varints: Raft group id, term, and
 *   append without entries (0)   previous index, previous term, leader_commit, the sender's commit index
 *   append result (1)            rejected, last index
 *   append (2)                   as for kind 0, the number of entries, the size of each; then their bytes
 *
 * The entries of kind 2 are record batches of the message's term. */
#ifndef CONSENSUS_WIRE_COMPACT_H
#define CONSENSUS_WIRE_COMPACT_H

#include "node/consensus/wire/message.h"
#include "proto/bytes.h"

enum {
    COMPACT_MAX_ENTRIES = 8,
    /* The total size of a message's entries. They are copied, so larger ones are sent by reference. */
    COMPACT_MAX_ENTRY_BYTES = 4096,
    COMPACT_MAX_SIZE = 1 + (7 + COMPACT_MAX_ENTRIES) * VARINT_MAX_SIZE + COMPACT_MAX_ENTRY_BYTES,
};

/* Returns true if the message can be sent in this encoding. */
bool message_compact_can_encode(const struct message *message);
/* Writes the message to `out`. Returns its size, which is at most COMPACT_MAX_SIZE. */
size_t message_compact_encode(const struct message *message, unsigned char *out);
/* Reads the next message, like message_decode. Its entries are copies. After ERR_CORRUPT, `raft_group_id` is
 * set and the next message can be read; after ERR_PROTOCOL, it cannot. */
int message_compact_decode(struct reader *r, uint32_t from, uint32_t max_batch_bytes, struct message *message,
                           const char **reason);

#endif
