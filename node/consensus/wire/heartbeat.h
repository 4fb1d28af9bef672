/* The compact encoding of heartbeats and AppendEntries responses. Most messages between nodes are of these
 * two kinds, and contain only a few small numbers. Those that go to one peer in one loop iteration share a
 * frame, instead of needing one protobuf message and one frame each.
 *
 *   u8 kind, then varints: Raft group id, term, and
 *   append without entries (0)   previous index, previous term, leader_commit, the sender's commit index
 *   append result (1)            rejected, last index */
#ifndef CONSENSUS_WIRE_HEARTBEAT_H
#define CONSENSUS_WIRE_HEARTBEAT_H

#include "node/consensus/wire/message.h"
#include "proto/bytes.h"

enum { HEARTBEAT_MAX_SIZE = 1 + 6 * VARINT_MAX_SIZE };

/* Returns true if the message can be sent in this encoding. */
bool heartbeat_can_encode(const struct message *message);
/* Writes the message to `out`. Returns its size, which is at most HEARTBEAT_MAX_SIZE. */
size_t heartbeat_encode(const struct message *message, unsigned char *out);
/* Reads the next message, with `from` as its sender. Returns 0 or ERR_PROTOCOL. The message owns no
 * memory. */
int heartbeat_decode(struct reader *r, uint32_t from, struct message *message);

#endif
